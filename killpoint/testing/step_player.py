"""Play a state machine inside any run of a schedule, so that its failure is a verdict, like a property's failure.

The standard rules have become the schedule's actions.  The user's rules run again, and repeat their own actions.
"""

from __future__ import annotations

import sys
from ast import literal_eval
from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from traceback import extract_tb
from typing import TYPE_CHECKING, Any

from hypothesis.errors import HypothesisException
from hypothesis.strategies import DataObject
from msgspec.structs import replace

from ..explore.support.user_modules import short_path
from ..properties.history import Complete, Observe
from ..properties.verdict import Evidence, Status, Verdict
from ..sim.base.user_errors import AuthorError
from ..sim.record import Record
from ..sim.scenario.unique_values import count_unused, renumber_action
from ..sim.schedule import Action, Drawn, MachineSteps, Schedule, Step, is_rule_action
from ..sim.session import PLAYERS, Player, Session
from .cluster import Cluster
from .errors import is_failure
from .hypothesis_adapter import ManualEngine, StaleStepsError, list_strategies

if TYPE_CHECKING:
    from .base_machine import BaseMachine

__all__ = ["MachineSource", "StepPlayer", "make_violation"]

__tracebackhide__ = True  # pytest shows the user's frames only


@dataclass
class MachineSource:
    """Creates the instances of a machine.  `errors` has the latest exception of a replay for each signature of a failure."""

    kind: type[BaseMachine]
    create: Callable[[], BaseMachine]
    node: str = ""
    needs_test: bool = False
    position: int = 0
    errors: dict[tuple[str, str], BaseException] = field(default_factory=dict)
    first_failure: Record | None = None
    """The failing run as Hypothesis has played it."""

    def __call__(self, saved: MachineSteps) -> StepPlayer:
        """Return the player of one run."""
        return StepPlayer(saved, self)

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


class _RunStopped(BaseException):
    """Ends a rule whose run a property has stopped."""


class _PlayedCluster(Cluster):
    """A cluster whose session belongs to a replay."""

    def __init__(self, machine: BaseMachine, session: Session) -> None:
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


class _SavedData(DataObject):
    """The value of `st.data()` in a replay."""

    def __init__(self, take: Callable[[Any], Any]) -> None:
        self._take = take

    def draw(self, strategy: Any, label: Any = None) -> Any:  # noqa: ARG002
        return self._take(strategy)

    __call__ = draw


class StepPlayer(Player):
    """One instance of a machine in one run.  A step is left out if its precondition is false or its variable does not exist."""

    def __init__(self, saved: MachineSteps, source: MachineSource) -> None:
        super().__init__(saved)
        self._source = source
        self._engine = ManualEngine()
        with self._engine.activate(), source.kind._kp_link(None):
            self._machine = machine = source.create()
        self._log = machine._kp_log
        machine._kp_release_initializers()
        self._engine.attach(machine, self._log.note_draw)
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
        self._machine._kp_join_replay(self, self._cluster)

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
        if 0 < next(count_unused(session.operations, [action])) - 1 <= self._rule_unique:  # a rule may have taken its value
            action = renumber_action(session.operations, action, count(self._cluster._kp_unique + 1))
        self._cluster._kp_reserve_unique(action)
        execute(replace(action, at=max(action.at, session.now)))
        self._check()

    def play_rest(self) -> None:
        """Play the steps after the last action."""
        self._begin()
        while self._steps:
            self._play(self._steps.popleft())

    def check_after_wait(self) -> None:
        """Check the invariants as the rule `advance` would, unless that would change the run."""
        if self._invariants_act or self._log.is_busy or not self._machine._kp_may_wait():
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
        self._draws = deque(value for value in step.values if not value.name)
        arguments = {name: self._restore(strategy, saved.get(name)) for name, strategy in strategies.items()}
        self._variables.update(zip(step.results, self._engine.call(step.rule, arguments), strict=False))

    def _restore(self, strategy: Any, saved: Drawn | None) -> Any:
        """Return a saved value, or the strategy's simplest."""
        saved = saved or Drawn("", "", "choices")
        if saved.source == "bundle":
            return self._engine.take_variable(strategy, self._variables[saved.text])
        choices = tuple(map(_parse, saved.choices))
        if saved.source == "literal":
            return self._engine.force(strategy, _parse(saved.text), choices)
        value = self._engine.draw(strategy, choices)
        if isinstance(value, DataObject):
            return _SavedData(lambda inner: self._restore(inner, self._draws.popleft() if self._draws else None))
        return value

    def _check(self) -> None:
        session = self._session
        if session.stopped:
            return
        before = session.applied, session.now
        with self._judging():
            self._engine.check_invariants()
        self._invariants_act |= before != (session.applied, session.now)
        self._checked_at = session.now

    @contextmanager
    def _judging(self) -> Iterator[None]:
        """Turn an exception of the user's code into the run's violation."""
        session, unique = self._session, self._cluster._kp_unique
        start = len(session.world.event_log.history)
        try:
            with self._engine.activate(), suppress(_RunStopped):
                yield
        except BaseException as error:
            is_stale = isinstance(error, StaleStepsError | HypothesisException)
            if isinstance(error, AuthorError) or not (is_stale or is_failure(error)):
                raise
            if session.stopped or not session.properties:
                return
            failed = self._log.failed
            if is_stale or failed is None or failed[0] is not error:
                self.problem = str(error) if isinstance(error, StaleStepsError) else f"a step cannot be repeated: {error!r}"
            else:
                self._source.errors[failed[1], type(error).__name__] = error
                self._violation = make_violation(session, error, failed[1], start)
            session.world.stop()
        finally:
            if self._cluster._kp_unique != unique:
                self._rule_unique = self._cluster._kp_unique


def make_violation(session: Session, error: BaseException, name: str, start: int) -> Verdict:
    """Return a verdict whose evidence has the check's own calls from position `start` of the history, or else the latest events."""
    history = session.world.event_log.history
    calls = [event.operation for event in history[start:] if isinstance(event, Complete)]
    events = [] if calls else [event.index for event in history if isinstance(event, Observe)][-1:]
    if not calls and not events:
        calls = [event.operation for event in history if isinstance(event, Complete)][-1:]
    frames = [frame for frame in extract_tb(error.__traceback__) if frame.name == name]
    lines = tuple(f"{Path(frame.filename).name}:{frame.lineno}: {frame.line}" for frame in frames[-1:])
    kind, message = type(error).__name__, str(error).partition("\n")[0]
    reason = f"{kind} at {session.now:g} s" + (f": {message}" if message else "")
    return Verdict(name, Status.INVALID, reason, Evidence(kind, lines, tuple(calls[-3:]), tuple(events)))


def _parse(text: str) -> Any:
    """Return the value of a literal.  No code is run."""
    try:
        return float(text) if text in ("nan", "inf", "-inf") else literal_eval(text)
    except (ValueError, TypeError, SyntaxError, MemoryError, RecursionError):
        raise StaleStepsError(f"the saved value {text[:40]!r} is not a literal") from None
