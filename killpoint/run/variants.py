"""Derive a schedule from a run's own, with a fault removed or changed or with other settings, and run it."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import product
from math import isnan
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from ..properties.history import Value
from ..properties.verdict import Status
from ..report.text import cut_short
from ..sim.engines.debugging import ignoring_breakpoints
from ..sim.fault import Fault
from ..sim.record import Record, Strike
from ..sim.scenario import Scenario
from ..sim.scenario.schedule_validation import find_unknown_names
from ..sim.schedule import Inject, Schedule, drop_needless_keys, find_last_time, is_rule_action, pin_choices
from ..sim.session import LINGER, run
from ..tables import Table
from .times import parse_time

__all__ = ["RESULTS", "Variant", "compare", "derive_variant", "sweep_table"]

RESULTS = ("comparison", "effect", "property")
"""The last columns of a sweep, after the varied values."""

_LATEST = 1e9
"""The limit on times in a schedule file."""


class Variant(NamedTuple):
    """A derived schedule.

    Attributes:
        schedule: The schedule.
        changed: The position of the changed fault in it, or None.
        in_full: Whether the recovery phase must wait for the end of that fault.
    """

    schedule: Schedule
    changed: int | None = None
    in_full: bool = False

    def execute(self, scenario: type[Scenario], *, trace: bool) -> Record:
        """Run the schedule.  Run it again with a later recovery phase if that phase has cut the changed fault short."""
        with ignoring_breakpoints():
            record = run(self.schedule, scenario, trace=trace)
            strike = self.find_strike(record)
            if not self.in_full or strike is None or strike.action not in cut_short(record.schedule, record.strikes, record.calmed):
                return record
            action = record.schedule.actions[strike.action]
            assert isinstance(action, Inject)
            return run(self.schedule.replace(calm_at=strike.time + action.fault.duration), scenario, trace=trace)

    def find_strike(self, record: Record) -> Strike | None:
        """Return the outcome of the changed fault, or None if the run ended before it."""
        position = self._find_position(record)
        return next((strike for strike in record.strikes if strike.action == position), None)

    def is_postponed(self, record: Record) -> bool:
        """Return True if the changed fault had to wait for the end of a machine's rule."""
        position = self._find_position(record)
        if self.changed is None or position is None or self.schedule.machine is None:
            return False
        return record.schedule.actions[position].at > self.schedule.actions[self.changed].at

    def _find_position(self, record: Record) -> int | None:
        """Return the position of the changed fault in the run.  Rules recreate their actions, which shifts the other actions."""
        if self.changed is None or self.schedule.machine is None:
            return self.changed
        positions = dict(zip(_list_own_positions(self.schedule), _list_own_positions(record.schedule), strict=False))
        return positions.get(self.changed)


def _list_own_positions(schedule: Schedule) -> list[int]:
    return [position for position, action in enumerate(schedule.actions) if not is_rule_action(action)]


def derive_variant(
    record: Record,
    scenario: type[Scenario],
    fault: int | str | None,
    changes: Mapping[str, object],
    settings: Mapping[str, object],
    without: Sequence[object] = (),
) -> Variant:
    """Apply the arguments of `Run.what_if` to the schedule of a record, and check the result."""
    original = record.schedule
    if fault is not None and not changes:
        raise TypeError(f"say what to change in the fault {fault!r}, as in at=0.5 or duration=2; to remove it, pass without={fault!r}")
    if not (changes or settings or without):
        raise TypeError("say what to change: without=FAULT, at=TIME, duration=TIME, another parameter of a fault, or settings={...}")
    removed = {_find_fault(original, _check_name(each)) for each in without}
    actions = {position: action for position, action in enumerate(pin_choices(original.actions)) if position not in removed}
    chosen = None
    if changes:
        chosen = _find_fault(original, None if fault is None else _check_name(fault))
        if chosen in removed:
            raise ValueError(f"action {chosen} cannot be both changed and removed")
        action = actions[chosen]
        assert isinstance(action, Inject)
        actions[chosen] = _change_action(action, changes)
    order = sorted(actions, key=lambda position: actions[position].at)
    values = {name: _convert_setting(name, value) for name, value in settings.items()}
    schedule = original.replace(
        actions=drop_needless_keys(actions[position] for position in order), settings={**original.settings, **values}
    )
    last = find_last_time(original.actions)
    if find_last_time(schedule.actions) < last:  # an earlier recovery phase would shorten the other faults
        schedule = schedule.replace(calm_at=max(schedule.calm_at, last + LINGER))
    for _field, _position, problem in find_unknown_names(schedule, scenario.fitted(schedule.settings)):
        raise ValueError(problem)
    if chosen is None:
        return Variant(schedule)
    in_full = "duration" in changes or chosen not in cut_short(original, record.strikes, record.calmed)
    return Variant(schedule, order.index(chosen), in_full)


def _check_name(fault: object) -> int | str:
    name = _unwrap(fault)
    if isinstance(name, bool) or not isinstance(name, int | str):
        raise TypeError(f'name a fault by its `action` in run.faults or by its kind, such as "pause", and not by {name!r:.60}')
    return name


def _find_fault(schedule: Schedule, wanted: int | str | None) -> int:
    """Return the position of the one fault that has this position or kind.  None matches every fault."""
    kinds = {position: action.fault.kind() for position, action in enumerate(schedule.actions) if isinstance(action, Inject)}
    if not kinds:
        raise ValueError("this run has no faults")
    matches = [position for position, kind in kinds.items() if wanted in (None, position, kind)]
    if len(matches) == 1:
        if schedule.machine is not None and is_rule_action(schedule.actions[matches[0]]):
            raise ValueError(
                f'a rule injects the fault {matches[0]} again in each run; change the rule, or its line under "steps" in the file'
            )
        return matches[0]
    listed = ", ".join(f"{position} ({kinds[position]})" for position in matches or kinds)
    if matches:
        raise ValueError(f"several faults could be meant; choose one by its action: {listed}")
    raise ValueError(f"this run has no fault {wanted!r}; its faults are the actions {listed}")


def _change_action(action: Inject, changes: Mapping[str, object]) -> Inject:
    at = _parse_seconds("at", changes["at"]) if "at" in changes else action.at
    parameters = {name: _convert_parameter(action.fault, name, value) for name, value in changes.items() if name != "at"}
    return replace(action, at=at, fault=replace(action.fault, **parameters))


def _convert_parameter(fault: Fault, name: str, value: object) -> object:
    types = {field.name: field.type for field in msgspec.structs.fields(fault)}
    if fault._kp_length_field is None:  # such a kind ignores its duration
        del types["duration"]
    if name not in types:
        raise TypeError(f"the fault {fault.kind()} has no parameter {name!r}; it has {', '.join(['at', *types])}")
    if name == "duration":
        return _parse_seconds(name, value)
    try:
        return msgspec.convert(_unwrap(value), types[name])
    except msgspec.ValidationError as error:
        raise ValueError(f"{name}={value!r:.60} does not suit the fault {fault.kind()}: {error}") from None


def _convert_setting(name: str, value: object) -> Value:
    """Return a value in the form that it has after the schedule was saved and loaded."""
    value = _unwrap(value)
    if isinstance(value, list | tuple):
        return tuple(_convert_setting(name, item) for item in value)
    if not isinstance(value, int | float | str | None) or (isinstance(value, float) and isnan(value)):
        raise ValueError(f"the setting {name} cannot be {value!r:.60}; use None, a number, a string, or a list of them")
    return value


def _parse_seconds(name: str, value: object) -> float:
    try:
        time = parse_time(_unwrap(value))
    except ValueError as error:
        raise ValueError(f"{name}: {error}") from None
    if time >= _LATEST:
        raise ValueError(f"{name} is {time} s, but times must be below 1e9")
    return time


def _unwrap(value: Any) -> Any:
    """Convert a NumPy number, as a data frame or `linspace` gives it, to Python's own."""
    return value.tolist() if type(value).__module__ == "numpy" else value


def compare(original: Record, variant: Record) -> str:
    """Return the value of `Run.comparison` for a variant."""
    if variant.status is Status.UNKNOWN:
        return "unknown"
    if original.failure is None:
        return "passes" if variant.failure is None else "fails"
    if variant.failure is None:
        return "passes now"
    return "same failure" if variant.failure.signature == original.failure.signature else "different failure"


def sweep_table(
    record: Record, scenario: type[Scenario], fault: int | str | None, changes: Mapping[str, object], settings: Mapping[str, object]
) -> Table:
    """Run every combination of the values, and return one row for each.  All are checked before the first one runs."""
    if not changes and not settings:
        raise TypeError("say what to vary, as in at=[0.1, 0.2], duration=[0.5, 1] or settings={NAME: [1, 2]}")
    axes = {name: _list_values(name, values) for name, values in changes.items()}
    for name in ("at", "duration"):
        if name in axes:
            axes[name] = [_parse_seconds(name, value) for value in axes[name]]
    axes |= {f"settings.{name}": _list_values(name, values) for name, values in settings.items()}
    planned = []
    for values in product(*axes.values()):
        point = dict(zip(axes, values, strict=True))
        parameters = {name: point[name] for name in changes}
        chosen = {name: point[f"settings.{name}"] for name in settings}
        planned.append((point, derive_variant(record, scenario, fault, parameters, chosen)))
    rows = []
    for point, variant in planned:
        result = variant.execute(scenario, trace=False)
        effect = None
        if variant.is_postponed(result):
            effect = "postponed"
        elif variant.changed is not None:
            strike = variant.find_strike(result)
            effect = "never-reached" if strike is None else strike.effect
        failed = None if result.failure is None else result.failure.name
        rows.append(point | dict(zip(RESULTS, (compare(record, result), effect, failed), strict=True)))
    return Table(rows)


def _list_values(name: str, values: object) -> list[Any]:
    if isinstance(values, str | bytes) or not isinstance(values, Iterable):
        raise TypeError(f"a sweep needs a list of values for {name}, such as [{values!r:.60}]; what_if takes a single value")
    listed = [_unwrap(value) for value in values]
    if not listed:
        raise ValueError(f"the list of values for {name} is empty")
    return listed
