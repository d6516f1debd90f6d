"""Play a state machine inside any run of a schedule, so that its failure is a verdict, like a property's failure.

The standard rules have become the schedule's actions.  The user's rules run again, and repeat their own actions.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from hypothesis.errors import HypothesisException
from msgspec.structs import replace

from ....properties.verdict import Status, Verdict
from ....sim.base.user_errors import AuthorError
from ....sim.record import Record
from ....sim.scenario import ScenarioError
from ....sim.scenario.unique_values import count_unused, renumber_action
from ....sim.schedule import Action, Drawn, MachineSteps, Schedule, Step, is_rule_action
from ....sim.session import Player, Session
from ...cluster import Cluster
from ...errors import is_failure
from ...hypothesis_adapter.examples import Draw
from ...hypothesis_adapter.internals import StaleStepsError
from ...hypothesis_adapter.manual_engine import ManualEngine
from ...hypothesis_adapter.rules import Invariant, list_due_invariants, list_strategies
from ..runs.core import MachineCore
from ..runs.members import is_users
from ..runs.saved_draws import parse_choices, restore_draw
from ..runs.violations import make_violation
from .program import Program

__all__ = ["StepPlayer"]

__tracebackhide__ = True  # pytest shows the user's frames only


class _RunStopped(BaseException):
    """Ends a rule whose run a property has stopped."""


class _PlayedCluster(Cluster):
    """A cluster whose session belongs to a replay."""

    def __init__(self, machine: MachineCore, session: Session) -> None:
        self._kp_machine = machine
        self._kp_attach(machine.scenario, session, check=False)

    def close(self) -> None:
        self._kp_closed = True

    def _kp_finish(self) -> Record:
        self._kp_machine._kp_finish_run()
        record = self._kp_session.conclude()
        return replace(record, schedule=self.schedule, verdicts=record.verdicts[1:])

    def _kp_raise_if_violated(self) -> None:
        if self._kp_session.stopped:
            raise _RunStopped


class StepPlayer(Player):
    """One instance of a machine in one run.  A step is left out if its precondition is false or its variable does not exist."""

    def __init__(
        self,
        saved: MachineSteps,
        create: Callable[[], MachineCore],
        engine: ManualEngine,
        errors: dict[tuple[str, str], BaseException],
        program: Program | None,
    ) -> None:
        super().__init__(saved)
        self._engine = engine
        self._errors = errors
        self._program = program
        with engine.activate(), MachineCore._kp_link(None):
            self._machine = machine = create()
        self._log = machine._kp_log
        machine._kp_release_initializers()
        engine.attach(machine, is_users, self._restore_next)
        self._log.take_direct_choices = engine.take_direct_choices
        if program is not None:
            self._log.note_await = program.await_call
        self._steps = deque(saved.steps)
        self._draws: deque[Drawn] = deque()
        self._variables: dict[str, str] = {}
        self._applied_at: Counter[float] = Counter()
        self._rule_unique = 0
        self._checked_at: float | None = None
        self._invariants_act = False
        self._has_ended = False
        self._recover: Callable[[], None] | None = None
        self._violation: Verdict | None = None

    def attach(self, session: Session) -> None:
        """Give the machine the session as its cluster."""
        self._session = session
        self._cluster = _PlayedCluster(self._machine, session)
        chosen = vars(self._machine).get("scenario")
        if chosen is not None and not isinstance(session.scenario, chosen):
            self.problem = "the machine has chosen another scenario this time"
            session.world.stop()
        self._recovery = self._machine._kp_join_replay(self._cluster, self.recover)
        if self._machine.invariants:
            session._watch_recovery(self._check_recovery)

    def _check_recovery(self) -> None:
        with self._judging():
            self._recovery.check(self._is_wanted)

    def _is_wanted(self, _invariant: Invariant, /) -> bool:
        return True

    def apply(self, action: Action, execute: Callable[[Action], None]) -> None:
        """Play the steps that come before an action, execute it, and check the invariants."""
        session = self._session
        if self._log.is_busy or self._has_ended:
            execute(action)
            return
        if is_rule_action(action):
            return
        self._begin()
        while self._steps and (self._steps[0].at, self._steps[0].after) <= (action.at, self._applied_at[action.at]):
            self._play(self._steps.popleft())
        self._applied_at[action.at] += 1
        session.advance_to(action.at)
        self.check_after_wait()
        may_be_taken = 0 < next(count_unused(session.operations, [action])) - 1 <= self._rule_unique
        if may_be_taken or self._cluster._kp_repeats_own_number(action):
            action = renumber_action(session.operations, action, self._cluster._kp_count_unique())
        self._cluster._kp_reserve_unique(action)
        action = replace(action, at=max(action.at, session.now))
        if self._program is not None and not session.stopped:
            self._program.add_action(action)
        execute(action)
        self._check()

    def play_rest(self) -> None:
        """Play the steps after the last action."""
        self._begin()
        while self._steps:
            self._play(self._steps.popleft())

    def check_after_wait(self) -> None:
        """Check the invariants as the rule `advance` would, unless that would change the run."""
        if self._invariants_act or self._log.is_busy or not self._log.may_wait:
            return
        if self._checked_at != self._session.now:
            self._check()

    def end(self, recover: Callable[[], None]) -> None:
        """Call the machine's `teardown`, which runs the recovery phase."""
        self.play_rest()
        if self._session.stopped:
            return
        self._recover = recover
        self._has_ended = True
        with self._judging():
            self._machine.teardown()

    def recover(self) -> None:
        """Run the recovery phase, if it is due."""
        recover, self._recover = self._recover, None
        if recover is not None:
            recover()
            self._cluster._kp_raise_if_violated()

    def close(self) -> None:
        """Call the `teardown` of a run that has ended early."""
        if not self._has_ended:
            self._has_ended = True
            self._session.world.stop()
            with self._judging():
                self._machine.teardown()

    def complete(self, schedule: Schedule) -> Schedule:
        """Return the schedule of the run with the steps that were played."""
        return super().complete(schedule) if self.problem else self._log.complete(schedule, self.saved)

    def judge(self) -> Verdict:
        """Return the violation, or else whether the check that once failed was evaluated."""
        check = self.saved.check
        if self._violation is not None:
            return self._violation
        if self.problem:
            return super().judge()
        if check not in self._log.evaluated:
            problem = "the run did not reach it" if hasattr(self._machine, check) else f"{self.saved.name} no longer has it"
            return Player(self.saved, problem).judge()
        return Verdict(check, Status.VALID, "")

    def _begin(self) -> None:
        """Run the `@initialize` rules that have no step, with their simplest arguments."""
        if self._checked_at is not None:
            return
        self._checked_at = 0.0
        named = {step.rule for step in self._steps}
        missing = [name for name in self._engine.list_initializers() if name not in named]
        self._steps.extendleft(Step(0.0, name) for name in reversed(missing))
        self._check()
        while self._steps and self._engine.list_initializers():
            self._play(self._steps.popleft())

    def _play(self, step: Step) -> None:
        if step.waits and not self._engine.list_initializers():
            self._session.advance_to(step.at)
        if self._session.stopped:
            return
        if step.rule:
            self.check_after_wait()
            with self._judging():
                self._cluster._kp_raise_if_violated()
                self._call(step)
        else:
            self._log.note_check()
        self._check()

    def _call(self, step: Step) -> None:
        strategies = list_strategies(self._machine, step.rule)
        if strategies is None:
            raise StaleStepsError(f"{self.saved.name} no longer has the rule {step.rule}")
        saved = {value.name: value for value in step.values if value.name}
        if not saved.keys() <= strategies.keys():
            raise StaleStepsError(f"the rule {step.rule} now has other arguments")
        if not self._engine.is_enabled(step.rule):
            return
        if any(value.source == "bundle" and value.text not in self._variables for value in step.values):
            return
        inside = [value for value in step.values if not value.name]
        self._draws = deque(value for value in inside if value.text)
        direct = [choice for value in inside if not value.text for choice in parse_choices(value)]
        arguments = {name: self._restore(strategy, saved.get(name)) for name, strategy in strategies.items()}
        if self._program is not None:
            self._program.add_call(self._session.now, step.rule, arguments)
        results = self._engine.call(step.rule, {name: draw.value for name, draw in arguments.items()}, direct)
        self._variables.update(zip(step.results, results.variables, strict=False))
        if self._program is not None:
            self._program.end_call(self._session.now, results)

    def _restore(self, strategy: Any, saved: Drawn | None) -> Draw:
        """Return a saved value, or the strategy's simplest."""
        saved = saved or Drawn("", "", "choices")
        if saved.source == "bundle":
            draw = self._engine.take_variable(strategy, self._variables[saved.text])
        else:
            draw = restore_draw(self._engine, strategy, saved, type(self._machine))
        self._log.note_draw(draw)
        return draw

    def _restore_next(self, strategy: Any) -> object:
        """Return the value of the next draw inside a rule."""
        draw = self._restore(strategy, self._draws.popleft() if self._draws else None)
        if self._program is not None:
            self._program.add_draw(draw)
        return draw.value

    def _check(self) -> None:
        session = self._session
        if session.stopped:
            return
        before = session.applied, session.now
        with self._judging():
            for invariant in filter(self._is_wanted, list_due_invariants(self._machine)):
                self._check_one(invariant)
        self._invariants_act |= before != (session.applied, session.now)
        self._checked_at = session.now

    def _check_one(self, invariant: Invariant) -> None:
        if not all(holds(self._machine) for holds in invariant.preconditions):
            return
        session = self._session
        if self._program is None:
            invariant.function(self._machine)
            return
        with self._program.add_invariant(invariant.function.__name__, self._machine, lambda: (session.now, session.applied)):
            invariant.function(self._machine)

    @contextmanager
    def _judging(self) -> Iterator[None]:
        """Turn an exception of the user's code into the run's violation."""
        session, unique = self._session, self._cluster._kp_unique
        start = len(session.world.event_log.history)
        try:
            with self._engine.activate(), suppress(_RunStopped):
                yield
        except BaseException as error:
            is_stale = isinstance(error, StaleStepsError | HypothesisException | ScenarioError)
            if isinstance(error, AuthorError) or not (is_stale or is_failure(error)):
                raise
            if session.stopped or not session.properties:
                return
            check = self._log.name_check(error)
            if is_stale or check is None:
                self.problem = str(error) if isinstance(error, StaleStepsError) else f"a step cannot be repeated: {error!r}"
            else:
                self._errors[check, type(error).__name__] = error
                self._violation = make_violation(session, error, check, start)
            session.world.stop()
        finally:
            if self._cluster._kp_unique != unique:
                self._rule_unique = self._cluster._kp_unique
