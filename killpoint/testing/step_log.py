"""Record the calls of a user's rules, so that a schedule can repeat them by name and arguments."""

from __future__ import annotations

from ast import literal_eval
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any

from hypothesis.strategies import DataObject
from msgspec.structs import replace

from ..properties._secrets.masking import mask_for_storage
from ..sim.schedule import Drawn, MachineSteps, Schedule, Step, mark_rule_action
from .hypothesis_adapter import Draw, describe_value, forward_notes, list_variables, name_variable

if TYPE_CHECKING:
    from .base_machine import BaseMachine

__all__ = ["WHOLE_MACHINE", "StepLog"]

__tracebackhide__ = True  # pytest shows the user's frames only

WHOLE_MACHINE = "The state machine"
"""The name of the check for a failure that no single rule or invariant has raised."""


class StepLog:
    """The steps of one machine instance.

    Attributes:
        made: The positions of the actions that the user's code has made.
        failed: The latest exception of the user's code, with the name of its rule or invariant.
        evaluated: The names of the rules and invariants that have run.
    """

    def __init__(self, machine: BaseMachine) -> None:
        self._machine = machine
        self._steps: list[Step] = []
        self._first_variables: list[int] = []
        self._draws: list[Draw] = []
        self._idle_since = 0.0
        self._is_in_rule = False
        self.is_busy = False
        self.made: set[int] = set()
        self.failed: tuple[BaseException, str] | None = None
        self.evaluated = {WHOLE_MACHINE}

    def note_draw(self, draw: Draw) -> None:
        """Keep a value that may become an argument, or add one that a rule has drawn to its step."""
        if not self._is_in_rule:
            self._draws.append(draw)
        elif draw.is_outermost:
            step = self._steps[-1]
            self._steps[-1] = replace(step, values=(*step.values, _describe("", draw)))

    def note_check(self) -> None:
        """Add a step for a check of the invariants, unless one follows from an action or a rule."""
        self._draws.clear()
        step = self._make_step("")
        if step.at > self._idle_since and not step.after:
            self._add(step)

    def note_rule(self, name: str, strategies: dict[str, Any], arguments: dict[str, Any]) -> None:
        """Add the step of a rule that is about to run."""
        values = []
        for argument, value in arguments.items():
            draws = [draw for draw in self._draws if draw.strategy is strategies.get(argument) and draw.value is value]
            values.append(_describe(argument, draws[-1] if draws else Draw(None, value, value)))
        self._draws.clear()
        self._add(replace(self._make_step(name), values=tuple(values)))
        self._is_in_rule = True

    @contextmanager
    def watch(self, name: str) -> Iterator[None]:
        """Attribute the actions, notes and exception of the block to the user's method `name`."""
        was_busy, self.is_busy = self.is_busy, True
        first, _ = self._locate()
        self.evaluated.add(name)
        try:
            with forward_notes():
                yield
        except BaseException as error:
            if self.failed is None or self.failed[0] is not error:
                self.failed = error, name
            raise
        finally:
            end, self._idle_since = self._locate()
            self.made.update(range(first, end))
            self.is_busy = was_busy
            self._is_in_rule &= was_busy

    def complete(self, schedule: Schedule, header: MachineSteps) -> Schedule:
        """Return the schedule of the run with its machine and its steps."""
        variables = list_variables(self._machine)
        bounds = [*self._first_variables, len(variables)]
        steps = (replace(step, results=tuple(variables[bounds[place] : bounds[place + 1]])) for place, step in enumerate(self._steps))
        actions = (mark_rule_action(action) if place in self.made else action for place, action in enumerate(schedule.actions))
        return schedule.replace(actions=tuple(actions), machine=header).with_steps(steps)

    def _locate(self) -> tuple[int, float]:
        """Return the number of actions so far, and the virtual time."""
        cluster = self._machine._kp_cluster
        return (0, 0.0) if cluster is None else (cluster._kp_session.applied, cluster.now)

    def _make_step(self, rule: str) -> Step:
        count, now = self._locate()
        actions = self._machine.cluster._kp_session.schedule.actions if count else ()
        after = sum(action.at == now and place not in self.made for place, action in enumerate(actions))
        return Step(now, rule, after=after, waits=not rule or self._machine._kp_may_wait())

    def _add(self, step: Step) -> None:
        self._steps.append(step)
        self._first_variables.append(len(list_variables(self._machine)))
        self._idle_since = step.at


def _describe(name: str, draw: Draw) -> Drawn:
    if isinstance(draw.value, DataObject):
        return Drawn(name, "data()", "data")
    variable = name_variable(draw.raw)
    if variable is not None:
        return Drawn(name, variable, "bundle")
    text, choices = describe_value(draw.value), tuple(map(repr, draw.choices))
    with suppress(Exception):  # comparing runs the user's code
        parsed = literal_eval(text)
        if type(parsed) is type(draw.value) and parsed == draw.value and not draw.uses_machine:
            return Drawn(name, text, "literal", choices)
    return Drawn(name, mask_for_storage(text), "choices", choices)
