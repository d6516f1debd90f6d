"""Who the transactions of an explanation are: each with its process, its place in the history, all that it did, and how it ended.

Sentences call them by the ids of their operations, `T7`, which nobody finds in a file; so an explanation begins with these lines.  Where
an operation stands is looked up only here, for the few that are told, by whoever knows what the history was read from (`Places`).

Values look as recorders write them: `x`, `[1 2]`, and texts in quotes only where they could be taken for something else.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from .._support.time_format import Places
from ..history import FAIL, INFO, OK, Operation, Value, render

__all__ = ["READ", "Places", "deeds", "in_history", "introduced", "legend", "mentioned", "named", "shown"]

READ = "r"

SHOWN = 6
"""How many elements of a long list are shown."""

LONGEST = 60
"""How long errors, and texts without quotes, may be."""

WORD = re.compile(r"(?!(?:None|True|False|nil|T\d+)\Z)[^\W\d][\w./:-]*")
"""A text that needs no quotes: it is no number, no other value and no transaction."""

NAME = re.compile(r"(?<![\w'])T\d+\b")

WRITES = {"append": "append", "w": "write"}

OUTCOMES = {OK: "ok", FAIL: "failed", INFO: "outcome unknown"}


def in_history(operations: Sequence[Operation]) -> list[str]:
    """The places of operations of which nobody knows a file: the events with which they began."""
    return [f"event {operation.invoked}" for operation in operations]


def shown(value: Value, *items: Value) -> str:
    """A value in a sentence: of a long list the part that holds these items, or else its end."""
    if isinstance(value, str) and len(value) <= LONGEST and WORD.fullmatch(value):
        return value
    if type(value) is not tuple:
        return render(value)
    places = [value.index(item) for item in items if item in value]
    stop = max(max(places, default=len(value) - 1) + 1, min(SHOWN, len(value)))
    start = max(min(*places, stop - SHOWN) if places else stop - SHOWN, 0)
    kept = [shown(item) for item in value[start:stop]]
    if len(kept) > 2 * SHOWN:
        kept = [*kept[:SHOWN], "...", *kept[-SHOWN:]]
    return f"[{' '.join([*['...'] * (start > 0), *kept, *['...'] * (stop < len(value))])}]"


def deeds(operation: Operation) -> list[str]:
    """What a transaction did, as far as that is known: `append 3 to x`, `read y = [1 2]`; nothing if it is none."""
    known = operation.outcome is OK and isinstance(operation.result, tuple)
    told = operation.result if known else operation.argument
    found = []
    for part in told if isinstance(told, tuple) else ():
        if not isinstance(part, tuple) or len(part) != 3:
            return []
        function, key, value = part
        if function == READ:
            found.append(f"read {shown(key)} = {shown(value)}" if known else f"read {shown(key)}")
        elif function in WRITES:
            found.append(f"{WRITES[function]} {shown(value)} to {shown(key)}")
        else:
            found.append(f"{function} {shown(key)} {shown(value)}")
    return found


def named(operation: Operation, place: str) -> str:
    """`T7 (process 1, line 12)`."""
    return f"T{operation.id} ({operation.who}, {place})"


def mentioned(lines: Iterable[str], places: Mapping[int, str]) -> list[str]:
    """Sentences in which operations that no line has told of have their place behind them where they are first named: `T9 (line 12)`."""
    left = {f"T{identity}": place for identity, place in places.items()}

    def placed(match: re.Match[str]) -> str:
        place = left.pop(match[0], "")
        return f"{match[0]} ({place})" if place else match[0]

    return [NAME.sub(placed, line) for line in lines]


def legend(chosen: Sequence[Operation], places: Iterable[str]) -> list[str]:
    """A line on each of these transactions, which stand there."""
    return [introduced(named(one, place), one, deeds(one)) for one, place in zip(chosen, places, strict=True)]


def introduced(name: str, operation: Operation, did: Sequence[str]) -> str:
    """`T7 (process 1, line 12): append 3 to x, read y = [1 2] -> ok`."""
    error = operation.error or ""
    why = f" ({error if len(error) <= LONGEST else f'{error[:LONGEST]}...'})" if error else ""
    return f"{name}: {', '.join(did) or 'nothing'} -> {OUTCOMES[operation.outcome]}{why}"
