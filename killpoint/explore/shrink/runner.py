"""Run shrinking candidates, and keep those that fail in the same way as the original.

`budget` limits the number of runs.  `SLOW_RUNS` limits the runs in which a host hangs or floods the network, because each takes many
seconds.  Whether a candidate is kept never depends on the speed of the machine.

A candidate must fail with the same property and kind of evidence, and for a plain script with the same reason.  Like a drawn schedule, it
keeps to the limits of the fault mix and to the sources of arguments.

A candidate runs only as far as the failure needs:

- It is probed for hangs only if `NoHang` has failed.
- It skips a long recovery phase if the failure came before that phase.
- It gets only a glance (`RunOptions.brief`) if the failure follows a long wait.  A result counts once `_confirm` has run it in full.
  Beyond selecting candidates, a glance only repeats a hang that is already proved.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from hashlib import blake2b

from msgspec.structs import replace

from ...properties.history import Incident
from ...properties.linearizability.checker import Linearizable
from ...properties.verdict import Status, verdict_of
from ...sim.base.run_options import FULL, RunOptions
from ...sim.faults.message_noise import allows_fault, restrict_noise
from ...sim.record import Record
from ...sim.recording.trace import TraceEvent
from ...sim.scenario import Scenario
from ...sim.scenario.models import bind_models
from ...sim.schedule import Action, Inject, Schedule, pin_choices
from ...sim.session import execute, open_session
from ..calibration import InjectionPoint, injection_point_hits
from ..nemeses.context import find_contract
from ..support.reasons import same_reason
from .machine_fit import fit_machine
from .ordering import is_smaller, size

__all__ = ["ActionsChanged", "BudgetSpent", "CandidateRunner", "Pass"]

SLOW, SLOW_RUNS = ("crash:NeverYields", "crash:Flood"), 2
"""The kinds of evidence whose runs take ten seconds or more, and the number of such runs that ends shrinking."""

_LONG_CALM = 10.0
"""The virtual seconds above which a recovery phase is long.  A short one is worth its cost, because its reads can replace actions."""

type Pass = Callable[["CandidateRunner"], None]


class BudgetSpent(Exception):  # noqa: N818
    """Shrinking must end, because the run budget is used up or a stop was requested."""


class ActionsChanged(Exception):  # noqa: N818
    """The current pass must end, because its positions no longer fit the schedule.  The next round repeats it."""


class _AllowanceSpent(Exception):  # noqa: N818
    """The current pass must end, because it has used the runs that `run_limited` gave it."""


class CandidateRunner:
    """The candidate runner of the shrinker.  `record` is the latest run that failed in the same way, initially the original."""

    def __init__(
        self,
        scenario: type[Scenario],
        record: Record,
        *,
        budget: int,
        each: Callable[[], None],
        stop: Callable[[], bool],
    ) -> None:
        if (pinned := _pin(record.schedule)) != record.schedule:
            record = replace(record, schedule=pinned)
        assert record.failure is not None, "only a failing run can be shrunk"
        self._each = each
        self._stop = stop
        self.scenario = scenario
        self._failure = record.failure
        self._signature = record.failure.signature
        kind = scenario.mutant(record.schedule.mutant)
        self._properties = bind_models(kind.properties, kind)
        self._message_noise = scenario.mutant(record.schedule.mutant).message_noise
        self._original = record.schedule
        self._contract = find_contract(scenario, record.schedule.mutant)
        self._is_within_limits = self._contract.enforce(record.schedule.actions) == tuple(record.schedule.actions)
        self._budget = budget
        self._allowed_until: int | None = None
        self._seen: set[bytes] = set()
        self._slow_left = SLOW_RUNS
        self._checkpoints: list[Record] = []
        self._confirmed: Record | None = None
        """The latest record of a full run, while candidates get only a glance."""
        self._was_misled = False
        """Whether a glance has shown a failure that the full run lacks.  From then on, a glance can only reject a candidate."""
        self._traced: Schedule | None = None
        self._hits: list[tuple[TraceEvent, InjectionPoint]] = []
        self.record = record
        self.runs = 0
        self.better: Callable[[], None] = lambda: None
        """Called after a candidate was kept."""
        self.accepts: Callable[[Record], bool] = lambda _record: True
        """A further condition on the failing run of a candidate."""

    @property
    def schedule(self) -> Schedule:
        """The schedule that the passes work on."""
        return self.record.schedule

    @property
    def best(self) -> Record:
        """The smallest failing record so far.  It differs from `record` only during `reduce`, and before `_confirm`."""
        return self._confirmed or min((*self._checkpoints, self.record), key=lambda record: size(record.schedule, self.scenario))

    @property
    def is_unconfirmed(self) -> bool:
        """True if the progress since `best` still needs a full run."""
        return self._confirmed is not None and self._confirmed is not self.record

    def attempt(self, candidate: Schedule) -> bool:
        """Run a candidate if it is smaller.  Keep it and return True if it fails in the same way.

        Raises:
            ActionsChanged: it was kept, but a machine's rules have made other actions in its run.
        """
        if not self._keep_if_failing(candidate):
            return False
        if candidate.machine is not None and _list_kinds(candidate) != _list_kinds(self.schedule):
            raise ActionsChanged
        return True

    def _keep_if_failing(self, candidate: Schedule) -> bool:
        candidate = self._limit(candidate)
        record = self._reproduce_once(candidate) if is_smaller(candidate, self.schedule, self.scenario) else None
        if record is None:
            return False
        if candidate.machine is not None and not is_smaller(record.schedule, self.schedule, self.scenario):  # rules can delay actions
            return False
        self.keep(record)
        return True

    def attempt_each(self, candidates: Iterable[Schedule]) -> bool:
        """Attempt the candidates until one is kept.  Return True if one was."""
        return any(map(self.attempt, candidates))

    def speculate(self, candidate: Schedule, *passes: Pass) -> bool:
        """Run a candidate of any size, and apply `passes` if it fails.  Keep the result and return True only if it is smaller."""
        before = self.record
        if (record := self._reproduce_once(candidate)) is not None:
            self.reduce(record, *passes)
        return self.record is not before

    def reduce(self, record: Record, *passes: Pass) -> Record:
        """Apply `passes` to a failing run of any size, and return the result.  Keep it only if it is smaller."""
        before = self.record
        self._checkpoints.append(before)
        try:
            self.keep(record)
            for function in passes:
                function(self)
            return self.record
        finally:
            if not is_smaller(self.schedule, before.schedule, self.scenario):
                self.record = before
            self._checkpoints.pop()

    def run_limited(self, function: Pass, runs: int) -> None:
        """Run a pass, and end it after this many runs."""
        self._allowed_until = self.runs + runs
        try:
            with suppress(_AllowanceSpent):
                function(self)
        finally:
            self._allowed_until = None

    def _reproduce_once(self, candidate: Schedule) -> Record | None:
        """Run a candidate that has not been tried yet, and return its record if it fails in the same way."""
        name = blake2b(repr(candidate).encode("utf-8", "surrogatepass"), digest_size=16).digest()
        if candidate == self.schedule or name in self._seen:
            return None
        record = self.reproduce(candidate)
        self._seen.add(name)
        return record

    def keep(self, record: Record) -> None:
        """Continue from this failing run."""
        self.record = record
        self.better()

    def observe(self, schedule: Schedule, *, trace: bool = False, judge: bool = True, keep_noise: bool = False) -> Record:
        """Run a schedule that is not a candidate, to learn about it.  The run counts against the budget."""
        self.count_run()
        if judge and self._skips_recovery():
            schedule = schedule.replace(catch_up=False)
        options = RunOptions(trace=trace, judge=judge, keep_noise=keep_noise, probes=False, brief=self._confirmed is not None)
        record = execute(schedule, self.scenario, options)
        self._each()
        return record

    def hits(self) -> list[tuple[TraceEvent, InjectionPoint]]:
        """Return all hits on injection points in the current schedule's run.  Cost: one traced run per schedule."""
        if self._traced != self.schedule:
            trace = self.observe(self.schedule, trace=True).trace or ()
            self._hits = list(injection_point_hits(trace, self.scenario))
            self._traced = self.schedule
        return self._hits

    def reproduce(self, candidate: Schedule, *, like: Record | None = None) -> Record | None:
        """Run a candidate, and return its record if it fails in the same way.

        If the run `like` failed before its recovery phase, the candidate must too.  Passing candidates can then skip that phase.
        """
        self.count_run()
        candidate = self._limit(self._restrict(_pin(candidate)))
        candidate = fit_machine(candidate, self._original, self.scenario)
        is_early = like is not None and _ended_before_recovery(like)
        play = _run_until_recovery if is_early or self._skips_recovery() else execute
        if self._failure.name == "teardown":  # a machine calls it only in a whole run
            play = execute
        options = RunOptions(probes=self._failure.name == "NoHang")
        is_brief = self._confirmed is not None or self._was_misled
        record = play(candidate, self.scenario, options.replace(brief=is_brief))
        if self._was_misled and record is not None and record.failure is not None:
            record = play(candidate, self.scenario, options)
        self._each()
        if record is None or record.failure is None:
            return None
        self._slow_left -= record.failure.signature[1] in SLOW
        if candidate.machine is not None and not self._keeps_limits(record):
            return None
        wanted = same_reason(self._failure, record.failure, self.scenario) and self.accepts(record)
        return record if wanted and self._has_same_failure(record) else None

    def _keeps_limits(self, record: Record) -> bool:
        """Return False if a machine's run has failed in another check, or its rules have taken it beyond the limits of the mix."""
        assert record.failure is not None
        return record.failure.signature == self._signature and self._limit(record.schedule) == record.schedule

    def _skips_recovery(self) -> bool:
        """Return True if the recovery phase is long, and the current failure does not need it."""
        is_long = self.schedule.catch_up or self.scenario.calm > _LONG_CALM
        return is_long and _ended_before_recovery(self.record)

    def _begin_glancing(self) -> None:
        """Give the candidates only a glance from now on, if that shows the current failure."""
        self._confirmed = self.record
        if self.reproduce(self.schedule) is None:
            self._confirmed = None

    def _confirm(self) -> bool:
        """Run a schedule that had only a glance in full, beyond the budget.  If it does not fail, go back and return False."""
        confirmed = self._confirmed
        if confirmed is None or confirmed is self.record:
            return True
        schedule, self.record = self.schedule, confirmed  # first, because the run may be abandoned
        record = execute(schedule, self.scenario)
        if record.failure is None or record.failure.signature != self._signature or not self.accepts(record):
            self._confirmed = None
            self._was_misled = True
            self._seen.clear()
            return False
        self._confirmed = record
        self.keep(record)
        return True

    def _limit(self, candidate: Schedule) -> Schedule:
        """Return the candidate within the limits of the mix, unless the original exceeded them, as a script or an older file may."""
        if not self._is_within_limits:
            return candidate
        return candidate.replace(actions=self._contract.enforce(candidate.actions))

    def _restrict(self, candidate: Schedule) -> Schedule:
        """Return the candidate without the noise and the faults that `message_noise` rules out, unless the original had such ones."""
        allowed, original = self._message_noise, self._original
        if restrict_noise(original.noise, allowed) == original.noise:
            candidate = candidate.replace(noise=restrict_noise(candidate.noise, allowed))
        had = {type(action.fault) for action in original.actions if isinstance(action, Inject)}

        def is_allowed(action: Action) -> bool:
            if not isinstance(action, Inject):
                return True
            return type(action.fault) in had or allows_fault(type(action.fault), allowed)

        return candidate.replace(actions=tuple(filter(is_allowed, candidate.actions)))

    def _has_same_failure(self, record: Record) -> bool:
        """Return True if the run violates the original property with the original kind of evidence.

        Another property may have ended the run first.  In that case, repeat the run to its end and check the original property.  A
        linearizability violation in the partial history needs no second run, because later events cannot repair it.
        """
        for verdict in record.verdicts:
            if verdict.status is Status.INVALID and verdict.signature == self._signature:
                return True
        assert record.failure is not None
        alike = [prop for prop in self._properties if prop.name == self._signature[0]]
        if not alike or record.failure.signature[1] in SLOW:
            return False
        for prop in alike:
            if isinstance(prop, Linearizable) and verdict_of(prop, record.history).signature == self._signature:
                return True
        history = self.observe(record.schedule, judge=False).history
        return any(verdict_of(prop, history).signature == self._signature for prop in alike)

    def count_run(self) -> None:
        """Count one run against the budget.  Raise `BudgetSpent` if the budget is used up or a stop was requested."""
        if self._stop():
            raise BudgetSpent
        if self.runs >= self._budget or self._slow_left <= 0:
            raise BudgetSpent
        if self._allowed_until is not None and self.runs >= self._allowed_until:
            raise _AllowanceSpent
        self.runs += 1

    def delete[Item](self, items: Sequence[Item], apply: Callable[[tuple[Item, ...]], Schedule], smallest_chunk: int = 1) -> None:
        """Apply delta debugging: delete chunks of `items` while the failure remains, halving the chunk size each time."""
        kept = tuple(items)
        chunk = len(kept)
        while chunk >= smallest_chunk:
            start = 0
            while start < len(kept):
                rest = kept[:start] + kept[start + chunk :]
                if self._keep_if_failing(apply(rest)):
                    kept = rest
                else:
                    start += chunk
            chunk //= 2


def _list_kinds(schedule: Schedule) -> list[type]:
    return [type(action.fault if isinstance(action, Inject) else action) for action in schedule.actions]


def _pin(schedule: Schedule) -> Schedule:
    """Return the schedule in a form whose faults keep their hosts when a pass deletes or moves other actions."""
    return schedule.replace(actions=pin_choices(schedule.actions))


def _ended_before_recovery(record: Record) -> bool:
    return not any(isinstance(event, Incident) and event.kind == "calm" for event in record.history)


def _run_until_recovery(schedule: Schedule, scenario: type[Scenario], options: RunOptions = FULL) -> Record | None:
    """Return the record of a schedule if a violation ends its run before the recovery phase, and otherwise None."""
    with closing(open_session(schedule, scenario, options)) as session:
        with session.world.drive:
            for action in schedule.actions:
                session.apply(action)
            session.linger()
        return session.finish() if session.stopped else None
