"""Count the finished runs of a search in the same way for every entry point, and keep the schedules that are not decided yet.

Each run is first counted alone, and those counts are then merged.  A worker does only the first half, so the totals do not depend on the
number of jobs.
"""

from typing import TYPE_CHECKING

from ...report.campaigns.stats import Tally
from ...report.formatting import format_count
from ...sim.base.doubts import Doubt, Severity
from ...sim.record import Record
from ...sim.scenario import Scenario
from .coverage import Novelty
from .doubtful_runs import find_first_runs
from .finish import FAULT_FREE
from .suspicions import Suspicions

if TYPE_CHECKING:
    from .tasks import Task

__all__ = ["SearchState"]


class SearchState:
    """The results of one search so far.

    Args:
        scenario: The scenario class.
        tally: The empty tally, with everything that the search should cover.
        seed: The search's seed.
        suspicions: The keeper of the suspects.  A search that saves no files has none.
        keeps_runs: Whether the tally keeps the first run behind each doubt, so that it can be saved.

    Attributes:
        novelty: The new situations of each run.
        deferred: The tasks that wait for their last turn, by number.
        unfinished: The schedules whose run or check the end of the search has stopped.
    """

    def __init__(
        self, scenario: type[Scenario], tally: Tally, seed: int, suspicions: Suspicions | None = None, *, keeps_runs: bool = True
    ) -> None:
        self.scenario = scenario
        self._seed = seed
        self._suspicions = suspicions
        self._keeps_runs = keeps_runs
        self.tally = tally
        self.novelty = Novelty()
        self.deferred: dict[int, Task] = {}
        self.unfinished: set[int] = set()

    @property
    def suspicions(self) -> Suspicions:
        """The keeper of the suspects."""
        assert self._suspicions is not None
        return self._suspicions

    def count(self, number: int, record: Record) -> Tally:
        """Count a finished run, and return its own counts."""
        alone = self.count_alone(number, record)
        self.merge(alone)
        return alone

    def count_alone(self, number: int, record: Record) -> Tally:
        """Return the counts of one finished run, without adding them."""
        alone = Tally(aims=dict.fromkeys(self.tally.aims, 0), absent=dict.fromkeys(self.tally.absent, 0))
        alone.add(record)
        if self._suspicions is not None and self._suspicions.shortener.take_shortened():
            alone.shortened = 1
        if FAULT_FREE in record.marks:
            alone.checks.owe(FAULT_FREE)
        if self._keeps_runs:
            alone.first_runs = find_first_runs(record, alone, self.scenario, (self._seed, number), self.tally.first_runs)
        return alone

    def merge(self, alone: Tally) -> None:
        """Add the counts of one run."""
        self.novelty.add(alone)
        self.tally.merge(alone)

    def settle(self, number: int) -> None:
        """Note that a schedule has run to its end, so that it is neither deferred nor suspected."""
        self.suspicions.clear(number)
        self.deferred.pop(number, None)
        self.unfinished.discard(number)

    def describe_deferred(self) -> str:
        """Return the words for the deferred schedules that got no turn."""
        return f"{format_count(len(self.deferred), 'costly schedule')} deferred and not run"

    def close(self, *, has_failed: bool = False, is_interrupted: bool = False) -> None:
        """End the search, and give the tally a doubt for each property that is still suspected, and one for the other undecided runs."""
        self.tally.given_doubts += self.suspicions.close(has_failed=has_failed, is_interrupted=is_interrupted)
        if not has_failed and not is_interrupted:
            self.tally.given_doubts += self.doubt_unfinished()

    def doubt_unfinished(self) -> list[Doubt]:
        """Return the doubt about the schedules that were begun, and are neither decided nor suspected.  The list is empty without any."""
        numbers = sorted({*self.unfinished, *self.deferred} - self.suspicions.open.keys())
        if not numbers:
            return []
        others = f" and {format_count(len(numbers) - 1, 'other')}" if len(numbers) > 1 else ""
        message = f"The time limit ended the search before it had decided schedule {numbers[0]} of seed {self._seed}{others}."
        # This is only advice, because a correct system can have costly runs.
        return [Doubt("unfinished-run", Severity.ADVICE, message, f"A search of {numbers[-1] + 1:,} examples with that seed decides all.")]
