"""`killpoint explore SCENARIO --results FILE`: continue after failures, and store the counts in a database.

Such a campaign resumes where it was interrupted.  Campaigns with different seeds can share one file.
"""

from __future__ import annotations

import os
import time
from argparse import Namespace
from collections import Counter
from contextlib import AbstractContextManager
from functools import partial

from ..explore.campaign.batch import Batch, Campaign
from ..explore.campaign.executors import Pool, cluster, processes
from ..explore.campaign.failed_call import save_failed_call
from ..explore.campaign.profiler import why_slow
from ..explore.campaign.results import Results, ResultsError
from ..explore.generate import generate, survey_single_faults
from ..explore.storage.doubt_files import save_first_runs
from ..explore.storage.unfinished_runs import save_unfinished
from ..properties.verdict import Status
from ..report.campaigns.stats import Tally
from ..report.formatting import clean, format_count, format_speed
from ..sim.scenario import Scenario
from .arguments import FAILED, INTERRUPTED, UsageError
from .batches import BATCH_SIZE, batches
from .campaign import show_report
from .console import ProgressLog, exit_code_for, progress_bar, show, tell
from .cores import count_usable_cores
from .heartbeat import judging_limit
from .interrupt import Interruptible

__all__ = ["campaign_of", "complete_single_faults", "describe_failed_call", "pool_for", "run_into_results", "save_doubts"]


def campaign_of(options: Namespace) -> Campaign:
    """Return the options that worker processes need."""
    chosen = options.mutant, options.budget, options.faults, judging_limit(options), options.nemesis, options.persistence
    return Campaign(options.scenario, options.seed, *chosen)


def complete_single_faults(options: Namespace, scenario: type[Scenario], tally: Tally) -> None:
    """Give the tally of a search without a failure the list of its single faults.  Cost: usually up to one run."""
    if tally.single_faults and not tally.has_failed:
        counts = tally.single_faults
        counts.names, counts.omissions = survey_single_faults(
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


def run_into_results(options: Namespace, scenario: type[Scenario], limit: float) -> int:
    """Run the schedules that the file lacks, up to `--examples` or for `limit` seconds.  Return the exit code for the whole file."""
    campaign = campaign_of(options)
    interrupt = Interruptible()
    began = time.monotonic()

    def stop() -> bool:
        return interrupt() or (options.examples is None and time.monotonic() - began >= limit)

    with Results.of(options.results, campaign, scenario.mutant(options.mutant)._kp_private_hooks().digest_shared_code()) as results:
        missing = results.missing(options.seed, options.start, options.examples or 2**62, BATCH_SIZE)
        with interrupt, progress_bar(quiet=options.json) as progress, pool_for(options, campaign) as pool:
            total = None if options.examples is None else options.examples - options.start
            before = results.seeds().get(options.seed, 0)
            task = progress.add_task("exploring", total=total, completed=before, told="")
            pulse = ProgressLog(quiet=options.json)
            schedules = failures = 0
            found: Counter[str] = Counter()
            for start, batch in batches(pool, campaign, missing, stop, in_order=False):
                if not isinstance(batch, Batch):
                    raise UsageError(f"the batch of schedules from {start} on was not run: {batch}; run the same command again to resume")
                if batch.stopped:
                    batch.tallies.pop()  # its check was cut short, so the next command reruns it
                    if not batch.tallies:
                        continue
                _store(results, options.seed, batch)
                found.update(batch.found)
                schedules += len(batch.tallies)
                failures += len(batch.failures)
                speed = format_speed(schedules, time.monotonic() - began)
                told = f"{speed}, {format_count(failures, 'failure')}"
                progress.update(task, advance=len(batch.tallies), told=told)
                pulse.tell("exploring", before + schedules, total or before + schedules, told)
        report = results.report()
        report.tally.is_strict = options.strict
        if not interrupt and len(report.seeds) == 1:  # each seed has its own list
            complete_single_faults(options, scenario, report.tally)
        save_doubts(options, scenario, report.tally, is_whole=not interrupt)
        show_report(report, plain=options.json)
        if not interrupt and not options.json:
            show(describe_failed_call(options, scenario, report.tally))
        slowness = why_slow(schedules, pool.size * (time.monotonic() - began), found)
        if slowness and not options.json:
            show(["", slowness])
        if pool.unfinished:
            for line in save_unfinished(pool.unfinished[0], options.out).describe():
                tell(line)
        if interrupt and not options.json:
            show(["", "Interrupted.  Run the same command again to resume."])
        status = report.tally.status
    if status is Status.INVALID:
        return FAILED
    return INTERRUPTED if interrupt else exit_code_for(status)
