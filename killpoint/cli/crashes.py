"""`killpoint crashes SCENARIO`: inject a crash at every injection point of a scenario, or of a script with `main` and `check`."""

import errno
import shlex
import sys
import time
from argparse import Namespace
from collections.abc import Generator
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path

import msgspec
from rich.progress import Progress

from ..explore.campaign.abandon import RunAbandoned, abandon_runs
from ..explore.campaign.failed_call import save_failed_call
from ..explore.campaign.sweep_doubts import count_baseline, find_sweep_doubts, find_sweep_gaps, find_workload_doubts
from ..explore.campaign.sweep_jobs import CrashFinished, SweepRequest, SweepStarted, rerun, run_sweep
from ..explore.crash_points.points import KILL, KINDS, POWER_LOSS, Crash, CrashOutcome
from ..explore.crashes.results import DETAILED, SweepTally, SweepViolation, load_sweep_state, save_sweep_state
from ..explore.crashes.sweep import schedule_with, state_limit
from ..explore.crashes.workload import workload
from ..explore.explain.failure import command_lines
from ..explore.findings.finding import Finding, shrink_and_save
from ..explore.storage.schedule_files import SAVE_ERRORS, UNSHRUNK, SaveAttempt, file_name, prepare_folder, sanitize_name, write_failure
from ..explore.support.import_path import add_folders
from ..explore.support.reasons import pattern_of
from ..explore.support.workers import Worker, WorkerDiedError, WorkerError, messages
from ..properties._support.unmasked_files import write_unmasked
from ..properties.verdict import Status
from ..report.campaigns.crashes import DiskStateCoverage, coverage_text, crash_table
from ..report.campaigns.decision import Decision, decide
from ..report.campaigns.gaps import describe_gaps, encode_gaps
from ..report.campaigns.stats import Tally
from ..report.commands import format_shrink
from ..report.doubts import describe_waived, format_doubt
from ..report.formatting import clean, format_count
from ..sim.base.doubts import list_waived
from ..sim.base.user_errors import AuthorError
from ..sim.record import Record
from ..sim.schedule import Inject
from ..sim.session import check_own_memory
from ..sim.session import run as run_schedule
from .arguments import FAILED, INTERRUPTED, UNKNOWN, VALID, UsageError
from .console import ProgressLog, is_foreign, print_json, progress_bar, show, tell, verdict_to_dict
from .explore import refuse_unwritable_folder
from .interrupt import Interruptible, is_interrupted
from .scenarios import load_valid_scenario
from .shrink import shrinker_with_progress

__all__ = ["run"]

ASKED = (
    *("scenario", "mutant", "operations", "seed", "noise", "persistence"),
    *("kinds", "states", "samples", "again", "together", "exhaustive", "most"),
)
"""The options on which the outcomes depend."""

LISTED = 20
"""The most reasons that are listed in one line each, after those with a full report."""

_STATE_SIGNATURE = rb'"killpoint\.crashes/\d+",\s*"asked"'

SAVE_EVERY = 2.0
"""Wall-clock seconds between saves of the partial results."""


def run(options: Namespace) -> int:
    """Run the crash sweep, print its result, and return the exit code."""
    refuse_unwritable_folder(options.out)
    if not options.jobs:
        raise UsageError("--jobs 0 would start no process: give the number of processes, at least 1")
    if options.jobs > 1 and sys.platform != "linux":
        tell(f"note: --jobs {options.jobs} has no effect, because forking is safe only on Linux")
    options.kinds = _parse_kinds(options.kinds)
    add_folders(options.import_path or ())
    sweep = _Sweep(options)
    interrupt = Interruptible()
    with interrupt, abandon_runs(is_interrupted), progress_bar(quiet=options.json) as progress:
        sweep.run_crashes(progress, interrupt)
        stopped = bool(interrupt)
        if not stopped:
            with suppress(RunAbandoned):
                sweep.shrink(progress, interrupt)
    (sweep.print_json if options.json else sweep.print)(stopped=stopped)
    if options.failure_list is not None:
        with suppress(OSError):  # without the list, `check_crashes` still fails with the report
            options.failure_list.write_bytes(
                msgspec.json.encode({"files": sweep.list_files(), "doubts": [] if stopped else sweep.decision.doubts})
            )
    if sweep.tally.violations:
        return FAILED
    if stopped:
        return INTERRUPTED
    return VALID if sweep.decision.status is Status.VALID else UNKNOWN


def _parse_kinds(text: str | None) -> str:
    """Return the value of `--kinds` in its standard order.

    Raises:
        UsageError: a kind is unknown.
    """
    names = KINDS if text is None else [name.strip() for name in text.split(",")]
    for name in names:
        if name not in KINDS:
            raise UsageError(f"--kinds: {name!r} is not a kind of crash; give {' or '.join(KINDS)}, or both with a comma between")
    return ",".join(kind for kind in KINDS if kind in names)


class _Sweep:
    """The options and the results so far of one crash sweep."""

    def __init__(self, options: Namespace) -> None:
        self.options = options
        self.scenario = load_valid_scenario(options.scenario, options.mutant)
        prepare_folder(options.out, self.scenario)
        options.states = state_limit(self.scenario, options.states)
        options.persistence = options.persistence or self.scenario.persistence
        self.tally = SweepTally()
        self.coverage = DiskStateCoverage()
        self._begun: SweepStarted | None = None
        self._untried = [kind for kind in KINDS if kind not in options.kinds.split(",")]
        self._drafts: dict[tuple[Crash, ...], Path] = {}
        self._findings: dict[tuple[Crash, ...], Finding] = {}
        self._unshrunk: dict[tuple[Crash, ...], Path] = {}
        """The files of failures that cannot be shrunk.  Like the two mappings above, it is keyed by a violation's `crashes`."""
        self._unsaved = ""
        """The line that says why a failure without a `Finding` has no file."""
        self._progress_save = SaveAttempt(options.out)
        self.seconds = 0.0
        self._failed_fast = False
        """True if `--fail-fast` ended the sweep before its last crash."""
        label = f"{self.scenario.label()}-{options.mutant}" if options.mutant else self.scenario.label()
        self.name = sanitize_name(label) or "scenario"
        self.path: Path = options.out / f"{self.name}.crashes.json"
        self.asked: dict[str, str | int | bool | None] = {
            **{name: getattr(options, name) for name in ASKED},
            "code": self.scenario.mutant(options.mutant)._kp_private_hooks().digest_shared_code(),
        }
        if options.resume:
            self.tally = load_sweep_state(self.path, self.asked)
        self._workload = workload(
            self.scenario,
            options.operations,
            seed=options.seed,
            mutant=options.mutant,
            noise=options.noise,
            together=options.together,
            reference=options.scenario,
            persistence=options.persistence,
        )
        self._sized = self.scenario.fitted(self._workload.settings)

    # -- running ----------------------------------------------------------------------------------

    def run_crashes(self, progress: Progress, interrupt: Interruptible) -> None:
        """Run the crashes in a worker process and count their outcomes.  Save the counts regularly, for `--resume`."""
        started = saved = time.monotonic()
        task = progress.add_task("crashing", total=None, told="")
        pulse = ProgressLog(quiet=self.options.json)
        received = self._receive_messages(interrupt)
        try:
            for message in received:
                if isinstance(message, SweepStarted):
                    self.tally.expect(message.boundaries, message.crashes, message.left_out)
                    self._begun, self.coverage, self.tally.sources = message, message.coverage, message.sources
                    progress.update(task, total=message.crashes, completed=self.tally.next)
                    if message.verdict is Status.INVALID:
                        first = message.outcome
                        self.tally.violations.append(SweepViolation(first.property, first.kind, first.reason, (), first.calls, 1))
                elif isinstance(message, CrashFinished):
                    outcomes = [self._ensure_verdict(outcome) for outcome in message.outcomes]
                    known = len(self.tally.violations)
                    for violation in self.tally.add(outcomes, self.scenario._kp_private_hooks().script_source()):
                        if violation in self.tally.detailed():
                            self._save_failure(violation, progress)
                    told = f"{format_count(sum(found.count for found in self.tally.violations), 'failure')}"
                    progress.update(task, completed=self.tally.next, told=told)
                    pulse.tell("crashing", self.tally.next, self.tally.total, told)
                    if time.monotonic() - saved > SAVE_EVERY:
                        self._save_progress()
                        saved = time.monotonic()
                    if self.options.fail_fast and len(self.tally.violations) > known and self.tally.next < self.tally.total:
                        self._failed_fast = True
                        break
        except RunAbandoned:
            pass  # the tally has only finished crashes, so `--resume` loses none
        finally:
            received.close()
            self.seconds = time.monotonic() - started
            progress.stop_task(task)
        if interrupt or self._failed_fast:
            self._save_progress()
        elif not is_foreign(self.path, _STATE_SIGNATURE):
            with suppress(OSError):
                self.path.unlink()

    def _receive_messages(self, interrupt: Interruptible) -> Generator[SweepStarted | CrashFinished]:
        """Yield the messages of the worker process until it finishes or the user presses Ctrl-C."""
        options = self.options
        asked = SweepRequest(**{name: getattr(options, name) for name in (*ASKED, "jobs")}, first=self.tally.next, workload=self._workload)
        try:
            with Worker.spawn(partial(run_sweep, asked)) as worker:
                for _, message in messages([worker], interrupt):
                    yield message
        except WorkerDiedError:
            raise AuthorError(f"the worker process for {options.scenario} exited unexpectedly; add --resume to continue") from None
        except WorkerError as error:
            raise AuthorError(str(error)) from None

    def _ensure_verdict(self, outcome: CrashOutcome) -> CrashOutcome:
        """Return an outcome with a verdict.  A run that ended with an error, or whose host never yielded, is repeated with a watchdog.

        Raises:
            AuthorError: A property raised while checking the run.
        """
        if not outcome.error:
            return outcome
        (repeated,) = self._run_afresh(outcome.number, outcome.crashes, outcome.calls or len(self._workload.actions)).outcomes
        if self.options.again and len(outcome.crashes) == 1 and repeated.verdict == Status.VALID.value:
            reason = f"no second crash was tried after a run failed ({outcome.error})"
            return msgspec.structs.replace(repeated, verdict=Status.UNKNOWN.value, reason=reason)
        return repeated

    def _run_afresh(self, number: int, crashes: tuple[Crash, ...], calls: int) -> CrashFinished:
        """Run the workload with these crashes in a new process, where no earlier run has left state in imported modules."""
        try:
            with Worker.spawn(partial(rerun, self._workload, number, crashes, calls)) as worker:
                received = [message for _, message in messages([worker], is_interrupted)]
        except WorkerDiedError:
            outcome = CrashOutcome(number, crashes, calls, Status.UNKNOWN.value, reason="the process that ran the crash died")
            return CrashFinished((outcome,))
        except WorkerError as error:
            raise AuthorError(str(error)) from None
        if not received:
            raise RunAbandoned
        (message,) = received
        assert isinstance(message, CrashFinished)
        return message

    def _save_progress(self) -> None:
        with self._progress_save:
            if is_foreign(self.path, _STATE_SIGNATURE):
                raise FileExistsError(errno.EEXIST, f"{self.path.name} is not the state of a sweep")
            save_sweep_state(self.path, self.asked, self.tally)

    # -- doubts, once all crashes have run --------------------------------------------------------

    @cached_property
    def decision(self) -> Decision:
        """The verdict of the sweep, with its doubts and its gaps."""
        has_failed = bool(self.tally.violations)
        if self._begun is None or self._begun.verdict is Status.INVALID:
            return decide((), (), has_failed=has_failed)
        scenario = self.scenario.mutant(self.options.mutant)
        gaps = find_sweep_gaps(scenario, self.tally, self._baseline)
        doubts = [*find_sweep_doubts(self.scenario, self._begun, self.tally), *find_workload_doubts(self._baseline)]
        return decide(gaps, doubts, has_failed=has_failed, waive=list_waived(scenario.waive), strict=self.options.strict)

    @cached_property
    def _baseline(self) -> Tally:
        """The counts of the workload without a crash.  They are empty after a failure, or if there are no calls.  Cost: one run."""
        if self.tally.violations or not self._workload.actions:
            return Tally()
        return count_baseline(self.scenario, self._workload)

    def _describe_calls(self) -> list[str]:
        """Return the errors of the calls and the command that shows one, if they explain a doubt."""
        if not any(doubt.code in ("nothing-ok", "write-never-ok") for doubt in self.decision.doubts):
            return []
        command = save_failed_call(self.scenario, self.options.scenario, self._baseline, lambda _number: self._workload, self.options.out)
        return [*self._baseline.call_error_lines, *command]

    # -- failures ---------------------------------------------------------------------------------

    def _record(self, violation: SweepViolation) -> Record:
        schedule = schedule_with(self._workload, violation.crashes, violation.calls)
        return check_own_memory(run_schedule(schedule, self.scenario), self.scenario)

    def _save_failure(self, violation: SweepViolation, progress: Progress) -> None:
        """Save the first failure for a reason right away.  It is shrunk after all crashes have run."""
        record = self._record(violation)
        if record.failure is None:
            return  # `shrink` reports this case
        draft = self.options.out / file_name(self.name, record, UNSHRUNK)
        where = "not saved"
        with suppress(*SAVE_ERRORS):  # `shrink` tries again, and reports the error
            write_failure(draft, record, self.scenario)
            self._drafts[violation.crashes] = draft
            where = f"saved in {draft}"
        if not self.options.json:
            when = "next" if self.options.fail_fast else "when all crashes are done (--fail-fast stops here)"
            said = f"{violation.property} fails after a crash; {where}, to be shrunk {when}.\n    {clean(violation.reason, 300)}"
            progress.console.print(said, soft_wrap=True, markup=False)

    def shrink(self, progress: Progress, interrupt: Interruptible) -> None:
        """Shrink, save and confirm the first failure for each reason.

        Raises:
            AuthorError: A failure cannot be reproduced.
        """
        for violation in self.tally.detailed():
            if interrupt:
                return
            record = self._record(violation)
            if record.failure is None or self._record(violation).digest != record.digest:
                self._save_unshrunk(violation)
                continue
            shrinker = shrinker_with_progress(
                self._sized, record, progress, ProgressLog(quiet=self.options.json), interrupt, heartbeat=self.options.heartbeat
            )
            shrinker.accepts = partial(self._can_replace, violation, record)
            self._findings[violation.crashes] = shrink_and_save(
                self._sized, shrinker, folder=self.options.out, name=self.name, begin=self.options.heartbeat.begin
            )

    def _can_replace(self, violation: SweepViolation, original: Record, candidate: Record) -> bool:
        """Return True if a smaller failing run may replace the original in the report.

        It must not use a kind of crash that was excluded.  If the property failed for several reasons, it must keep its own.
        """
        assert original.failure is not None
        assert candidate.failure is not None
        if any(isinstance(action, Inject) and action.fault.kind() in self._untried for action in candidate.schedule.actions):
            return False
        alone = sum((other.property, other.kind) == (violation.property, violation.kind) for other in self.tally.violations) == 1
        return alone or pattern_of(candidate.failure, self.scenario) == pattern_of(original.failure, self.scenario)

    def _save_unshrunk(self, violation: SweepViolation) -> None:
        """Save a failure that this process cannot repeat, if a new process can."""
        repeated = self._run_afresh(0, violation.crashes, violation.calls)
        if not repeated.schedule:
            again = "use `killpoint determinism` to find where runs differ"
            raise AuthorError(f"{violation.property} failed after a crash ({violation.reason}), but passed when rerun: {again}")
        path = self.options.out / f"{self.name}-{repeated.outcomes[0].digest[:8]}.json"
        with SaveAttempt(self.options.out) as attempt:
            write_unmasked(path, [repeated.schedule.encode()])
        if attempt.problem:
            self._unsaved = attempt.problem
            return
        if (draft := self._drafts.get(violation.crashes)) is not None:
            draft.unlink(missing_ok=True)
        self._unshrunk[violation.crashes] = path

    # -- output -----------------------------------------------------------------------------------

    def _format_command(self) -> str:
        """Return the command that repeats this sweep."""
        options = self.options
        words = ["killpoint", "crashes", options.scenario, "--operations", str(options.operations), "--seed", str(options.seed)]
        words += ["--mutant", options.mutant] if options.mutant else []
        words += ["--states", str(options.states), "--samples", str(options.samples)]
        words += ["--persistence", options.persistence] if options.persistence != self.scenario.persistence else []
        words += ["--kinds", options.kinds] if self._untried else []
        words += ["--most", str(options.most)] if options.most is not None else []
        words += [f"--{name}" for name in ("again", "noise", "together", "exhaustive", "strict") if getattr(options, name)]
        words += ["--jobs", str(options.jobs)] if options.jobs > 1 else []
        words += ["--out", str(options.out)] if options.out != Path(".killpoint") else []
        words += [f"--import-path={folder}" for folder in options.import_path or ()]
        return shlex.join(words)

    def _describe_resuming(self) -> list[str]:
        """Return the command that continues this sweep.  It starts over if the partial results could not be saved."""
        if self._progress_save.problem:
            return [f"    {self._format_command()}", self._progress_save.problem]
        return [f"    {self._format_command()} --resume"]

    def list_files(self) -> list[str]:
        """Return the paths of the saved failures, in the order of the report."""
        return [str(path) for path in (*(finding.path for finding in self._findings.values()), *self._unshrunk.values())]

    def print(self, *, stopped: bool) -> None:
        """Print the table, then the failures, with the most important information last."""
        tally = self.tally
        crossed, skipped = sum(row.crossed for row in tally.rows), sum(row.skipped for row in tally.rows)
        calls = f"{format_count(len(self._workload.actions), 'operation')}, " if self._workload.actions else ""
        lines = [*crash_table(tally.rows), ""]
        lines.append(
            f"{self.name}: {calls}{crossed:,} injection points, {tally.crashes:,} crashes "
            f"in {self.seconds:.1f} s; {skipped:,} skipped as duplicates."
        )
        if any(not violation.crashes for violation in tally.violations):
            lines.append("It fails without any crash, so none was tried.")
        elif tally.total and not (stopped or self._failed_fast or tally.unreached or POWER_LOSS in self._untried):
            lines.append(self._coverage_line())
        if self._untried:
            names = " and ".join("kills" if kind == KILL else "power losses" for kind in self._untried)
            lines.append(f"Not tried: {names}, since --kinds is {self.options.kinds}.")
        if tally.left_out:
            lines.append(f"{tally.left_out:,} more were left out, since --most is {self.options.most:,}.")
        for finding in self._findings.values():
            lines += ["", *finding.lines(verbose=self.options.verbose)]
        for violation in tally.violations:
            if (path := self._unshrunk.get(violation.crashes)) is not None:
                lines += ["", f"{clean(violation.property, 100)} fails: {clean(violation.reason, 1000)}."]
                lines += ["Confirmed in a fresh process.  Not shrunk: runs in one process differ, probably through state in a module."]
                lines += ["If a script changes the state of a package with C code, add the line `process = True`."]
                lines += command_lines(path)
        lines += self._describe_drafts()
        if self._unsaved:
            lines.append(self._unsaved)
        if self._unsaved or any(finding.unsaved for finding in self._findings.values()):
            lines.append(f"Repeat:   {self._format_command()}")
        lines += self._other_reasons()
        if stopped:
            lines += [f"Interrupted after crash {tally.next:,} of {tally.total:,}.  To continue:", *self._describe_resuming()]
        elif self._failed_fast:
            lines += ["", f"Stopped after crash {tally.next:,} of {tally.total:,}, since --fail-fast is given.  To continue:"]
            lines += self._describe_resuming()
        else:
            lines += self._conclude()
        show(lines)

    def _conclude(self) -> list[str]:
        """Return the last lines of a finished sweep: its doubts, and whether it has passed."""
        lines = [line for line in (describe_gaps(self.decision.gaps), describe_waived(self.decision.waived)) if line]
        if self.decision.doubts:
            lines += ["", *map(format_doubt, self.decision.doubts), *self._describe_calls()]
        if self.decision.status is Status.VALID:
            partly = self.coverage.sampled or self.tally.left_out or self._untried
            lines.append(f"Every property held after every crash{' that was tried' if partly else ''}.")
        return lines

    def _describe_drafts(self) -> list[str]:
        """Return the lines for the failures that an interruption has left unshrunk."""
        lines = []
        for violation in self.tally.detailed():
            if violation.crashes in self._findings or violation.crashes in self._unshrunk:
                continue
            lines += ["", f"{clean(violation.property, 100)} fails: {clean(violation.reason, 1000)}."]
            if (path := self._drafts.get(violation.crashes)) is not None:
                lines += [f"Shrink:   {format_shrink(path)}"]
        return lines

    def _other_reasons(self) -> list[str]:
        """Return a line for each violation that gets no full report."""
        detailed = self.tally.detailed()
        others = [violation for violation in self.tally.violations if violation not in detailed]
        if not others:
            return []
        lines = [
            "",
            f"{format_count(len(others), 'more reason')}, not saved: at most {DETAILED} of each property and kind get a full report.",
        ]
        lines += [
            f"    {clean(each.property, 100)}: {clean(each.reason, 300)} ({format_count(each.count, 'time')})" for each in others[:LISTED]
        ]
        if len(others) > LISTED:
            lines.append(f"    and {len(others) - LISTED:,} more, which --json lists")
        return lines

    def _coverage_line(self) -> str:
        line = coverage_text(self.coverage, self.options.states)
        if self.options.together:
            line += "  This counts the disk of the host at the injection point."
        if self.options.again:
            line += "  Second crashes have the same limit, and are not counted here."
        return f"{line}  This is the plan, before --most." if self.tally.left_out else line

    def print_json(self, *, stopped: bool) -> None:
        """Print the result as JSON, with a separate row for each host."""
        tally = self.tally
        failures = []
        for violation in tally.violations:
            finding = self._findings.get(violation.crashes)
            plain = msgspec.to_builtins(violation)
            if finding is not None and finding.record.failure is not None:
                plain |= {**verdict_to_dict(finding.record.failure), "file": str(finding.path), "actions": finding.shrunk.actions}
                plain |= {"confirmed": finding.confirmation.same, **finding.report.to_dict()}
                if finding.unsaved:
                    plain |= {"file": None, "unsaved": finding.unsaved}
            elif (path := self._unshrunk.get(violation.crashes)) is not None:
                plain |= {"file": str(path), "actions": len(violation.crashes) + violation.calls, "confirmed": True}
            failures.append(plain)
        status = Status.INVALID if failures else Status.UNKNOWN
        if not stopped:
            status = self.decision.status
        causes = [] if stopped else [*(doubt.text for doubt in self.decision.blocking), *self._describe_calls()]
        print_json(
            {
                **self.asked,
                "verdict": status.value,
                "unknown": causes,
                "not_judged": [] if stopped else encode_gaps(self.decision.gaps),
                "doubts": [] if stopped else self.decision.doubts,
                "waived": [] if stopped else self.decision.waived,
                "not_tried": self._untried,
                "disk_states": self.coverage,
                "interrupted": stopped,
                "failed_fast": self._failed_fast,
                "crashes": tally.crashes,
                "left_out": tally.left_out,
                "next": tally.next,
                "total": tally.total,
                "seconds": self.seconds,
                "boundaries": tally.rows,
                "failures": failures,
            }
        )
