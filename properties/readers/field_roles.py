"""Map field names such as `client`, `op`, `input`, `output` and `start_us` to their roles in an operation.

A field named exactly like its role takes precedence.  Otherwise at most one field may match a role, since choosing would be a guess.
Fields such as `latency`, `node` and `id` have no role.
"""

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import cache, lru_cache
from typing import Any

from ..history import render
from .field_names import ANSWERS, FUNCTIONS, GIVEN, PROCESSES, normalize_field_name
from .json_stream import value_of
from .records import TRANSACTION
from .timestamps import is_unit_ambiguous, unit_of

__all__ = ["SWAPS", "Clock", "Times", "argument_in", "layout_of", "parse_outcome", "role_of"]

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
"""Nanoseconds per unit."""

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
"""The roles that are parts of an argument."""

SWAPS = frozenset({"cas", "compareandset", "compareandswap"})

SEVERAL = frozenset({"args", "arguments", "parameters", "params"})
"""Names of fields that hold a list of arguments, even if there is only one."""

ENDINGS = {
    **{name: name for name in ("ok", "fail", "info")},
    **dict.fromkeys(("success", "succeeded", "done", "completed"), "ok"),
    **dict.fromkeys(("error", "failed", "failure", "timeout", "timed-out", "timed_out", "unknown", "pending"), "info"),
}
"""Outcome words mapped to `ok`, `fail` or `info`.  "failed" and "error" are `info`, because such an operation may have taken effect."""

NO_ERROR = frozenset({"", "-", "<nil>", "nil", "no error", "none", "null", "ok", "success", "undefined"})
"""Strings that mean that there was no error."""

FRACTION = re.compile(r"[.,](\d+)")


@cache
def role_of(name: str) -> tuple[str | None, int | None]:
    """Return a field's role or None, and the nanoseconds per unit if its name includes a time unit."""
    plain = normalize_field_name(name)
    for role, pattern in TIMES.items():
        if match := pattern.fullmatch(plain):
            return role, UNITS.get(match[1] or "")
    return next((role for role, names in NAMES.items() if plain == role or plain in names), None), None


class FieldLayout(dict[str, str | None]):
    """A lazy mapping from each role to the field that has it, or to None.

    Raises:
        ValueError: On lookup, if two fields could have the role.
    """

    def __init__(self, fields: tuple[str, ...]) -> None:
        super().__init__()
        self.named: dict[str | None, list[str]] = {}
        for name in fields:
            self.named.setdefault(role_of(name)[0], []).append(name)
        self.in_parts = not self.named.keys().isdisjoint(PARTS)
        self.in_list = [normalize_field_name(name) in SEVERAL for name in self.named.get("value", ())] == [True]

    def __missing__(self, role: str) -> str | None:
        names = self.named.get(role, [])
        if len(names) > 1 and role not in names:
            raise ValueError(f"{' and '.join(names)} could both mean {role}: rename the intended one to {role}")
        self[role] = role if role in names else names[0] if names else None
        return self[role]


_layout = lru_cache(1024)(FieldLayout)


def layout_of(record: Mapping[str, object]) -> FieldLayout:
    """Return the `FieldLayout` of a record.  Layouts are cached, because most records have the same fields."""
    return _layout((*record,))


def argument_in(record: Mapping[Any, object], layout: FieldLayout, function: str) -> object:
    """Return a record's argument.  Assemble it from `old` and `new` for a compare-and-set, and from `from` and `to` for a transfer.

    Raises:
        ValueError: The record has such parts but the function does not take them.
    """
    value = record.get(layout["value"])
    if layout.in_list and isinstance(value, list | tuple) and len(value) < 2 and function != TRANSACTION:
        value = value[0] if value else None
    if not layout.in_parts:
        return value
    parts = {role: record[name] for role in PARTS if (name := layout[role]) is not None}
    if normalize_field_name(function) in SWAPS and "old" in parts and ("new" in parts or value is not None):
        return [parts["old"], parts.get("new", value)]
    if function == "transfer" and "from" in parts and "to" in parts:
        return {"from": parts["from"], "to": parts["to"], "amount": value}
    strange = next((layout[role] for role, part in parts.items() if part is not None), None)
    if strange is not None:
        what = f"{function} does not take a field {strange}: put the whole argument into the field value"
        raise ValueError(f"{what}, or leave the field out with --ignore {strange}")
    return value


def parse_outcome(record: Mapping[Any, object], layout: FieldLayout) -> tuple[str | None, object]:
    """Return a record's outcome (`ok`, `fail`, `info`, or None if unstated) and its error.

    Raises:
        ValueError: The outcome is not a known word.
    """
    said, error = record.get(layout["type"]), record.get(layout["error"]) or None
    if isinstance(error, str) and error.strip().lower() in NO_ERROR:
        error = None
    if said is not None and (not isinstance(said, str) or said.lower() not in ENDINGS):
        raise ValueError(f"an operation's outcome must be ok, fail, info or absent, not {render(value_of(said))}")
    if isinstance(said, str):
        return ENDINGS[said.lower()], error
    unknown = error is not None or record.get(layout["succeeded"]) is False or record.get(layout["timeout"]) is True
    return "info" if unknown else None, error


class Times:
    """A parser for the call and return times of one file.

    Times without a unit are seconds if any of them is a float.  Otherwise `unit_of` infers their unit.
    """

    def __init__(self) -> None:
        self._fractions = False
        self._unit: int | None = None

    def read_time(self, record: Mapping[str, object], layout: FieldLayout, role: str) -> float | None:
        """Return a record's `call` or `return` time in the file's unit, or None.  `to_nanoseconds` converts it later.

        Raises:
            ValueError: The time is invalid or ambiguous, or its unit differs from earlier ones.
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
            return self._parse_date(names[0], time)
        if isinstance(time, bool) or not isinstance(time, int | float) or time != time or abs(time) == float("inf"):
            raise ValueError(f"{names[0]} must be a number, not {render(value_of(time))}")
        if self._unit not in (None, unit):
            raise ValueError(f"{names[0]} has a different unit from earlier times: use one unit throughout")
        self._unit = unit
        self._fractions = self._fractions or isinstance(time, float)
        return time

    def _parse_date(self, name: str, time: str) -> float:
        self._unit = UNITS["ns"]
        return parse_iso_date(name, time)

    def infer_unit(self, first: float, last: float, count: int) -> bool:
        """Infer an unknown unit from the range of `count` timestamps.  Return True if that is a guess."""
        if self._unit or self._fractions:
            return False
        self._unit = unit_of(int(first), int(last), count)
        return is_unit_ambiguous(int(first), int(last))

    def to_nanoseconds(self, time: float) -> int:
        """Convert a duration to nanoseconds.  Call this only after all times have been read."""
        return round(time * (self._unit or (UNITS["s"] if self._fractions else 1)))


class Clock:
    """A parser for event timestamps, which converts each to nanoseconds as it arrives.

    A float is in seconds, a string is an ISO 8601 date, and a field name may include a unit.  All times of a file must be of one kind.
    """

    def __init__(self) -> None:
        self.unit: int | None = None
        """Nanoseconds per unit, once known.  Until then integers are returned unchanged."""

    def parse_timestamp(self, name: str, time: object, latest: float) -> int | None:
        """Convert the time in field `name` to nanoseconds.  `latest` is the previous record's time.

        Raises:
            ValueError: The time is invalid, or of another kind than earlier ones.
        """
        if time is None:
            return None
        if isinstance(time, bool) or not isinstance(time, int | float | str) or time != time or abs(float_of(time)) == float("inf"):
            raise ValueError(invalid_time_message(name, time))
        unit = role_of(name)[1]
        if isinstance(time, str):
            when, unit = parse_iso_date(name, time), 1
        else:
            if unit is None:
                unit = UNITS["s"] if isinstance(time, float) else self.unit
            if unit is None:
                return int(time)
            when = int(time * unit)
        if self.unit is None and latest > 0:
            raise ValueError(invalid_time_message(name, time))
        if self.unit not in (None, unit):
            raise ValueError(f"{name} has a different unit from earlier times: use one unit throughout")
        self.unit = unit
        return when


def invalid_time_message(name: str, time: object) -> str:
    """Return the error message for an invalid or inconsistent time."""
    what = f"the :{name} of an operation is a whole number of nanoseconds, and not {render(value_of(time))}"
    return f"{what}; in Python time.time_ns() is one"


def float_of(time: float | str) -> float:
    """Return a number unchanged, or 0.0 for a string."""
    return 0.0 if isinstance(time, str) else time


def parse_iso_date(name: str, time: str) -> int:
    """Convert an ISO 8601 date to nanoseconds since 1970.  A date without a time zone is in UTC.

    Raises:
        ValueError: The string is not such a date.
    """
    fraction = FRACTION.search(time)
    try:
        when = datetime.fromisoformat(FRACTION.sub("", time, 1))
    except ValueError:
        raise ValueError(f"{name} must be a number or an ISO 8601 date, not {render(time)}") from None
    # Parse the fraction separately, because Go writes nine digits and datetime keeps only six.
    nanoseconds = int(fraction[1][:9].ljust(9, "0")) if fraction else 0
    return int((when if when.tzinfo else when.replace(tzinfo=UTC)).timestamp()) * UNITS["s"] + nanoseconds
