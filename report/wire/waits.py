"""Infer lock waits from the times of replies.

A server computes in no virtual time, so a late reply means that the statement waited.  It waited for a lock if it fails with a lock error,
or if it is answered at the instant at which another connection releases its locks.  Any other wait is reported without a cause: it may be a
function that sleeps, a timeout, or a reply that TCP held back.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence

from ...sim.recording.trace import TraceEvent
from ..formatting import duration
from .connections import Connection
from .exchanges import Exchange, Wait, WaitReason
from .sql import controls_transaction

__all__ = ["describe_wait", "infer_waits"]

_LOCK_ERRORS = ("55P03", "40P01")
"""lock_not_available and deadlock_detected."""
_CANCELLED = "57014"
_INSTANT = 1e-5
"""Seconds within which two events count as simultaneous."""
_NOTABLE = 0.05
"""The shortest wait without a known cause that is reported, in seconds.  TCP noise causes shorter ones."""

_Release = tuple[Connection, Exchange, TraceEvent]


def infer_waits(connections: Sequence[Connection], events: Iterable[TraceEvent]) -> None:
    """Set `wait` for each statement that was answered late."""
    resumes = {(event.host, event.time) for event in events if event.kind == "resume"}
    releases: defaultdict[tuple[str, int], list[_Release]] = defaultdict(list)
    for connection in connections:
        for exchange in connection.exchanges:
            event = _find_release(exchange)
            if event is not None:
                releases[connection.server, round(event.time / _INSTANT)].append((connection, exchange, event))
    for connection in connections:
        for exchange in connection.exchanges:
            if exchange.kind != "request" or exchange.started is None or not exchange.replies:
                continue
            if (connection.server, exchange.replies[0].time) in resumes:
                exchange.wait = _make_wait(exchange, "pause", exchange.replies[0])
            else:
                exchange.wait = _explain_reply(connection, exchange, releases)
        _move_pipelined_waits(connection.exchanges)


def _find_release(exchange: Exchange) -> TraceEvent | None:
    """Return the event at which an exchange released locks that another statement may have waited for."""
    if not exchange.releases or exchange.started is None or (exchange.setup and controls_transaction(exchange.text)):
        return None
    late = bool(exchange.replies) and exchange.replies[0].time > exchange.started.time
    if late and (exchange.sleeps or exchange.error):
        return exchange.replies[0]
    return exchange.started if exchange.holds_locks else None


def _explain_reply(connection: Connection, exchange: Exchange, releases: dict[tuple[str, int], list[_Release]]) -> Wait | None:
    first = exchange.replies[0]
    if exchange.error in _LOCK_ERRORS:
        return _make_wait(exchange, "lock", first)
    if exchange.sleeps:
        return _make_wait(exchange, "sleep", first)
    if exchange.error != _CANCELLED:
        for reply in exchange.replies:
            releaser = _find_releaser(connection, reply, releases.get((connection.server, round(reply.time / _INSTANT)), ()))
            if releaser is not None:
                return _make_wait(exchange, "lock", reply, releaser)
    return _make_wait(exchange, "unknown", first)


def _find_releaser(connection: Connection, reply: TraceEvent, releases: Iterable[_Release]) -> Exchange | None:
    """Choose among the releases of one instant.  The last one before the reply is best, because the server handles one at a time."""
    others = sorted((each for each in releases if each[0] is not connection), key=lambda each: each[2].index)
    before = [exchange for _, exchange, event in others if event.index < reply.index]
    # The replies of one step of the server are sent in any order.
    after = [exchange for _, exchange, event in others if event.kind == "send"]
    return next(iter(before[-1:] or after), None)


def _make_wait(exchange: Exchange, reason: WaitReason, ended: TraceEvent, releaser: Exchange | None = None) -> Wait | None:
    """Return the wait from the start of a statement until `ended`, or None if it is too short to report."""
    assert exchange.started is not None
    seconds = ended.time - exchange.started.time
    if seconds < (_INSTANT if reason in ("lock", "pause") else _NOTABLE):
        return None
    return Wait(seconds, reason, ended, releaser)


def _move_pipelined_waits(exchanges: Sequence[Exchange]) -> None:
    """Move the wait of a pipeline from its first statement to the first one that can have caused it.

    The server sends the replies of a pipeline together, so they do not show which statement waited.
    """
    for place, exchange in enumerate(exchanges):
        wait = exchange.wait
        if wait is None or wait.reason in ("pause", "sleep"):
            continue
        pipeline = _find_pipeline(exchanges, place)
        sleepers = [each for each in pipeline if each.sleeps]
        workers = [each for each in pipeline if not each.setup and not controls_transaction(each.text)]
        cause = (sleepers or workers or pipeline)[0]
        for each in pipeline[: pipeline.index(cause) + 1]:
            each.started, each.wait = exchange.started, None
        cause.wait = Wait(wait.seconds, "sleep", wait.ended) if sleepers else wait
        cause.setup = cause.setup and wait.reason != "lock"


def _find_pipeline(exchanges: Sequence[Exchange], first: int) -> list[Exchange]:
    """Return the exchange at `first`, and the following ones that are answered in the same segment."""
    end = first + 1
    while end < len(exchanges) and exchanges[end].kind == "request" and exchanges[end].replies[:1] == exchanges[first].replies[:1]:
        end += 1
    return list(exchanges[first:end])


def describe_wait(wait: Wait) -> str:
    """Describe a wait: `waits 0.5 s for a lock, until web1's COMMIT`."""
    length = duration(round(wait.seconds, 3) or wait.seconds)
    if wait.releaser is not None:
        failed = " fails" if wait.releaser.error and wait.releaser.kind == "request" else ""
        return f"waits {length} for a lock, until {wait.releaser.client}'s {wait.releaser.name}{failed}"
    return {
        "lock": f"waits {length} for a lock",
        "sleep": f"blocks for {length}",
        "pause": f"waits {length}, until the server resumes",
        "unknown": f"is answered after {length}",
    }[wait.reason]
