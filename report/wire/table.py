"""Build the table of the statements in a run."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from ...sim.record import Record, Strike
from ...sim.recording.trace import TraceEvent
from ..formatting import clean, link_pairs, seconds, short
from ..statements import Mark, RowKind, StatementReport, StatementRow
from ..text import action_text, sites_text
from .connections import Connection, read_connections
from .excerpt import TROUBLE, Entry, choose_rows
from .exchanges import Exchange
from .relevance import rate_entries
from .text import BRIEF_WIDTH
from .waits import describe_wait, infer_waits

__all__ = ["USUAL_ROWS", "build_statement_report"]

USUAL_ROWS = 30
"""The default limit on the rows of a table."""

_NAME_WIDTH, _TEXT_WIDTH, _RESULT_WIDTH = 32, 100, 80
_NOTES = 3
_DIFFERED = "The statements are not shown, because a second run of the schedule, which recorded them, differed."
_RECOVERIES = ("restart", "resume", "heal")
_HOST_EVENTS = {
    "kill": "is killed",
    "power-loss": "loses power",
    "crash": "crashes",
    "restart": "restarts",
    "pause": "is paused",
    "resume": "resumes",
}


def build_statement_report(record: Record, limit: int | None = USUAL_ROWS) -> StatementReport | None:
    """Return the statements in the trace of `record`, or None if no host sent one.  `limit` is the most rows, or None for all."""
    events = record.trace or ()
    connections = read_connections(events)
    infer_waits(connections, events)
    entries = [entry for connection in connections for entry in _list_statements(connection, connections)]
    notes = tuple(_list_undecoded(connections))[:_NOTES]
    if record.trace is None and record.statistics.servers:
        notes = (_DIFFERED,)
    if not entries:
        return StatementReport(notes=notes) if notes else None
    servers = tuple(dict.fromkeys(entry.row.server for entry in entries))
    entries += _list_faults(record, connections)
    entries.sort(key=lambda entry: entry.position)
    rate_entries(record, entries)
    return StatementReport(servers, tuple(choose_rows(entries, limit)), notes)


def _list_undecoded(connections: Sequence[Connection]) -> Iterator[str]:
    for each in connections:
        if each.failure is not None:
            where = f"A connection from {each.host} to {each.server} is not shown after {seconds(each.failure.time)}"
            yield clean(f"{where}, because its data is malformed, encrypted or too long.")


def _list_statements(connection: Connection, connections: Sequence[Connection]) -> Iterator[Entry]:
    """Yield an entry for each statement, and a second one for the end of its wait."""
    earliest = 0.0
    for exchange in _merge_transactions(connection.exchanges):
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
            entry = _make_entry(connection, exchange, event, text, _describe_silence(connection, exchange, connections), kind="wait")
        elif wait is not None:
            yield _make_entry(connection, exchange, event, text, describe_wait(wait), kind="wait")
            entry = _make_entry(connection, exchange, wait.ended, f"({exchange.name} ends)", _describe_result(exchange))
            if wait.releaser is not None and wait.releaser.replies:
                entry.position = max(entry.position, wait.releaser.replies[0].index + 0.5)
        else:
            entry = _make_entry(connection, exchange, event, text, _describe_result(exchange))
        earliest = entry.position = max(entry.position, earliest)
        yield entry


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
        if len(brief) <= BRIEF_WIDTH and all(each.started is exchange.started and not (each.error or each.wait) for each in commands):
            keys = tuple(key for each in commands for key in each.keys)
            merged[start:] = [replace(exchange, text="; ".join(each.text for each in commands), brief=brief, keys=keys)]
    return merged


def _make_entry(
    connection: Connection, exchange: Exchange, event: TraceEvent, text: str, result: str, *, kind: RowKind = "statement"
) -> Entry:
    client, server = short(exchange.client, _NAME_WIDTH), short(connection.server, _NAME_WIDTH)
    row = StatementRow(kind, event.time, client, server, short(text, _TEXT_WIDTH), short(result, _RESULT_WIDTH))
    waits_for_lock = exchange.wait is not None and exchange.wait.reason == "lock"
    if waits_for_lock or exchange.error or exchange.reply_lost or exchange.result is None:
        return Entry(event.index, connection.host, row, exchange, weight=TROUBLE)
    return Entry(event.index, connection.host, row, exchange)


def _describe_result(exchange: Exchange) -> str:
    result = exchange.result or ""
    if exchange.reply_lost:
        return f"{short(result, _RESULT_WIDTH - 30) or 'ok'} (the reply does not arrive)"
    return result


def _describe_silence(connection: Connection, exchange: Exchange, connections: Sequence[Connection]) -> str:
    """Describe a statement without a reply.  An open transaction may be the cause, but the trace cannot prove that."""
    if exchange.started is None:
        return "has not arrived when the run ends"
    if exchange.sleeps:
        return "blocks, and gets no reply"
    for other in connections:
        if other is connection or other.server != connection.server or other.server_death is not connection.server_death:
            continue
        last = next((each for each in reversed(other.exchanges) if each.replies or each.kind == "close"), None)
        if last is not None and last.in_transaction and last.started is not None and last.started.index < exchange.started.index:
            return f"gets no reply; {last.client}'s transaction is open"
    return "gets no reply"


def _list_faults(record: Record, connections: Collection[Connection]) -> Iterator[Entry]:
    """Yield an entry for each fault of a server, of a client, or of the link between them."""
    links = {(each.host, each.server) for each in connections}
    hosts = {host for link in links for host in link}
    strikes: dict[int | None, Strike] = {strike.index: strike for strike in record.strikes if strike.struck}
    shown_as_events = {event.cause for event in record.trace or () if event.kind in (*_HOST_EVENTS, "cut", "heal")}
    for event in record.trace or ():
        host = event.host or ""
        if event.kind in _HOST_EVENTS and host in hosts:
            text = _HOST_EVENTS[event.kind]
            if event.kind != "restart" and event.cause in strikes and host in strikes[event.cause].sites:
                text += f" {sites_text(strikes[event.cause].sites[host])}"
        elif event.kind in ("cut", "heal"):
            pairs = [f"{a} -> {b}" for a, b in link_pairs(event.detail) if (a, b) in links or (b, a) in links]
            if not pairs:
                continue
            text = f"{event.kind} {', '.join(pairs)}"
        elif event.index in strikes and event.index not in shown_as_events and not hosts.isdisjoint(strikes[event.index].hosts or hosts):
            text = " ".join(action_text(record.schedule.actions[strikes[event.index].action])).strip()
        else:
            continue
        mark: Mark = "" if event.kind in _RECOVERIES else "fault"
        row = StatementRow("event", event.time, short(host, _NAME_WIDTH), "", short(text, _TEXT_WIDTH), mark=mark)
        yield Entry(event.index, host, row)
