"""The tasks and the workers that `explore` has with and without `--results`."""

import time
from argparse import Namespace
from collections import Counter
from math import inf
from typing import Any

from ..explore.campaign.driver import Search, Source
from ..explore.campaign.executors import DaskRunner, SpawnRunner
from ..explore.campaign.few_schedules import doubt_few_schedules
from ..explore.campaign.remote import Campaign
from ..explore.campaign.runner import Runner
from ..explore.campaign.search_state import SearchState
from ..explore.campaign.tasks import Declined, Finished, Task
from ..explore.support.limits import Length, Limits, Reason
from ..explore.support.time_limits import TimeLimit
from ..report.campaigns.stats import Tally
from ..sim.base.doubts import Doubt, Severity
from ..sim.scenario import Scenario
from .console import tell, tell_progress
from .cores import count_usable_cores
from .heartbeat import SILENCE, judging_limit

__all__ = ["CampaignSource", "campaign_of"]


def campaign_of(options: Namespace, seconds: float = inf) -> Campaign:
    """Return the options that worker processes need, if `seconds` remain of the search."""
    chosen = options.mutant, options.budget, options.faults, judging_limit(options), options.nemesis, options.persistence
    return Campaign(options.scenario, options.seed, *chosen, seconds=seconds, folder=str(options.out))


class CampaignSource(Source):
    """The numbered schedules of a command.

    Attributes:
        samples: The workers' profile, which names the bottleneck of a slow campaign.
        worker_seconds: The wall time that the workers have had, in all.
    """

    def __init__(self, options: Namespace, scenario: type[Scenario], tally: Tally, length: Length) -> None:
        self.options = options
        self._campaign = campaign_of(options)
        # The CPU time of a cluster's workers cannot be read.
        self.limits = Limits(length, TimeLimit(length.limit) if options.dask else TimeLimit.by_default(length.limit, scenario))
        self.state = SearchState(scenario, tally, options.seed, self._campaign.open_suspicions(scenario, tell, self.limits.time))
        self.driver = Search(self, self.state, self.limits, first=options.start, keeps_going=options.results is not None)
        self.samples: Counter[str] = Counter()
        self.worker_seconds = 0.0
        self._waited_until = self._report_at = inf

    def run(self, task: Task) -> Finished:
        """Run a schedule in this process."""
        self.options.heartbeat.begin(f"schedule {task.number}")
        return self._campaign.run(self.state, task)

    def count(self, task: Task, finished: Finished) -> None:  # noqa: ARG002
        """Begin the wait for the next result."""
        self._report_at = time.monotonic() + SILENCE

    def open_runner(self, limits: Limits) -> Runner[Any] | Declined | None:
        """Return the workers of the `--dask` cluster, or `--jobs` local processes, by default one per core."""
        options, suspicions = self.options, self.state.suspicions
        campaign, in_order = campaign_of(options, limits.time.left), options.results is None
        self._waited_until = time.monotonic()
        self._report_at = self._waited_until + SILENCE
        if options.dask:
            return DaskRunner(options.dask, campaign, suspicions, self.samples, in_order=in_order)
        return SpawnRunner(options.jobs or count_usable_cores(), campaign, suspicions, self.samples, in_order=in_order)

    def wait(self, runner: Runner[Any]) -> None:
        """Report what each worker runs, if the next result is overdue."""
        self.options.heartbeat.begin("")
        now = time.monotonic()
        self.worker_seconds += runner.size * (now - self._waited_until)
        self._waited_until = now
        if now >= self._report_at:
            tell_progress(runner.describe())
            self._report_at = now + 2 * SILENCE

    def advise_on_few_schedules(self, schedules: int) -> list[Doubt]:
        """Return advice if the time limit has ended the search at its very beginning."""
        if self.limits.reason is not Reason.OUT_OF_TIME:
            return []
        return doubt_few_schedules(
            schedules, self.limits.time.describe(), Severity.ADVICE, "Give --examples to run more, or --jobs to use more cores."
        )
