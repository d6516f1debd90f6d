"""Save the schedule that a search was running when it was interrupted.  A run that never seems to end is often the bug.

The files are in a subfolder, because every schedule in the folder itself counts as a failure to replay.
"""

from collections.abc import Callable, Mapping, Sequence
from hashlib import sha256
from pathlib import Path
from traceback import walk_tb
from typing import NamedTuple

from ...properties._support.atomic_write import write_atomically
from ...properties.history import History
from ...report.commands import format_replay
from ...sim.record import LogLine, Record, Statistics
from ...sim.scenario import Scenario
from ...sim.schedule import Schedule
from ...sim.session import Session
lazy from ...report.formatting import clean
lazy from .schedule_files import encode_run, file_name
lazy from .secret_check import refuse_secrets

__all__ = ["SavedRun", "UnfinishedRun", "attach_unfinished", "detach_unfinished", "encode_unfinished", "find_unfinished", "save_unfinished"]

_ATTRIBUTE = "_killpoint_unfinished"


class UnfinishedRun(NamedTuple):
    """The content of a schedule's file, or the reason why there is none.  A worker can send it to its parent."""

    name: str
    number: int | None
    content: str = ""
    problem: str = ""


class SavedRun(NamedTuple):
    """The file of an unfinished schedule, or the reason why there is none."""

    number: int | None
    file: str | None
    unsaved: str = ""

    def describe(self, command: Callable[[Path], str] = format_replay) -> list[str]:
        """Return the lines for the user."""
        subject = "The last schedule" if self.number is None else f"Schedule {self.number}"
        if self.file is None:
            return [f"{subject} was unfinished, and is not saved: {self.unsaved}."]
        return [f"{subject} was unfinished, and is saved.", f"    Replay: {command(Path(self.file))}"]


def attach_unfinished(
    interrupt: BaseException,
    scenario: type[Scenario],
    schedule: Schedule | None = None,
    *,
    number: int | None = None,
    reference: str | None = None,
) -> None:
    """Let a caught exception carry the schedule that it has interrupted.  `enforce_ctrl_c` and the commands then save it.

    Without `schedule`, take the actions that the interrupted session has applied.  A nemesis that draws by running has no others yet.
    """
    if _ATTRIBUTE in vars(interrupt) and find_unfinished(interrupt) is None:
        return
    session = _find_session(interrupt)
    if schedule is None:
        if session is None:  # no run had begun
            return
        schedule = session.schedule
        if not session.world.noise.calmed:  # the faults of a replay must last as long
            schedule = schedule.replace(calm_at=max(schedule.calm_at, session.now))
    schedule = schedule.replace(scenario=reference or schedule.scenario)
    logs = () if session is None else tuple(session.world.event_log.logs)  # a line may show that an argument is secret
    vars(interrupt)[_ATTRIBUTE] = encode_unfinished(scenario, schedule, logs, {})._replace(number=number)


def encode_unfinished(scenario: type[Scenario], schedule: Schedule, logs: Sequence[LogLine], notes: Mapping[str, str]) -> UnfinishedRun:
    """Return the file of a schedule that has no record yet."""
    record = Record(schedule, "", 0.0, History.simulated([]), (), (), Statistics(), tuple(logs))
    try:
        refuse_secrets(record)
        return UnfinishedRun(scenario.label(), None, encode_run(record, scenario, notes))
    except (TypeError, ValueError, OSError, RecursionError) as error:  # no value may end the search with an error
        return UnfinishedRun(scenario.label(), None, problem=clean(str(error), 300))


def detach_unfinished(interrupt: BaseException) -> None:
    """Keep an exception from carrying its schedule, which has been saved in another way."""
    vars(interrupt)[_ATTRIBUTE] = None


def find_unfinished(interrupt: BaseException) -> UnfinishedRun | None:
    """Return the schedule that an exception carries."""
    return vars(interrupt).get(_ATTRIBUTE)


def save_unfinished(unfinished: UnfinishedRun, folder: Path) -> SavedRun:
    """Write the file below a search's `folder`."""
    if unfinished.problem:
        return SavedRun(unfinished.number, None, unfinished.problem)
    content = unfinished.content.encode()
    path = folder / "unfinished" / file_name(unfinished.name[:60], sha256(content).hexdigest())
    try:
        write_atomically(path, [content])
    except OSError as error:
        return SavedRun(unfinished.number, None, f"{path.parent} cannot be written: {error.strerror}")
    return SavedRun(unfinished.number, str(path))


def _find_session(interrupt: BaseException) -> Session | None:
    """Return the outermost session that an exception has passed.  The inner ones are its reruns.

    A registry of sessions would keep each world alive into the next run, or cost every run something for a rare event.
    """
    for frame, _line in walk_tb(interrupt.__traceback__):
        for value in list(frame.f_locals.values()):
            if issubclass(type(value), Session) and hasattr(value, "schedule") and hasattr(value, "world"):  # it may be half built
                session: Session = value
                return session
    return None
