"""Translate event records with other field names, such as `{"client":"c1","op":"write","type":"invoke","input":3}`, to Jepsen's names.

The accepted names are the same as for one-record operations (see `field_roles`).  The argument is in the invocation and the result in the
completion, either in `value` or in a field of its own.  A field with the standard name takes precedence.

A timestamp in a field other than `time` is only displayed and used to validate the file's order.  It does not make events concurrent, and
it is ignored if the records have an index.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Any, NamedTuple

from ..history import Value
from .field_names import QUERY_FUNCTIONS, UnknownFields, normalize_field_name
from .field_roles import PARTS, SWAPS, Clock, FieldLayout, argument_in, layout_of
from .json_stream import value_of
from .records import DETAIL, FINAL, OWN, TRANSACTION, Recording

__all__ = ["USUAL", "EventTranslator", "is_usual"]

USUAL = frozenset({"process", "type", "f", "value", "key", "error", "exception", "time", "index"})
"""The field names of a Jepsen event."""

RENAMED = ("process", "type", "f", "key", "error", "time")


ATOMS = frozenset({bool, float, int, str, type(None)})
WHOLE = frozenset({int, type(None)})


class TranslationPlan(NamedTuple):
    """How to translate records that have a given set of fields.

    Attributes:
        layout: The field for each role.
        names: The roles whose field has a non-standard name, with that name.
        result: The separate result field, if there is one.
        others: The fields that have no role.
    """

    layout: FieldLayout
    names: dict[str, str]
    result: str | None
    others: tuple[str, ...]


@lru_cache(1024)
def _plan_translation(fields: tuple[str, ...]) -> TranslationPlan:
    foreign = [name for name in fields if not name.startswith(OWN)]
    layout = layout_of({name: None for name in foreign if name not in ("exception", "index")})
    present = set(fields)
    if "index" in fields:
        present.add("time")  # with an index, time fields other than `time` are not needed
    names = {}
    for role in RENAMED:
        if role in present:
            continue
        field = _field_for_role(layout, role)
        if field is not None:
            names[role] = field
    if "value" not in fields and (value := layout["value"]) is not None:
        names["value"] = value
    result = _field_for_role(layout, "result")
    known = {*USUAL, FINAL, *names.values(), result}
    known.update(layout[role] for role in PARTS)
    return TranslationPlan(layout, names, result, tuple(name for name in foreign if name not in known))


def _field_for_role(layout: FieldLayout, role: str) -> str | None:
    """Return the field for a role.  Several candidates for the time give None instead of an error, because the time is optional."""
    try:
        return layout[role]
    except ValueError:
        if role == "time":
            return None
        raise


def is_usual(fields: tuple[str, ...]) -> bool:
    """Return True if records with these fields need no translation.

    Raises:
        ValueError: Two fields could have the same role.
    """
    plan = _plan_translation(fields)
    return not plan.names and plan.result is None and not plan.layout.in_parts


class EventTranslator:
    """A translator of event records to Jepsen's field names.

    With `lenient`, which EDN uses, fields such as `from` or `old` are ignored unless the function needs them and has no `value`.
    """

    def __init__(self, recording: Recording, strangers: UnknownFields, *, lenient: bool = False) -> None:
        self._recording = recording
        self._unknown_fields = strangers
        self._lenient = lenient
        self._clock = Clock()
        self._usual: set[tuple[object, ...]] = set()

    def translate_record(self, record: Mapping[Any, object]) -> dict[Value, Value]:
        """Return the record with standard field names and with its contents converted to history values.

        Raises:
            ValueError: Two fields could have the same role, or a field's content is invalid.
        """
        if self._unknown_fields.ignored:
            record = {name: one for name, one in record.items() if name not in self._unknown_fields.ignored}
        fields: tuple[object, ...] = (*record,)
        if fields in self._usual and self._clock.unit is None and type(record.get("time")) in WHOLE:
            return {name: one if type(one) in ATOMS else value_of(one) for name, one in record.items()}
        plan = _plan_translation(tuple(name for name in fields if isinstance(name, str)))
        if USUAL.issuperset(fields) and not plan.names and plan.result is None and not plan.layout.in_parts:
            self._usual.add(fields)
        kind = record.get(plan.names.get("type", "type"))
        for name in plan.others:
            self._unknown_fields.inspect_field(name, record[name], kind)
        form: dict[Value, Value] = {
            name: value_of(one) for name, one in record.items() if isinstance(name, str) and (name in USUAL or name.startswith(OWN))
        }
        if record.get(FINAL) is True:
            form[FINAL] = True
        detail = record.get(DETAIL)
        if isinstance(detail, dict):
            form[DETAIL] = {name: value_of(one) for name, one in detail.items()}
        for role, name in plan.names.items():
            if role not in ("time", "value"):
                form[role] = value_of(record[name])
        if "time" in plan.names:
            self._add_time(form, plan.names["time"], record)
        elif "time" in form and (type(form["time"]) is not int or self._clock.unit is not None):
            form["time"] = self._clock.parse_timestamp("time", form["time"], self._recording.latest_time)
            self._recording.dated = self._clock.unit is not None
        if "value" in plan.names or plan.layout.in_parts or plan.result is not None:
            self._add_value(form, plan, record)
        return form

    def _add_time(self, form: dict[Value, Value], name: str, record: Mapping[Any, object]) -> None:
        try:
            form["time"] = self._clock.parse_timestamp(name, record[name], self._recording.latest_time)
        except ValueError:
            return  # this time is optional, so ignore a bad one
        self._recording.dated = self._clock.unit is not None
        self._recording.closed = False

    def _add_value(self, form: dict[Value, Value], plan: TranslationPlan, record: Mapping[Any, object]) -> None:
        """Set `form["value"]` to the argument or result, from whichever fields hold it."""
        function, layout = form.get("f"), plan.layout
        called = function if isinstance(function, str) else TRANSACTION
        parts = layout.in_parts and not (self._lenient and (form.get("value") is not None or not _has_parts(called)))
        if parts or "value" in plan.names:
            form["value"] = value_of(argument_in(record, layout, called) if parts or not layout.in_parts else record[plan.names["value"]])
        if plan.result is None or record[plan.result] is None:
            return
        result, told = value_of(record[plan.result]), form.get("value")
        asked = self._recording.open_argument(str(form.get("process")))
        if form.get("type") == "invoke":
            self._unknown_fields.inspect_field(plan.result, record[plan.result], "invoke")
        elif told is None or told == asked or (called.lower() not in QUERY_FUNCTIONS and called != TRANSACTION):
            form["value"] = result
        elif told != result:
            self._unknown_fields.inspect_field(plan.result, result, None)


def _has_parts(function: str) -> bool:
    return normalize_field_name(function) in SWAPS or function == "transfer"
