"""`killpoint explore SCENARIO`: run schedules until one fails, the limit is reached, or the user presses Ctrl-C.

This module decides which schedules run, in which process, and for how long.  `explore/campaign/loop.py` draws and runs them, as it does
for pytest.  `run` goes through four stages:

1. Validate the options, the scenario and the output folder, so that a mistake does not cost a whole search.
2. Rerun the saved failures.  After an edit, the user first wants to know whether the last bug is gone, and the same seed may no longer
   lead to it.  `--examples` and `--start` ask for particular schedules, so they skip this stage.  If all schedules from 0
   pass, the nearby timings of fixed failures are still tried afterwards.
3. Search, for `--examples` schedules or else for a minute.  The deferred schedules come last, and get a second minute.
4. Shrink the first failure, save it, and confirm it in a fresh process.  (`--results` continues after failures instead, and
   `explore_results.py` then replaces stages 2 to 4.)

The design rests on one invariant: schedule n depends only on the scenario, the seed and n.  The position of a search is therefore a
single number, `_Campaign.next`.  To resume a search, we print a command with that number as `--start`.  To move it to workers, we hand
them the numbers from there on.  When a worker sees a failure, this process reruns that number to get its record, so a failure takes the
same path with any number of workers.  A clock decides how far a search gets and which suspects it defers.  It changes a schedule
only by shortening it, and only without `--examples` (`explore/support/shortening.py`).

Without `--jobs`, a search starts in this process, because each worker must import and calibrate the scenario again, and most failures
appear sooner than that pays off.  `cores.py` decides when to move.

From stage 2 on, the first Ctrl-C only sets a flag (see `interrupt.py`).  An interrupted command thus still prints its counts, or the
smallest failure so far.
"""

from __future__ import annotations

import json
import shlex
import tempfile
import time
from argparse import Namespace
from collections import Counter
from collections.abc import Callable, Generator
from contextlib import suppress
from functools import partial
from pathlib import Path

from rich.progress import Progress

from ..explore.calibration import RUNS
from ..explore.campaign.abandon import RunAbandoned, abandon_runs
from ..explore.campaign.batch import Batch
from ..explore.campaign.coverage import make_empty_tally
from ..explore.campaign.deferral import describe_deferred
from ..explore.campaign.loop import search
from ..explore.campaign.preflight import preflight_warnings
from ..explore.campaign.profiler import why_slow
from ..explore.campaign.search_state import SearchState
from ..explore.catalog import with_faults, with_persistence
from ..explore.crashes.script_schedules import UNFINISHED
from ..explore.findings.finding import Finding, format_saved_notice, shrink_and_save
from ..explore.findings.regressions import SavedFailure, saved_failures
from ..explore.generate import check_nemesis
from ..explore.storage.schedule_files import prepare_folder
from ..explore.storage.unfinished_runs import SavedRun, UnfinishedRun, find_unfinished, save_unfinished
from ..explore.support.sources import edited_since
from ..explore.support.time_limits import TimeLimit
from ..properties._support.interruption import check_watcher
from ..properties.verdict import Status
from ..report.campaigns.stats import Tally, as_json
from ..report.campaigns.summary import short_summary, summary_table
from ..report.formatting import clean, format_count, format_speed
from ..sim.base.user_errors import AuthorError
from ..sim.engines.debugging import is_traced
from ..sim.processes import PROCESS_YIELDS
from ..sim.record import Record
from ..sim.scenario import Scenario
from .arguments import FAILED, INTERRUPTED, UsageError
from .batches import run_last_turns, tallies_of
from .console import ProgressLog, exit_code_for, print_json, progress_bar, result_console, show, tell, verdict_to_dict
from .cores import count_usable_cores, is_worth_workers
from .explore_results import (
    advise_on_few_schedules,
    campaign_of,
    complete_single_faults,
    describe_failed_call,
    pool_for,
    run_into_results,
    save_doubts,
    start_limit,
)
from .interrupt import Interruptible, is_interrupted
from .scenarios import load_valid_scenario
from .shrink import check_shrink_limit, shrinker_with_progress

__all__ = ["refuse_unwritable_folder", "run"]

_FUTILE_RUNS = 5
"""A timed search ends after this many runs if a process host could be simulated in none of them.

A program that never yields to the simulator makes every run `unknown`, and the rest of the minute would only repeat that.  One such run
is not enough to stop, because its faults may have been the cause.
"""

MINUTE = 60.0
"""The default length of a campaign in seconds.  `explore/support/time_limits.py` says which seconds count.

The default is a time and not a count, because a schedule takes milliseconds in one scenario and seconds in another.  A minute is short
enough to wait for.
"""

SPAWNING = 5.0
"""Extra seconds that worker processes get to start and to run one schedule after the minute is over.

A search that ran no schedule has checked nothing, so it is worth a short wait.  The wait is bounded because a worker may never answer.
"""

ENDLESS = 2**62
"""The schedule limit of a campaign that is limited only by time.  No search reaches it, and as an integer it works in `range`."""

_CONTINUE_EXAMPLES = 300
"""The `--examples` of the command that we suggest while a saved failure still fails.  Any count would skip the saved failures."""


class _Campaign:
    """The state of one `killpoint explore` campaign."""

    def __init__(self, options: Namespace, scenario: type[Scenario], progress: Progress) -> None:
        self.options = options
        self.scenario = scenario
        self.tally = make_empty_tally(scenario, options.mutant, options.nemesis)
        self.tally.scenario = options.scenario
        self.tally.is_strict = options.strict
        self.next: int = options.start
        """The first schedule that has not been counted.  Results are counted in order, so resuming here leaves no gap."""
        self._limit = start_limit(options, scenario, MINUTE)
        self._suspicions = campaign_of(options).open_suspicions(scenario, tell, self._limit)
        self.state = SearchState[None](scenario, self.tally, options.seed, self._suspicions)
        self.fixed = 0
        """The number of saved failures that now pass."""
        self.stale: list[str] = []
        """A message for each saved schedule that passes but no longer tests its failure."""
        self.unfinished: SavedRun | None = None
        """The first schedule that an interrupt has cut off."""
        self.examples: int = ENDLESS if options.examples is None else options.examples
        self._progress = progress
        self._progress_log = ProgressLog(quiet=options.json)
        self._profile: Counter[str] = options.heartbeat.sampler.found
        """The profiler's samples, which name the bottleneck of a slow campaign."""
        options.heartbeat.describe_activity = self._suspicions.describe_probing
        self._in_workers = False
        self._has_used_workers = False
        self._loaded_at = time.time()
        self._calibration_seconds: float | None = None
        """The seconds until the first calibrated schedule had run."""
        self._extra_seconds = 0.0
        """The time of all worker processes but one."""
        self._fault_count = 0
        self._is_timed = options.examples is None
        if self._is_timed:
            self._task = progress.add_task("seconds of exploring", total=MINUTE, told="")
        else:
            self._task = progress.add_task("exploring", total=self.examples - options.start, told="")

    def search(self, interrupt: Interruptible) -> Record | None:
        """Run schedules and return the first failing record, or None.

        Raises:
            AuthorError: A property or a fault raised.  The message names the schedule and the command that reruns it.
        """
        outer_stop = check_watcher.stop
        try:
            record = self._search_in_order(interrupt)
            if record is None and self._limit.is_reached():
                self.tally.cap_note = self._limit.describe_cap()
            self.state.deferred |= dict.fromkeys(self._suspicions.open)  # the end of the search may have stopped workers
            if record is None and self.state.deferred and not interrupt():
                record = self._search_deferred(interrupt)
        except RunAbandoned as abandoned:  # the run was not counted, so a resumed search begins with it
            self._save_unfinished(find_unfinished(abandoned))
            record = None
        except AuthorError as error:
            raise AuthorError(f"{error}.  This was {self._describe_schedule(self.next)}") from error
        finally:
            check_watcher.stop = outer_stop
            self.tally.wall_seconds = self._limit.wall_seconds
            self._progress.stop_task(self._task)
        self.state.close(has_failed=record is not None, is_interrupted=interrupt())
        if record is None and not interrupt() and self._limit.is_reached():
            self.tally.given_doubts += advise_on_few_schedules(self.tally.schedules, self._limit.start_another(MINUTE))
        if record is None and self.state.deferred:  # a resumed search must not skip them
            self.next = min(self.next, *self.state.deferred)
        if interrupt.requested and self.tally.schedules == 1 and self.tally.status is Status.UNKNOWN:
            self.next = self.options.start  # it was counted so that the summary can name the undecided property, but it is not done
        return record

    def _search_deferred(self, interrupt: Interruptible) -> Record | None:
        """Give the deferred schedules a second minute, or all their time in a search with a count.  Return the first failing record."""
        reached = self.next
        limit = self._limit.start_another(self._limit.seconds)
        is_parallel = self._has_used_workers and len(self.state.deferred) > 1 and not self._suspicions.failed
        if is_parallel and not self._search_deferred_in_workers(limit, interrupt):
            self.next = reached
            return None
        check_watcher.stop = lambda: interrupt() or limit.is_reached()

        def run_one(number: int) -> Record | None:
            self.next = number
            check_watcher.stopped = False  # the first minute may have ended within a check
            return self._search_here(interrupt, end=number + 1)

        record = None
        try:
            record = self.state.give_last_turns(limit.left, run_one)
        except RunAbandoned as abandoned:
            self._save_unfinished(find_unfinished(abandoned))
        if record is None:
            self.next = reached
        return record

    def _search_deferred_in_workers(self, limit: TimeLimit, interrupt: Interruptible) -> bool:
        """Count the deferred schedules that pass in a pool.  Return True if one fails or raises, so that the rest must run here."""
        campaign, numbers = campaign_of(self.options, limit.seconds), self.state.list_deferred()
        with pool_for(self.options, campaign) as pool:
            for number, batch in run_last_turns(pool, campaign, numbers, interrupt, limit=limit, in_order=True, note=self._adopt_suspects):
                if isinstance(batch, BaseException) or batch.failures:
                    return True
                if batch.tallies and not batch.stopped and not batch.deferred:
                    self._merge(number, batch.tallies[0])
            self._save_unfinished(next(iter(pool.unfinished), None))
        return False

    def _adopt_suspects(self, batch: Batch) -> None:
        self._suspicions.adopt(batch.list_suspects())
        self.state.unfinished.update(batch.list_unfinished())

    def _defer(self, number: int) -> None:
        self.state.deferred[number] = None
        self._report_progress(number, 0)

    def _search_in_order(self, interrupt: Interruptible) -> Record | None:
        """Run or defer the schedules from `next` on, here or in workers.  Return the first failing record, or None."""
        options = self.options
        mandatory = self.next  # always run this schedule, however long calibration took

        def stop() -> bool:
            """Return True if no further schedule should start."""
            if interrupt():
                return True
            if not self._is_timed or self.next == mandatory:
                return False
            return self._limit.is_reached() or self._is_futile()

        def is_out_of_time() -> bool:
            """Return True if a running check should give up.  It can take exponential time, so even the mandatory schedule gets no more."""
            return interrupt() or self._limit.is_reached()

        def is_overdue() -> bool:
            """Return True if `stop` does, or if a timed campaign is overdue even though no schedule has finished yet."""
            return stop() or self._limit.left <= -SPAWNING

        check_watcher.stop = is_out_of_time  # a check that is still running then ends as unknown
        jobs = options.jobs or 1
        if options.jobs is None and not options.dask and not is_traced():  # a debugger would not see the workers
            jobs = count_usable_cores()
            record = self._search_here(lambda: stop() or (jobs > 1 and self._is_worth_workers()))
            if record is not None or stop() or self.next >= self.examples:
                return record
            # Workers import the files again.  After an edit, one verdict would cover two versions of the code.
            if (edited := edited_since(self._loaded_at)) is not None:
                tell(f"The search stays in one process, because {clean(edited, 300)} has changed since it was loaded.")
                jobs = 1
        if jobs > 1 or options.dask:
            continues_here = self._search_in_workers(stop, is_overdue)
            self._suspicions.adopt_files()
            if not continues_here:
                return None
            mandatory = self.next  # a worker saw this schedule fail, so rerun it here even if time is up
        # A worker sends only counts.  The record of its failure, or its exception, comes from running that number here.
        return self._search_here(stop)

    def _search_here(self, stop: Callable[[], bool], *, end: int | None = None) -> Record | None:
        """Run the next schedules in this process, and return the first failing record or None.  An `end` marks their last turn."""
        options = self.options
        if self.next < self.examples:
            options.heartbeat.begin(f"schedule {self.next}")
        return search(
            self.scenario,
            seed=options.seed,
            examples=end or self.examples,
            first=self.next,
            mutant=options.mutant,
            budget=options.budget,
            nemesis=options.nemesis,
            reference=options.scenario,
            each=self._count,
            stop=stop,
            defer=self._defer,
            watch=partial(self._suspicions.watch, is_last=end is not None),
        )

    def _save_unfinished(self, unfinished: UnfinishedRun | None) -> None:
        if unfinished is not None:
            self.unfinished = save_unfinished(unfinished, self.options.out)

    def _is_futile(self) -> bool:
        """Return True if there were at least `_FUTILE_RUNS` runs, and a process host kept each from being decided."""
        undecided = self.tally.properties.get(PROCESS_YIELDS, {}).get("unknown", 0)
        return undecided >= max(self.tally.schedules, _FUTILE_RUNS)

    def _is_worth_workers(self) -> bool:
        if self._calibration_seconds is None:  # this process needs the calibration too, to rerun and shrink a failure
            return False
        elapsed = self._limit.spent
        if self._is_timed:
            remaining = self._limit.left
        else:
            schedules_left = self.examples - self.next
            remaining = schedules_left * elapsed / self.tally.schedules
        return is_worth_workers(elapsed=elapsed, calibrating=self._calibration_seconds, remaining=remaining)

    def _search_in_workers(self, stop: Callable[[], bool], is_overdue: Callable[[], bool]) -> bool:
        """Run the next schedules in a pool.  Return True if the search must continue in this process."""
        options = self.options
        campaign = campaign_of(options, self._limit.left)
        began = time.monotonic()
        options.heartbeat.begin("")  # the pool reports its own progress
        has_results = self.tally.schedules > 0
        self._profile = Counter(self._profile if has_results else ())  # from now on profile the workers, since this process only waits
        with pool_for(options, campaign) as pool:
            should_end = stop if pool.end is None else is_overdue
            tallies = tallies_of(
                pool,
                campaign,
                self.next,
                self.examples,
                should_end,
                self._profile,
                has_results=has_results,
                defer=self._defer,
                note=self._adopt_suspects,
            )
            self._in_workers = self._has_used_workers = True
            try:
                return self._merge_all(tallies)
            finally:
                self._in_workers = False
                self._save_unfinished(next(iter(pool.unfinished), None))
                self._extra_seconds = (pool.size - 1) * (time.monotonic() - began)

    def _count(self, number: int, record: Record) -> None:
        # A run whose check we cut short would make the whole search `unknown`.  Leave it for a resumed search, unless it is the only run.
        if check_watcher.stopped and self.tally.schedules and record.failure is None:
            self.state.unfinished.add(number)
            return
        self.state.deferred.pop(number, None)
        self.state.count(number, record)
        # The first `RUNS` schedules are the opening, which is drawn without the calibration.
        if self._calibration_seconds is None and number >= RUNS:
            self._calibration_seconds = self._limit.spent
        self._report_progress(number, sum(strike.struck for strike in record.strikes))

    def _merge_all(self, tallies: Generator[tuple[int, Tally], None, bool]) -> bool:
        """Merge the workers' tallies.  Return True if the next schedule must be rerun in this process."""
        while True:  # a `for` loop would discard the generator's return value
            try:
                self._merge(*next(tallies))
            except StopIteration as ended:
                return bool(ended.value)

    def _merge(self, number: int, tally: Tally) -> None:
        self.state.settle(number)
        self.state.merge(tally)
        self._report_progress(number, sum(sum(phases.values()) for phases in tally.struck.values()))

    def _report_progress(self, number: int, struck: int) -> None:
        self.next = number + 1
        if not self._in_workers:
            self.options.heartbeat.begin(f"schedule {self.next}")
        self._fault_count += struck
        elapsed = max(self._limit.wall_seconds, 1e-9)
        speed = format_speed(self.tally.schedules, elapsed)
        status = f"{self.tally.virtual_seconds:,.0f} virtual s, {speed}, {format_count(self._fault_count, 'fault')} injected"
        if self._is_timed:
            status = f"{format_count(self.tally.schedules, 'schedule')}, {status}"
            spent = min(self._limit.spent, MINUTE)
            self._progress.update(self._task, completed=spent, told=status)
            self._progress_log.tell("exploring", round(spent), round(MINUTE), status, unit=" s")
        else:
            self._progress.update(self._task, advance=1, told=status)
            self._progress_log.tell("exploring", self.tally.schedules, self.examples - self.options.start, status)

    def describe_slowness(self) -> str:
        """Return a line with the schedule rate and the bottleneck if the campaign was slow, or an empty string."""
        return why_slow(self.tally.schedules, self.tally.wall_seconds + self._extra_seconds, self._profile)

    def rerun_saved(self, interrupt: Interruptible) -> SavedFailure | None:
        """Rerun the saved failures.  Return the first one that still fails, or None."""
        options = self.options
        options.heartbeat.begin(f"rerunning the failures saved in {options.out}")
        with suppress(RunAbandoned):
            for saved in saved_failures(self.scenario, options.out, mutant=options.mutant, budget=options.budget, stop=interrupt):
                if saved.record.failure is not None:
                    return saved
                if saved.filed.schedule.machine is not None:
                    tell(f"{clean(str(saved.path), 1000)} does not fail here.  Run the test of its state machine to confirm a fix.")
                    continue
                if saved.notice:
                    self._progress.console.print(saved.notice, soft_wrap=True, markup=False)
                _, doubts, problem = saved.judge()
                self.tally.given_doubts += doubts
                if problem is not None:
                    self.stale.append(f"{saved.path}: {problem}")
                elif not doubts:
                    self.fixed += 1
        return None

    def find_nearby_failure(self, interrupt: Interruptible) -> SavedFailure | None:
        """Return a new failure at a nearby timing of a fixed one, or None.  Skip the files that fail as saved, which are known."""
        options = self.options
        options.heartbeat.begin(f"trying the nearby timings of the failures saved in {options.out}")
        for saved in saved_failures(self.scenario, options.out, mutant=options.mutant, budget=options.budget, stop=interrupt):
            if saved.notice and saved.record.failure is not None:
                saved.explain(interrupt)
                return saved
        return None

    def shrink(self, record: Record, interrupt: Interruptible) -> Finding:
        """Shrink a failure, save it, and confirm it in a fresh process.

        Raises:
            AuthorError: A property or a fault raised in one of the runs.
        """
        shrinker = shrinker_with_progress(
            self.scenario, record, self._progress, self._progress_log, interrupt, heartbeat=self.options.heartbeat
        )
        name = f"{self.scenario.label()}-{self.options.mutant}" if self.options.mutant else self.scenario.label()
        try:
            announce = partial(self._announce_saved, record)
            return shrink_and_save(
                self.scenario, shrinker, folder=self.options.out, name=name, saved=announce, begin=self.options.heartbeat.begin
            )
        except AuthorError as error:
            # The failing run was counted, so `next` is already past it.
            raise AuthorError(f"{error}.  Raised while shrinking {self._describe_schedule(self.next - 1)}") from error

    def _announce_saved(self, record: Record, path: Path | None) -> None:
        if self.options.json:
            return
        with suppress(OSError):  # standard error may be on the full disk too
            tell(format_saved_notice(path, record))
            if path is None and self.tally.schedules:
                tell(f"    This was {self._describe_schedule(self.next - 1)}")

    def _describe_schedule(self, number: int) -> str:
        return f"schedule {number} of seed {self.options.seed}; to run it again: {self.command(number + 1, start=number)}"

    def command(self, examples: int | None, *, start: int | None = None) -> str:
        """Return the command that resumes the campaign, or continues it from `start`.  If `examples` is None, it runs for a minute."""
        options = self.options
        words = ["killpoint", "explore", options.scenario, "--seed", str(options.seed)]
        words += ["--examples", str(examples)] if examples is not None else []
        words += ["--mutant", options.mutant] if options.mutant else []
        words += ["--budget", options.budget] if options.budget else []
        words += ["--faults", options.faults] if options.faults else []
        words += ["--nemesis", options.nemesis] if options.nemesis else []
        words += ["--persistence", options.persistence] if options.persistence else []
        words += ["--jobs", str(options.jobs)] if options.jobs is not None else []
        words += ["--dask", options.dask] if options.dask else []
        words += ["--strict"] if options.strict else []
        words += ["--verbose"] if options.verbose else []
        words += ["--out", str(options.out)] if options.out != Path(".killpoint") else []
        return shlex.join([*words, "--start", str(self.next if start is None else start)])


def run(options: Namespace) -> int:
    """Run the campaign, print its result, and return the exit code."""
    if options.examples == 0:
        raise UsageError("--examples 0 leaves nothing to run: give the number of schedules, at least 1")
    if options.examples is not None and options.start >= options.examples:
        raise UsageError(f"--start {options.start} leaves nothing to run: schedules go up to --examples {options.examples}")
    refuse_unwritable_folder(options.out)
    scenario = load_valid_scenario(options.scenario, options.mutant)
    scenario = with_faults(scenario, options.faults)
    scenario = with_persistence(scenario, options.persistence)
    # Create the folder before `check_nemesis` runs anything.  A process host notices a folder that appears later, and runs differently.
    prepare_folder(options.out, scenario)
    check_nemesis(scenario, options.nemesis, mutant=options.mutant)
    if options.results is not None:
        if scenario._kp_private_hooks().is_unfinished():
            raise UsageError(f"--results cannot be used with this script, because {UNFINISHED.text}")
        return run_into_results(options, scenario, MINUTE)
    interrupt = Interruptible()
    with interrupt, abandon_runs(is_interrupted), progress_bar(quiet=options.json) as progress:
        for line in preflight_warnings(scenario):
            tell(line)
        campaign = _Campaign(options, scenario, progress)
        asks_for_schedules = options.examples is not None or options.start
        saved = None if asks_for_schedules else campaign.rerun_saved(interrupt)
        finding: Finding | SavedFailure | None
        if saved is None:
            record = campaign.search(interrupt)
            finding = None if record is None else campaign.shrink(record, interrupt)
            if not interrupt:
                with suppress(RunAbandoned):
                    complete_single_faults(options, scenario, campaign.tally)
                    if finding is None and asks_for_schedules and not options.start:
                        finding = campaign.find_nearby_failure(interrupt)
        elif saved.shrunk:
            check_shrink_limit()  # explaining reads the limit too, but would report a mistyped one as a `ValueError`
            saved.explain(interrupt)
            finding = saved
        else:  # an earlier command ended before it had shrunk its failure
            finding = campaign.shrink(saved.record, interrupt)
        is_unsaved = isinstance(finding, Finding) and finding.unsaved
        if saved is not None and not is_unsaved:
            saved.discard_draft()  # only now, because the draft may have been the only file with this failure
        stopped = bool(interrupt)
    if finding is None and campaign.tally.schedules and scenario._kp_private_hooks().is_unfinished():
        campaign.tally.given_doubts.append(UNFINISHED)
    save_doubts(options, scenario, campaign.tally, is_whole=finding is None and not stopped and not options.start)
    print_result = _print_json if options.json else _print_text
    print_result(campaign, finding, stopped=stopped and finding is None)
    if finding is not None:  # even after Ctrl-C, because a script must not miss the failure
        return FAILED
    return INTERRUPTED if stopped else exit_code_for(campaign.tally.status)


def refuse_unwritable_folder(folder: Path) -> None:
    """Check that `folder` is writable now, so that a long search does not end with a failure that cannot be saved.

    Raises:
        UsageError: The folder cannot be written to.
    """
    nearest = next(parent for parent in (folder, *folder.absolute().parents) if parent.exists())
    try:
        # Permissions are not enough: the file system may be read-only, or a virtual one such as /proc.
        with tempfile.TemporaryDirectory(prefix=".killpoint-", dir=nearest):
            pass
    except OSError as error:
        raise UsageError(f"--out: the folder {folder} cannot be written to: {error.strerror}") from None


def _print_text(campaign: _Campaign, finding: Finding | SavedFailure | None, *, stopped: bool) -> None:
    console = result_console()
    options = campaign.options
    if finding is not None:  # otherwise they are among the doubts
        show(campaign.stale, console)
    if isinstance(finding, SavedFailure):
        show(
            [
                *finding.lines(verbose=options.verbose),
                f"Continue: {campaign.command(_CONTINUE_EXAMPLES)}",
                f"Discard:  rm {shlex.quote(str(finding.path))}",
            ],
            console,
        )
        return
    if campaign.state.deferred and finding is None:
        show([f"{describe_deferred(len(campaign.state.deferred))}."], console)
    is_pass = finding is None and not stopped and campaign.tally.status is Status.VALID
    if is_pass and not options.verbose:
        resume = f"--seed {options.seed} --start {campaign.next}" if options.examples is None else ""
        console.print(short_summary(campaign.tally, resume=resume, fixed=campaign.fixed))
        show(describe_failed_call(options, campaign.scenario, campaign.tally), console)
        return
    if campaign.fixed:
        show([f"{format_count(campaign.fixed, 'schedule')} in {options.out} had failed before, and passed.", ""], console)
    if finding is not None and not campaign.tally.schedules:  # a saved failure was shrunk
        show(finding.lines(verbose=options.verbose), console)
        return
    if options.verbose:
        console.print(summary_table(campaign.tally), soft_wrap=False, crop=False)
    else:
        console.print(short_summary(campaign.tally))
    if finding is not None:
        show(["", *finding.lines(verbose=options.verbose)], console)
        if finding.unsaved:
            show([f"Repeat:   {campaign.command(campaign.next, start=campaign.next - 1)}"], console)
        return
    if not stopped:
        show(describe_failed_call(options, campaign.scenario, campaign.tally), console)
    show(filter(None, [str(campaign.state.novelty), campaign.describe_slowness()]), console)
    if campaign.unfinished is not None:
        show(["", *campaign.unfinished.describe()], console)
    if stopped:
        heading = f"Interrupted after {format_count(campaign.tally.schedules, 'schedule')}.  To continue:"
        show(["", heading, f"    {campaign.command(options.examples)}"], console)
    elif options.examples is None:
        show([f"To continue: {campaign.command(None)}"], console)


def _print_json(campaign: _Campaign, finding: Finding | SavedFailure | None, *, stopped: bool) -> None:
    options = campaign.options
    recent, novel = campaign.state.novelty.lately
    # Workers also report suspects beyond the first failure, which one process would not have reached.
    deferred = sorted(number for number in campaign.state.deferred if finding is None or number < campaign.next)
    print_json(
        {
            "scenario": options.scenario,
            "mutant": options.mutant,
            "seed": options.seed,
            "start": options.start,
            "next": campaign.next,
            "interrupted": stopped,
            **({"deferred": deferred} if deferred else {}),
            **({} if campaign.unfinished is None else {"unfinished": campaign.unfinished._asdict()}),
            "stale": campaign.stale,
            "verdict": (Status.INVALID if finding is not None else campaign.tally.status).value,
            # A saved failure ends the command before the search, so there is no search to doubt.
            "doubts": campaign.tally.doubts if campaign.tally.schedules or finding is None else [],
            "summary": json.loads(as_json(campaign.tally)),
            "lately": {"schedules": recent, "with_something_new": novel},
            "failure": None if finding is None else _failure_to_dict(campaign, finding),
        }
    )


def _failure_to_dict(campaign: _Campaign, finding: Finding | SavedFailure) -> dict[str, object]:
    record = finding.record
    verdict = record.failure
    assert verdict is not None
    common = {**verdict_to_dict(verdict), "file": str(finding.path), "actions": len(record.schedule.actions), "digest": record.digest}
    common |= finding.report.to_dict()
    if isinstance(finding, SavedFailure):
        return {**common, "found_at": None}
    if finding.unsaved:
        common |= {"file": None, "unsaved": finding.unsaved}
    return {
        **common,
        "found_at": campaign.next - 1 if campaign.tally.schedules else None,
        "actions_before": finding.shrunk.before,
        "shrinking_runs": finding.shrunk.runs,
        "shrinking_seconds": finding.seconds,
        "original": None if finding.original is None else str(finding.original),
        "confirmed": finding.confirmation.same,
        "confirmation": finding.confirmation.words,
    }
