"""List the SQL statements and Redis commands of a failure, with the keys and values of the violation that they carry."""

import re
from collections import Counter
from collections.abc import Sequence

from ....properties.history import Operation
from ....properties.verdict import flatten_items
from ....report.wire import Entry, follow_value, list_entries, mark_routine
from .context import Context

__all__ = ["is_write", "list_shown_values", "list_statements"]

_READS = re.compile(
    r"SELECT|FETCH|\w?GET(?:ALL)?|HMGET|\w+RANGE\w*|\w*(?:LEN|CARD|SCAN|MEMBERS?|EXISTS|SCORE|TTL|KEYS|INDEX)|XREAD|WATCH|BEGIN|MULTI|EXEC"
)
_WORD = re.compile(r"[\w-]+")
_CALLS, _RESULTS = 30, 6
"""The most calls of the evidence that are examined, and the most of their results that are followed."""


def list_statements(context: Context) -> tuple[list[Entry], dict[Entry, list[str]]]:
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


def list_shown_values(context: Context) -> tuple[str, ...]:
    """Return the violation's values and keys, and then the arguments that the calls in the evidence have read instead."""
    passed = {call.argument for call in context.record.history.operations if isinstance(call.argument, str)}
    read = [word for call in _list_named_calls(context) for word in _WORD.findall(str(call.result)) if word in passed]
    return tuple(dict.fromkeys([*_list_items(context), *read[:_RESULTS]]))


def is_write(entry: Entry) -> bool:
    """Return True for a statement that may change data."""
    return entry.exchange is not None and not _READS.fullmatch(entry.exchange.name)


def _list_named_calls(context: Context) -> list[Operation]:
    return [call for call in context.record.history.operations if (call.completed or call.invoked) in context.named][-_CALLS:]


def _list_items(context: Context) -> list[str]:
    """Return the violation's values and then its keys.  If no call passed a value, take the evidence's items, or else its last result."""
    values = context.items.values
    failure = context.record.failure
    if not context.items.values and failure is not None and failure.evidence is not None:
        returned = Counter(item for call in _list_named_calls(context)[-1:] for item in _WORD.findall(str(call.result or "")))
        repeated = [item for item, count in returned.items() if count > 1]
        values = flatten_items(failure.evidence.items or repeated or (returned if len(returned) <= _RESULTS else ()))[:_RESULTS]
    return list(dict.fromkeys([*sorted(map(str, values)), *sorted(map(str, context.items.keys))]))


def _find_carriers(context: Context, entries: Sequence[Entry]) -> dict[Entry, list[str]]:
    """Return the items in each statement.  Of the two rows of a statement that waits, the second has the result."""
    last = {entry.exchange: entry for entry in entries if entry.exchange is not None}
    exchanges = sorted(last, key=lambda exchange: last[exchange].position)
    carried: dict[Entry, list[str]] = {}
    for item in _list_items(context):
        passing = (call for call in context.record.history.operations if item in _WORD.findall(str(call.argument)))
        supplied = min((call.invoked for call in passing), default=0) if item.isdecimal() else 0
        for exchange in follow_value(exchanges, item, supplied):
            carried.setdefault(last[exchange], []).append(item)
    return carried
