"""What the fields mean in which people write operations down: `client`, `op`, `input`, `output`, `start_us`, `end_us` and many others.

A field that has the name of its role wins; else only one may have a name that means it, as any choice would be a guess.  What is in no list
is left out, such as `latency`, `node` or `id`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import cache, lru_cache
from typing import Any

from ..history import render
from .field_names import ANSWERS, FUNCTIONS, GIVEN, PROCESSES, simple
from .json_stream import value_of
from .records import TRANSACTION
from .timestamps import unit_of

__all__ = ["SWAPS", "Clock", "Times", "argument_in", "endings", "layout_of", "role_of"]

_NAMED = r"(ns|nanos|nanoseconds|us|micros|microseconds|ms|millis|milliseconds|s|sec|seconds)?"
_UNIT = r"(?:time|ts|at)?" + _NAMED
TIMES = {
    "time": re.compile(r"(?:timestamp|ts|time|walltime|at|t)" + _NAMED),
    "call": re.compile(r"t?(?:begin|begun|call|called|invocation|invoke|invoked|start|started)" + _UNIT),
    "return": re.compile(r"t?(?:complete|completed|completion|done|end|ended|finish|finished|return|returned|stop|stopped)" + _UNIT),
}
UNITS = {
    **dict.fromkeys(("ns", "nanos", "nanoseconds"), 1),
    **dict.fromkeys(("us", "micros", "microseconds"), 10**3),
    **dict.fromkeys(("ms", "millis", "milliseconds"), 10**6),
    **dict.fromkeys(("s", "sec", "seconds"), 10**9),
}
"""In nanoseconds."""

NAMES: Mapping[str, frozenset[str]] = {
    "process": PROCESSES,
    "f": FUNCTIONS,
    "key": frozenset({"k"}),
    "value": GIVEN,
    "result": ANSWERS,
    "type": frozenset({"outcome", "status"}),
    "error": frozenset({"err", "exception"}),
    "succeeded": frozenset({"ok", "success"}),
    "timeout": frozenset({"timedout"}),
    "old": frozenset({"expect", "expected", "expectedvalue", "oldvalue"}),
    "new": frozenset({"desired", "newvalue"}),
    "from": frozenset(),
    "to": frozenset(),
}

PARTS = ("old", "new", "from", "to")
"""Roles of parts of an argument."""

SWAPS = frozenset({"cas", "compareandset", "compareandswap"})

SEVERAL = frozenset({"args", "arguments", "parameters", "params"})
"""Names of fields that have a list of arguments, though there be one."""

ENDINGS = {
    **{name: name for name in ("ok", "fail", "info")},
    **dict.fromkeys(("success", "succeeded", "done", "completed"), "ok"),
    **dict.fromkeys(("error", "failed", "failure", "timeout", "timed-out", "timed_out", "unknown", "pending"), "info"),
}
"""How an operation ended, in the words of others.  Who says that it failed seldom knows that it did not happen."""

NO_ERROR = frozenset({"", "-", "<nil>", "nil", "no error", "none", "null", "ok", "success", "undefined"})
"""What people write where there was none."""

FRACTION = re.compile(r"[.,](\d+)")


@cache
def role_of(name: str) -> tuple[str | None, int | None]:
    """The role of a field with this name, and the unit of its time in nanoseconds, if it names one."""
    plain = simple(name)
    for role, pattern in TIMES.items():
        if match := pattern.fullmatch(plain):
            return role, UNITS.get(match[1] or "")
    return next((role for role, names in NAMES.items() if plain == role or plain in names), None), None


class Layout(dict[str, str | None]):
    """The field for each role in records that have these fields; None where there is none.

    Raises:
        ValueError: from `layout[role]`: two fields may be meant.
    """

    def __init__(self, fields: tuple[str, ...]) -> None:
        super().__init__()
        self.named: dict[str | None, list[str]] = {}
        for name in fields:
            self.named.setdefault(role_of(name)[0], []).append(name)
        self.in_parts = not self.named.keys().isdisjoint(PARTS)
        self.in_list = [simple(name) in SEVERAL for name in self.named.get("value", ())] == [True]

    def __missing__(self, role: str) -> str | None:
        names = self.named.get(role, [])
        if len(names) > 1 and role not in names:
            raise ValueError(f"{' and '.join(names)} may both be the {role}: call the right one {role}")
        self[role] = role if role in names else names[0] if names else None
        return self[role]


_layout = lru_cache(1024)(Layout)


def layout_of(record: Mapping[str, object]) -> Layout:
    """Where a record has what.  Most have the same fields, so it is kept."""
    return _layout((*record,))


def argument_in(record: Mapping[Any, object], layout: Layout, function: str) -> object:
    """What was given to a function, as it stands or in parts: old and new of a compare-and-set, from and to of a transfer.

    Raises:
        ValueError: there are parts that it does not have.
    """
    value = record.get(layout["value"])
    if layout.in_list and isinstance(value, list | tuple) and len(value) < 2 and function != TRANSACTION:
        value = value[0] if value else None
    if not layout.in_parts:
        return value
    parts = {role: record[name] for role in PARTS if (name := layout[role]) is not None}
    if simple(function) in SWAPS and "old" in parts and ("new" in parts or value is not None):
        return [parts["old"], parts.get("new", value)]
    if function == "transfer" and "from" in parts and "to" in parts:
        return {"from": parts["from"], "to": parts["to"], "amount": value}
    strange = next((layout[role] for role, part in parts.items() if part is not None), None)
    if strange is not None:
        what = f"{function} has no {strange} that anybody knows of: put what it was given into its value"
        raise ValueError(f"{what}, or leave the field out with --ignore {strange}")
    return value


def endings(record: Mapping[Any, object], layout: Layout) -> tuple[str | None, object]:
    """How an operation ended (`ok`, `fail`, `info`), if the record says so, and the error.

    Raises:
        ValueError: that is none of these.
    """
    said, error = record.get(layout["type"]), record.get(layout["error"]) or None
    if isinstance(error, str) and error.strip().lower() in NO_ERROR:
        error = None
    if said is not None and (not isinstance(said, str) or said.lower() not in ENDINGS):
        raise ValueError(f"how an operation ended is ok, fail, info or left out, and not {render(value_of(said))}")
    if isinstance(said, str):
        return ENDINGS[said.lower()], error
    unknown = error is not None or record.get(layout["succeeded"]) is False or record.get(layout["timeout"]) is True
    return "info" if unknown else None, error


class Times:
    """Reads the times of one file: what has no unit is in seconds if any of it has a fraction, else in whole nanoseconds."""

    def __init__(self) -> None:
        self._fractions = False
        self._unit: int | None = None

    def of(self, record: Mapping[str, object], layout: Layout, role: str) -> float | None:
        """When an operation was called, or returned; only `nanoseconds` knows what that means.

        Raises:
            ValueError: it is no time, or in another unit than others.
        """
        names = layout.named.get(role, [])
        if len(names) > 1:
            names = [name for name in names if record[name] is not None]
            if len(names) > 1:
                raise ValueError(f"{' and '.join(names)} may both be the time of the {role}: leave one out")
        time = record[names[0]] if names else None
        if time is None:
            return None
        unit = role_of(names[0])[1] or 0
        if type(time) is int and unit == self._unit:
            return time
        if isinstance(time, str):
            return self._dated(names[0], time)
        if isinstance(time, bool) or not isinstance(time, int | float) or time != time or abs(time) == float("inf"):
            raise ValueError(f"{names[0]} is a time, a number, and not {render(value_of(time))}")
        if self._unit not in (None, unit):
            raise ValueError(f"{names[0]} is in another unit than the times before it")
        self._unit = unit
        self._fractions = self._fractions or isinstance(time, float)
        return time

    def _dated(self, name: str, time: str) -> float:
        self._unit = UNITS["ns"]
        return dated(name, time)

    def settle(self, first: float, last: float, count: int) -> None:
        """What is between these, the times of `count` events, has no unit so far: it may be one that nobody named."""
        if not self._unit and not self._fractions:
            self._unit = unit_of(int(first), int(last), count)

    def nanoseconds(self, time: float) -> int:
        """A span of time, once all times were read."""
        return int(time * (self._unit or (UNITS["s"] if self._fractions else 1)))


class Clock:
    """Reads the times of events, which come one by one: whole nanoseconds, or whatever says what it is.

    That is a number with a fraction (seconds), a date as ISO 8601 has it, or a field whose name has a unit.  A file has one kind of them.
    """

    def __init__(self) -> None:
        self.unit: int | None = None
        """In nanoseconds, once it is known; until then whole numbers stay as they are."""

    def read(self, name: str, time: object, latest: float) -> int | None:
        """A time in nanoseconds, when `latest` is the last that stood there so far.

        Raises:
            ValueError: it is none, or of another kind.
        """
        if time is None:
            return None
        if isinstance(time, bool) or not isinstance(time, int | float | str) or time != time or abs(float_of(time)) == float("inf"):
            raise ValueError(no_time(name, time))
        unit = role_of(name)[1]
        if isinstance(time, str):
            when, unit = dated(name, time), 1
        else:
            if unit is None:
                unit = UNITS["s"] if isinstance(time, float) else self.unit
            if unit is None:
                return int(time)
            when = int(time * unit)
        if self.unit is None and latest > 0:
            raise ValueError(no_time(name, time))
        if self.unit not in (None, unit):
            raise ValueError(f"{name} is in another unit than the times before it")
        self.unit = unit
        return when


def no_time(name: str, time: object) -> str:
    """What is wrong with a time that is none, or none like those before it."""
    what = f"the :{name} of an operation is a whole number of nanoseconds, and not {render(value_of(time))}"
    return f"{what}; in Python time.time_ns() is one"


def float_of(time: float | str) -> float:
    """A number as it is, and nothing of a text."""
    return 0.0 if isinstance(time, str) else time


def dated(name: str, time: str) -> int:
    """A date as ISO 8601 has it, in nanoseconds.

    Raises:
        ValueError: it is none.
    """
    fraction = FRACTION.search(time)
    try:
        when = datetime.fromisoformat(FRACTION.sub("", time, 1))
    except ValueError:
        raise ValueError(f"{name} is a time, a number or a date as ISO 8601 has it, and not {render(time)}") from None
    # Go writes nine digits, and datetime knows six.
    nanoseconds = int(fraction[1][:9].ljust(9, "0")) if fraction else 0
    return int((when if when.tzinfo else when.replace(tzinfo=UTC)).timestamp()) * UNITS["s"] + nanoseconds
