"""Say what the passing runs of a marked test have not checked."""

from collections import Counter

from ...report.formatting import clean, format_count
from ...sim.base.doubts import Doubt, Severity
from ...sim.base.thread_observer import observe_threads
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import CollectionNoise, DelayNoise, Schedule
from ...sim.servers import FAILOVER, ServerProgram
from ...sim.session import run
from .cancellable import CANCELLABLE
from .overlap import OverlapWatch
from .scenario import CONCURRENT, TIMED_OUT, UNJUDGED, MarkedTest

__all__ = ["GapFinder", "find_run_gaps"]

_SHOWN = 3


class GapFinder:
    """Runs the schedules of one test and seed, and notes what they have tried.

    Attributes:
        timed_out: The number of runs that a forced timeout has ended.
    """

    def __init__(self, scenario: type[MarkedTest], seed: int) -> None:
        self._scenario, self._seed = scenario, seed
        self._overlap = OverlapWatch()
        self._overlap.found = _has_active_servers(scenario)
        self._runs = self._watched = self.timed_out = 0
        self._is_concurrent = self._has_forced = self._has_collected = False
        self._unfinished: Counter[str] = Counter()
        self._unjudged: Counter[str] = Counter()  # by the class of the error
        self._blocks: dict[str, bool] = {}  # whether each block has waited in a run that could cancel it

    def run(self, schedule: Schedule) -> Record:
        """Execute a schedule, and add it."""
        self._watched += 1
        if self._overlap.found:
            record = run(schedule, self._scenario)
        else:
            with observe_threads(self._overlap):
                record = run(schedule, self._scenario)
        self.add(record)
        return record

    def add(self, record: Record) -> None:
        """Count a run."""
        conditions = dict(record.statistics.conditions)
        self._runs += 1
        self._is_concurrent |= conditions.pop(CONCURRENT, True)
        self.timed_out += conditions.pop(TIMED_OUT, False)
        conditions.pop(FAILOVER, None)  # a server reports it, so it is not work of the test
        for name, has_held in conditions.items():
            if name.startswith(CANCELLABLE):
                place = name.removeprefix(CANCELLABLE)
                self._blocks[place] = has_held or self._blocks.get(place, False)
            elif name.startswith(UNJUDGED):
                self._unjudged[name.removeprefix(UNJUDGED)] += 1
            else:
                self._unfinished[name] += 1
        self._has_forced |= any(isinstance(each, DelayNoise) and each.what in ("timeout", "cancel") for each in record.noise)
        self._has_collected |= any(isinstance(each, CollectionNoise) for each in record.noise)

    def list_doubts(self) -> list[Doubt]:
        """Return a doubt for each gap."""
        doubts = []
        if message := self._describe_overlap():
            doubts.append(Doubt("no-overlap", Severity.WARNING, message, "Let two threads or tasks run at once, in several runs."))
        if places := [clean(place, 160) for place, has_waited in self._blocks.items() if not has_waited]:
            message = f"No run could cancel the block of `cancellable` at {', '.join(places[:_SHOWN])}."
            doubts.append(Doubt("never-cancelled", Severity.UNKNOWN, message, "Let the block wait for something, or raise examples=."))
        doubts += self.list_unfinished()
        doubts += self.list_unjudged()
        if not self._has_collected and self._scenario.find_schedules(self._seed).leaves_garbage:
            message = "It leaves garbage with finalizers, but no run could start a garbage collection."
            doubts.append(Doubt("garbage-not-collected", Severity.WARNING, message, "Call gc.collect() where a finalizer could do harm."))
        return doubts

    def _describe_overlap(self) -> str:
        if self._overlap.found:
            return ""
        if (self._has_forced or self._has_collected) and not self._overlap.had_rivals:  # the test is about cancellations or finalizers
            return ""
        if not self._is_concurrent:
            return "It starts no thread and no event loop, so there was nothing to reorder."
        if not self._watched:
            return "It ran only in the usual order."
        if self._overlap.had_empty_thread:
            return "No two threads or tasks ever overlapped, because a thread has no target: write `target=work`, not `target=work()`."
        return "No two threads or tasks ever overlapped, so no race could show."

    def list_unfinished(self) -> list[Doubt]:
        """Return a warning if threads or tasks have outlived the test."""
        if not self._unfinished:
            return []
        ordered = sorted(self._unfinished.items(), key=lambda item: (-item[1], item[0]))
        phrases = [clean(phrase, 160) + self._describe_share(runs) for phrase, runs in ordered[:_SHOWN]]
        if len(ordered) > _SHOWN:
            phrases.append(f"{len(ordered) - _SHOWN:,} more")
        message = f"Still unfinished when the test returned: {', '.join(phrases)}."
        return [Doubt("unfinished-work", Severity.WARNING, message, "Join or await them, or their later errors are missed.")]

    def list_unjudged(self) -> list[Doubt]:
        """Return a doubt if runs have ended with an error that may or may not just report a forced timeout.

        Such runs are discarded, like those that a forced timeout has certainly ended.  The test fails only if that leaves none.
        """
        if not self._unjudged:
            return []
        errors = ", ".join(name + self._describe_share(runs) for name, runs in sorted(self._unjudged.items()))
        message = f"Not judged, because the error may only report a timeout that was made to expire: {errors}."
        remedy = "Catch the error in the test and assert on the state, or make the timeout longer than a second."
        severity = Severity.UNKNOWN if self.timed_out == self._runs else Severity.WARNING
        return [Doubt("not-judged", severity, message, remedy)]

    def _describe_share(self, runs: int) -> str:
        return "" if runs == self._runs else f" in {runs:,} of {format_count(self._runs, 'run')}"


def find_run_gaps(record: Record, scenario: type[Scenario]) -> list[Doubt]:
    """Return the doubts `unfinished-work` and `not-judged` of one run, if it is the run of a marked test."""
    if not issubclass(scenario, MarkedTest):
        return []
    gaps = GapFinder(scenario, record.schedule.seed)
    gaps.add(record)
    return gaps.list_unfinished() + gaps.list_unjudged()


def _has_active_servers(scenario: type[MarkedTest]) -> bool:
    """Return True if a test has an app or a replica, with which even a single thread can race."""
    return any(not isinstance(program, ServerProgram) or program.is_replicated for program in scenario.outsiders.values())
