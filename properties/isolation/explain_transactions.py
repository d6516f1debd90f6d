"""Format the transactions of an explanation: process, position in the history, micro-operations and outcome.

Explanations name a transaction by its operation id, such as `T7`.  History files do not contain these ids, so an explanation starts with a
legend.  A `Places` function looks up positions, and only for the few transactions shown.

Values are printed as in recorded histories: `x`, `[1 2]`.  A string is quoted only if it could be mistaken for something else.
"""

import re
from collections.abc import Iterable, Mapping, Sequence

from .._support.time_format import Places, in_history
from ..evidence_rows import type_line
from ..history import FAIL, INFO, OK, Operation, Value, render

__all__ = [
    "READ",
    "Places",
    "add_txn_positions",
    "deeds",
    "format_legend",
    "format_legend_line",
    "format_txn_name",
    "format_txn_value",
    "in_history",
]

READ = "r"

SHOWN = 6
"""The number of elements shown of a long list."""

LONGEST = 60
"""The maximum length of an error message or an unquoted string, in characters."""

WORD = re.compile(r"(?!(?:None|True|False|nil|T\d+)\Z)[^\W\d][\w./:-]*")
"""Matches a string that needs no quotes, because it does not look like a number, a literal or a transaction name."""

NAME = re.compile(r"(?<![\w'])T\d+\b")

WRITES = {"append": "append", "w": "write"}

OUTCOMES = {OK: "ok", FAIL: "failed", INFO: "outcome unknown"}


def format_txn_value(value: Value, *items: Value) -> str:
    """Format a value for a sentence.  Shorten a long list to the part that contains `items`, or else to its end."""
    if isinstance(value, str) and len(value) <= LONGEST and WORD.fullmatch(value):
        return value
    if not isinstance(value, tuple) or hasattr(value, "_fields"):
        return render(value)
    places = [value.index(item) for item in items if item in value]
    stop = max(max(places, default=len(value) - 1) + 1, min(SHOWN, len(value)))
    start = max(min(*places, stop - SHOWN) if places else stop - SHOWN, 0)
    kept = [format_txn_value(item) for item in value[start:stop]]
    if len(kept) > 2 * SHOWN:
        kept = [*kept[:SHOWN], "...", *kept[-SHOWN:]]
    return f"[{' '.join([*['...'] * (start > 0), *kept, *['...'] * (stop < len(value))])}]"


def deeds(operation: Operation) -> list[str]:
    """Return a phrase for each micro-operation of a transaction, such as `append 3 to x` or `read y = [1 2]`.

    Reads have no value if the result is unknown.  The list is empty if the operation is not a transaction.
    """
    known = operation.outcome is OK and isinstance(operation.result, tuple)
    parts = operation.result if known else operation.argument
    found = []
    for part in parts if isinstance(parts, tuple) else ():
        if not isinstance(part, tuple) or len(part) != 3:
            return []
        function, key, value = part
        if function == READ:
            found.append(f"read {format_txn_value(key)} = {format_txn_value(value)}" if known else f"read {format_txn_value(key)}")
        elif function in WRITES:
            found.append(f"{WRITES[function]} {format_txn_value(value)} to {format_txn_value(key)}")
        else:
            found.append(f"{function} {format_txn_value(key)} {format_txn_value(value)}")
    return found


def format_txn_name(operation: Operation, place: str) -> str:
    """Return a transaction's name with its process and position, such as `T7 (process 1, line 12)`."""
    return f"T{operation.id} ({operation.who}, {place})"


def add_txn_positions(lines: Iterable[str], places: Mapping[int, str]) -> list[str]:
    """Add the position after the first mention of each transaction in `places`, as in `T9 (line 12)`."""
    left = {f"T{identity}": place for identity, place in places.items()}

    def add_place(match: re.Match[str]) -> str:
        place = left.pop(match[0], "")
        return f"{match[0]} ({place})" if place else match[0]

    return [NAME.sub(add_place, line) for line in lines]


def format_legend(chosen: Sequence[Operation], places: Iterable[str]) -> list[str]:
    """Return one legend line for each transaction in `chosen`.  `places` gives their positions."""
    return [format_legend_line(format_txn_name(one, place), one, deeds(one)) for one, place in zip(chosen, places, strict=True)]


def format_legend_line(name: str, operation: Operation, did: Sequence[str]) -> str:
    """Return a legend line such as `T7 (process 1, line 12): append 3 to x, read y = [1 2] -> ok`."""
    error = operation.error or ""
    why = f" ({error if len(error) <= LONGEST else f'{error[:LONGEST]}...'})" if error else ""
    return type_line(f"{name}: {', '.join(did) or 'nothing'} -> {OUTCOMES[operation.outcome]}{why}", "text", operation.id)
