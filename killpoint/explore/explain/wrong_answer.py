"""Find the message with which a host gave a wrong answer."""

from ...report.diagrams.spacetime_data import evidence_items
from ...report.segments import carries_data
from ...sim.record import Record
from ...sim.recording.trace import TraceEvent

__all__ = ["find_wrong_answer", "locate_wrong_answer"]


def find_wrong_answer(record: Record) -> TraceEvent | None:
    """Return the send of the last answer to the decisive call, or to the thief who reports an accepted forgery.

    Their hosts only report the answer.  The state that explains it is in the host that sent it.
    """
    trace = record.trace or ()
    _, decisive = evidence_items(record, trace)
    if decisive is None:
        return None
    event, operation = decisive.event, decisive.operation
    verifier = event.detail.get("presented_to") if event.kind == "observe" else None
    if verifier is not None:
        start = 0
    elif operation is not None and event.kind == "complete" and not operation.pending:
        start = operation.invoked
    else:
        return None
    since = {other.index: other for other in trace if start < other.index < event.index}
    for other in reversed(since.values()):
        # By the time that a server closes a connection, its handler has returned.
        if other.kind == "deliver" and other.host == event.host and carries_data(other):
            sent = since.get(other.cause or 0)
            return sent if sent is not None and sent.kind == "send" else None
    return None


def locate_wrong_answer(record: Record) -> tuple[str, float] | None:
    """Return the host that gave the wrong answer, and the time at which the last message from its receiver had reached it."""
    answer = find_wrong_answer(record)
    if answer is None:
        return None
    link = answer.host, answer.detail["to"]
    earlier = (event for event in record.trace or () if event.kind == "deliver" and event.index < answer.index)
    return str(answer.host), max((event.time for event in earlier if (event.host, event.detail["sender"]) == link), default=0.0)
