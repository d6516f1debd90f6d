"""Record the calls of a user's rules, so that a schedule can repeat them by name and arguments."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from hypothesis.stateful import RuleBasedStateMachine
from msgspec.structs import replace

from ....sim.recovery import pause_allowance
from ....sim.schedule import Drawn, MachineSteps, Schedule, Step, mark_rule_action
from ....sim.session import Session
from ...hypothesis_adapter.examples import Draw, forward_notes
from ...hypothesis_adapter.rules import get_variables
from .saved_draws import save_choices, save_draw

__all__ = ["WHOLE_MACHINE", "StepLog"]

__tracebackhide__ = True  # pytest shows the user's frames only

WHOLE_MACHINE = "The state machine"
"""The name of the check for a failure that no single rule or invariant has raised."""


class StepLog:
    """The steps of one machine instance.

    Attributes:
        may_wait: Whether time can pass without a rule of the user's.
        note_await: Is called when the running rule turns out to be async.
        acting: The names of the user's methods that have made an action or let time pass.
        made: The positions of the actions that the user's code has made.
        failed: The latest exception of the user's code, with the name of its rule or invariant.
        evaluated: The names of the rules and invariants that have run.
    """

    def __init__(self, machine: RuleBasedStateMachine, *, may_wait: bool) -> None:
        self.session: Session | None = None
        self.may_wait = may_wait
        self.take_direct_choices: Callable[[], tuple[object, ...]] = tuple
        self.note_await: Callable[[], None] = lambda: None
        self.acting: set[str] = set()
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
            self._add_value(save_draw("", draw))

    def _add_value(self, value: Drawn) -> None:
        step = self._steps[-1]
        self._steps[-1] = replace(step, values=(*step.values, value))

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
            values.append(save_draw(argument, draws[-1] if draws else Draw(None, value)))
        self._draws.clear()
        self._add(replace(self._make_step(name), values=tuple(values)))
        self._is_in_rule = True
        self.take_direct_choices()  # those so far have selected the rule

    @contextmanager
    def watch(self, name: str) -> Iterator[None]:
        """Attribute the actions, notes and exception of the block to the user's method `name`."""
        was_busy, self.is_busy = self.is_busy, True
        first, began = self.locate()
        self.evaluated.add(name)
        try:
            with forward_notes(), pause_allowance():
                yield
        except BaseException as error:
            if self.name_check(error) is None:
                self.failed = error, name
            raise
        finally:
            end, self._idle_since = self.locate()
            self.made.update(range(first, end))
            self.is_busy = was_busy
            if (first, began) != (end, self._idle_since):
                self.acting.add(name)
            if self._is_in_rule and not was_busy:
                self._end_rule()

    def _end_rule(self) -> None:
        self._is_in_rule = False
        if choices := self.take_direct_choices():
            self._add_value(Drawn("", "", "choices", save_choices(choices)))

    def name_check(self, error: BaseException) -> str | None:
        """Return the name of the user's method that has raised an exception, or None."""
        if self.failed is None or self.failed[0] is not error:
            return None
        return self.failed[1]

    def complete(self, schedule: Schedule, header: MachineSteps) -> Schedule:
        """Return the schedule of the run with its machine and its steps."""
        variables = list(get_variables(self._machine))
        bounds = [*self._first_variables, len(variables)]
        steps = (replace(step, results=tuple(variables[bounds[place] : bounds[place + 1]])) for place, step in enumerate(self._steps))
        actions = (mark_rule_action(action) if place in self.made else action for place, action in enumerate(schedule.actions))
        return schedule.replace(actions=tuple(actions), machine=header).with_steps(steps)

    def list_values(self) -> list[str]:
        """Return the name of each rule so far, followed by the text of its values."""
        return [text for step in self._steps if step.rule for text in (step.rule, *(value.text for value in step.values))]

    def locate(self) -> tuple[int, float]:
        """Return the number of actions so far, and the virtual time."""
        return (0, 0.0) if self.session is None else (self.session.applied, self.session.now)

    def _make_step(self, rule: str) -> Step:
        _, now = self.locate()
        actions = () if self.session is None else self.session.schedule.actions
        after = sum(action.at == now and place not in self.made for place, action in enumerate(actions))
        return Step(now, rule, after=after, waits=not rule or self.may_wait)

    def _add(self, step: Step) -> None:
        self._steps.append(step)
        self._first_variables.append(len(get_variables(self._machine)))
        self._idle_since = step.at
