"""Measure what each pass of the shrinker gains by switching it off.

    python -m benchmarks.search.shrinker [--schedules 100] [--runs 1000] [--enough 3] [--failures N] [--keep FOLDER] [NAME ...]

NAME selects the failures whose name contains it.  There is one failure for each planted bug that seed 0 finds within `--schedules`, and
one for each schedule in `_shrinker_cases.py`.  Each is shrunk with all passes, and then again without each pass that made progress.  A pass
that made none only used up runs, so switching it off cannot help to show a gain.

The main measure is the load: the number of actions plus the cost of the noise.  All limits count runs, so the results are the same on
every machine.  Three things save time:

- Failures and results are saved in `--keep`, so the work can be resumed.  Delete the folder `results` there after changing the shrinker.
- The variants of one failure share their runs.  A variant ends as soon as it has caught up with the result of all passes.
- A pass is no longer switched off once that has made `--enough` results worse.
"""

import statistics
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec

from benchmarks import ROOT
from benchmarks.search._bugs import list_bundled, load_bug
from benchmarks.search._shrinker_cases import CASES
from benchmarks.support.command import Parser
from benchmarks.support.optional import has_packages
from killpoint.explore.campaign import search
from killpoint.explore.shrink import Shrinker, runner
from killpoint.explore.shrink.ordering import Size, load, size
from killpoint.explore.shrink.passes.table import ROUND
from killpoint.sim import codec
from killpoint.sim.record import Record
from killpoint.sim.scenario import Scenario
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run

PASSES = ["delete_large_chunks", *dict.fromkeys(function.__name__ for row in ROUND for function in row.passes)]

Failure = tuple[type[Scenario], Schedule | None]


class Outcome(msgspec.Struct):
    """The size of a shrunk schedule, and the number of runs after which it had that load."""

    size: Size
    runs_to_load: int


class Result(msgspec.Struct):
    """The measurements for one failure.  The dictionaries are keyed by the name of a pass."""

    name: str
    load_before: int
    outcome: Outcome
    runs: dict[str, int]
    progress: list[str]
    without: dict[str, Outcome] = {}

    def is_larger_without(self, name: str) -> bool:
        """Return True if switching off this pass left more actions or noise."""
        return name in self.without and self.without[name].size[0] > self.outcome.size[0]

    def is_less_simple_without(self, name: str) -> bool:
        """Return True if switching off this pass left the same load, but less simple details."""
        if name not in self.without or self.without[name].size[0] != self.outcome.size[0]:
            return False
        return name in DETAIL_PASSES and self.without[name].size > self.outcome.size


DETAIL_PASSES = ("shorten_arguments", "simplify_actions", "simplify_times")
"""The passes that never change the load.  They are judged by the rest of the size."""


class MeasuredShrinker(Shrinker):
    """A shrinker that skips the pass named `off`, records what the others do, and stops at the size `goal`."""

    def __init__(self, scenario: type[Scenario], record: Record, budget: int, off: str = "", goal: Size = ()) -> None:
        super().__init__(scenario, record, budget=budget, stop=self._reached_goal)
        self._off = off
        self._goal = goal
        self._least_load = load(record.schedule)
        self._runs_to_load = 0
        self.better = self._note_load
        self.runs_by_pass: dict[str, int] = {}
        self.progress: set[str] = set()

    def _reached_goal(self) -> bool:
        return bool(self._goal) and size(self.best.schedule, self.scenario)[: len(self._goal)] <= self._goal

    def _note_load(self) -> None:
        if load(self.schedule) < self._least_load:
            self._least_load = load(self.schedule)
            self._runs_to_load = self.runs

    def run_pass(self, function: runner.Pass) -> None:
        """Run a pass unless it is switched off, and record its runs and whether it made progress."""
        name = function.__name__
        if name == self._off:
            return
        record, runs = self.record, self.runs
        try:
            function(self)
        finally:
            self.runs_by_pass[name] = self.runs_by_pass.get(name, 0) + self.runs - runs
            if self.record is not record:
                self.progress.add(name)

    def measure(self) -> Outcome:
        """Shrink, and return the outcome."""
        return Outcome(size(self.shrink().schedule, self.scenario), self._runs_to_load)


@contextmanager
def shared_runs() -> Iterator[None]:
    """Make the shrinkers inside the block run each schedule only once."""
    records: dict[str, object] = {}

    def run_once(function: Callable[..., object], *arguments: Any, **options: Any) -> object:
        key = repr((function, arguments, options))
        if key not in records:
            records[key] = function(*arguments, **options)
        return records[key]

    whole, partly = partial(run_once, runner.execute), partial(run_once, runner._run_until_recovery)
    with mock.patch.multiple(runner, execute=whole, _run_until_recovery=partly):
        yield


def find_planted_bug(system: str, planted: str, keep: Path, schedules: int) -> Failure:
    """Return the scenario of a planted bug and its first failing schedule, if the search finds one.  Save the schedule in `keep`."""
    scenario, mutant = load_bug(system, planted, keep / "programs")
    path = keep / f"{system}-{planted}.json"
    not_found = path.with_suffix(f".not-in-{schedules}")
    if not_found.exists():
        return scenario, None
    if not path.exists():
        record = search(scenario, seed=0, examples=schedules, mutant=mutant)
        if record is None:
            not_found.touch()
            return scenario, None
        codec.write(path, record.schedule)
    return scenario, codec.read(path).schedule


def list_failures(keep: Path, schedules: int) -> dict[str, Callable[[], Failure]]:
    """Return a function that loads each failure, by name.  The systems take turns, so that a partial measurement covers all of them."""
    jobs = []
    for system, mutants in list_bundled().items():
        jobs += [(turn, system, planted) for turn, planted in enumerate(mutants)]
    jobs.sort(key=lambda job: job[0])
    from_tests = CASES if has_packages("pytest") else {}
    return from_tests | {f"{system}-{planted}": partial(find_planted_bug, system, planted, keep, schedules) for _, system, planted in jobs}


def measure(name: str, scenario: type[Scenario], schedule: Schedule, budget: int, passes: Sequence[str]) -> Result:
    """Shrink one failure with all passes, and then without each of `passes` that made progress."""
    record = run(schedule, scenario)
    if record.failure is None:
        raise RuntimeError(f"the schedule of {name} no longer fails; delete its saved file or correct its case")
    with shared_runs():
        full = MeasuredShrinker(scenario, record, budget)
        result = Result(name, load(schedule), full.measure(), full.runs_by_pass, sorted(full.progress))
        for off in result.progress:
            if off in passes:
                goal = result.outcome.size if off in DETAIL_PASSES else result.outcome.size[:1]
                result.without[off] = MeasuredShrinker(scenario, record, budget, off, goal).measure()
    return result


def count_worse(results: Sequence[Result], name: str) -> int:
    """Count the results that were worse without this pass."""
    return sum(result.is_larger_without(name) or result.is_less_simple_without(name) for result in results)


def format_table(results: Sequence[Result]) -> Iterator[str]:
    """Yield the lines of a Markdown table with one row for each pass, and a summary."""
    yield "| pass | tried on | runs | progress on | switched off on | worse on | load added | extra runs |"
    yield "| --- | --- | --- | --- | --- | --- | --- | --- |"
    for name in PASSES:
        runs = [result.runs[name] for result in results if result.runs.get(name)]
        progress = sum(name in result.progress for result in results)
        pairs = [(result.outcome, result.without[name]) for result in results if name in result.without]
        added = sum(without.size[0] - full.size[0] for full, without in pairs)
        extra = sum(without.runs_to_load - full.runs_to_load for full, without in pairs if without.size[0] <= full.size[0])
        worse = count_worse(results, name)
        yield f"| `{name}` | {len(runs)} | {sum(runs):,} | {progress} | {len(pairs)} | {worse} | {added:+g} | {extra:+,} |"
    before = statistics.mean(result.load_before for result in results)
    after = statistics.mean(result.outcome.size[0] for result in results)
    yield f"\n{len(results)} failures.  The mean load is {before:.1f} before shrinking and {after:.2f} after it."


def main() -> None:
    """Measure the failures that have no saved result, and print the table."""
    parser = Parser(__doc__)
    parser.add_argument("--schedules", type=int, default=100, help="maximum schedules in the search for one planted bug")
    parser.add_argument("--runs", type=int, default=1000, help="maximum runs for shrinking one failure")
    parser.add_argument("--enough", type=int, default=3, help="worse results after which a pass is no longer switched off")
    parser.add_argument("--failures", type=int, help="stop after this many failures (default: all)")
    parser.add_argument("--keep", type=Path, default=ROOT / ".killpoint" / "shrinker", help="the folder for failures and results")
    parser.add_argument("names", nargs="*", help="only the failures whose name contains one of these (default: all)")
    options = parser.parse_args()
    folder = options.keep / "results" / f"{options.runs}-runs-{options.enough}-enough"
    folder.mkdir(parents=True, exist_ok=True)
    results: list[Result] = []
    for name, load_failure in list_failures(options.keep, options.schedules).items():
        if len(results) == options.failures:
            break
        if options.names and not any(part in name for part in options.names):
            continue
        path = folder / f"{name}.json"
        if not path.exists():
            scenario, schedule = load_failure()
            if schedule is None:
                print(f"{name}: not found in {options.schedules} schedules", flush=True)
                continue
            undecided = [off for off in PASSES if count_worse(results, off) < options.enough]
            path.write_bytes(msgspec.json.encode(measure(name, scenario, schedule, options.runs, undecided)))
        result = msgspec.json.decode(path.read_bytes(), type=Result)
        results.append(result)
        needed = [off for off in result.without if count_worse([result], off)]
        print(f"{name}: load {result.load_before} to {result.outcome.size[0]:g}, worse without: {', '.join(needed) or 'none'}", flush=True)
    if not results:
        parser.error("no failure was found under these names")
    print("", *format_table(results), sep="\n")


if __name__ == "__main__":
    main()
