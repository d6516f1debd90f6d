"""Propose rows for SQL statements and Redis commands."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Sequence
from math import inf

from msgspec.structs import replace

from ....properties.history import Operation
from ....properties.verdict import flatten_items
from ....report.formatting import format_count, seconds
from ....report.wire import Entry, follow_value, list_entries, mark_routine
from .locks import find_stale_locks
from .selection import FAULT, ITEM, LAST_TOUCH, RARE, Candidate, Context

__all__ = ["is_write", "list_shown_values", "list_statements", "propose_statements"]

_READS = re.compile(
    r"SELECT|FETCH|\w?GET(?:ALL)?|HMGET|\w+RANGE\w*|\w*(?:LEN|CARD|SCAN|MEMBERS?|EXISTS|SCORE|TTL|KEYS|INDEX)|XREAD|WATCH|BEGIN|MULTI|EXEC"
)
_WORD = re.compile(r"[\w-]+")
_CALLS, _RESULTS = 30, 6
"""The most calls of the evidence that are examined, and the most of their results that are followed."""

_Topics = defaultdict[Entry, dict[Hashable, float]]


def list_statements(context: Context) -> tuple[list[Entry], dict[Entry, dict[str, float]]]:
    """Return the statements up to the violation, and the violation's items in those that carry any.  Routine statements are marked."""
    entries = list_entries(context.record.trace or (), list_shown_values(context))
    entries = [entry for entry in entries if entry.position <= context.trace[-1].index]
    if not entries:
        return [], {}
    carried = _find_carriers(context, entries)
    mark_routine(entries, carried)
    values = set(map(str, context.items.values))
    for entry, items in carried.items():
        if entry.routine == "repeated" and is_write(entry) and not values.isdisjoint(items):
            entry.routine = ""
    return entries, carried


def propose_statements(context: Context) -> Iterator[Candidate]:
    """Yield a row for each statement that is not routine, and one for the routine statements of each host."""
    entries, carried = list_statements(context)
    if not entries:
        return
    busy = [entry for entry in entries if not entry.routine]
    topics: _Topics = defaultdict(dict)
    _weigh_rarity(context, busy, topics)
    _weigh_evidence(context, entries, topics)
    interrupted = context.find_interrupted([(entry.host, entry.position) for entry in busy])
    for entry in busy:
        if entry.position in interrupted:
            topics[entry]["interrupted"] = RARE
        for item, weight in carried.get(entry, {}).items():
            topics[entry][item, entry.shape] = weight * _rate_effect(entry)
    for item in map(str, context.items.lost):
        if touches := [entry for entry in carried if item in carried[entry]]:
            last = max(touches, key=lambda entry: (_rate_effect(entry), entry.position))  # a later read only finds it missing
            topics[last][LAST_TOUCH] = FAULT
    for lock in find_stale_locks(entries, context.trace):
        for entry in filter(None, (lock.taken, lock.refused)):
            topics[entry]["lock", entry.position] = FAULT
    claimed: set[int] = set()
    for entry in filter(topics.__contains__, entries):
        row = entry.to_story_row()
        stack = context.find_stack(row.events[0]) if row.events else ()
        # The statements of a pipeline share their events, and the selection would take all but one for repeats.
        events = tuple(index for index in row.events if index not in claimed)
        claimed.update(events)
        yield Candidate(replace(row, kind="item" if entry in carried else row.kind, stack=stack, events=events), topics[entry])
    yield from _fold([entry for entry in entries if entry.routine and entry not in topics])


def list_shown_values(context: Context) -> tuple[str, ...]:
    """Return the violation's values and keys, and then the arguments that the calls in the evidence have read instead."""
    weights = _weigh_items(context)
    passed = {call.argument for call in context.record.history.operations if isinstance(call.argument, str)}
    read = [word for call in _list_named_calls(context) for word in _WORD.findall(str(call.result)) if word in passed]
    return tuple(dict.fromkeys([*sorted(weights, key=lambda item: (-weights[item], item)), *read[:_RESULTS]]))


def is_write(entry: Entry) -> bool:
    """Return True for a statement that may change data."""
    return entry.exchange is not None and not _READS.fullmatch(entry.exchange.name)


def _rate_effect(entry: Entry) -> float:
    """Return a factor that is higher for a write than for a read."""
    return 2.0 if is_write(entry) else 1.0


def _list_named_calls(context: Context) -> list[Operation]:
    return [call for call in context.record.history.operations if (call.completed or call.invoked) in context.named][-_CALLS:]


def _weigh_items(context: Context) -> dict[str, float]:
    """Return the violation's keys and values.  Without such arguments, they are the items of its evidence, or else its last result."""
    weights = {str(key): ITEM / 2 for key in context.items.keys} | {str(value): ITEM * 1.5 for value in context.items.values}
    failure = context.record.failure
    if not context.items.values and failure is not None and failure.evidence is not None:
        returned = Counter(item for call in _list_named_calls(context)[-1:] for item in _WORD.findall(str(call.result or "")))
        repeated = [item for item, count in returned.items() if count > 1]
        named = flatten_items(failure.evidence.items or repeated or (returned if len(returned) <= _RESULTS else ()))
        weights |= dict.fromkeys(map(str, named[:_RESULTS]), ITEM)
    return weights


def _find_carriers(context: Context, entries: Sequence[Entry]) -> dict[Entry, dict[str, float]]:
    """Return the items in each statement, with their weights.  Of the two rows of a statement that waits, the second has the result."""
    last = {entry.exchange: entry for entry in entries if entry.exchange is not None}
    exchanges = sorted(last, key=lambda exchange: last[exchange].position)
    carried: dict[Entry, dict[str, float]] = {}
    for item, weight in _weigh_items(context).items():
        passing = (call for call in context.record.history.operations if item in _WORD.findall(str(call.argument)))
        supplied = min((call.invoked for call in passing), default=0) if item.isdecimal() else 0
        for exchange in follow_value(exchanges, item, supplied):
            carried.setdefault(last[exchange], {})[item] = weight
    return carried


def _weigh_rarity(context: Context, entries: Sequence[Entry], topics: _Topics) -> None:
    counts = Counter(entry.shape for entry in entries)
    for entry in entries:
        weight = RARE / 4 * _rate_effect(entry) / counts[entry.shape] ** 0.5
        topics[entry]["statement"] = weight if entry.position > context.first_action else weight / 4
        if entry.changes_role:
            topics[entry]["failover"] = ITEM * 2
        if entry.has_trouble:
            topics[entry]["trouble", entry.shape] = ITEM


def _weigh_evidence(context: Context, entries: Sequence[Entry], topics: _Topics) -> None:
    """Give weight to the statements of the calls in the evidence, and to other writes to their keys and tables."""
    keys: set[str] = set()
    for call in _list_named_calls(context):
        for entry in _find_caused(context, call, entries):
            own = entry.exchange.keys if entry.exchange else ()
            keys.update(own)
            topics[entry]["caused", call.id, _rate_effect(entry)] = ITEM if own else RARE / 2
    for entry in entries:
        if entry.exchange and not entry.routine and not keys.isdisjoint(entry.exchange.keys) and entry.position > context.first_action:
            topics[entry]["key", entry.shape] = RARE / 3 * _rate_effect(entry)


def _find_caused(context: Context, call: Operation, entries: Sequence[Entry]) -> list[Entry]:
    """Return the statements during a call that are most likely its own.  Of routine ones, only the last can be among them."""
    end = inf if call.completed is None else call.completed
    events = [event for event in context.trace if call.invoked <= event.index <= end]
    client = events[0].host if events else None
    contacted = {event.detail["to"] for event in events if event.kind == "send" and event.host == client}
    during = [entry for entry in entries if call.invoked <= entry.position <= end]
    own = [entry for entry in during if entry.host == client]
    caused = own or [entry for entry in during if entry.host in contacted] or during
    return [entry for entry in caused if not entry.routine] or caused[-1:]


def _fold(routine: Sequence[Entry]) -> Iterator[Candidate]:
    by_host: defaultdict[str, list[Entry]] = defaultdict(list)
    for entry in routine:
        if entry.row.kind == "statement":
            by_host[entry.host].append(entry)
    for series in by_host.values():
        names = Counter(entry.exchange.name for entry in series if entry.exchange)
        common = ", ".join(name for name, _ in names.most_common(3))
        text = f"sends {format_count(len(series), 'idle or repeated statement')} until {seconds(series[-1].row.time)} ({common})"
        yield Candidate(replace(series[0].to_story_row(), kind="folded", text=text, events=()), {"polling": RARE})
