"""`killpoint explore SCENARIO`: run schedules until one fails, the limit is reached, or the user presses Ctrl-C.

`explore/campaign/driver.py` runs the search, as it does for pytest.  `run` goes through four stages:

1. Validate the options, the scenario and the output folder, so that a mistake does not cost a whole search.
2. Rerun the saved failures.  After an edit, the user first wants to know whether the last bug is gone, and the same seed may no longer
   lead to it.  `--examples` and `--start` ask for particular schedules, so they skip this stage.  If all schedules from 0
   pass, the nearby timings of fixed failures are still tried afterwards.
3. Search, for `--examples` schedules or else for a minute.  The deferred schedules come last, and get a second minute.
4. Shrink the first failure, save it, and confirm it in a fresh process.  (`--results` continues after failures instead, and
   `explore_results.py` then replaces stages 2 to 4.)

Schedule n depends only on the scenario, the seed and n.  The position of a search is therefore a single number, and the command that
resumes it has that number as `--start`.  A clock decides how far a search gets and which suspects it defers.  It changes a schedule
only by shortening it, and only without `--examples` (`explore/support/shortening.py`).

Without `--jobs`, a search starts in this process, because each worker must import and calibrate the scenario again, and most failures
appear sooner than that pays off.  `cores.py` decides when to move.

From stage 2 on, the first Ctrl-C only sets a flag (see `interrupt.py`).  An interrupted command thus still prints its counts, or the
smallest failure so far.
"""

import json
import shlex
import tempfile
import time
from argparse import Namespace
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from rich.progress import Progress

from ..explore.calibration import RUNS
from ..explore.campaign.abandon import RunAbandoned, abandon_runs
from ..explore.campaign.coverage import make_empty_tally
from ..explore.campaign.preflight import preflight_warnings
from ..explore.campaign.profiler import why_slow
from ..explore.campaign.runner import Runner
from ..explore.campaign.tasks import Declined, Finished, Task
from ..explore.catalog import with_faults, with_persistence
from ..explore.crashes.script_schedules import UNFINISHED
from ..explore.findings.finding import Finding, format_saved_notice, shrink_and_save
from ..explore.findings.regressions import SavedFailure, saved_failures
from ..explore.generate import check_nemesis
from ..explore.storage.schedule_files import prepare_folder
from ..explore.storage.unfinished_runs import SavedRun, find_unfinished, save_unfinished
from ..explore.support.limits import ENDLESS, Length, Limits
from ..explore.support.sources import edited_since
from ..properties.verdict import Status
from ..report.campaigns.stats import as_json
from ..report.campaigns.summary import short_summary, summary_table
from ..report.formatting import clean, format_count, format_speed
from ..sim.base.user_errors import AuthorError
from ..sim.engines.debugging import is_traced
from ..sim.record import Record
from ..sim.scenario import Scenario
from .arguments import FAILED, INTERRUPTED, UsageError
from .campaign_source import CampaignSource
from .console import ProgressLog, exit_code_for, print_json, progress_bar, result_console, show, tell, verdict_to_dict
from .cores import count_usable_cores, is_worth_workers
from .explore_results import complete_single_faults, describe_failed_call, run_into_results, save_doubts
from .interrupt import Interruptible, is_interrupted
from .scenarios import load_valid_scenario
from .shrink import check_shrink_limit, shrinker_with_progress

__all__ = ["refuse_unwritable_folder", "run"]

MINUTE = 60.0
"""The default length of a campaign in seconds.  `explore/support/time_limits.py` says which seconds count.

The default is a time and not a count, because a schedule takes milliseconds in one scenario and seconds in another.  A minute is short
enough to wait for.
"""

_CONTINUE_EXAMPLES = 300
"""The `--examples` of the command that we suggest while a saved failure still fails.  Any count would skip the saved failures."""


def _choose_length(options: Namespace) -> Length:
    if options.examples is None:
        return Length(most=ENDLESS - options.start, limit=MINUTE)
    return Length(most=options.examples - options.start)


class _Campaign(CampaignSource):
    """The state of one `killpoint explore` campaign."""

    def __init__(self, options: Namespace, scenario: type[Scenario], progress: Progress) -> None:
        self.scenario = scenario
        self.tally = make_empty_tally(scenario, options.mutant, options.nemesis)
        self.tally.scenario = options.scenario
        self.tally.is_strict = options.strict
        super().__init__(options, scenario, self.tally, _choose_length(options))
        self.next: int = options.start
        """The number at which the search can resume without a gap, or the one after its failure."""
        self.fixed = 0
        """The number of saved failures that now pass."""
        self.stale: list[str] = []
        """A message for each saved schedule that passes but no longer tests its failure."""
        self.unfinished: SavedRun | None = None
        """The first schedule that an interrupt has cut off."""
        self._progress = progress
        self._progress_log = ProgressLog(quiet=options.json)
        options.heartbeat.describe_activity = self.state.suspicions.describe_probing
        self._loaded_at = time.time()
        self._calibration_seconds: float | None = None
        """The seconds until the first calibrated schedule had run."""
        self._fault_count = 0
        self._is_timed = options.examples is None
        if self._is_timed:
            self._task = progress.add_task("seconds of exploring", total=MINUTE, told="")
        else:
            self._task = progress.add_task("exploring", total=self.limits.length.most, told="")

    def search(self, interrupt: Interruptible) -> Record | None:
        """Run schedules and return the first failing record, or None.

        Raises:
            AuthorError: A property or a fault raised.  The message names the schedule and the command that reruns it.
        """
        driver, record, unfinished = self.driver, None, None
        try:
            record = driver.run()
        except RunAbandoned as abandoned:  # the run was not counted, so a resumed search begins with it
            unfinished = find_unfinished(abandoned)
        except AuthorError as error:
            raise AuthorError(f"{error}.  This was {self._describe_schedule(driver.current)}") from error
        finally:
            self.tally.wall_seconds = self.limits.time.wall_seconds
            self._progress.stop_task(self._task)
        if interrupt and (unfinished := unfinished or driver.unfinished):
            self.unfinished = save_unfinished(unfinished, self.options.out)
        self.state.close(has_failed=record is not None, is_interrupted=interrupt())
        self.tally.given_doubts += self.advise_on_few_schedules(self.tally.schedules)
        self.next = min([driver.next, *self.state.deferred]) if record is None else driver.current + 1
        return record

    def open_runner(self, limits: Limits) -> Runner[Any] | Declined | None:
        options = self.options
        if options.dask or (options.jobs or 0) > 1:
            return super().open_runner(limits)
        if options.jobs == 1 or is_traced():  # a debugger would not see the workers
            return Declined()
        if not self._is_worth_workers(limits):
            return None
        if count_usable_cores() == 1:
            return Declined()
        # Workers import the files again.  After an edit, one verdict would cover two versions of the code.
        if (edited := edited_since(self._loaded_at)) is not None:
            return Declined(f"{clean(edited, 300)} has changed since it was loaded")
        return super().open_runner(limits)

    def decline(self, reason: str) -> None:
        if reason:
            tell(f"The search continues in one process, because {reason}.")

    def _is_worth_workers(self, limits: Limits) -> bool:
        if self._calibration_seconds is None:  # this process needs the calibration too, to rerun and shrink a failure
            return False
        elapsed = self.limits.time.spent
        remaining = min(limits.time.left, (limits.length.most - limits.done) * elapsed / self.tally.schedules)
        is_used = bool(self.worker_seconds)  # each deferred schedule is costly
        return is_used or is_worth_workers(elapsed=elapsed, calibrating=self._calibration_seconds, remaining=remaining)

    def count(self, task: Task, finished: Finished) -> None:
        super().count(task, finished)
        # The first `RUNS` schedules are the opening, which is drawn without the calibration.
        if self._calibration_seconds is None and task.number >= RUNS:
            self._calibration_seconds = self.limits.time.spent
        self._fault_count += sum(sum(phases.values()) for phases in finished.tally.struck.values())
        speed = format_speed(self.tally.schedules, max(self.limits.time.wall_seconds, 1e-9))
        status = f"{self.tally.virtual_seconds:,.0f} virtual s, {speed}, {format_count(self._fault_count, 'fault')} injected"
        if self._is_timed:
            status = f"{format_count(self.tally.schedules, 'schedule')}, {status}"
            spent = min(self.limits.time.spent, MINUTE)
            self._progress.update(self._task, completed=spent, told=status)
            self._progress_log.tell("exploring", round(spent), round(MINUTE), status, unit=" s")
        else:
            self._progress.update(self._task, advance=1, told=status)
            self._progress_log.tell("exploring", self.tally.schedules, self.limits.length.most, status)

    def describe_slowness(self) -> str:
        """Return a line with the schedule rate and the bottleneck if the campaign was slow, or an empty string."""
        samples = self.samples or self.options.heartbeat.sampler.found  # beside workers, this process only waits
        return why_slow(self.tally.schedules, max(self.tally.wall_seconds, self.worker_seconds), samples)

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
        return run_into_results(options, scenario, _choose_length(options))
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
        show([f"{campaign.state.describe_deferred()}."], console)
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
