"""`killpoint explore SCENARIO --results FILE`: continue after failures, and store the counts in a database.

Such a campaign resumes where it was interrupted.  Campaigns with different seeds can share one file.
"""

from __future__ import annotations

import os
import time
from argparse import Namespace
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from functools import partial
from math import inf

from rich.progress import Progress

from ..explore.campaign.batch import Batch, Campaign
from ..explore.campaign.deferral import describe_deferred
from ..explore.campaign.executors import Pool, cluster, processes
from ..explore.campaign.failed_call import save_failed_call
from ..explore.campaign.few_schedules import doubt_few_schedules
from ..explore.campaign.profiler import why_slow
from ..explore.campaign.results import Results, ResultsError
from ..explore.campaign.search_state import SearchState
from ..explore.generate import generate, survey_single_faults
from ..explore.storage.doubt_files import save_first_runs
from ..explore.storage.unfinished_runs import UnfinishedRun, save_unfinished
from ..explore.support.time_limits import TimeLimit
from ..properties.verdict import Status
from ..report.campaigns.stats import Tally
from ..report.formatting import clean, format_count, format_speed
from ..sim.base.doubts import Doubt, Severity
from ..sim.scenario import Scenario
from .arguments import FAILED, INTERRUPTED, UsageError
from .batches import BATCH_SIZE, batches, run_last_turns
from .campaign import show_report
from .console import ProgressLog, exit_code_for, progress_bar, show, tell
from .cores import count_usable_cores
from .heartbeat import judging_limit
from .interrupt import Interruptible

__all__ = [
    "advise_on_few_schedules",
    "campaign_of",
    "complete_single_faults",
    "describe_failed_call",
    "pool_for",
    "run_into_results",
    "save_doubts",
    "start_limit",
]

_STORE_EVERY = 1.0
"""The real seconds between two updates of the suspects in a results file."""


def start_limit(options: Namespace, scenario: type[Scenario], seconds: float) -> TimeLimit:
    """Start the time limit of a campaign.  It is infinite with `--examples`."""
    if options.examples is not None:
        seconds = inf
    if options.dask:  # the CPU time of its workers cannot be read
        return TimeLimit(seconds)
    return TimeLimit.by_default(seconds, scenario)


def campaign_of(options: Namespace, seconds: float = inf) -> Campaign:
    """Return the options that worker processes need, if `seconds` remain of the search."""
    chosen = options.mutant, options.budget, options.faults, judging_limit(options), options.nemesis, options.persistence
    return Campaign(options.scenario, options.seed, *chosen, seconds=seconds, folder=str(options.out))


def advise_on_few_schedules(schedules: int, limit: TimeLimit) -> list[Doubt]:
    """Return advice if its `limit` has ended a search at its very beginning."""
    return doubt_few_schedules(schedules, limit, Severity.ADVICE, "Give --examples to run more, or --jobs to use more cores.")


def complete_single_faults(options: Namespace, scenario: type[Scenario], tally: Tally) -> None:
    """Give the tally of a search without a failure the list of its single faults.  Cost: usually up to one run."""
    if tally.single_faults and not tally.has_failed:
        counts = tally.single_faults
        counts.names, counts.omissions, counts.is_partial = survey_single_faults(
            scenario, options.seed, counts.reached, mutant=options.mutant, budget=options.budget
        )


def describe_failed_call(options: Namespace, scenario: type[Scenario], tally: Tally) -> list[str]:
    """Return the result of `save_failed_call` for a campaign."""
    draw = partial(generate, scenario, options.seed, mutant=options.mutant, nemesis=options.nemesis)
    return save_failed_call(scenario, options.scenario, tally, draw, options.out)


def save_doubts(options: Namespace, scenario: type[Scenario], tally: Tally, *, is_whole: bool) -> None:
    """Call `save_first_runs` for a campaign."""
    name = f"{scenario.label()}-{options.mutant}" if options.mutant else scenario.label()
    save_first_runs(tally, options.out, name, os.path.relpath(options.scenario), is_whole=is_whole)


def pool_for(options: Namespace, campaign: Campaign) -> AbstractContextManager[Pool]:
    """Return the pool that runs the batches: the `--dask` cluster, or `--jobs` local processes, by default one per core."""
    if options.dask:
        return cluster(options.dask, campaign)
    return processes(options.jobs or count_usable_cores())


def _store(results: Results, seed: int, batch: Batch) -> None:
    """Add a batch to the file, or raise a `ResultsError` that lists the failures of the batch."""
    try:
        results.add(seed, batch)
    except ResultsError as error:
        lines = [
            f"{clean(each.property, 100)} fails in schedule {each.number} of seed {seed}: {clean(each.reason, 300)}"
            for each in batch.failures
        ]
        raise ResultsError("\n".join([str(error), *lines])) from None


class _Collector:
    """Runs schedules in pools, stores their results, and shows the progress."""

    def __init__(self, options: Namespace, results: Results, progress: Progress, state: SearchState[None]) -> None:
        self._state = state
        self._options = options
        self._results = results
        self._progress = progress
        self._log = ProgressLog(quiet=options.json)
        self._total = None if options.examples is None else options.examples - options.start
        self._before = results.seeds().get(options.seed, 0)
        self._task = progress.add_task("exploring", total=self._total, completed=self._before, told="")
        self._began = time.monotonic()
        self._failures = 0
        self._suspected: dict[int, Doubt] = {}
        self._looked_at = -inf
        self.schedules = 0
        self.worker_seconds = 0.0
        self.samples: Counter[str] = Counter()
        self.unfinished: list[UnfinishedRun] = []

    def run_missing(self, interrupt: Interruptible, limit: TimeLimit) -> None:
        """Run the schedules that the file lacks, up to `--examples` or until the limit is reached."""
        options = self._options
        campaign = campaign_of(options, limit.seconds)
        missing = self._results.missing(options.seed, options.start, options.examples or 2**62, BATCH_SIZE)  # never reached

        def stop() -> bool:
            return self._look(interrupt) or limit.is_reached()

        self._run(campaign, lambda pool: batches(pool, campaign, missing, stop, in_order=False, note=self._adopt_suspects))
        self._state.deferred |= dict.fromkeys(self._state.suspicions.open)

    def run_deferred(self, interrupt: Interruptible, limit: TimeLimit) -> None:
        """Run deferred schedules until the limit is reached."""
        campaign = campaign_of(self._options, limit.seconds)
        run = partial(run_last_turns, limit=limit, in_order=False, note=self._adopt_suspects)
        self._run(campaign, lambda pool: run(pool, campaign, self._state.list_deferred(), partial(self._look, interrupt)))

    def _look(self, interrupt: Interruptible) -> bool:
        """Return True after Ctrl-C.  Store the suspects now and then, because this process may be killed too."""
        if time.monotonic() >= self._looked_at + _STORE_EVERY:
            self._looked_at = time.monotonic()
            self.store_suspects(is_interrupted=True)
        return interrupt()

    def store_suspects(self, *, is_interrupted: bool) -> None:
        """Bring the suspects in the file up to date."""
        doubts = self._state.suspicions.list_doubts(is_interrupted=is_interrupted)
        if doubts != self._suspected:
            self._results.store_suspects(self._options.seed, doubts, self._suspected.keys() - doubts.keys())
            self._suspected = doubts

    def _adopt_suspects(self, batch: Batch) -> None:
        self._state.suspicions.adopt(batch.suspects)
        self._state.unfinished.update(batch.list_unfinished())

    def _run(self, campaign: Campaign, run_batches: Callable[[Pool], Iterator[tuple[int, Batch | BaseException]]]) -> None:
        began = time.monotonic()
        with pool_for(self._options, campaign) as pool:
            for start, batch in run_batches(pool):
                if not isinstance(batch, Batch):
                    raise UsageError(f"the batch of schedules from {start} on was not run: {batch}; run the same command again to resume")
                last = start + len(batch.tallies) - 1
                if batch.stopped and all(failure.number != last for failure in batch.failures):
                    batch.tallies.pop()  # its check was cut short, so the next command reruns it
                self.samples.update(batch.found)
                self._state.deferred |= dict.fromkeys(batch.deferred)
                for part in batch.split_at_deferred():
                    self._count(part)
        self.worker_seconds += pool.size * (time.monotonic() - began)
        self.unfinished += pool.unfinished
        self._state.suspicions.adopt_files()

    def _count(self, batch: Batch) -> None:
        _store(self._results, self._options.seed, batch)
        for number in range(batch.first, batch.first + len(batch.tallies)):
            self._state.settle(number)
        self.schedules += len(batch.tallies)
        self._failures += len(batch.failures)
        speed = format_speed(self.schedules, time.monotonic() - self._began)
        told = f"{speed}, {format_count(self._failures, 'failure')}"
        self._progress.update(self._task, advance=len(batch.tallies), told=told)
        done = self._before + self.schedules
        self._log.tell("exploring", done, self._total or done, told)


def run_into_results(options: Namespace, scenario: type[Scenario], seconds: float) -> int:
    """Run the schedules that the file lacks, up to `--examples` or for `seconds`.  Return the exit code for the whole file."""
    interrupt = Interruptible()
    code = scenario.mutant(options.mutant)._kp_private_hooks().digest_shared_code()
    with Results.of(options.results, campaign_of(options), code) as results:
        with interrupt, progress_bar(quiet=options.json) as progress:
            limit = start_limit(options, scenario, seconds)
            # The workers count the runs, and the file has the totals.
            state = SearchState[None](scenario, Tally(), options.seed, campaign_of(options).open_suspicions(scenario, tell, limit))
            collector = _Collector(options, results, progress, state)
            collector.run_missing(interrupt, limit)
            is_late = limit.is_reached()
            cap_note = limit.describe_cap() if is_late else ""
            if state.deferred and not interrupt():
                collector.run_deferred(interrupt, limit.start_another(limit.seconds))
        state.close()
        collector.store_suspects(is_interrupted=bool(interrupt))
        report = results.report()
        report.tally.is_strict = options.strict
        report.tally.cap_note = cap_note
        if is_late and not interrupt:
            few = advise_on_few_schedules(report.tally.schedules, limit.start_another(seconds))
            report.tally.given_doubts += [*state.doubt_unfinished(), *few]
        if not interrupt and len(report.seeds) == 1:  # each seed has its own list
            complete_single_faults(options, scenario, report.tally)
        save_doubts(options, scenario, report.tally, is_whole=not interrupt)
        show_report(report, plain=options.json, deferred=sorted(state.deferred), verbose=options.verbose)
        if not interrupt and not options.json:
            show(describe_failed_call(options, scenario, report.tally))
        slowness = why_slow(collector.schedules, collector.worker_seconds, collector.samples)
        if slowness and not options.json:
            show(["", slowness])
        if state.deferred:
            tell(f"{describe_deferred(len(state.deferred))}.  The same command tries again.")
        if collector.unfinished:
            for line in save_unfinished(collector.unfinished[0], options.out).describe():
                tell(line)
        if interrupt and not options.json:
            show(["", "Interrupted.  Run the same command again to resume."])
        status = report.tally.status
    if status is Status.INVALID:
        return FAILED
    return INTERRUPTED if interrupt else exit_code_for(status)
