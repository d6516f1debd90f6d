"""Write a machine's run as a Python program, to paste into a test as with Hypothesis's own."""

import dataclasses
import sys
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime, time
from typing import Any

import msgspec
from hypothesis.stateful import RuleBasedStateMachine
from hypothesis.strategies import DataObject

from .... import faults
from ....explore.explain.changes.places import Layouts
from ....explore.explain.changes.snapshots import Copier
from ....properties._secrets.masking import mask_document
from ....properties.rendering import render
from ....properties.values import restore
from ....properties.values.kinds import list_fields
from ....report.value_secrets import list_parts
from ....sim.scenario.earlier_results import Earlier
from ....sim.schedule import Action, Schedule
from ...hypothesis_adapter.examples import Draw
from ...hypothesis_adapter.manual_engine import Results
from ...hypothesis_adapter.rules import list_state

__all__ = ["Program", "copy_attributes"]

_PUBLIC = ("killpoint", faults.__name__)
_DEEPEST = 12
"""The levels of a machine's attributes that are compared."""


class Program:
    """Collects the lines while a run is played.  The program belongs into the module of the machine `kind`."""

    def __init__(self, kind: type) -> None:
        self._kind = kind
        self._imports: dict[str, set[str]] = {"killpoint": {"Cluster"}}
        self._lines: list[str] = []
        self._has_data = False
        self._has_hidden_field = False
        self._now = 0.0
        self._held: set[str] = set()
        self._skipped_until = 0.0

    def add_action(self, action: Action) -> None:
        """Add the action of a standard rule."""
        self._lines.append(f"state.cluster.apply({self._format(action)})")
        self._now = action.at

    def add_call(self, now: float, name: str, arguments: Mapping[str, Draw]) -> None:
        """Add a call of a rule or an invariant, before it can change its arguments."""
        if now > self._now:
            self._lines.append(f"state.cluster.advance({round(now - self._now, 6)})")
        listed = ", ".join(f"{argument}={self._format_draw(draw)}" for argument, draw in arguments.items())
        self._lines.append(f"state.{name}({listed})")

    def await_call(self) -> None:
        """Let the latest call run its coroutine."""
        self._lines[-1] = f"state.run_async({self._lines[-1]})"

    def add_draw(self, draw: Draw) -> None:
        """Add a value of `data.draw` to the latest call."""
        self._lines.insert(-1, f"draws.append({self._format_draw(draw)})")
        self._use_data()

    def end_call(self, now: float, results: Results | None = None) -> None:
        """Assign the results of the latest call to their variables."""
        self._now = now
        if results is None or not results.variables:
            return
        targets = []
        for bundle in results.bundles:
            names = ", ".join(name for name in results.variables if name.rpartition("_")[0] == bundle)
            targets.append(f"[{names}]" if results.is_multiple else names)
        self._lines[-1] = " = ".join([*targets, self._lines[-1]])

    @contextmanager
    def add_invariant(self, name: str, machine: RuleBasedStateMachine, measure: Callable[[], tuple[float, int]]) -> Iterator[None]:
        """Add the call of an invariant that the block makes.  `measure` returns the time and the number of applied actions.

        The call is left out if it holds again, unless it changes the cluster or an attribute of the machine.
        """
        length, now = len(self._lines), self._now
        before = measure(), copy_attributes(machine)
        self.add_call(before[0][0], name, {})
        yield
        self.end_call(measure()[0])
        if name in self._held and before == (measure(), copy_attributes(machine)):
            del self._lines[length:]
            self._skipped_until, self._now = self._now, now
        self._held.add(name)

    def list_lines(self, schedule: Schedule) -> list[str]:
        """Return the whole program for the run of `schedule`."""
        header = self._format(schedule.replace(scenario="", actions=(), machine=None))
        opening = [f"state = {self._kind.__name__}()", f"state.cluster = Cluster.from_schedule(state.scenario, {header})"]
        if self._has_data:
            opening += ["draws = []", "data = SimpleNamespace(draw=lambda strategy, label=None: draws.pop(0))"]
        imports = []
        for module, names in sorted(self._imports.items()):
            imports.append(f"from {module} import {', '.join(sorted(names))}" if names else f"import {module}")
        rest = [f"state.cluster.advance({round(self._skipped_until - self._now, 6)})"] if self._skipped_until > self._now else []
        lines = [*imports, *opening, *self._lines, *rest, "state.teardown()"]
        text = "\n".join(lines)
        if self._has_hidden_field or mask_document(text) != text:
            lines.insert(0, "# Incomplete: fill in the masked secrets and the fields with repr=False.")
        return lines

    def _use_data(self) -> None:
        self._has_data = True
        self._imports["types"] = {"SimpleNamespace"}

    def _format_draw(self, draw: Draw) -> str:
        if isinstance(draw.value, DataObject):
            self._use_data()
            return "data"
        return draw.variable or self._format(draw.value)

    def _format(self, value: Any) -> str:
        """Return an expression for a value, and import its classes.  Killpoint's structs are written without their defaults."""
        value = restore(value)
        self._import_class(type(value))
        if type(value) is Earlier:  # its `repr` is a phrase for reports
            return f"Earlier({', '.join(map(repr, dataclasses.astuple(value)))})"
        if not isinstance(value, msgspec.Struct) or not type(value).__module__.startswith("killpoint."):
            self._import_classes(value, [])
            self._has_hidden_field |= any(part.is_hidden for part in list_parts(value))
            return render(value, full=True)
        arguments = []
        for field in msgspec.structs.fields(value):
            default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
            item = getattr(value, field.name)
            if item != default:
                arguments.append(f"{field.name}={self._format_field(item)}")
        return f"{type(value).__name__}({', '.join(arguments)})"

    def _format_field(self, item: Any) -> str:
        """Return an expression for a field of an action.  The arguments of its calls may be references to earlier results."""
        if isinstance(item, Mapping):
            return f"{{{', '.join(f'{self._format(key)}: {self._format(value)}' for key, value in item.items())}}}"
        if type(item) is tuple and item and all(isinstance(part, msgspec.Struct) for part in item):
            return f"({', '.join(map(self._format, item))}{',' if len(item) == 1 else ''})"
        return self._format(item)

    def _import_classes(self, value: Any, parents: list[object]) -> None:
        if any(parent is value for parent in parents):
            return
        self._import_class(type(value))
        for part in _list_parts(value):
            self._import_classes(part, [*parents, value])

    def _import_class(self, kind: type) -> None:
        if kind.__module__ in ("builtins", self._kind.__module__):
            return
        if kind.__module__ in ("datetime", "zoneinfo"):  # their `repr` names the module
            self._imports[kind.__module__] = set()
            return
        for module in (*_PUBLIC, kind.__module__):
            if getattr(sys.modules.get(module), kind.__name__, None) is kind:
                self._imports.setdefault(module, set()).add(kind.__name__)
                return


def copy_attributes(machine: RuleBasedStateMachine) -> object:
    """Return a copy that shows changes.  It equals no other copy if a limit has left out some of the user's values."""
    copier = Copier(Layouts())
    copy = copier.copy({name: value for name, value in list_state(machine).items() if not name.startswith("_kp_")}, _DEEPEST)
    return object() if copier.omitted else copy


def _list_parts(value: Any) -> list[object]:
    """Return the objects that the expression for a value shows."""
    if isinstance(value, dict):
        return [*value, *value.values()]
    if isinstance(value, tuple | list | set | frozenset | deque):
        return list(value)
    if isinstance(value, msgspec.Struct):
        return list(msgspec.structs.astuple(value))
    if dataclasses.is_dataclass(value):
        return [getattr(value, field.name, None) for field in dataclasses.fields(value) if field.repr]
    if (names := list_fields(type(value))) is not None:
        return [getattr(value, name, None) for name in names]
    return [value.tzinfo] if isinstance(value, datetime | time) else []
