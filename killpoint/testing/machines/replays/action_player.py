"""Check invariants against a file of 0.7.0 or earlier, which has the actions of a machine's run but not its steps."""

from collections.abc import Callable
from functools import cached_property

from ....properties.verdict import Status, Verdict
from ....sim.schedule import Schedule
from ....sim.session import Player
from ...hypothesis_adapter.rules import Invariant
from ..runs.members import list_user_rules
from ..runs.model_use import reads_model
from .step_player import StepPlayer

__all__ = ["ALL_INVARIANTS", "ActionPlayer"]

__tracebackhide__ = True  # pytest shows the user's frames only

ALL_INVARIANTS = "The invariants"
"""The name of the check for such a file, which does not say what failed."""


class ActionPlayer(StepPlayer):
    """Plays only the actions.  That is the whole run of a machine without rules of its own.

    The rules of any other machine cannot run, so its model is missing, and an action may be in the middle of a rule.  Only its invariants
    without a model are checked, and only after the last action.
    """

    @cached_property
    def _has_rules(self) -> bool:
        return bool(list_user_rules(type(self._machine)))

    def _begin(self) -> None:
        self._engine.skip_initializers()  # their actions are in the file
        super()._begin()

    def _is_wanted(self, invariant: Invariant, /) -> bool:
        if not self._has_rules:
            return True
        return self._has_ended and not reads_model(self._machine, invariant)

    def end(self, recover: Callable[[], None]) -> None:
        """Run the recovery phase.  A `teardown` without its model only cleans up, when the run is closed."""
        if not self._has_rules:
            super().end(recover)
            return
        self._begin()
        self._has_ended = True
        recover()
        self._has_ended = False

    def complete(self, schedule: Schedule) -> Schedule:
        """Return the schedule of the run with its machine."""
        return super().complete(schedule).with_steps(())

    def judge(self) -> Verdict:
        """Return the violation, or else whether every check was made."""
        if self._violation is not None or self.problem:
            return super().judge()
        if self._has_rules:
            return Player(self.saved, "the file does not list the calls of the machine's rules").judge()
        if len(self._log.evaluated) == 1:
            return Player(self.saved, "no invariant ran").judge()
        return Verdict(ALL_INVARIANTS, Status.VALID, "")
