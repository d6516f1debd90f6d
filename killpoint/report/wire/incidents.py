"""Build the rows of the table of statements that show faults, failed connections and changes of role."""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from itertools import groupby

from ...sim.record import Record, Strike
from ...sim.recording.trace import TraceEvent
from ..failures.statements import Mark, StatementRow
from ..formatting import CONNECTION_FAULTS, connection_fault_text, link_pairs, seconds, short, value_text
from ..text import action_text, sites_text
from .connections import Connection
from .excerpt import Entry
from .exchanges import Exchange
lazy from .text import NAME_WIDTH, TEXT_WIDTH

__all__ = ["list_failed_connections", "list_faults", "list_role_changes"]

_RECOVERIES = ("restart", "resume", "heal")
_HOST_EVENTS = {
    "kill": "is killed",
    "power-loss": "loses power",
    "crash": "crashes",
    "restart": "restarts",
    "pause": "is paused",
    "resume": "resumes",
}
_ROLES = {"primary": "the primary", "replica": "a replica"}


def list_faults(record: Record, connections: Collection[Connection]) -> Iterator[Entry]:
    """Yield an entry for each fault of a server, of a client, or of the link between them."""
    links = {(each.host, each.server) for each in connections}
    hosts = {host for link in links for host in link}
    strikes: dict[int | None, Strike] = {strike.index: strike for strike in record.strikes if strike.struck}
    shown_as_events = {event.cause for event in record.trace or () if event.kind in (*_HOST_EVENTS, "cut", "heal", *CONNECTION_FAULTS)}
    for event in record.trace or ():
        host = event.host or ""
        if event.kind in _HOST_EVENTS and host in hosts:
            text = _HOST_EVENTS[event.kind]
            if event.kind != "restart" and event.cause in strikes and host in strikes[event.cause].sites:
                text += f" {sites_text(strikes[event.cause].sites[host])}"
        elif event.kind == "exit" and "error" in event.detail and host in hosts:
            text = "exits with an error"
        elif event.kind in CONNECTION_FAULTS and host in hosts:
            text = connection_fault_text(event)
        elif event.kind in ("cut", "heal"):
            pairs = [(a, b) for a, b in link_pairs(event.detail) if (a, b) in links or (b, a) in links]
            if not pairs:
                continue
            text = f"{event.kind} {_describe_links(pairs)}"
        elif event.index in strikes and event.index not in shown_as_events and not hosts.isdisjoint(strikes[event.index].hosts or hosts):
            text = " ".join(action_text(record.schedule.actions[strikes[event.index].action])).strip()
        else:
            continue
        yield _make_entry(event, text, "" if event.kind in _RECOVERIES else "fault")


def _describe_links(pairs: Sequence[tuple[str, str]]) -> str:
    """Describe directed links briefly: `r1 <-> r2 r3, s1 -> r1`."""
    one_way = [f"{a} -> {b}" for a, b in pairs if (b, a) not in pairs]
    two_way = [(a, b) for a, b in pairs if (b, a) in pairs]
    parts = []
    while two_way:
        [(host, _)] = Counter(a for a, _ in two_way).most_common(1)
        parts.append(f"{host} <-> {' '.join(b for a, b in two_way if a == host)}")
        two_way = [pair for pair in two_way if host not in pair]
    return ", ".join(parts + one_way)


def list_failed_connections(connections: Collection[Connection]) -> Iterator[Entry]:
    """Yield an entry for each series of a host's attempts to connect to a server that have failed in the same way."""
    ordered = sorted((each for each in connections if not each.first.client_kind), key=lambda each: (each.host, each.server))
    for (host, server, result), series in groupby(ordered, key=lambda each: (each.host, each.server, _describe_failure(each))):
        attempts = [each.attempt for each in series if each.attempt is not None]
        if not result or not attempts:
            continue
        first = attempts[0]
        exchange = Exchange("connect", "(connects)", result=result, client=host, sent=first)
        repeats = f", {len(attempts):,} times until {seconds(attempts[-1].time)}" if len(attempts) > 1 else ""
        row = StatementRow("statement", first.time, short(host, NAME_WIDTH), short(server, NAME_WIDTH), exchange.text, result + repeats)
        yield Entry(first.index, host, row, exchange, has_trouble=True)


def _describe_failure(connection: Connection) -> str:
    if connection.attempt is None:
        return ""
    if connection.is_refused:
        return "refused"
    return "no answer" if connection.is_unanswered else ""


def list_role_changes(events: Sequence[TraceEvent], connections: Collection[Connection]) -> Iterator[Entry]:
    """Yield an entry for each role of a server after its first.  A role that ends at the instant at which it began is left out."""
    servers = {each.server for each in connections} | {each.host for each in connections if each.first.client_kind}
    observed = (event for event in events if event.kind == "observe" and event.host in servers and "role" in event.detail)
    roles: dict[str | None, str] = {}
    for event in {(event.host, event.time): event for event in observed}.values():
        role = value_text(event.detail["role"])
        if roles.setdefault(event.host, role) != role:
            roles[event.host] = role
            yield _make_entry(event, f"becomes {_ROLES.get(role, role)}", "role")


def _make_entry(event: TraceEvent, text: str, mark: Mark) -> Entry:
    host = event.host or ""
    row = StatementRow("event", event.time, short(host, NAME_WIDTH), "", short(text, TEXT_WIDTH), mark=mark)
    return Entry(event.index, host, row)
