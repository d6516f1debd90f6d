"""Tell Hypothesis's engine which rules to prefer in each step of a survey or an aimed run.

The engine still draws every rule of the user's and every argument, and it decides when the run has had enough steps.  Killpoint adds only
the standard rules `advance` and `inject_at`.  So the run is an ordinary example, and its failure needs no confirmation.  If the choices
of a survey lead to other steps this time, the fault only misses its aim.

A rule may keep its ids in a store that outlives the run.  It then fails before the fault, in the very steps that have passed in the
survey.  That says nothing about the system, so it is a doubt.
"""

from collections import Counter
from collections.abc import Generator, Iterator, Sequence
from contextlib import nullcontext
from inspect import iscoroutinefunction, unwrap

from ....explore.nemeses.director.calls import divide_operations
from ....explore.nemeses.single_faults.cases import OUTAGE_SECONDS, interleave
from ....sim.fault import AT_ONCE, Fault
from ....sim.machine import Machine
from ....sim.record import Record
from ....sim.scenario.keys import is_read
from ....sim.schedule import Boundary, Call
from ...hypothesis_adapter.examples import feed_choices, list_choices
from ...hypothesis_adapter.rules import GivenStep, Shares, get_variables, list_strategies
from ..replays.program import copy_attributes
from ..runs.core import MachineCore
from ..runs.members import keeps_rule
from ..runs.step_log import StepLog
from .aim_survey import AimSurvey
from .aimed_fault import AimedFault, label_attempt
from .aims import Aim, AimKind, Attempt, Survey, SurveyStep

__all__ = ["AimedSteps"]

__tracebackhide__ = True  # pytest shows the user's frames only

type _Steps = Iterator[Shares | GivenStep]

_TICK = 1e-5
"""The seconds by which a wait passes an event, so that it includes the event's instant."""
_WAIT_WORK = 20_000
"""The most work of a longer fault, at the rate of the survey.  That is the work of a few ordinary runs."""
_EXPOSED = 0.6
"""The most steps of a survey, as a part of all.  The others show the damage of a fault."""
_FILLING = 0.8
"""The share of a long survey's steps that goes to rules which have written.  The others may still find out that a rule writes."""
_FILLED = 0.8
"""The part of a filling run's steps that write.  Of Hypothesis's 50 steps, that leaves ten for a fault and its reads."""
_MOST_READS = 4
"""The most reading steps in a row.  With two keys, four random reads miss a key once in 16 times."""
_LAST_STEPS = 8
"""The steps after the recovery.  Some damage shows only after further writes."""


class AimedSteps:
    """Guides one example, which has at most `most` steps after its `@initialize` rules.  Create this before its first draw for them.

    Attributes:
        survey: The result, once the example has been a survey.
    """

    def __init__(self, attempt: Attempt, fault: AimedFault, between: Sequence[Aim], most: int, digits: int) -> None:
        self._attempt = attempt
        self._fault = fault
        self._between = between
        self._left = most
        self.survey: Survey | None = None
        self.budget = fault.budget
        self.digits = digits if attempt.survey is None else attempt.survey.digits
        self._is_repeating = attempt.survey is not None
        self._first_choice = len(list_choices())
        self._steps: Generator[Shares | GivenStep] | None = None
        self._watch: AimSurvey | None = None
        self._position = 0
        self._rule = ""
        self._writers: list[str] = []
        self._readers: list[str] = []
        self._action: int | None = None
        if attempt.survey is not None:
            feed_choices(attempt.survey.opening)

    def choose(self, machine: MachineCore) -> Shares | GivenStep:
        """Return the direction of the next step: a standard rule, or the rules that come before the usual preference."""
        if self._steps is None:
            self._machine, self._session = machine, machine.cluster._kp_session
            self._steps = self._list_steps()
        step = next(self._steps, ())
        self._left -= 1
        return step

    def note_rule(self, name: str) -> None:
        """Take the rule that the engine has picked, before it runs."""
        self._rule = name
        if self._watch is not None:
            self._watch.begin(self._position, is_wait=name == "advance")

    def has_only_repeated(self, log: StepLog) -> bool:
        """Return True if the run so far is the beginning of its survey, with the same values."""
        survey, values = self._attempt.survey, log.list_values()
        if survey is None or not self._is_repeating or log.session is None:
            return False
        has_struck = any(strike.action == self._action for strike in log.session.strikes)
        return not has_struck and values == survey.values[: len(values)]

    def close(self) -> None:
        """Stop watching the run."""
        if self._steps is not None:
            self._steps.close()

    def label(self, record: Record) -> Record:
        """Return the finished run with the names of the aims."""
        return label_attempt(record, self._attempt, self._action)

    def _list_steps(self) -> Generator[Shares | GivenStep]:
        aim, survey = self._attempt.aim, self._attempt.survey
        if survey is None:
            yield from self._make_survey()
        else:
            self._writers, self._readers = list(survey.writers), list(survey.readers)
            for step in survey.steps[: self._attempt.steps]:
                yield from self._repeat(step)
        if self._attempt.fills:
            yield from self._fill(int(self._left * _FILLED))
        if self._attempt.unchecked is not None:
            yield from self._check_writes(self._attempt.unchecked)
        if aim is not None:
            yield from self._play_fault(aim)
        # A further write would hide the effect of a late message from the final operations.
        if aim is None or aim.kind is not AimKind.HOLD or self._readers:
            yield from [()] * _LAST_STEPS
        if self._machine._kp_log.may_wait:
            feed_choices([b"", True])  # after the direction, the engine draws whether to stop
            yield GivenStep("advance", {"seconds": 0.0})

    # -- before the fault -------------------------------------------------------------------------

    def _make_survey(self) -> _Steps:
        """Yield steps without faults, and a wait for the work in the background.  The hits count from the first write on."""
        session, count = self._session, min(self._attempt.steps, int(self._left * _EXPOSED))
        opening = list_choices(self._first_choice)
        watch = AimSurvey(self._fault.ctx, self._machine, self._fault.unit)
        steps: list[SurveyStep] = []
        with watch.watch():
            for place in range(count):
                if self._writers or place >= count // 3:  # rules that never write get their aims too
                    self._watch = watch
                start, applied = len(list_choices()), session.applied
                model = self._copy_model()
                shares = [(list(self._writers), _FILLING)] if self._attempt.is_long_survey else []
                yield shares
                steps.append(SurveyStep(self._rule, shares, list_choices(start)))
                if self._rule not in self._writers and (self._has_written(applied) or model != self._copy_model()):
                    self._writers.append(self._rule)
                self._position += 1
            self._watch = watch
            for wait in self._wait(self._fault.unit):
                steps.append(SurveyStep("advance", wait, ()))
                yield wait
        self._watch = None
        self._readers = _list_readers(self._machine, steps, self._writers)
        patience = min(_WAIT_WORK * session.now / max(session.world.event_log.work, 1), OUTAGE_SECONDS)
        aims = watch.list_aims([aim._replace(step=len(steps)) for aim in self._between])
        self.survey = Survey(self.digits, opening, steps, self._machine._kp_log.list_values(), self._writers, self._readers, patience, aims)

    def _copy_model(self) -> object:
        """Return the state of a machine with async rules.  Their requests are no actions, so only the model shows that one has written."""
        if not any(iscoroutinefunction(unwrap(each.function)) for each in self._machine.rules):
            return None
        return copy_attributes(self._machine), len(get_variables(self._machine))

    def _has_written(self, since: int) -> bool:
        """Return True unless the actions from this position on are calls that probably change nothing."""
        operations = self._session.operations
        _, reads = divide_operations(operations)
        harmless = [name for name, spec in operations.items() if spec.final or spec in reads or is_read(spec)]
        actions = self._session.schedule.actions[since:]
        return not all(isinstance(action, Call) and action.operation in harmless for action in actions)

    def _repeat(self, step: SurveyStep) -> _Steps:
        """Yield a step for which the engine makes the choices of the survey."""
        feed_choices(step.choices)
        yield step.direction
        feed_choices(())

    def _fill(self, count: int) -> _Steps:
        """Yield writing steps."""
        self._is_repeating = False
        yield from [self._prefer_own(self._writers)] * count

    def _check_writes(self, unchecked: float) -> _Steps:
        """Yield writing steps for this part of the run, and then a reading step after each further one."""
        yield from self._fill(int(self._left * unchecked))
        while self._left > 0:
            yield from self._fill(1)
            yield self._prefer_own(self._readers)

    def _prefer_own(self, names: list[str]) -> Shares:
        """Return a step for one of these rules.  The user's come first, because the long runs of `explore` repeat the standard calls."""
        own = [name for name in names if not keeps_rule(type(self._machine), name)]
        return [(own, 1.0), (names, 1.0)]

    # -- the fault --------------------------------------------------------------------------------

    def _play_fault(self, aim: Aim) -> _Steps:
        """Inject the fault, and write and read until the system should have recovered."""
        session, seconds = self._session, self._fault.seconds
        assert self._fault.fault is not None
        number = self._action = session.applied  # an invariant can meet the fault before the next step is chosen
        yield _make_injection(self._fault.fault, aim.boundary)
        if session.applied == number:  # the limits of the mix have refused it
            self._action = None
        began = session.now
        if self._attempt.survey is not None and aim.kind is not AimKind.BETWEEN:
            yield from self._reach(aim, self._attempt.survey.steps[aim.step])
            began = max([aim.time, *(strike.time for strike in session.strikes if strike.action == number)])
        self._is_repeating = False
        reads = self._list_reads(crashes=len(aim.crashes))
        if aim.crashes and aim.crashes_early:
            yield from self._write_before(began + seconds, [])
        else:
            yield from self._outlast(began + seconds, seconds, reads)
        for crash in aim.crashes:
            yield _make_injection(crash, None)
            yield from self._outlast(session.now + crash.duration, 0.0, reads)

    def _reach(self, aim: Aim, step: SurveyStep) -> _Steps:
        """Yield the step within which the fault strikes.  A wait ends just after the strike, so that the fault does not pass within it."""
        session, kept_from = self._session, aim.kept_from
        passes: Counter[tuple[str, str]] = Counter()

        def count(machine: Machine, event: str, _peer: str, _body: object) -> None:
            passes[machine.name, event] += session.now <= aim.time

        with nullcontext() if kept_from is None else session._report_events(count, lambda _client, _outcome: None, clients=False):
            if step.rule == "advance" and self._machine._kp_log.may_wait:
                yield from self._wait(max(aim.time - session.now, 0.0) + _TICK)
            else:
                yield from self._repeat(step)
        if kept_from is not None and passes[kept_from.host, kept_from.event] >= kept_from.ordinal:
            self._action = None  # the sync has escaped its hold

    # -- after the fault --------------------------------------------------------------------------

    def _list_reads(self, crashes: int) -> list[Shares]:
        """Return a row of reading steps, short enough that every row of `_outlast` fits into the run."""
        # `_outlast` has four rows of reads and five other steps.  After a crash it has two of each, besides the injection.
        rows, others = 4 + 2 * crashes, 5 + 3 * crashes
        room = max((self._left - others) // rows, 1)
        return [[([name], 1.0), (self._readers, 1.0)] for name in self._readers[: min(room, _MOST_READS)]]

    def _outlast(self, end: float, seconds: float, reads: list[Shares]) -> _Steps:
        """Write and read at both ends of a fault that lasts for `seconds` until `end`.  Then read before and after the recovery."""
        session, unit = self._session, self._fault.unit
        if seconds > AT_ONCE:
            yield from self._write_before(end, reads)
            yield from self._wait(end - min(seconds / 4, unit) - session.now)  # late enough for a failover, with time for a call
            yield from self._write_before(end, reads)
        yield from self._wait(end + AT_ONCE - session.now)
        yield from reads  # before a write can hide a loss
        yield from self._wait(unit)
        yield from reads

    def _write_before(self, end: float, reads: list[Shares]) -> _Steps:
        """Yield a writing step and the reads, unless it is too late."""
        if self._session.now < end:
            yield [(self._writers, 1.0)]
            yield from reads

    def _wait(self, seconds: float) -> Iterator[GivenStep]:
        if self._machine._kp_log.may_wait and seconds > 0:
            yield GivenStep("advance", {"seconds": round(seconds, 6)})


def _make_injection(fault: Fault, boundary: Boundary | None) -> GivenStep:
    return GivenStep("inject_at", {"step": (fault, boundary)})


def _list_readers(machine: MachineCore, steps: Sequence[SurveyStep], writers: Sequence[str]) -> list[str]:
    """Return the rules that have not written, in turn.  A rule with arguments comes several times, because it may read several keys."""
    names = dict.fromkeys(step.rule for step in steps if step.rule != "advance" and step.rule not in writers)
    return interleave([[name] * (_MOST_READS if list_strategies(machine, name) else 1) for name in names])
