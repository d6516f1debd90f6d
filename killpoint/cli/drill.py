"""`killpoint drill SCENARIO [DRILL ...]`: run planned failures, simulated or as real runs, and report on each."""

import re
import shlex
import sys
import tempfile
import traceback
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from datetime import UTC, datetime
from pathlib import Path

import msgspec
from rich.progress import Progress

from ..errors import is_bad_input
from ..explore.campaign.abandon import RunAbandoned, abandon_runs
from ..explore.drills.drill import Drill, DrillError, drills_of, resolve_drill_scenario, select_drills
from ..explore.drills.plan import planned
from ..explore.drills.runner import Ended, StoppedError, conduct, simulated
from ..explore.storage.schedule_files import sanitize_name
from ..explore.storage.secret_check import find_needed_secret
from ..explore.support.hash_seeds import HASH_SEED
from ..properties._secrets.masking import mask, mask_document
from ..properties._support.atomic_write import write_atomically
from ..properties._support.unmasked_files import warn_of_secret
from ..properties.readers.jsonl import write_history
from ..properties.verdict import Status
from ..real.run import FolderError, run_for_real
from ..report.drills.journal import drill_journal
from ..report.drills.page import drill_page
from ..report.drills.result import DrillReport
from ..report.drills.text import drill_lines, drill_markdown, drill_table, summary_markdown
from ..report.json_text import encode_json
from ..run import reference_from, scenario_of
from ..sim import codec
from ..sim.base.user_errors import SimulatorError
from ..sim.record import Record
from ..sim.scenario import Scenario
from ..sim.scenario.hash_seed import OWN_SEED
from ..sim.schedule import Schedule
from .arguments import FAILED, INTERRUPTED, VALID, UsageError
from .console import ProgressLog, exit_code_for, print_json, progress_bar, refuse_foreign, show
from .interrupt import Interruptible
from .run import HISTORY
from .scenarios import load_valid_scenario

__all__ = ["run"]


def run(options: Namespace) -> int:
    """Run the drills and return the exit code for their worst verdict."""
    try:
        return _Drills(options).run()
    except DrillError as error:
        raise UsageError(str(error)) from error


class _Drills:
    """The options and the results so far of one `killpoint drill` command."""

    def __init__(self, options: Namespace) -> None:
        self.options = options
        self.reference: str = options.scenario
        self.mutant: str | None = options.mutant
        self.saved: Schedule | None = None
        path = Path(options.scenario)
        if path.suffix == ".json":
            self.scenario = self._load_schedule(path)
        else:
            self.scenario = load_valid_scenario(options.scenario, options.mutant)
        self.drills = select_drills(self.scenario.mutant(self.mutant), options.drills)
        if self.saved is not None and len(options.drills) != 1:
            raise UsageError(f"{path} is the schedule of one drill: add the drill's name, for example {self.drills[0].name}")
        if options.documents == 0:
            raise UsageError("--documents 0 leaves nothing to drill: give the number of requests, at least 1")
        self.scenario.sized(options.nodes)  # reject an unsupported size once, not in each drill
        self.interrupt = Interruptible()
        self._unwritten = ""
        self.ended: list[Ended] = []
        self.begun: dict[str, datetime] = {}

    def _load_schedule(self, path: Path) -> type[Scenario]:
        """Load a saved schedule, to be run unchanged, and return its scenario."""
        options = self.options
        if (options.seed, options.documents, options.nodes, options.mutant) != (None, None, None, None):
            raise UsageError("--seed, --documents, --nodes and --mutant cannot be used with a schedule file: leave them out")
        head = codec.header(path)
        self.reference = reference_from(head.scenario, path)
        self.mutant = head.mutant
        found = scenario_of(self.reference, path)
        self.saved = codec.read(path, found.fitted(head.settings)).schedule.replace(scenario=self.reference)
        return found

    def run(self) -> int:
        """Run or list the drills, print the results, and return the exit code."""
        options = self.options
        if options.list:
            return self._list()
        if options.report is not None:
            _prepare_folder(options.report)
            self._refuse_foreign_reports(options.report)
        if options.real is not None:
            self._refuse_used_folders()
        abandoning = abandon_runs(self.interrupt) if options.real is None else nullcontext()  # a real run must end its processes
        with self.interrupt, suppress(RunAbandoned), abandoning, progress_bar(quiet=options.json) as progress:
            steps = conduct(
                self.drills,
                self.scenario,
                self._plan,
                _DrillRunner(self, progress),
                command=self.command,
                real=options.real is not None,
                stop=self.interrupt,
            )
            for ended in steps:
                self.ended.append(self._add_date(ended))
                with self._report_despite_write_error():
                    self.ended[-1] = self._write_reports(self.ended[-1])
        if len(self.drills) == 1 and self.ended and self.ended[0].error is not None and is_bad_input(self.ended[0].error):
            raise self.ended[0].error  # report bad input as every other command does
        if options.report is not None and len(self.ended) > 1:
            with self._report_despite_write_error():
                self._write_summary(options.report)
        self._print_results()
        for ended in self.ended:
            if ended.error is not None and _is_own_error(ended.error):
                raise ended.error  # it must not count as a failed drill
        if self._unwritten:
            raise UsageError(self._unwritten)
        return self._code()

    def _list(self) -> int:
        drills = drills_of(self.scenario.mutant(self.mutant))
        if self.options.json:
            print_json({name: {"fault": drill.fault.describe(), "expected": drill.expected} for name, drill in drills.items()})
        else:
            width = max(map(len, drills))
            show(f"{name:<{width}}  {drill.about or drill.fault.describe()}  Expected: {drill.expected}." for name, drill in drills.items())
        return VALID

    # -- running ----------------------------------------------------------------------------------

    def _plan(self, drill: Drill) -> Schedule:
        options = self.options
        if self.saved is not None:
            return self.saved
        return planned(
            drill,
            self.scenario,
            requests=20 if options.documents is None else options.documents,
            hosts=options.nodes,
            seed=options.seed or 0,
            mutant=self.mutant,
            reference=self.reference,
        )

    def _refuse_foreign_reports(self, folder: Path) -> None:
        """Check that the reports will replace only earlier reports."""
        if len(self.drills) > 1:
            refuse_foreign(folder / "summary.md", rb"(?s)^# Drills of .*killpoint drill ")
        for drill in self.drills:
            name = _file_name(drill.name)
            refuse_foreign(folder / f"{name}.schedule.json")
            refuse_foreign(folder / f"{name}.json", rb'"platform": "(simulation|operating-system processes)"')
            refuse_foreign(folder / f"{name}.md", rb"(?s)^# Drill.*killpoint drill ")
            refuse_foreign(folder / f"{name}.html", rb'(?s)<h1><span class="badge .*killpoint drill ')

    def _refuse_used_folders(self) -> None:
        """Check the folders of all drills before the first one starts."""
        for drill in self.drills:
            folder = self.options.real / _file_name(drill.name)
            if folder.exists() and (not folder.is_dir() or any(folder.iterdir())):
                raise FolderError(f"{folder} is not empty: give a new or empty folder for a real run")

    def command(self, *drills: Drill) -> str:
        """Return the command that repeats these drills, or all if none is given."""
        options = self.options
        words = ["killpoint", "drill", options.scenario, *(drill.name for drill in drills)]
        for name in ("documents", "nodes", "seed", "mutant"):
            value = getattr(options, name)
            words += [f"--{name}", str(value)] if value is not None else []
        words += ["--real", str(_next_folder(options.real))] if options.real is not None else []
        return shlex.join(words)

    # -- output -----------------------------------------------------------------------------------

    def _add_date(self, ended: Ended) -> Ended:
        return ended if ended.report is None else msgspec.structs.replace(ended, report=ended.report.dated(self.begun[ended.drill.name]))

    @contextmanager
    def _report_despite_write_error(self) -> Iterator[None]:
        """Keep the error of a block that writes reports, so that the results are printed first."""
        try:
            yield
        except OSError as error:
            self._unwritten = f"--report: {self.options.report} cannot be written: {error.strerror}"

    def _write_reports(self, ended: Ended) -> Ended:
        """Write a drill's report files right away, so that they survive if a later drill is interrupted."""
        folder: Path | None = self.options.report
        if folder is None or ended.report is None or ended.schedule is None:
            return ended
        name = _file_name(ended.drill.name)
        schedule = folder / f"{name}.schedule.json"
        replay = shlex.join(["killpoint", "drill", str(schedule), ended.drill.name])
        report = msgspec.structs.replace(ended.report, replay=replay)
        journal = mask_document(msgspec.to_builtins(drill_journal(report, self.begun[ended.drill.name]), enc_hook=repr))
        codec.write(schedule, ended.schedule, code=report.code, strict=False, notes={} if OWN_SEED is None else {HASH_SEED: str(OWN_SEED)})
        warn_of_secret(schedule, find_needed_secret(ended.schedule))
        write_atomically(folder / f"{name}.json", [msgspec.json.format(encode_json(journal), indent=1) + b"\n"])
        write_atomically(folder / f"{name}.md", [mask(drill_markdown(report)).encode()])
        write_atomically(folder / f"{name}.html", [drill_page(report).encode()])
        return msgspec.structs.replace(ended, report=report)

    def _rows(self) -> list[tuple[str, str, DrillReport | None, str]]:
        rows = [(one.drill.name, one.report.verdict if one.report is not None else "crashed", one.report, one.reason) for one in self.ended]
        return [*rows, *((drill.name, "not run", None, "interrupted") for drill in self.drills[len(rows) :])]

    def _write_summary(self, folder: Path) -> None:
        pages = {one.drill.name: f"{_file_name(one.drill.name)}.md" for one in self.ended if one.report is not None}
        words = self.command(*self.drills) if self.options.drills else self.command()
        write_atomically(folder / "summary.md", [mask(summary_markdown(self.reference, self._rows(), pages, words)).encode()])

    def _print_results(self) -> None:
        options = self.options
        if options.json:
            documents = [_document(one) for one in self.ended]
            print_json({"scenario": self.reference, "mutant": self.mutant, "interrupted": bool(self.interrupt), "drills": documents})
            return
        alone = len(self.drills) == 1
        for one in self.ended:
            if one.report is not None and (alone or one.status is not Status.VALID):
                show([*drill_lines(one.report), ""])
            elif alone and one.report is None:
                show([f"{one.drill.name} {one.reason}"])
        if not alone:
            show(drill_table(self._rows()))
        if options.report is not None and self.ended and not self._unwritten:
            show([f"Reports are in {options.report}"])
        if self.interrupt:
            show(["Interrupted: drills that had not ended are left out."])

    def _code(self) -> int:
        statuses = {one.status for one in self.ended}
        if Status.INVALID in statuses:
            return FAILED
        if self.interrupt:
            return INTERRUPTED
        return exit_code_for(Status.UNKNOWN if Status.UNKNOWN in statuses else Status.VALID)


class _DrillRunner:
    """A callable that runs the schedule of a drill and shows its progress."""

    def __init__(self, drills: _Drills, progress: Progress) -> None:
        self._drills = drills
        self._progress = progress
        self._pulse = ProgressLog(quiet=drills.options.json)

    def __call__(self, drill: Drill, schedule: Schedule) -> Record:
        self._drills.begun[drill.name] = datetime.now(UTC)
        scenario, folder = resolve_drill_scenario(drill, self._drills.scenario), self._drills.options.real
        length = schedule.actions[-1].at + 1.0 + (scenario.calm if folder is not None else 0.0)
        task = self._progress.add_task(f"{drill.name}, s", total=length, told="")
        told = self._progress_callback(task, drill.name, length)
        try:
            if folder is None:
                return simulated(schedule, scenario, each=lambda seconds: told(seconds, ""), stop=self._drills.interrupt)
            record = run_for_real(
                schedule,
                scenario,
                folder / _file_name(drill.name),
                reference=schedule.scenario,
                each=told,
                stop=self._drills.interrupt,
                judge=False,
            )
            write_history(record.history, folder / _file_name(drill.name) / HISTORY)
            if self._drills.interrupt:
                raise StoppedError
            return record
        finally:
            self._progress.remove_task(task)

    def _progress_callback(self, task: object, name: str, length: float) -> Callable[[float, str], None]:
        def each(seconds: float, what: str) -> None:
            done = min(seconds, length)
            self._progress.update(task, completed=done, **({"told": what} if what else {}))  # type: ignore[arg-type]  # rich's TaskID
            self._pulse.tell(f"{name}, s", round(done), round(length), what or "under way")

        return each


def _document(ended: Ended) -> dict[str, object]:
    """Convert a drill's result to a dictionary for JSON, without the data that only diagrams use."""
    found: dict[str, object] = {"drill": ended.drill.name, "verdict": "crashed", "reason": ended.reason}
    if ended.report is None:
        return {**found, "bad_input": ended.error is not None and is_bad_input(ended.error)}
    report = ended.report
    plain = msgspec.to_builtins(report, enc_hook=repr)
    for name in ("lanes", "calls", "first_role", "status"):
        del plain[name]
    times = {"time_to_detect": report.to_detect, "time_to_failover": report.to_failover, "time_to_recover": report.to_recover}
    return {**found, **plain, "verdict": report.verdict, **times}


def _is_own_error(error: Exception) -> bool:
    """Return True for an error of the simulator, and for an unexpected one without any of the user's code in its traceback."""
    if is_bad_input(error):
        return isinstance(error, SimulatorError)
    packages = {frame.f_globals.get("__name__", "").partition(".")[0] for frame, _ in traceback.walk_tb(error.__traceback__)}
    return packages <= {"killpoint", *sys.stdlib_module_names}


def _file_name(name: str) -> str:
    return sanitize_name(name)[:80] or "drill"


def _next_folder(folder: Path) -> Path:
    """Return an unused folder name for the next real run, since each run leaves its files behind."""
    stem = re.sub(r"-\d+$", "", folder.name)
    number = 2
    while (found := folder.with_name(f"{stem}-{number}")).exists():
        number += 1
    return found


def _prepare_folder(folder: Path) -> None:
    """Create the report folder and check that it is writable, before any drill runs.

    Raises:
        UsageError: The folder cannot be created or written to.
    """
    try:
        folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".killpoint-", dir=folder):
            pass
    except OSError as error:
        raise UsageError(f"--report: the folder {folder} cannot be written to: {error.strerror}") from None
