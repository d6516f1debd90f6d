"""Records of events whose fields have other names than Jepsen's, as `{"client":"c1","op":"write","type":"invoke","input":3}`.

The names are those of records of whole operations (see `roles`), so that one rule holds for both.  What was given stands in the record that
calls, and what came back in the one that ends it, each in a field of its own or in `value`.  A field that has its usual name wins.

Times in a field of another name than `time` are for people, and say whether the order of the file can be right, but not what was
concurrent; where records have an index they are left out.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Any, NamedTuple

from ..history import Value
from .field_names import ASKING, Strangers, simple
from .field_roles import PARTS, SWAPS, Clock, Layout, argument_in, layout_of
from .json_stream import value_of
from .records import DETAIL, OWN, TRANSACTION, Recording

__all__ = ["USUAL", "Events", "is_usual"]

USUAL = frozenset({"process", "type", "f", "value", "key", "error", "exception", "time", "index"})
"""The names that Jepsen gives to the fields of an event."""

RENAMED = ("process", "type", "f", "key", "error", "time")


ATOMS = frozenset({bool, float, int, str, type(None)})
WHOLE = frozenset({int, type(None)})


class Plan(NamedTuple):
    """What to do with records that have certain fields: which are called otherwise, by their roles, and which nobody knows."""

    layout: Layout
    names: dict[str, str]
    result: str | None
    others: tuple[str, ...]


@lru_cache(1024)
def _plan(fields: tuple[str, ...]) -> Plan:
    layout = layout_of({name: None for name in fields if name not in ("exception", "index") and not name.startswith(OWN)})
    # Where records have an index, other times than `time` only tell something.
    roles = [role for role in RENAMED if role not in fields and not (role == "time" and "index" in fields)]
    names = {role: name for role in roles if (name := _named(layout, role)) is not None}
    value = None if "value" in fields else layout["value"]
    if value is not None:
        names["value"] = value
    result = _named(layout, "result")
    parts = {name for role in PARTS if (name := layout[role]) is not None}
    known = {*names.values(), result, *parts}
    return Plan(layout, names, result, tuple(name for name in fields if name not in USUAL | known and not name.startswith(OWN)))


def _named(layout: Layout, role: str) -> str | None:
    """The field for a role; of several times none, as they are for people."""
    try:
        return layout[role]
    except ValueError:
        if role == "time":
            return None
        raise


def is_usual(fields: tuple[str, ...]) -> bool:
    """True if records with these fields say all with their usual ones.

    Raises:
        ValueError: two fields may mean the same.
    """
    plan = _plan(fields)
    return not plan.names and plan.result is None and not plan.layout.in_parts


class Events:
    """Takes records as maps.  With `lenient`, fields may be there that mean something else, as in EDN."""

    def __init__(self, recording: Recording, strangers: Strangers, *, lenient: bool = False) -> None:
        self._recording = recording
        self._strangers = strangers
        self._lenient = lenient
        self._clock = Clock()
        self._usual: set[tuple[object, ...]] = set()

    def named(self, record: Mapping[Any, object]) -> dict[Value, Value]:
        """A record with its fields under their usual names, and what is in them as values.

        Raises:
            ValueError: two fields may mean the same, or one holds no value.
        """
        if self._strangers.ignored:
            record = {name: one for name, one in record.items() if name not in self._strangers.ignored}
        fields: tuple[object, ...] = (*record,)
        if fields in self._usual and self._clock.unit is None and type(record.get("time")) in WHOLE:
            return {name: one if type(one) in ATOMS else value_of(one) for name, one in record.items()}
        plan = _plan(tuple(name for name in fields if isinstance(name, str)))
        if USUAL.issuperset(fields) and not plan.names and plan.result is None and not plan.layout.in_parts:
            self._usual.add(fields)
        kind = record.get(plan.names.get("type", "type"))
        for name in plan.others:
            self._strangers.look(name, record[name], kind)
        form: dict[Value, Value] = {
            name: value_of(one) for name, one in record.items() if isinstance(name, str) and (name in USUAL or name.startswith(OWN))
        }
        detail = record.get(DETAIL)
        if isinstance(detail, dict):
            form[DETAIL] = {name: value_of(one) for name, one in detail.items()}
        for role, name in plan.names.items():
            if role not in ("time", "value"):
                form[role] = value_of(record[name])
        if "time" in plan.names:
            self._add_time(form, plan.names["time"], record)
        elif "time" in form and (type(form["time"]) is not int or self._clock.unit is not None):
            form["time"] = self._clock.read("time", form["time"], self._recording.latest)
            self._recording.dated = self._clock.unit is not None
        if "value" in plan.names or plan.layout.in_parts or plan.result is not None:
            self._add_value(form, plan, record)
        return form

    def _add_time(self, form: dict[Value, Value], name: str, record: Mapping[Any, object]) -> None:
        try:
            form["time"] = self._clock.read(name, record[name], self._recording.latest)
        except ValueError:
            return  # it only tells something
        self._recording.dated = self._clock.unit is not None
        self._recording.closed = False

    def _add_value(self, form: dict[Value, Value], plan: Plan, record: Mapping[Any, object]) -> None:
        """What was given or came back, from whatever fields have it."""
        function, layout = form.get("f"), plan.layout
        called = function if isinstance(function, str) else TRANSACTION
        parts = layout.in_parts and not (self._lenient and (form.get("value") is not None or not _has_parts(called)))
        if parts or "value" in plan.names:
            form["value"] = value_of(argument_in(record, layout, called) if parts or not layout.in_parts else record[plan.names["value"]])
        if plan.result is None or record[plan.result] is None:
            return
        result, told = value_of(record[plan.result]), form.get("value")
        asked = self._recording.asked(str(form.get("process")))
        if form.get("type") == "invoke":
            self._strangers.look(plan.result, record[plan.result], "invoke")
        elif told is None or told == asked or (called.lower() not in ASKING and called != TRANSACTION):
            form["value"] = result
        elif told != result:
            self._strangers.look(plan.result, result, None)


def _has_parts(function: str) -> bool:
    return simple(function) in SWAPS or function == "transfer"
