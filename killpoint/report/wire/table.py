"""Build the table of the statements in a run."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from msgspec import structs

from ...properties._support.phrases import join_with_and
from ...sim.record import Record
from ...sim.recording.trace import TraceEvent
from ..failures.statements import RowKind, StatementReport, StatementRow
from ..failures.story import Story
from ..formatting import clean, seconds, short
from .connections import Connection, read_connections
from .excerpt import Entry, choose_rows
from .exchanges import Exchange
from .incidents import list_failed_connections, list_faults, list_role_changes
from .suspensions import describe_suspension, measure_suspensions
from .waits import describe_wait, infer_waits
lazy from .peers import changes_role
lazy from .routine import mark_routine
lazy from .text import BRIEF_WIDTH, NAME_WIDTH, TEXT_WIDTH, reveal_value

__all__ = ["USUAL_ROWS", "build_statement_report", "list_entries"]

USUAL_ROWS = 30
"""The default limit on the rows of a table."""

_RESULT_WIDTH = 80
_NOTES = 3
_UNRECORDED = "The statements are not shown, because a second run of the schedule could not record them."
_LONG_SUSPENSION = 0.05
"""The seconds from which a suspension is shown even if no other statement ran meanwhile."""


def build_statement_report(record: Record, limit: int | None = USUAL_ROWS, story: Story | None = None) -> StatementReport | None:
    """Return the statements in the trace of `record`, or None if no host sent one.

    A table of more than `limit` rows is reduced to the rows in `story`.  None shows all.
    """
    events = record.trace or ()
    connections = read_connections(events)
    entries = _list_all(connections, events, story.values if story else ())
    notes = tuple(_list_undecoded(connections))[:_NOTES] + tuple(_list_shared(connections))[:_NOTES]
    if record.trace is None and record.statistics.servers:
        notes = (_UNRECORDED,)
    if not entries:
        return StatementReport(notes=notes) if notes else None
    entries += [*list_faults(record, connections), *list_role_changes(events, connections)]
    entries.sort(key=lambda entry: entry.position)
    servers = tuple(dict.fromkeys(entry.row.server for entry in entries if entry.row.server))
    mark_routine(entries, {})
    return StatementReport(servers, tuple(choose_rows(entries, limit, story)), notes)


def list_entries(events: Sequence[TraceEvent], values: Sequence[str] = ()) -> list[Entry]:
    """Return the statements and failed connections of a trace in order.  For `values`, see `Story`."""
    return _list_all(read_connections(events), events, values)


def _list_all(connections: Sequence[Connection], events: Sequence[TraceEvent], values: Sequence[str]) -> list[Entry]:
    infer_waits(connections, events)
    entries = [entry for connection in connections for entry in _list_statements(connection, connections, events[-1].time)]
    for entry in entries:
        _reveal_values(entry, values)
    entries += list_failed_connections(connections)
    return sorted(entries, key=lambda entry: entry.position)


def _reveal_values(entry: Entry, values: Sequence[str]) -> None:
    row, exchange = entry.row, entry.exchange
    assert exchange is not None
    text, result = row.text, row.result
    if "\u2026" in text:
        text = short(reveal_value(text, exchange.text, values, TEXT_WIDTH), TEXT_WIDTH)
    if row.kind == "statement" and not exchange.reply_lost:
        result = short(reveal_value(result, exchange.result or "", values, _RESULT_WIDTH), _RESULT_WIDTH)
    entry.row = structs.replace(row, text=text, result=result)


def _list_undecoded(connections: Sequence[Connection]) -> Iterator[str]:
    for each in connections:
        if each.failure is not None and not each.is_between_peers:
            where = f"A connection from {each.host} to {each.server} is not shown after {seconds(each.failure.time)}"
            yield clean(f"{where}, because its data is malformed, encrypted or too long.")


def _list_shared(connections: Sequence[Connection]) -> Iterator[str]:
    for each in connections:
        processes = sorted({exchange.process for exchange in each.exchanges if exchange.process is not None})
        if len(processes) > 1:
            yield clean(
                f"The processes {join_with_and(map(str, processes))} share the connection {each.exchanges[0].client} > {each.server}."
            )


def _list_statements(connection: Connection, connections: Sequence[Connection], end: float) -> Iterator[Entry]:
    """Yield an entry for each statement, and a second one for the end of its wait.  `end` is the time of the last event."""
    earliest = 0.0
    for exchange in _merge_transactions([each for each in connection.exchanges if not each.internal]):
        event = exchange.started or exchange.sent
        if exchange.setup or event is None:
            continue
        text, wait = exchange.brief or exchange.text, exchange.wait
        if exchange.kind == "close":
            entry = _make_entry(connection, exchange, event, text, "", kind="event")
        elif exchange.kind == "push":
            yield _make_entry(connection, exchange, event, "(from the server)", _describe_result(exchange))
            continue
        elif exchange.result is None:
            entry = _make_entry(connection, exchange, event, text, _describe_silence(connection, exchange, connections, end), kind="wait")
        elif exchange.replies and (delay := _describe_delay(exchange)):
            yield _make_entry(connection, exchange, event, text, delay, kind="wait")
            ended = exchange.replies[-1] if wait is None or exchange.suspensions else wait.ended
            entry = _make_entry(connection, exchange, ended, f"({exchange.name} ends)", _describe_result(exchange))
            if wait is not None and wait.releaser is not None and wait.releaser.replies:
                entry.position = max(entry.position, wait.releaser.replies[0].index + 0.5)
        else:
            entry = _make_entry(connection, exchange, event, text, _describe_result(exchange))
        earliest = entry.position = max(entry.position, earliest)
        yield entry


def _describe_delay(exchange: Exchange) -> str:
    """Describe the wait and the suspension of a statement.  Return "" if neither deserves a second row."""
    parts = [] if exchange.wait is None else [describe_wait(exchange.wait)]
    if exchange.suspensions and (exchange.overlaps or measure_suspensions(exchange.suspensions) >= _LONG_SUSPENSION):
        parts.append(describe_suspension(exchange))
    return "; ".join(parts)


def _merge_transactions(exchanges: Sequence[Exchange]) -> list[Exchange]:
    """Merge each Redis transaction that arrived at once into its EXEC, if it fits into one row."""
    merged: list[Exchange] = []
    start = 0
    for exchange in exchanges:
        if exchange.name == "MULTI":
            start = len(merged)
        merged.append(exchange)
        if exchange.name != "EXEC" or merged[start].name != "MULTI":
            continue
        commands = merged[start:]
        brief = "; ".join(each.brief for each in commands)
        if len(brief) <= BRIEF_WIDTH and all(_is_sent_with(each, exchange) for each in commands):
            keys = tuple(key for each in commands for key in each.keys)
            content = " ".join(each.content for each in commands)
            merged[start:] = [replace(exchange, text="; ".join(each.text for each in commands), brief=brief, keys=keys, content=content)]
    return merged


def _is_sent_with(command: Exchange, last: Exchange) -> bool:
    return command.started is last.started and command.process == last.process and not command.error and command.wait is None


def _make_entry(
    connection: Connection, exchange: Exchange, event: TraceEvent, text: str, result: str, *, kind: RowKind = "statement"
) -> Entry:
    client, server = short(exchange.client, NAME_WIDTH), short(connection.server, NAME_WIDTH)
    overlaps = tuple(dict.fromkeys(short(other.client, NAME_WIDTH) for other in exchange.overlaps))
    result = short(result, 2 * _RESULT_WIDTH if kind == "wait" else _RESULT_WIDTH)
    row = StatementRow(kind, event.time, client, server, short(text, TEXT_WIDTH), result, process=exchange.process, overlaps=overlaps)
    waits_for_lock = exchange.wait is not None and exchange.wait.reason == "lock"
    entry = Entry(event.index, connection.host, row, exchange, changes_role=changes_role(exchange))
    is_unanswered = exchange.result is None or exchange.reply_lost
    is_empty_wait = exchange.sleeps and exchange.result in (None, "nil")
    entry.has_trouble = bool(waits_for_lock or overlaps or exchange.error or (is_unanswered and not is_empty_wait))
    return entry


def _describe_result(exchange: Exchange) -> str:
    result = exchange.result or ""
    if exchange.reply_lost:
        return f"{short(result, _RESULT_WIDTH - 30) or 'ok'} (the reply does not arrive)"
    return result


def _describe_silence(connection: Connection, exchange: Exchange, connections: Sequence[Connection], ended: float) -> str:
    """Describe a statement without a reply.  An open transaction may be the cause, but the trace cannot prove that."""
    if connection.server_death is not None:
        ended = connection.server_death.time
    if exchange.started is None:
        return "has not arrived when the run ends"
    if exchange.sleeps:
        return "blocks, and gets no reply"
    if exchange.suspensions and exchange.suspensions[-1].time + measure_suspensions(exchange.suspensions[-1:]) >= ended:
        return f"{describe_suspension(exchange)}, and gets no reply"
    for other in connections:
        if other is connection or other.server != connection.server or other.server_death is not connection.server_death:
            continue
        last = next((each for each in reversed(other.exchanges) if each.replies or each.kind == "close"), None)
        if last is not None and last.in_transaction and last.started is not None and last.started.index < exchange.started.index:
            return f"gets no reply; {last.client}'s transaction is open"
    return "gets no reply"
