"""Turn the exception of a rule or an invariant into a verdict."""

from pathlib import Path
from traceback import extract_tb

from ....properties.history import Complete, Incident, Observe
from ....properties.verdict import Evidence, Status, Verdict, type_line
from ....sim.session import Session

__all__ = ["make_violation"]


def make_violation(session: Session, error: BaseException, name: str, start: int) -> Verdict:
    """Return a verdict whose evidence has the check's own calls from position `start` of the history, or else the last observation."""
    history = session.world.event_log.history
    calls = [event.operation for event in history[start:] if isinstance(event, Complete)]
    frames = [frame for frame in extract_tb(error.__traceback__) if frame.name == name]
    lines = tuple(type_line(f"{Path(frame.filename).name}:{frame.lineno}: {frame.line}", "check") for frame in frames[-1:])
    events = [event.index for event in history if isinstance(event, Observe)][-1:] if lines and not calls else []
    kind, message = type(error).__name__, str(error).partition("\n")[0]
    reason = f"{kind} at {session.now:g} s"
    if any(isinstance(event, Incident) and event.kind == "calm" for event in history):
        reason += ", in the recovery phase"
    if message:
        reason += f": {message}"
    return Verdict(name, Status.INVALID, reason, Evidence(kind, lines, tuple(calls[-3:]), tuple(events)))
