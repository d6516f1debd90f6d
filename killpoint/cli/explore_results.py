"""`killpoint explore SCENARIO --results FILE`: continue after failures, and store the counts in a database.

Such a campaign resumes where it was interrupted.  Campaigns with different seeds can share one file.
"""

import os
import time
from argparse import Namespace
from functools import partial
from typing import Any

from rich.progress import Progress

from ..explore.campaign.coverage import make_empty_tally
from ..explore.campaign.failed_call import save_failed_call
from ..explore.campaign.profiler import why_slow
from ..explore.campaign.results import Results, ResultsError
from ..explore.campaign.runner import Runner
from ..explore.campaign.tasks import Finished, Task
from ..explore.generate import generate, survey_single_faults
from ..explore.storage.doubt_files import save_first_runs
from ..explore.storage.unfinished_runs import save_unfinished
from ..explore.support.limits import ENDLESS, Length, Reason
from ..properties.verdict import Status
from ..report.campaigns.stats import Tally
from ..report.formatting import clean, format_count, format_speed
from ..sim.base.doubts import Doubt
from ..sim.scenario import Scenario
from .arguments import FAILED, INTERRUPTED, UsageError
from .campaign import show_report
from .campaign_source import CampaignSource, campaign_of
from .console import ProgressLog, exit_code_for, progress_bar, show, tell
from .interrupt import Interruptible

__all__ = ["complete_single_faults", "describe_failed_call", "run_into_results", "save_doubts"]

_STORE_EVERY = 1.0
"""The real seconds between two updates of a results file.  A killed command loses no more."""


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


class _Collector(CampaignSource):
    """Stores the results of a campaign's workers, and shows the progress."""

    def __init__(self, options: Namespace, scenario: type[Scenario], length: Length, results: Results, progress: Progress) -> None:
        super().__init__(options, scenario, Tally(), length)  # the file has the totals
        self._expected = make_empty_tally(scenario, options.mutant, options.nemesis)
        self._results = results
        self._progress = progress
        self._log = ProgressLog(quiet=options.json)
        self._total = None if options.examples is None else options.examples - options.start
        self._before = results.seeds().get(options.seed, 0)
        self._task = progress.add_task("exploring", total=self._total, completed=self._before, told="")
        self._failures = 0
        self._unstored: dict[int, Finished] = {}
        self._suspected: dict[int, Doubt] = {}
        self._store_at = 0.0

    def count(self, task: Task, finished: Finished) -> None:
        super().count(task, finished)
        self._unstored[task.number] = finished
        self._failures += finished.failure is not None
        schedules = self.state.tally.schedules
        told = f"{format_speed(schedules, self.limits.time.wall_seconds)}, {format_count(self._failures, 'failure')}"
        self._progress.update(self._task, advance=1, told=told)
        self._log.tell("exploring", self._before + schedules, self._total or self._before + schedules, told)

    def wait(self, runner: Runner[Any]) -> None:
        super().wait(runner)
        if time.monotonic() >= self._store_at:
            self.store(is_interrupted=True)  # this process may be killed too
            self._store_at = time.monotonic() + _STORE_EVERY

    def decline(self, reason: str) -> None:
        raise UsageError(f"some schedules were not run, because {reason}; run the same command again to resume")

    def store(self, *, is_interrupted: bool) -> None:
        """Bring the file up to date, or raise a `ResultsError` that lists the failures that it lacks."""
        seed, runs, self._unstored = self.options.seed, self._unstored, {}
        try:
            if runs:
                self._results.add(seed, runs, self._expected)
        except ResultsError as error:
            failures = [run.failure for run in runs.values() if run.failure is not None]
            lines = [
                f"{clean(each.property, 100)} fails in schedule {each.number} of seed {seed}: {clean(each.reason, 300)}"
                for each in failures
            ]
            raise ResultsError("\n".join([str(error), *lines])) from None
        doubts = self.state.suspicions.list_doubts(is_interrupted=is_interrupted)
        if doubts != self._suspected:
            self._results.store_suspects(seed, doubts, self._suspected.keys() - doubts.keys())
            self._suspected = doubts


def run_into_results(options: Namespace, scenario: type[Scenario], length: Length) -> int:
    """Run the schedules that the file lacks, up to `--examples` or for the time of `length`.  Return the exit code for the whole file."""
    interrupt = Interruptible()
    code = scenario.mutant(options.mutant)._kp_private_hooks().digest_shared_code()
    with Results.of(options.results, campaign_of(options), code) as results:
        with interrupt, progress_bar(quiet=options.json) as progress:
            collector = _Collector(options, scenario, length, results, progress)
            try:
                collector.driver.run(results.missing(options.seed, options.start, options.examples or ENDLESS))
            finally:
                collector.store(is_interrupted=bool(interrupt))
        state = collector.state
        state.suspicions.close()
        report = results.report()
        report.tally.is_strict = options.strict
        report.tally.cap_note = state.tally.cap_note
        if collector.limits.reason is Reason.OUT_OF_TIME:
            report.tally.given_doubts += [*state.doubt_unfinished(), *collector.advise_on_few_schedules(report.tally.schedules)]
        if not interrupt and len(report.seeds) == 1:  # each seed has its own list
            complete_single_faults(options, scenario, report.tally)
        save_doubts(options, scenario, report.tally, is_whole=not interrupt)
        show_report(report, plain=options.json, deferred=sorted(state.deferred), verbose=options.verbose)
        if not interrupt and not options.json:
            show(describe_failed_call(options, scenario, report.tally))
        slowness = why_slow(state.tally.schedules, collector.worker_seconds, collector.samples)
        if slowness and not options.json:
            show(["", slowness])
        if state.deferred:
            tell(f"{state.describe_deferred()}.  The same command tries again.")
        if interrupt and collector.driver.unfinished is not None:
            for line in save_unfinished(collector.driver.unfinished, options.out).describe():
                tell(line)
        if interrupt and not options.json:
            show(["", "Interrupted.  Run the same command again to resume."])
        status = report.tally.status
    if status is Status.INVALID:
        return FAILED
    return INTERRUPTED if interrupt else exit_code_for(status)
