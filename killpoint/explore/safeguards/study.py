"""Run the passing search, and then remove each safeguard that one of its runs used.

Three controls keep a broken copy of the program from passing for a good test.  The first runs of the search are repeated on the real files,
and their digests are compared.  A schedule that notices a removal is repeated on a copy that is made in the same way, but is unchanged.
Its calls are also repeated on the edited copy, one at a time and without faults.
"""

import shlex
from collections.abc import Callable, Generator
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

from ...properties._support.unmasked_files import write_unmasked
from ...report.campaigns.stats import Tally
from ...report.formatting import clean
from ...report.safeguards import Entry, Outcome, Report, Result
from ...sim.base.user_errors import AuthorError
from ...sim.scenario import Scenario
from ..campaign.executors import Pool
from ..campaign.remote import Campaign
from ..campaign.results import ResultsError
from ..nemeses.default import reserve_numbers
from ..nemeses.rehearsed.nemesis import unsynced_writes
from ..storage.schedule_files import sanitize_name
from ..support.sources import killpoint_digest
from ..support.user_modules import short_path
from ..support.workers import WorkerAuthorError
from .cluster import ClusterRunner
from .finder import Need, Program, Safeguard
from .jobs import Job, Limit, Run
from .progress import Progress
from .remedies import advise_scenario, advise_survivor, advise_unneeded
from .runner import Ending, Runner, Task
from .sources import edit_files
from .usage import Usage

__all__ = ["Study"]

_SEARCH = Limit(seconds=20.0, fewest=30)
_MOST_SCHEDULES = 300
"""The end of a search without `--examples`, if its time is not over earlier."""
_REMOVAL = Limit(seconds=4.0, fewest=10)
"""The limit of a removal's replays, and again of its new search.  With it, 30 survivors take about five CPU minutes."""
_COMPARED_RUNS = 3
_SMALLEST_SHARE = 25
"""The fewest schedules that are worth another worker, which must calibrate the scenario again."""


class Study:
    """One `killpoint safeguards` command.

    Args:
        start: The first schedule of the search.
        examples: The end of the search.  If it is None, CPU time limits the search and each removal.
        out: The folder for the progress, and for a schedule that the unchanged program fails.
        results: A file that holds the progress instead, and that is kept.

    Raises:
        ResultsError: `results` belongs to another command, or cannot be written.
    """

    def __init__(
        self,
        scenario: type[Scenario],
        campaign: Campaign,
        program: Program,
        start: int,
        examples: int | None,
        out: Path,
        results: Path | None,
    ) -> None:
        self._scenario = scenario
        self._campaign = campaign
        self._program = program
        self._is_timed = examples is None
        self._numbers = range(start, examples or start + _MOST_SCHEDULES)
        self.folder = out.absolute() / "safeguards"
        options = sha256(ascii((campaign, start, examples, len(program.safeguards))).encode())
        self._name = f"{sanitize_name(scenario.label())}-{options.hexdigest()[:8]}"
        self._is_kept = results is not None
        self._path = results or self.folder / f"{self._name}.progress"
        shared = scenario._kp_private_hooks().digest_shared_code()
        code = sha256(f"{killpoint_digest()} {shared}".encode() + b"\0".join(each.data for each in program.sources))
        self._progress = Progress.load(self._path, options.hexdigest(), code.hexdigest(), may_discard=results is None)
        if results is not None:
            self._progress.save(results)  # a wrong path must not cost a whole search
        self.is_resumed = bool(self._progress.runs)
        self._failed: Run | None = None
        self._notes: list[str] = []

    def run(self, workers: int | Pool, stop: Callable[[], bool], tell: Callable[[str, int, int], None]) -> Report:
        """Do the work that is left, and return the report.

        Args:
            workers: The number of local processes, or the pool of a cluster.
            stop: Returns True after an interruption.
            tell: Gets the current stage, its finished steps and all its steps.

        Raises:
            AuthorError: The unchanged program cannot run.
        """
        progress = self._progress

        def is_over() -> bool:
            return stop() or self._failed is not None

        if isinstance(workers, Pool):
            runner: Runner | ClusterRunner = ClusterRunner(workers, is_over, progress.add_sources)
            jobs = workers.size
        else:
            runner = Runner(workers, self.folder, is_over, on_load=progress.add_sources)
            jobs = workers

        def keep(each: Run) -> None:
            if not each.failure:
                progress.runs.append(each)
            tell("searching", len(progress.runs), len(self._numbers))

        if not progress.is_searched:
            tell("searching", len(progress.runs), len(self._numbers))
            runner.run(map(self._search, self._share_numbers(jobs)), keep)
            progress.runs.sort(key=lambda each: each.number)
            progress.is_searched = not runner.stop()
            self._save_progress()
        usage = Usage(self._program, progress.runs, has_mutants=bool(self._scenario.mutants))
        seen = {place: each for place, each in enumerate(self._program.safeguards) if usage.is_recognized(each)}
        chosen = {place: each for place, each in seen.items() if usage.is_hosts_code(each.scope)}
        needed = [place for place, each in chosen.items() if _judge_untried(each, usage) is None]
        tasks = [self._try_removal(place, usage) for place in needed if place not in progress.results]
        runner.run([self._compare_with_original(), *tasks], lambda _run: tell("removing", len(progress.results), len(needed)))
        is_interrupted = stop() and self._failed is None
        has_entries = progress.is_searched and self._failed is None
        if has_entries and not is_interrupted:
            self._notes += advise_scenario(self._scenario, usage, list(progress.results.values()))
        report = Report(
            scenario=self._campaign.scenario,
            schedules=len(progress.runs),
            safeguards=[self._describe(place, each, usage) for place, each in chosen.items()] if has_entries else [],
            left_out=len(seen) - len(chosen) if has_entries else 0,
            doubts=self._merge_tallies().doubts if has_entries else [],
            notes=progress.notes + self._notes,
            interrupted=is_interrupted,
            failure=None if self._failed is None else self._failed.failure,
            failure_file=None if self._failed is None else self._save_failure(self._failed),
        )
        if self._is_kept:
            progress.report = report
            self._save_progress()
        elif not is_interrupted:
            self._path.unlink(missing_ok=True)  # the digests do not cover data files, so only `--results` reuses a finished result
        return report

    def _share_numbers(self, jobs: int) -> list[range]:
        """Divide the schedules that have not run among the workers."""
        done = {each.number for each in self._progress.runs}
        size = len(self._numbers) if self._is_timed else max(_SMALLEST_SHARE, -(-len(self._numbers) // jobs))
        shares: list[range] = []
        for number in self._numbers:
            if number in done:
                continue
            if shares and shares[-1].stop == number and len(shares[-1]) < size:
                shares[-1] = range(shares[-1].start, number + 1)
            else:
                shares.append(range(number, number + 1))
        return shares

    def _search(self, numbers: range) -> Task:
        files = edit_files(self._program.sources, self._program.probes)
        while numbers:
            ending = yield Job(self._campaign, files, numbers=(numbers,), limit=_SEARCH if self._is_timed else Limit())
            last = _require_runs(ending)[-1]
            if not last.failure:
                return
            (original,) = _require_runs((yield Job(self._campaign, None, replays=(last,))))
            if original.failure:
                self._failed = original
                return
            # A mark is a call, at which a thread can be preempted although the real line allows no switch.
            notes = self._progress.notes
            note = f"Schedule {last.number} was left out, because it fails only while the use of safeguards is counted."
            if note not in notes:
                notes.append(note)
            if len(notes) > _COMPARED_RUNS:
                raise AuthorError(f"counting the use of safeguards breaks the program ({last.failure}); choose fewer files with --files")
            numbers = range(last.number + 1, numbers.stop)

    def _compare_with_original(self) -> Task:
        counted = self._progress.runs[:_COMPARED_RUNS]
        originals = _require_runs((yield Job(self._campaign, None, replays=tuple(counted))))
        if originals and originals[-1].failure:
            self._failed = originals[-1]
        elif any(original.digest != each.digest for original, each in zip(originals, counted, strict=True)):
            self._notes.append("Counting the use of safeguards changed some runs, so a rare use may have been missed.")

    def _try_removal(self, place: int, usage: Usage) -> Task:
        self._progress.results[place] = yield from self._judge_removal(self._program.safeguards[place], usage)
        self._save_progress()

    def _judge_removal(self, safeguard: Safeguard, usage: Usage) -> Generator[Job, Ending, Result]:
        edits, replays = usage.choose_removal(safeguard), usage.list_replays(safeguard)
        is_needed = bool(usage.list_needing(safeguard))
        job = Job(
            self._campaign,
            edit_files(self._program.sources, edits),
            replays=tuple(replays),
            numbers=self._choose_numbers(safeguard, usage) if is_needed else (),
            limit=_REMOVAL if self._is_timed else Limit(),
            known_doubts=frozenset(doubt for each in usage.runs for doubt in each.doubts),
        )
        ending = yield job
        runs = len(ending.runs)
        if ending.error is not None and (runs or not isinstance(ending.error, WorkerAuthorError)):
            return Result(Outcome.UNDECIDED, runs, str(ending.error))
        if ending.error is None and not job.is_decisive(ending.runs[-1]):
            return _judge_pass(replays, ending.runs, Outcome.UNNOTICED if is_needed else Outcome.UNNEEDED)

        witness = ending.runs[-1] if runs else replays[0]
        unchanged = edit_files(self._program.sources, edits, is_unchanged=True)
        control = yield replace(job, files=unchanged, replays=(witness,), numbers=())
        if control.error is not None:
            return Result(Outcome.UNDECIDED, runs, f"the unchanged program cannot run schedule {witness.number}: {control.error}")
        (same,) = control.runs
        if same.failure:
            path = shlex.quote(self._save_failure(same))
            return Result(Outcome.UNDECIDED, runs, f"the unchanged program fails too (killpoint replay {path}): {same.failure}")
        if ending.error is not None:
            return Result(Outcome.BROKEN, runs, str(ending.error))
        if witness.failure:
            serial = replace(job, replays=(witness,), numbers=(), is_serial=True)
            return (yield from self._judge_failure(safeguard, serial, replace(serial, files=unchanged), runs))
        doubts = [doubt for doubt in witness.doubts if doubt not in same.doubts]
        if not doubts:
            return Result(Outcome.UNDECIDED, runs, f"the unchanged program has the same doubts in schedule {witness.number}")
        return Result(Outcome.WARNED, runs, ", ".join(doubts))

    def _judge_failure(self, safeguard: Safeguard, edited: Job, unchanged: Job, runs: int) -> Generator[Job, Ending, Result]:
        """Distinguish a noticed removal from a broken program.  Both jobs repeat the calls of the failure one at a time."""
        (witness,) = edited.replays
        ending = yield edited
        if ending.error is not None:
            return Result(Outcome.UNDECIDED, runs, f"schedule {witness.number} fails, but cannot run without faults: {ending.error}")
        (serial,) = ending.runs
        if not serial.failure or serial.restarted:  # a test can inject its own faults
            return Result(Outcome.NOTICED, runs, witness.failure, witness.violated)
        control = yield unchanged
        if problem := control.error or control.runs[0].failure:
            return Result(Outcome.UNDECIDED, runs, f"the unchanged program fails schedule {witness.number} without faults: {problem}")
        if not serial.has_wrong_result:
            return Result(Outcome.BROKEN, runs, serial.failure, serial.violated)
        if serial.overlaps or not self._scenario.operations():  # final calls and a test's own threads cannot be kept apart
            return Result(Outcome.NOTICED, runs, witness.failure, witness.violated)
        if safeguard.kind.guards_block():
            return Result(Outcome.BROKEN, runs, serial.failure, serial.violated)
        return Result(Outcome.NOTICED, runs, f"without any fault or overlapping call, {serial.failure}", serial.violated)

    def _choose_numbers(self, safeguard: Safeguard, usage: Usage) -> tuple[range, ...]:
        """Return the schedules to draw without a safeguard, whose removal may have spoiled the aim of the old ones."""
        after = usage.runs[-1].number + 1
        new = range(after, after + max(len(usage.runs) // 2, 1))
        if safeguard.need is not Need.POWER_LOSS:
            return (new,)
        # A replay cannot aim at data that was synced when its schedule was drawn.  Choosing numbers, and not a nemesis, keeps to the
        # schedules of the user's own search.
        reserved = reserve_numbers(self._scenario, [unsynced_writes.name])  # its other turns move when a safeguard is removed
        aimed = [number for number in range(self._numbers.start, new.stop) if reserved.get(number)]
        return *(range(number, number + 1) for number in aimed), new

    def _save_progress(self) -> None:
        try:
            self._progress.save(self._path)
        except ResultsError as error:
            if self._failed is None:
                raise
            raise ResultsError(f"{error}\n{self._describe_unsaved(self._failed)}") from None

    def _describe_unsaved(self, failed: Run) -> str:
        return f"In schedule {failed.number} of seed {self._campaign.seed}, with all safeguards, {clean(failed.failure, 1000)}"

    def _save_failure(self, failed: Run) -> str:
        path = self.folder / f"{self._name}-{failed.number}.json"
        try:
            write_unmasked(path, [failed.schedule.encode()])
        except OSError as error:
            raise ResultsError(f"{path} cannot be written: {error.strerror}\n{self._describe_unsaved(failed)}") from None
        return short_path(path)

    def _merge_tallies(self) -> Tally:
        first, *others = [each.tally for each in self._progress.runs if each.tally is not None] or [Tally()]
        for tally in others:
            first.merge(tally)
        return first

    def _describe(self, place: int, safeguard: Safeguard, usage: Usage) -> Entry:
        result = _judge_untried(safeguard, usage) or self._progress.results.get(place, Result(Outcome.PENDING))
        remedy = ""
        if result.outcome is Outcome.UNNEEDED:
            remedy = advise_unneeded(safeguard, usage)
        elif result.outcome is Outcome.UNREMOVABLE:
            remedy = "Remove it by hand, and check that the test fails."
        elif result.outcome is Outcome.BROKEN and safeguard.kind.guards_block():
            remedy = "This does not show that the test sees a race or a partial update.  Remove it by hand, and keep the program working."
        elif result.outcome is Outcome.UNNOTICED:
            remedy = advise_survivor(safeguard, usage)
        elif result.outcome is Outcome.WARNED:
            remedy = "A doubt does not fail the test.  Add Progress() with a final operation, or run the test with --strict."
        return Entry(
            file=short_path(safeguard.scope.source.path),
            line=safeguard.node.lineno,
            function=getattr(safeguard.scope.node, "name", ""),
            kind=safeguard.kind,
            code=" ".join(safeguard.text.split()),
            outcome=result.outcome,
            runs=result.runs,
            detail=result.detail,
            remedy=remedy,
        )


def _judge_untried(safeguard: Safeguard, usage: Usage) -> Result | None:
    """Return the result of a safeguard whose removal is not tried, or None."""
    if safeguard.is_redundant():
        return Result(Outcome.REDUNDANT)
    if safeguard.obstacle:
        return Result(Outcome.UNREMOVABLE, detail=safeguard.obstacle)
    if not usage.list_replays(safeguard):
        return Result(Outcome.UNNEEDED)
    return None


def _judge_pass(before: list[Run], after: list[Run], outcome: Outcome) -> Result:
    """Return the result of a removal whose runs all passed.  A search would still warn of an operation that no longer succeeds."""
    replayed = {each.number for each in after if each.tally is None}
    worked = {name for each in before if each.number in replayed for name in each.succeeded}
    broken = worked.difference(name for each in after for name in each.succeeded)
    if broken:
        return Result(Outcome.WARNED, len(after), f"no call of {', '.join(sorted(broken))} succeeded any more")
    return Result(outcome, len(after))


def _require_runs(ending: Ending) -> list[Run]:
    """Return the runs of a job that had all safeguards, or raise its error."""
    if ending.error is not None:
        raise AuthorError(f"the scenario cannot run with all its safeguards: {ending.error}; try it with `killpoint explore`")
    return ending.runs
