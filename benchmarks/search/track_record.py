"""Measure how fast exploration finds the planted bugs and how far it shrinks them, for docs/benchmarks/track-record.md.

    python -m benchmarks.search.track_record [--scenario NAME]... [--seeds 10] [--shrink N] [--seconds 300] [--page] [MUTANT ...]

By default it covers all mutants of all installed scenarios and of the guide's examples (`_guide_mutants.py`).  That takes hours, so the work
can be resumed.  A *hunt* is the search for one mutant under one seed.  Its result is saved in the folder `--keep` after the search and
again after shrinking, so an interruption loses only the hunts in progress.  Each invocation prints the table for everything in that folder,
and `--page` writes its totals to the document.  The text above the heading `HEADING` is written by hand, and is kept.

Results on the bugs that the generator was tuned on say little about new bugs.  So the totals count the mutants in `TUNED` separately.  If
you tune with another mutant, add it there.

*Minimal* is the number of actions in the trigger that the mutant documents.  It is not a proven minimum, so a shrunk run can be shorter.

Seconds are CPU time on one core.  Shrinking has the same time limit as in `killpoint explore`, and saves its schedules in the subfolder
`shrunk`.  Systems without a planted bug are explored too, and a failure in one makes the exit code 1.
"""

from __future__ import annotations

import argparse
import hashlib
import statistics
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from pathlib import Path
from typing import TypeAlias

import msgspec
from rich.console import Console
from rich.progress import Progress

from benchmarks import ROOT
from benchmarks.search._guide_mutants import EXAMPLES
from benchmarks.support.command import Parser
from killpoint.cli.scenarios import installed
from killpoint.explore.campaign import search
from killpoint.explore.catalog import find_scenario, reference_to
from killpoint.explore.findings.finding import LIMIT
from killpoint.explore.generate import calibrate
from killpoint.explore.shrink import Shrinker
from killpoint.explore.shrink.ordering import READABLE
from killpoint.properties._support.atomic_write import write_atomically
from killpoint.sim import codec
from killpoint.sim.record import Record
from killpoint.sim.scenario import Scenario

PAGE = ROOT / "docs" / "benchmarks" / "track-record.md"
HEADING = "## Bundled systems"

TUNED = {
    "civictrust": (
        *("ack-before-fsync", "append-truncates", "checkpoint-before-leaves", "directory-not-synced", "local-leader-read"),
        *("log-cut-before-snapshot", "no-request-dedup", "prior-term-commit", "rename-without-fsync", "revocation-off-by-one"),
        *("revocation-on-leader-only", "second-leaf-after-crash", "sessions-not-in-snapshot", "signer-time-trusted", "store-after-log"),
        *("vote-not-persisted", "recovered-not-synced", "forged-stays-valid", "copies-not-fetched", "receipt-over-later-tree"),
        *("minority-for-ever", "lower-term-ignored", "full-log-ignored", "deaf-leader-stays"),
    ),
    "shardex": (
        "damage-taken-for-torn-tail",
        "documents-sorted-alone",
        "fsync-error-left-to-the-next",
        "kept-though-refused",
        "replays-the-last-again",
        "shard-not-synced",
        "update-stays-removed",
        "search-misses-the-log",
        "half-written-manifest",
        "rest-of-shard-dropped",
        "spare-not-synced",
    ),
    "statehouse": (
        *("answer-before-fsync", "fsync-retried", "leftover-trusted", "log-cut-before-archive", "recovery-not-idempotent"),
        *("compaction-forgets-late-commits", "deadline-after-commit", "undecided-is-aborted"),
    ),
    "guide-store": (
        *("answer-before-sync", "name-not-synced", "recovery-not-synced", "torn-line-not-expected", "torn-tail-kept"),
        *("put-applied-twice", "only-last-put-remembered", "puts-forgotten-on-restart"),
    ),
    "guide-jobs": ("only-last-request-remembered",),
    "guide-service": ("start-not-synced", "written-in-place"),
}
"""The mutants that the generator was tuned with, by scenario."""

Mutants: TypeAlias = dict[str, dict[str, int]]
"""The number of actions of each mutant's minimal trigger, by scenario and mutant."""


class Hunt(msgspec.Struct):
    """The search for one mutant under one seed.  `mutant` is None for the system without a planted bug.

    `found` is the name of the failed property, or empty if none failed within the limits.  The fields after `shrunk` are valid only if it
    is True.  `code` is a digest of Killpoint's source.
    """

    scenario: str
    mutant: str | None
    seed: int
    code: str = ""
    schedules: int = 0
    seconds: float = 0.0
    found: str = ""
    shrunk: bool = False
    actions: int = 0
    overrides: int = 0
    shrink_runs: int = 0
    shrink_seconds: float = 0.0

    @property
    def done(self) -> bool:
        """True if nothing was found, or if the failure has been shrunk."""
        return not self.found or self.shrunk


class Limits(msgspec.Struct, frozen=True):
    """The maximum number of schedules and of CPU seconds for one hunt."""

    examples: int
    seconds: float


# -- one hunt -----------------------------------------------------------------------------------------


def hunt(kept: Path, job: Hunt, limits: Limits, *, shrinks: bool, again: bool) -> Hunt:
    """Explore until the first failure, and shrink it if `shrinks` is set.  Reuse the results saved in the file `kept`.

    With `again`, repeat the shrinking even if its result is saved.
    """
    scenario, mutant = subject(job, kept.parent / "programs")
    result = load(kept)
    record: Record | None = None
    if result is None or not enough(result, limits):
        result, record = explored(scenario, mutant, job, limits)
        write_atomically(kept, [msgspec.json.encode(result), b"\n"])
    if result.found and shrinks and (again or not result.shrunk):
        # Schedule n of a seed is always the same, so it can be regenerated.
        record = record or search(scenario, seed=result.seed, first=result.schedules - 1, examples=result.schedules, mutant=mutant)
        if record is None:
            raise RuntimeError(f"{kept} is outdated: schedule {result.schedules - 1} of seed {result.seed} passes now; delete it")
        began = time.process_time()
        smaller = Shrinker(scenario, record, stop=lambda: time.process_time() - began >= LIMIT).shrink()
        result.shrink_seconds = time.process_time() - began
        codec.write(kept.parent / "shrunk" / kept.name, smaller.schedule.replace(scenario=reference_to(scenario)))
        result.shrunk, result.actions, result.shrink_runs = True, smaller.actions, smaller.runs
        result.overrides = len(smaller.schedule.overrides) + bool(smaller.schedule.noise)  # random noise counts as one
        write_atomically(kept, [msgspec.json.encode(result), b"\n"])
    return result


def subject(job: Hunt, folder: Path) -> tuple[type[Scenario], str | None]:
    """Return the scenario and the mutant to plant.  An example of the guide is written to `folder` with its bug already in it."""
    if job.scenario in EXAMPLES:
        return EXAMPLES[job.scenario].load(job.mutant, folder), None
    return find_scenario(job.scenario), job.mutant


def load(kept: Path) -> Hunt | None:
    """Return the saved result of a hunt, or None."""
    return msgspec.json.decode(kept.read_bytes(), type=Hunt) if kept.exists() else None


def enough(result: Hunt, limits: Limits) -> bool:
    """Return True if a saved hunt found a failure or reached these limits."""
    return bool(result.found) or result.schedules >= limits.examples or result.seconds >= limits.seconds


def explored(scenario: type[Scenario], mutant: str | None, job: Hunt, limits: Limits) -> tuple[Hunt, Record | None]:
    """Explore until the first failure."""
    result = Hunt(job.scenario, job.mutant, job.seed, code())
    _ = calibrate(scenario).points  # calibrate outside the measured time
    began = time.process_time()

    def count(_number: int, _record: Record) -> None:
        result.schedules += 1

    def late() -> bool:
        return time.process_time() - began >= limits.seconds

    record = search(scenario, seed=job.seed, examples=limits.examples, mutant=mutant, each=count, stop=late)
    result.seconds = time.process_time() - began
    if record is not None and record.failure is not None:
        result.found = record.failure.name
    return result, record


def code() -> str:
    """Return a digest of the source files that a run depends on."""
    digest = hashlib.sha256()
    for folder in ("explore", "model", "properties", "sim"):
        for path in sorted((ROOT / folder).rglob("*.py")):
            digest.update(path.read_bytes())
    return digest.hexdigest()[:12]


# -- all of them --------------------------------------------------------------------------------------


def run_hunts(pending: Sequence[Hunt], keep: Path, limits: Limits, options: argparse.Namespace, end: float) -> None:
    """Run the pending hunts in a process pool.  Start none after the monotonic time `end`."""
    todo = iter(pending)
    running: dict[Future[Hunt], Hunt] = {}
    with ProcessPoolExecutor(options.processes) as pool, Progress(console=Console(stderr=True)) as progress:
        task = progress.add_task("hunting", total=len(pending))
        try:
            while True:
                # Submit no more than can run, so that an interruption has no queue to wait for.
                while len(running) < options.processes and time.monotonic() < end and (job := next(todo, None)) is not None:
                    shrinks = job.seed < options.shrink
                    submitted = pool.submit(hunt, file_of(keep, job), job, limits, shrinks=shrinks, again=options.shrink_again)
                    running[submitted] = job
                if not running:
                    return
                for future in wait(running, return_when=FIRST_COMPLETED).done:
                    del running[future]
                    future.result()
                    progress.advance(task)
        except KeyboardInterrupt:
            pool.shutdown(wait=False, cancel_futures=True)


def file_of(keep: Path, job: Hunt) -> Path:
    """Return the path of a hunt's result file."""
    return keep / f"{job.scenario}-{job.mutant or 'unmutated'}-{job.seed}.json"


def all_of(keep: Path) -> list[Hunt]:
    """Return all saved hunts, sorted."""
    found = [hunt for path in sorted(keep.glob("*.json")) if (hunt := load(path)) is not None]
    return sorted(found, key=lambda hunt: (hunt.scenario, hunt.mutant or "", hunt.seed))


# -- the page -----------------------------------------------------------------------------------------

HEAD = (
    "| scenario | mutant | found | schedules, median | worst | seconds, median | worst | actions, shrunk | minimal | by |",
    "| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |",
)


def row(scenario: str, mutant: str, hunts: Sequence[Hunt], minimal: int) -> str:
    """Return the table row of one mutant.  A hunt that found nothing counts with its full cost."""
    name = f"| {scenario} | `{mutant}` |"
    if not hunts:
        return f"{name} not searched yet | | | | | | {minimal} | |"
    found = [hunt for hunt in hunts if hunt.found]
    schedules, seconds = [hunt.schedules for hunt in hunts], [hunt.seconds for hunt in hunts]
    shrunk = [hunt.actions for hunt in found if hunt.shrunk]
    noisy = sum(hunt.overrides > 0 for hunt in found)
    actions = f"{statistics.median(shrunk):g} (worst {max(shrunk)}{f', {noisy} with noise' if noisy else ''})" if shrunk else ""
    by = ", ".join(sorted({hunt.found for hunt in found}))
    return (
        f"{name} {len(found)} of {len(hunts)} | {statistics.median(schedules):g} | {max(schedules):,} "
        f"| {statistics.median(seconds):.1f} | {max(seconds):.1f} | {actions} | {minimal} | {by} |"
    )


def group_hunts(scenarios: Mutants, hunts: Sequence[Hunt]) -> Iterator[tuple[str, str, list[Hunt]]]:
    """Yield each scenario's name, each of its mutants, and the hunts for that mutant."""
    for name, mutants in scenarios.items():
        for mutant in sorted(mutants):
            yield name, mutant, [hunt for hunt in hunts if (hunt.scenario, hunt.mutant) == (name, mutant)]


def format_totals(scenarios: Mutants, hunts: Sequence[Hunt]) -> Iterator[str]:
    """Yield a table with the totals of the mutants that were used for tuning and of the others, and then the missed mutants."""
    yield "| bugs | searches that found the bug | seconds, median | slowest |"
    yield "| --- | --- | --- | --- |"
    for title, is_tuned in (("not used for tuning", False), ("used for tuning", True)):
        own = [hunt for hunt in hunts if (hunt.mutant in TUNED.get(hunt.scenario, ())) == is_tuned]
        if not own:
            continue
        found = sum(bool(hunt.found) for hunt in own)
        median = statistics.median(hunt.seconds for hunt in own)
        slowest = max(own, key=lambda hunt: hunt.seconds)
        yield f"| {title} | {found} of {len(own)} | {median:.1f} | {slowest.scenario} `{slowest.mutant}`, {slowest.seconds:.0f} s |"
    missed = []
    for name, mutant, own in group_hunts(scenarios, hunts):
        if not own:
            missed.append(f"{name} `{mutant}` (not searched)")
        elif not all(hunt.found for hunt in own):
            missed.append(f"{name} `{mutant}`")
    yield ""
    yield f"Missed: {', '.join(missed) or 'none'}."


def shrinking(scenarios: Mutants, hunts: Sequence[Hunt]) -> Iterator[str]:
    """Yield the table that summarizes shrinking.  It names the failures that stayed large or noisy."""
    shrunk = [hunt for hunt in hunts if hunt.shrunk and hunt.scenario in scenarios]
    if not shrunk:
        return
    sizes: dict[tuple[str, str], list[int]] = {}
    for hunt in shrunk:
        sizes.setdefault((hunt.scenario, hunt.mutant or ""), []).append(hunt.actions)
    above = [f"{name} `{mutant}`" for (name, mutant), left in sizes.items() if statistics.median(left) > 2 * scenarios[name][mutant]]

    def named(some: Iterable[Hunt]) -> str:
        return ", ".join(f"{hunt.scenario} `{hunt.mutant}` (seed {hunt.seed})" for hunt in some) or "none"

    runs, seconds = [hunt.shrink_runs for hunt in shrunk], [hunt.shrink_seconds for hunt in shrunk]
    yield from ("| measure | result |", "| --- | --- |")
    yield f"| finds that were shrunk | {len(shrunk):,} of {sum(bool(hunt.found) for hunt in hunts):,} |"
    yield f"| finds with more than {READABLE} actions left | {named(hunt for hunt in shrunk if hunt.actions > READABLE)} |"
    yield f"| finds with noise left | {named(hunt for hunt in shrunk if hunt.overrides)} |"
    yield f"| mutants whose median is above twice the minimal trigger | {', '.join(above) or 'none'} |"
    yield f"| median cost | {statistics.median(runs):,.0f} runs, {statistics.median(seconds):.1f} s |"
    yield f"| ended by the limit of {LIMIT:g} s | {sum(each >= LIMIT for each in seconds):,} |"
    yield ""


def survivors(scenarios: Iterable[str], hunts: Sequence[Hunt]) -> Iterator[str]:
    """Yield the results of the systems without a planted bug.  Systems with the same result share a line."""
    systems: dict[str, list[str]] = {}
    for name in scenarios:
        own = [hunt for hunt in hunts if hunt.scenario == name and hunt.mutant is None]
        alarms = sorted({f"{hunt.found} (seed {hunt.seed}, schedule {hunt.schedules - 1})" for hunt in own if hunt.found})
        said = f"raised alarms: {', '.join(alarms)}" if alarms else "no alarm"
        result = f"{sum(hunt.schedules for hunt in own):,} schedules each, {said}" if own else "not explored yet"
        systems.setdefault(result, []).append(f"`{name}`")
    for result, names in systems.items():
        yield f"- {', '.join(names)}: {result}"


def page(scenarios: Mutants, hunts: Sequence[Hunt], limits: Limits, command: str) -> str:
    """Return the generated part of the page."""
    others = sum(hunt.code != code() for hunt in hunts)
    planted = [hunt for hunt in hunts if hunt.mutant is not None]
    lines = [
        HEADING,
        "",
        "The table shows how fast `killpoint explore` finds the planted bugs that `killpoint mutants` describes. Each search uses the",
        f"default generator, for at most {limits.seconds:g} CPU seconds or {limits.examples:,} schedules.",
        "",
        f"    {command}",
        "",
        "Seconds include searches that found nothing.",
        "",
        *format_totals(scenarios, planted),
        "",
        *shrinking(scenarios, planted),
        "Without a planted bug:",
        "",
        *survivors(scenarios, hunts),
        "",
    ]
    if others:
        lines += [f"{others:,} of {len(hunts):,} searches were made with other versions of the code than the present one.", ""]
    return "\n".join(lines)


def catalog() -> tuple[Mutants, dict[str, str]]:
    """Return all available mutants, and the error of each installed scenario that cannot be loaded."""
    scenarios, missing = installed()
    bundled = {name: {mutant: scenario.mutant(mutant).minimal for mutant in scenario.mutants} for name, scenario in scenarios.items()}
    guide = {name: {mutant: bug.minimal for mutant, bug in example.mutants.items()} for name, example in EXAMPLES.items()}
    return bundled | guide, missing


def main() -> int:
    """Run the pending hunts, and print the table."""
    parser = Parser(__doc__)
    parser.add_argument("--scenario", action="append", help="only of this scenario; may be given several times (default: all)")
    parser.add_argument("--seeds", type=int, default=10)
    parser.add_argument("--shrink", type=int, default=10, metavar="N", help="shrink only the failures of the first N seeds")
    parser.add_argument("--examples", type=int, default=10_000, help="maximum schedules per seed")
    parser.add_argument("--seconds", type=float, default=300.0, help="maximum CPU seconds per seed")
    parser.add_argument("--clean", type=int, default=1000, help="schedules of systems without a planted bug, per seed")
    parser.add_argument("--minutes", type=float, help="start no new search after this many minutes")
    parser.add_argument("--processes", type=int, default=2)
    parser.add_argument("--keep", type=Path, default=ROOT / ".killpoint" / "track-record", help="the folder for results")
    parser.add_argument("--shrink-again", action="store_true", help="shrink saved failures again, to measure a changed shrinker")
    parser.add_argument("--page", action="store_true", help=f"write {PAGE.relative_to(ROOT)}")
    parser.add_argument("mutants", nargs="*", help="only these (default: all, and the systems without one)")
    options = parser.parse_args()
    options.keep.mkdir(parents=True, exist_ok=True)
    scenarios, missing = catalog()
    for name, why in missing.items():
        print(f"{name} is left out: {why}", file=sys.stderr)
    limits = Limits(options.examples, options.seconds)
    end = time.monotonic() + options.minutes * 60 if options.minutes else float("inf")
    for clean in (False, True):
        allowed = Limits(options.clean, float("inf")) if clean else limits
        pending = [
            Hunt(name, mutant, seed)
            for seed in range(options.seeds)  # seeds first, so that a partial run covers every mutant
            for name, mutants in scenarios.items()
            if name in (options.scenario or scenarios)
            for mutant in ([None] if clean else sorted(mutants))
            if not options.mutants or mutant in options.mutants
        ]
        kept = {(hunt.scenario, hunt.mutant, hunt.seed): hunt for hunt in all_of(options.keep)}
        left = []
        for job in pending:
            old = kept.get((job.scenario, job.mutant, job.seed))
            shrunk = old is not None and (old.done or job.seed >= options.shrink)
            if old is None or not shrunk or not enough(old, allowed) or (options.shrink_again and old.found):
                left.append(job)
        run_hunts(left, options.keep, allowed, options, end)
    hunts = all_of(options.keep)
    chosen = f"--seeds {options.seeds} --shrink {options.shrink} --seconds {options.seconds:g} --clean {options.clean}"
    text = page(scenarios, hunts, limits, f"python -m benchmarks.search.track_record {chosen} --page")
    print(*HEAD, sep="\n")
    for name, mutant, own in group_hunts(scenarios, hunts):
        print(row(name, mutant, own, scenarios[name][mutant]))
    print(f"\n{text}")
    if options.page:
        kept_text = PAGE.read_text(encoding="utf-8").partition(f"{HEADING}\n")[0]
        write_atomically(PAGE, [(kept_text + text).encode()])
    return 1 if any(hunt.found for hunt in hunts if hunt.mutant is None) else 0


if __name__ == "__main__":
    sys.exit(main())
