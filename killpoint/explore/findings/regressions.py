"""Find the saved failures that a command or a test replays before it explores, so that the user learns first whether they are fixed.

These runs are separate from the campaign and do not change the numbers of its schedules.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from ...properties.verdict import Status
from ...report.doubts import make_stale_doubt
from ...report.formatting import clean, format_count
from ...report.text import conditions_text
from ...sim import codec
from ...sim.base.doubts import Doubt, list_waived
from ...sim.base.marks import HELD, Mark, skip
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.record import Record
from ...sim.scenario import Scenario, ScenarioError
from ...sim.scenario.hash_seed import OWN_SEED
from ...sim.schedule import EXT4, Inject, Schedule
from ...sim.session import run
from ..catalog import refers_to
from ..explain.failure import FailureReport, command_lines
from ..storage.schedule_files import FIRST, ORIGINALS, SAVE_ERRORS, UNSHRUNK, sanitize_name, save
from ..storage.stale import describe_moves, stale_warning
from ..storage.unchanged import list_replay_doubts
from ..support.hash_seeds import parse_hash_seed
from .finding import explain_in_time
from .nearby import list_nearby
from .other_seeds import SeededReplays

__all__ = ["Judgement", "NearbyResult", "SavedFailure", "judge_replay", "saved_failures"]


class NearbyResult(NamedTuple):
    """The number of nearby timings that were tried, with the description and the run of the one that has failed."""

    tried: int
    change: str = ""
    failing: Record | None = None


type NearbySearch = Callable[[Record, type[Scenario]], NearbyResult]


class Judgement(NamedTuple):
    """The mark of a replayed file that does not fail, its doubts that are not waived, and the reason why it is not held, if any."""

    mark: Mark
    doubts: list[Doubt]
    problem: str | None


def judge_replay(
    filed: codec.Filed, record: Record, scenario: type[Scenario], subject: str, stale: str | None, *, is_regression: bool = False
) -> Judgement:
    """Judge the run of a file.  A pass shows a fix only if the schedule still tests its failure, and every property was decided."""
    doubts = [] if stale else list_replay_doubts(filed, record, scenario, subject)  # a stale file has a reason to pass
    undecided = (each for each in record.verdicts if each.status is Status.UNKNOWN)
    result = "does not fail" if filed.failure is None else "no longer fails"
    problem = stale or next((f"This schedule {result}, but {each.name} is unknown: {each.reason}." for each in undecided), None)
    if problem is None:
        return Judgement(HELD, doubts, None)
    if "stale-schedule" not in list_waived(scenario.waive):
        doubts.insert(0, make_stale_doubt(f"{subject}: {problem}", is_regression=is_regression))
    return Judgement(skip("the file is stale" if stale else "its run is unknown", code=""), doubts, problem)


class SavedFailure:
    """A schedule file, which is replayed on the first use of `record`.

    Args:
        path: The file.
        scenario: The scenario class, without the mutant applied.
        origin: The words that introduce the file in a report.
        shrunk: False if the failure has yet to be shrunk.
        execute: Runs the schedule, instead of `run`.
        stop: Ends the wait for a fresh process if it returns True.

    Raises:
        ScheduleError: The file is not a schedule of the scenario.
    """

    is_regression = False
    """Whether the user keeps the file in the corpus."""

    def __init__(
        self,
        path: Path,
        scenario: type[Scenario],
        origin: str = "Replayed",
        *,
        shrunk: bool = True,
        execute: Callable[[Schedule], Record] | None = None,
        stop: Callable[[], bool] = lambda: False,
    ) -> None:
        self.path = path
        self.filed = codec.read(path, scenario)
        self.shrunk = shrunk
        self.notice = ""
        """The result of `try_nearby` in words, if a fault has moved or another timing fails."""
        self._scenario = scenario
        self._origin = origin
        self._stop = stop
        self._seeded_report: FailureReport | None = None
        self._report: FailureReport | None = None
        self._execute = execute or (lambda schedule: run(schedule, scenario))

    @cached_property
    def record(self) -> Record:
        """The run of the schedule with the current code.  If it passes here, a fresh process tries the hash seed of the file."""
        record = self._execute(self.filed.schedule)
        seed, then = parse_hash_seed(self.filed.made_by), self.filed.failure
        if record.failure is not None or then is None or then.digest == record.digest:
            return record
        if self.filed.schedule.machine is not None and record.schedule.machine is None:  # the file of another test
            return record
        if seed is None or seed == OWN_SEED or self._scenario.hash_seed is not None:
            return record
        replays = SeededReplays(explain_in_time, self._stop)
        if not replays.fails_by_seed(self.path, seed):
            return record
        self._seeded_report = replays.report(self.path, seed)
        if self._seeded_report is None:
            raise ScenarioError(f"{self.path} still fails with its own hash seed: run again with PYTHONHASHSEED={seed} to see the report")
        self.shrunk = True  # this process cannot repeat the failure
        return self._seeded_report.record

    @cached_property
    def stale(self) -> str | None:
        """The result of `stale_warning`."""
        return stale_warning(self.filed, self.record, self._scenario)

    def judge(self, problem: str | None = None) -> Judgement:
        """Return what a run without a failure has shown.  `problem` is the caller's own reason why the file is stale."""
        subject = clean(str(self.path), 1000)
        return judge_replay(self.filed, self.record, self._scenario, subject, problem or self.stale, is_regression=self.is_regression)

    def try_nearby(self, folder: Path, name: str, stop: Callable[[], bool], search: NearbySearch | None = None) -> None:
        """Try nearby timings if the saved failure passes.  The first that fails in any way is saved, and becomes `record` and `path`.

        They are tried even if no fault has visibly moved, because a delay can move a window without changing any count.
        """
        then = self.filed.failure
        if then is None or self.record.failure is not None:
            return
        moves = describe_moves(self.filed, self.record)
        cause = f", but its faults no longer strike where they did ({moves})" if moves else ""
        passes = f"{clean(str(self.path), 1000)} passes as saved{cause}."
        with ignoring_breakpoints():
            tried, change, record = self._search_nearby(stop) if search is None else search(self.record, self._scenario)
        if record is not None and record.failure is not None:
            self.notice = f"{passes} It fails at a nearby timing, with {change}."
            if record.failure.name != then.property:
                self.notice += f" The saved failure was of another property, {clean(then.property, 100)}."
            self._adopt(record, folder, name)
        elif moves:
            self.notice = f"{passes} The failure did not return at {format_count(tried, 'nearby timing')}."

    def _search_nearby(self, stop: Callable[[], bool]) -> NearbyResult:
        tried = 0
        for change, schedule in list_nearby(self.record, self._scenario):
            if stop():
                break
            record = self._execute(schedule)
            tried += 1
            if record.failure is not None:
                return NearbyResult(tried, change, record)
        return NearbyResult(tried)

    def _adopt(self, record: Record, folder: Path, name: str) -> None:
        self.record, self.shrunk, self._origin = record, True, "A nearby timing"
        try:
            self.path = save(record, self._scenario, folder, name)
        except SAVE_ERRORS as error:
            reason = error.strerror if isinstance(error, OSError) else error
            self.notice += f" That schedule cannot be saved in {folder} ({reason}), so make this change before you replay the file."

    @property
    def report(self) -> FailureReport:
        """The result of `explain`."""
        return self._report or self.explain()

    def explain(self, stop: Callable[[], bool] = lambda: False) -> FailureReport:
        """Explain the failure within the time limit, and keep the result as `report`."""
        record = self.record
        self._report = self._seeded_report or explain_in_time(record, self._scenario, stop)
        return self._report

    def discard_draft(self) -> None:
        """Delete the file after shrinking, if an interrupted shrinking had left it."""
        if self.path.name.endswith(UNSHRUNK) and not self.shrunk and not self.notice:
            self.path.unlink(missing_ok=True)

    def lines(self, *, verbose: bool = False) -> list[str]:
        """Return the report of a saved failure that still fails, as the command line prints it."""
        size = format_count(len(self.record.schedule.actions), "action")
        heading = f"Has failed before and still fails: {size}; {conditions_text(self.record, seed=False)}"
        return [*self.report.lines(heading, verbose=verbose), *filter(None, [self.notice]), *command_lines(self.path, self.report)]

    @property
    def heading(self) -> str:
        """The heading of the schedule in the report of a test."""
        then, now = self.filed.failure, self.record.failure
        change = ""
        if then is not None and now is not None and (then.property, then.kind) != now.signature:
            change = f" (it failed differently when it was saved: {clean(then.property, 100)})"
        return f"{self._origin}{change}: {self.path}; {conditions_text(self.record, seed=False)}"


def saved_failures(
    scenario: type[Scenario],
    folder: Path | None,
    *,
    mutant: str | None = None,
    budget: str | None = None,
    stop: Callable[[], bool] = lambda: False,
    corpus: Path | None = None,
    names: Sequence[str] = (),
    owns: Callable[[str, Path], bool] | None = None,
    execute: Callable[[Schedule], Record] | None = None,
    out: Path | None = None,
    search_nearby: NearbySearch | None = None,
) -> Iterator[SavedFailure]:
    """Yield the schedules of the scenario and mutant in `corpus`, and then those in `folder`, in order of file name.

    A file in `folder` is skipped if it is not a schedule, no longer fits the scenario, or needs faults that the search would not inject.
    Last come the originals of those files, if they still fail.  Such a failure is another bug than the one that shrinking ended at.

    Args:
        stop: Called before each file.  The search ends if it returns True.
        names: If given, only the files in `folder` that were saved under one of these names count.
        owns: Decides whether the scenario reference in a file means this scenario, instead of `refers_to`.
        out: The folder for a failure at a nearby timing (see `try_nearby`), by default `folder`.
        search_nearby: Runs the nearby timings of a passing run, instead of `execute`.

    Raises:
        ScheduleError: A file of the corpus is not a schedule.  Skipping it would silently lose a regression test.
    """

    def belongs(path: Path) -> bool:
        header = codec.header(path)
        if header.mutant != mutant:
            return False
        return refers_to(header.scenario, scenario, path) if owns is None else owns(header.scenario, path)

    def retry(saved: SavedFailure) -> SavedFailure:
        saved.try_nearby(out or folder or saved.path.parent, names[0] if names else scenario.label(), stop, search_nearby)
        return saved

    for path in filter(belongs, _list_files(corpus)):
        sized = scenario.fitted(codec.header(path).settings)  # tests of several sizes share the corpus
        saved = SavedFailure(path, sized, "A schedule of the regression corpus", execute=execute, stop=stop)
        saved.is_regression = True
        yield retry(saved)
    originals = []
    for path in _list_files(folder, names):
        if stop():
            return
        with suppress(codec.ScheduleError):
            if belongs(path):
                saved = SavedFailure(
                    path, scenario, "Has failed before", shrunk=not path.name.endswith(UNSHRUNK), execute=execute, stop=stop
                )
                if _is_in_scope(saved.filed.schedule, scenario, budget):
                    yield retry(saved)
                    if FIRST in saved.filed.made_by:
                        originals.append(path.parent / ORIGINALS / sanitize_name(saved.filed.made_by[FIRST]))
    for path in dict.fromkeys(originals):
        with suppress(codec.ScheduleError):  # it may have been deleted
            saved = SavedFailure(path, scenario, "Has failed before", shrunk=False, execute=execute, stop=stop)
            if not stop() and saved.record.failure is not None:
                yield saved


def _list_files(folder: Path | None, names: Sequence[str] = ()) -> list[Path]:
    if folder is None:
        return []
    patterns = [f"{sanitize_name(name)}-*.json" for name in names] or ["*.json"]
    return sorted({path for pattern in patterns for path in folder.glob(pattern)})


def _is_in_scope(schedule: Schedule, scenario: type[Scenario], budget: str | None) -> bool:
    """Return False if a schedule has another budget, a weaker persistence model, or only fault kinds that the user has left out."""
    if budget not in (None, schedule.budget):
        return False
    if scenario.persistence == EXT4 and schedule.persistence != EXT4:
        return False
    faults = {action.fault.kind() for action in schedule.actions if isinstance(action, Inject)}
    if faults and getattr(scenario, "chosen_faults", False):
        return any(kind in faults for kind, _ in scenario.faults)
    return True
