"""Find the statements that noise suspended after they had taken their snapshots, and the statements that ran meanwhile."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from math import inf

from ...sim.recording.trace import TraceEvent
from ..formatting import duration
from .connections import Connection
from .exchanges import Exchange

__all__ = ["assign_suspensions", "describe_suspension", "find_overlaps", "measure_suspensions"]


def assign_suspensions(connection: Connection) -> None:
    """Give each suspension of a connection to the first request that had no complete reply at that time."""
    requests = (each for each in connection.exchanges if each.kind == "request" and (each.replies or not each.setup))
    exchange = next(requests, None)
    for event in connection.suspensions:
        while exchange is not None and exchange.result is not None and (not exchange.replies or exchange.replies[-1].index < event.index):
            exchange = next(requests, None)
        if exchange is not None and exchange.started is not None:
            exchange.suspensions.append(event)


def measure_suspensions(events: Sequence[TraceEvent]) -> float:
    """Return the total seconds of some suspensions."""
    return sum(float(str(event.detail["seconds"])) for event in events)


def describe_suspension(exchange: Exchange) -> str:
    """Describe the suspensions of a statement: `is suspended for 0.002 s after its snapshot`."""
    seconds = measure_suspensions(exchange.suspensions)
    return f"is suspended for {duration(round(seconds, 3) or seconds)} after its snapshot"


def find_overlaps(connections: Sequence[Connection]) -> None:
    """Set `overlaps` for each pair of statements that were in progress together, if one of them was suspended."""
    by_server: defaultdict[str, list[tuple[TraceEvent, Connection, Exchange]]] = defaultdict(list)
    suspended = {connection.server for connection in connections if connection.suspensions}
    for connection in connections:
        if connection.server in suspended:
            by_server[connection.server] += [(started, connection, exchange) for started, exchange in _list_statements(connection)]
    for statements in by_server.values():
        running: list[tuple[Connection, Exchange]] = []
        for started, connection, exchange in sorted(statements, key=lambda each: each[0].index):
            running = [each for each in running if _is_running(*each, started)]
            for other_connection, other in running:
                meets = _meets(other, connection, exchange) or _meets(exchange, other_connection, other)
                if meets and other_connection is not connection:
                    exchange.overlaps.append(other)
                    other.overlaps.append(exchange)
            running.append((connection, exchange))


def _list_statements(connection: Connection) -> Iterator[tuple[TraceEvent, Exchange]]:
    for exchange in connection.exchanges:
        if exchange.kind == "request" and exchange.started is not None and not exchange.setup and not exchange.internal:
            yield exchange.started, exchange


def _meets(suspended: Exchange, connection: Connection, other: Exchange) -> bool:
    """Return True if `other` had not ended when `suspended` was first suspended."""
    return bool(suspended.suspensions) and _is_running(connection, other, suspended.suspensions[0])


def _is_running(connection: Connection, exchange: Exchange, event: TraceEvent) -> bool:
    if exchange.replies:
        return exchange.replies[-1].index > event.index
    death = inf if connection.server_death is None else connection.server_death.index
    return exchange.result is None and event.index < death
