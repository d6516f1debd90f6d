"""Infer lock waits from the times of replies.

A server computes in no virtual time, so a late reply means that the statement waited.  It waited for a lock if it fails with a lock error,
or if it is answered at the instant at which another connection releases its locks.  Any other wait is reported without a cause: it may be a
function that sleeps, a timeout, or a reply that TCP held back.

The time for which noise has suspended a statement is not a wait.  A pool has no locks, and answers when its database has answered.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence

from ...sim.recording.trace import TraceEvent
from ..formatting import duration
from .connections import Connection
from .exchanges import Exchange, Wait, WaitReason
from .suspensions import assign_suspensions, find_overlaps, measure_suspensions
lazy from .sql import controls_transaction

__all__ = ["describe_wait", "infer_waits"]

_LOCK_ERRORS = ("55P03", "40P01")
"""lock_not_available and deadlock_detected."""
_CANCELLED = "57014"
_INSTANT = 1e-5
"""Seconds within which two events count as simultaneous."""
_NOTABLE = 0.05
"""The shortest wait without a known cause that is reported, in seconds.  TCP noise causes shorter ones."""

_Release = tuple[Connection, Exchange, TraceEvent]


def infer_waits(connections: Sequence[Connection], events: Sequence[TraceEvent]) -> None:
    """Set `wait` for each statement that was answered late, and find the suspended statements and their overlaps."""
    confirmed = _find_confirmed_sends(connections, events)
    connections = [connection for connection in connections if not connection.is_between_peers]
    resumes = {(event.host, event.time) for event in events if event.kind == "resume"}
    releases: defaultdict[tuple[str, int], list[_Release]] = defaultdict(list)
    for connection in connections:
        assign_suspensions(connection)
        for exchange in connection.exchanges:
            event = None if connection.is_pooled else _find_release(exchange)
            if event is not None:
                releases[connection.server, round(event.time / _INSTANT)].append((connection, exchange, event))
    for connection in connections:
        for exchange in connection.exchanges:
            if exchange.kind != "request" or exchange.started is None or not exchange.replies:
                continue
            if (connection.server, exchange.replies[0].time) in resumes:
                exchange.wait = _make_wait(exchange, "pause", exchange.replies[0])
            else:
                exchange.wait = _explain_reply(connection, exchange, releases, confirmed)
        _move_pipelined_waits(connection.exchanges)
    find_overlaps(connections)


def _find_confirmed_sends(connections: Iterable[Connection], events: Iterable[TraceEvent]) -> set[int]:
    """Return the indices of the sends that directly follow the delivery of a standby's message, such as replies to synchronous commits."""
    standbys = [each for each in connections if each.first.protocol == "postgres" and each.decoder.replicates]
    feedback = {event.index for connection in standbys for event in connection.deliveries}
    confirmed = set()
    latest: dict[str | None, TraceEvent] = {}
    for event in events if feedback else ():
        if event.kind == "deliver":
            latest[event.host] = event
        elif event.kind == "send" and (delivery := latest.get(event.host)) and delivery.index in feedback and delivery.time == event.time:
            confirmed.add(event.index)
    return confirmed


def _find_release(exchange: Exchange) -> TraceEvent | None:
    """Return the event at which an exchange released locks that another statement may have waited for."""
    if not exchange.releases or exchange.started is None or (exchange.setup and controls_transaction(exchange.text)):
        return None
    late = bool(exchange.replies) and exchange.replies[0].time > exchange.started.time
    if late and (exchange.sleeps or exchange.error or exchange.suspensions):
        return exchange.replies[0]
    return exchange.started if exchange.holds_locks else None


def _explain_reply(
    connection: Connection, exchange: Exchange, releases: dict[tuple[str, int], list[_Release]], confirmed: Collection[int]
) -> Wait | None:
    first = exchange.replies[0]
    if exchange.error in _LOCK_ERRORS:
        return _make_wait(exchange, "lock", first)
    if exchange.sleeps:
        return _make_wait(exchange, "sleep", first)
    for end in _list_ends_of_waits(exchange) if exchange.error != _CANCELLED else ():
        if end.index in confirmed:
            return _make_wait(exchange, "standby", end)
        releaser = _find_releaser(connection, end, releases.get((connection.server, round(end.time / _INSTANT)), ()))
        if releaser is not None:
            return _make_wait(exchange, "lock", end, releaser)
    return _make_wait(exchange, "unknown", first)


def _list_ends_of_waits(exchange: Exchange) -> Iterator[TraceEvent]:
    """Yield each suspension and reply of a statement that comes later than its start and its earlier suspensions explain."""
    assert exchange.started is not None
    due = exchange.started.time
    for event in sorted((*exchange.suspensions, *exchange.replies), key=lambda event: event.index):
        if event.time - due >= _INSTANT:
            yield event
        due = max(due, event.time + (measure_suspensions([event]) if event.kind == "suspend" else 0.0))


def _find_releaser(connection: Connection, reply: TraceEvent, releases: Iterable[_Release]) -> Exchange | None:
    """Choose among the releases of one instant.  The last one before the reply is best, because the server handles one at a time."""
    others = sorted((each for each in releases if each[0] is not connection), key=lambda each: each[2].index)
    before = [exchange for _, exchange, event in others if event.index < reply.index]
    # The replies of one turn of the server are sent in any order.
    after = [exchange for _, exchange, event in others if event.kind == "send"]
    return next(iter(before[-1:] or after), None)


def _make_wait(exchange: Exchange, reason: WaitReason, ended: TraceEvent, releaser: Exchange | None = None) -> Wait | None:
    """Return the wait from the start of a statement until `ended`, or None if it is too short to report."""
    assert exchange.started is not None
    suspended = measure_suspensions([event for event in exchange.suspensions if event.index < ended.index])
    seconds = ended.time - exchange.started.time - suspended
    if seconds < (_INSTANT if reason in ("lock", "pause") else _NOTABLE):
        return None
    return Wait(seconds, reason, ended, releaser)


def _move_pipelined_waits(exchanges: Sequence[Exchange]) -> None:
    """Move the wait and the suspensions of a pipeline from its first statement to the first one that can have caused them.

    The server sends the replies of a pipeline together, so they do not show which statement waited.
    """
    for place, exchange in enumerate(exchanges):
        wait, suspensions = exchange.wait, exchange.suspensions
        if (wait is None and not suspensions) or (wait is not None and wait.reason in ("pause", "sleep")):
            continue
        pipeline = _find_pipeline(exchanges, place)
        sleepers = [each for each in pipeline if each.sleeps]
        workers = [each for each in pipeline if not each.setup and not controls_transaction(each.text)]
        cause = (sleepers or workers or pipeline)[0]
        for each in pipeline[: pipeline.index(cause) + 1]:
            each.started, each.wait, each.suspensions = exchange.started, None, []
        cause.suspensions = suspensions
        if wait is None:
            continue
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
        "standby": f"waits {length}, until a standby answers",
        "unknown": f"is answered after {length}",
    }[wait.reason]
