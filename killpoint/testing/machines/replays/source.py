"""Create the machines of one test, for Hypothesis and for replays."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from ....explore.support.user_modules import short_path
from ....sim.record import Record
from ....sim.schedule import MachineSteps, Schedule
from ....sim.session import PLAYERS, run
from ..runs.core import MachineCore
lazy from ...hypothesis_adapter.manual_engine import ManualEngine
lazy from ...hypothesis_adapter.shrinking import shrink_choices
lazy from ..runs.own_scenario import fit_rules
lazy from ..runs.step_log import WHOLE_MACHINE
lazy from .action_player import ALL_INVARIANTS, ActionPlayer
lazy from .program import Program
lazy from .step_player import StepPlayer

__all__ = ["MachineSource"]

__tracebackhide__ = True  # pytest shows the user's frames only


@dataclass
class MachineSource:
    """Creates the instances of a machine.  `errors` has the latest exception of a replay for each signature of a failure."""

    kind: type[MachineCore]
    create: Callable[[], MachineCore]
    node: str = ""
    needs_test: bool = False
    position: int = 0
    errors: dict[tuple[str, str], BaseException] = field(default_factory=dict)
    first_failure: Record | None = None
    """The failing run as Hypothesis has played it."""
    blob: str = ""
    """The choices of `first_failure`, for `@reproduce_failure`."""
    has_unrepeatable_steps: bool = False
    """Whether a check has failed in steps that had passed before."""
    spare: MachineCore | None = None
    """The machine from which the test has learnt its class.  It serves the first run."""
    _next_run: tuple[ManualEngine, Program | None] | None = None

    def __call__(self, saved: MachineSteps) -> StepPlayer:
        """Return the player of one run."""
        engine, program = self._next_run or (ManualEngine(), None)
        self._next_run = None  # the run may start further runs
        player = ActionPlayer if saved.check == ALL_INVARIANTS else StepPlayer
        return player(saved, self.make_machine, engine, self.errors, program)

    @property
    def roots(self) -> tuple[object, ...]:
        """The objects that lead to all of the user's code in a run."""
        return self.kind, self.create, self.kind.scenario, self.kind.scenario.mutant(self.kind.mutant)

    def make_machine(self) -> MachineCore:
        """Return a machine that has not run."""
        spare, self.spare = self.spare, None
        machine = self.create() if spare is None else spare
        fit_rules(machine, self.kind)
        return machine

    def close(self) -> None:
        """Give an unused machine an empty run, because its `teardown` may need a cluster before it cleans up."""
        if self.spare is not None:
            empty = Schedule(self.kind.reference, 0, mutant=self.kind.mutant, machine=self.register(WHOLE_MACHINE))
            with suppress(Exception):  # the test has its result already
                run(empty, self.kind.scenario, judge=False)

    @contextmanager
    def prepare_run(self, engine: ManualEngine, program: Program | None = None) -> Iterator[None]:
        """Give the first run in the block an engine, and a program to write."""
        self._next_run = engine, program
        try:
            yield
        finally:
            self._next_run = None

    def shrink_values(self, reproduce: Callable[[], Record | None], keep: Callable[[Record], None]) -> None:
        """Let Hypothesis shrink the values of all steps together.  `reproduce` runs the schedule, and `keep` gets a simpler failure."""

        def attempt(data: Any) -> Record | None:
            with self.prepare_run(ManualEngine(data)):
                return reproduce()

        engine = ManualEngine()
        with self.prepare_run(engine):
            if reproduce() is None:
                return
        shrink_choices(engine.choices, attempt, keep)

    def register(self, check: str) -> MachineSteps:
        """Let the runs of this process play the machine, and return its entry for a schedule."""
        kind = self.kind
        module = sys.modules.get(kind.__module__)
        file = getattr(module, "__file__", None)
        place = kind.__module__ if file is None or "." in kind.__module__ else short_path(file)
        is_global = getattr(module, kind.__name__, None) is kind and self.create is kind
        if self.node and (self.needs_test or not is_global):
            reference = self.node
        else:
            reference = f"{place}:{'' if is_global else '<locals>.'}{kind.__name__}"
        PLAYERS[reference, kind.__name__] = self
        return MachineSteps(reference, kind.__name__, check, kind._kp_is_restricted(), position=self.position)
