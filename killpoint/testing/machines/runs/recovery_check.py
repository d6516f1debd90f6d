"""Check a machine's invariants after each step of the recovery phase.

An invariant must hold after anything that the standard rules can do.  Recovery can do more: it calls operations that have no standard
rule, and ends the faults of the user's rules.  No rule tells the user's model about that.  So a failure counts unless such a change can
have reached the invariant's inputs, and is otherwise a doubt.
"""

from __future__ import annotations

from collections.abc import Callable

from hypothesis.errors import HypothesisException
from hypothesis.stateful import RuleBasedStateMachine

from ....properties.history import Invoke, is_revocation
from ....sim.base.doubts import Doubt, Severity
from ....sim.scenario import Scenario
from ....sim.schedule import Inject
from ...cluster import Cluster, ReadOnlyAction
from ...errors import is_failure
from ...hypothesis_adapter.rules import Invariant, list_due_invariants
from .invariant_inputs import Inputs, find_inputs, is_stateless
from .members import is_users
from .step_log import StepLog

__all__ = ["RecoveryCheck"]

__tracebackhide__ = True  # pytest shows the user's frames only


class RecoveryCheck:
    """The checks of one run.  `standard` is the scenario with only the faults and calls that have standard rules."""

    def __init__(self, machine: RuleBasedStateMachine, cluster: Cluster, log: StepLog, standard: type[Scenario]) -> None:
        self._machine = machine
        self._cluster = cluster
        self._session = cluster._kp_session
        self._log = log
        self._standard = standard
        self._position: int | None = None
        self._checked_at = 0.0
        self._observed: list[object] = []
        self._outdated = Inputs(0)
        self.doubts: dict[str, Doubt] = {}

    def note_teardown(self) -> None:
        """Note whether the user's `teardown` has acted before it began the recovery phase."""
        if self._log.has_acted():
            self._outdated = ~Inputs(0)

    def check(self, is_wanted: Callable[[Invariant], bool] = lambda _invariant: True) -> None:
        """Run the invariants without letting them act, and raise the first failure that counts."""
        history = self._session.world.event_log.history
        if self._session.stopped or (self._position, self._checked_at) == (len(history), self._session.now):
            return
        self._note_calls()
        self._position, self._checked_at = len(history), self._session.now
        for invariant in filter(is_wanted, list_due_invariants(self._machine)):
            # An invariant is stopped at its first action, which could leave its model half updated.
            if invariant.function.__name__ not in self._log.acting or is_stateless(self._machine, invariant):
                self._check_one(invariant)

    def _check_one(self, invariant: Invariant) -> None:
        name = invariant.function.__name__
        try:
            with self._cluster._kp_read_only():
                invariant.check(self._machine)
        except (ReadOnlyAction, HypothesisException):
            self._log.acting.add(name)
        except BaseException as error:
            if not is_failure(error):
                raise
            if not find_inputs(self._machine, invariant) & self._find_outdated():
                raise
            self.doubts[name] = _make_doubt(name)

    def _note_calls(self) -> None:
        """Note the effects of the latest calls that no standard rule makes."""
        world = self._session.world
        before, self._observed = self._observed, [dict(machine.observed) for machine in world.machines.values()]
        if self._position is None:
            return
        drawn = [name for name, spec in self._standard.operations().items() if spec.weight > 0]
        calls = [event for event in world.event_log.history[self._position :] if isinstance(event, Invoke)]
        if all(call.function in drawn or is_revocation(call) for call in calls):
            return
        self._outdated |= Inputs.MODEL
        if before != self._observed:
            self._outdated |= Inputs.PREDICTION

    def _find_outdated(self) -> Inputs:
        """Return the inputs that may have changed in a way that the standard rules rule out."""
        if not self._log.may_wait:
            return ~Inputs(0)
        outdated = self._outdated
        if is_users(type(self._machine).teardown):  # it may have cleaned the model up already
            outdated |= Inputs.MODEL
        actions = self._session.schedule.actions
        has_own_faults = any(isinstance(actions[place], Inject) for place in self._log.made)
        if has_own_faults or not set(self._standard.faults.names()).issuperset(self._session.scenario.faults.names()):
            outdated |= Inputs.MODEL | Inputs.FAULTS
        return outdated


def _make_doubt(name: str) -> Doubt:
    message = f"{name}() failed only in the recovery phase, which its model may not know about, so that failure was not judged."
    remedy = "If it must hold at the end, call it in teardown(), after super().teardown()."
    return Doubt("invariant-in-recovery", Severity.ADVICE, message, remedy, name)
