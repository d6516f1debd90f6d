"""Check a machine's invariants after each step of the recovery phase.  A failure there counts like any other."""

from collections.abc import Callable

from hypothesis.errors import HypothesisException
from hypothesis.stateful import RuleBasedStateMachine

from ....sim.base.doubts import Doubt, Severity, list_waived
from ...cluster import Cluster, ReadOnlyAction
from ...errors import is_failure
from ...hypothesis_adapter.rules import Invariant, list_due_invariants
from .model_use import is_stateless
from .step_log import StepLog

__all__ = ["RecoveryCheck"]

__tracebackhide__ = True  # pytest shows the user's frames only


class RecoveryCheck:
    """The checks of one run.

    Attributes:
        doubts: The failures that the scenario waives, by the name of their invariant.
    """

    def __init__(self, machine: RuleBasedStateMachine, cluster: Cluster, log: StepLog) -> None:
        self._machine = machine
        self._cluster = cluster
        self._session = cluster._kp_session
        self._log = log
        self._checked_at: tuple[int, float] | None = None
        self.doubts: dict[str, Doubt] = {}

    def check(self, is_wanted: Callable[[Invariant], bool] = lambda _invariant: True) -> None:
        """Run the invariants without letting them act, and raise the first failure."""
        position = len(self._session.world.event_log.history), self._session.now
        if self._session.stopped or position == self._checked_at:
            return
        self._checked_at = position
        for invariant in filter(is_wanted, list_due_invariants(self._machine)):
            # An invariant is stopped at its first action, which could leave its model half updated.
            if invariant.function.__name__ not in self._log.acting or is_stateless(self._machine, invariant):
                self._check_one(invariant)

    def _check_one(self, invariant: Invariant) -> None:
        name = invariant.function.__name__
        try:
            with self._cluster._kp_read_only():
                invariant.check(self._machine)
        except ReadOnlyAction, HypothesisException:
            self._log.acting.add(name)
        except BaseException as error:
            if not is_failure(error):
                raise
            doubt = _make_doubt(name)
            if not doubt.is_waived(list_waived(self._session.scenario.waive)):
                error.add_note(doubt.text)
                raise
            self.doubts[name] = doubt


def _make_doubt(name: str) -> Doubt:
    message = f"{name}() failed in the recovery phase, in which Killpoint ends the faults and makes the final calls."
    remedy = f'If its model cannot follow those steps, add `waive = ["invariant-in-recovery:{name}"]` to the scenario.'
    return Doubt("invariant-in-recovery", Severity.UNKNOWN, message, remedy, name)
