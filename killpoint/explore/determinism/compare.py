"""Check that a scenario's runs depend only on their schedules.

All hosts share one interpreter.  So module globals and caches survive kills, are shared between hosts, and leak into the next run.  The
order of a set of strings depends on the hash seed.  Addresses, clocks and entropy differ between processes.  None of this shows while one
process always runs the schedules in the same order.

The check therefore runs the schedules in two fresh processes with different hash seeds.  The second process runs them in reverse order,
with a shuffled heap and more frequent garbage collection.  All digests must match.  FoundationDB and turmoil also rerun a seed; Killpoint
additionally varies order, addresses and hash seeds.  If the scenario or the saved file has a hash seed, both processes use that one.

In reverse order, the first comparison comes only after half of the runs.  So a **quick round** goes first: two more processes trace a few
schedules in the same order, without calibration, and the second runs its first schedule twice.  Most differences show in its first run.

The check stops at the first difference.  Further processes then rerun that schedule and change one factor at a time to find the cause.
Cost: two runs per schedule, in parallel, and at most 17 for the quick round.
"""

import re
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import islice, product
from pathlib import Path
from subprocess import DEVNULL
from typing import NamedTuple

import msgspec

from ...sim import codec
from ..calibration import InjectionPoint
from ..campaign.coverage import make_empty_tally
from ..catalog import find_scenario, with_faults
from ..generate import calibrate, generate
from ..inspection.import_values import describe_differences, find_differences
from ..nemeses.default import is_directed
from ..support.hash_seeds import read_hash_seed
from ..support.workers import Worker, WorkerDiedError, WorkerError, messages
from .confirm import foreign_environment, fresh_environment
from .job import Event, Request, ScheduleResult, run_schedules

__all__ = ["DeterminismReport", "DeterminismWorkerError", "Divergence", "check_determinism", "find_divergence"]

HASH_SEEDS = (1, 2)
"""The values of `PYTHONHASHSEED` for the two processes, unless the scenario pins one."""


_QUICK = 8
"""The quick round has one in this many schedules, and at most this many."""

CONTEXT = 3
"""The number of matching events to show before the first difference."""


class DeterminismWorkerError(RuntimeError):
    """A worker process failed.  The message is its exception, or else the last line of its standard error."""


class Divergence(msgspec.Struct, frozen=True):
    """A schedule that produced two different runs.

    Attributes:
        number: The number of the schedule.
        digests: The digests of the two runs.
        cause: A description of the factor that the run depends on.
        before: The last events that matched.
        left: The first differing event of one run, or None if that run had ended.
        right: The same for the other run.
        leaked: The module attributes that have changed since before the first run.
        left_stack: The lines of the user's code that produced `left`, outermost first.
        right_stack: The same for `right`.
        remedies: The likely sources of the difference, each with the change that removes it.
        imported: The variables that have different values after their import, each with its line, the likeliest cause first.
    """

    number: int
    digests: tuple[str, str]
    cause: str
    before: tuple[Event, ...] = ()
    left: Event | None = None
    right: Event | None = None
    leaked: tuple[str, ...] = ()
    left_stack: tuple[str, ...] = ()
    right_stack: tuple[str, ...] = ()
    remedies: tuple[str, ...] = ()
    imported: tuple[str, ...] = ()


class DeterminismReport(msgspec.Struct, frozen=True):
    """The result of a determinism check.

    Attributes:
        compared: The number of schedules that both processes ran.
        differing: The numbers of the schedules whose digests differ.
        divergence: The diagnosis of the first difference that was found.
        struck: The number of schedules in which each fault kind was injected.
        crossed: The number of schedules that reached each injection point.
        never: The fault kinds and kill points that no schedule covered.
        hash_seed: The hash seed of both processes, if the scenario pins one.
    """

    compared: int
    differing: tuple[int, ...] = ()
    divergence: Divergence | None = None
    struck: Mapping[str, int] = {}
    crossed: Mapping[str, int] = {}
    never: tuple[str, ...] = ()
    hash_seed: int | None = None


@contextmanager
def _start_worker(request: Request, hash_seed: int, python: Path | None = None) -> Iterator[Worker]:
    """Handle a request in a fresh process, whose output is hidden.  Convert its errors to `DeterminismWorkerError`."""
    environment = fresh_environment(hash_seed) if python is None else foreign_environment(hash_seed)
    interpreter = str(python or sys.executable)
    with tempfile.TemporaryFile("w+", encoding="utf-8", errors="replace") as stderr:
        try:
            worker = Worker.spawn(partial(run_schedules, request), python=interpreter, env=environment, stdout=DEVNULL, stderr=stderr)
        except OSError as error:
            raise DeterminismWorkerError(f"{interpreter} cannot be started: {error.strerror}") from None
        with worker:
            try:
                yield worker
            except WorkerDiedError as error:
                if error.worker is not worker:
                    raise
                stderr.seek(0)
                last_line = stderr.read().strip().rpartition("\n")[2]
                raise DeterminismWorkerError(last_line or f"a process {error} and no error message") from None
            except WorkerError as error:
                raise DeterminismWorkerError(str(error)) from None


class _Conditions(msgspec.Struct, frozen=True):
    """The conditions of a diagnostic run.  `numbers` are the schedules to run, `unlike` shuffles the heap, and `foreign` uses the other
    interpreter.
    """

    numbers: tuple[int, ...]
    hash_seed: int
    unlike: bool = False
    foreign: bool = False


class _CheckParameters(msgspec.Struct, frozen=True):
    """The parameters that all worker requests of one determinism check share."""

    scenario: str
    seed: int
    mutant: str | None
    numbers: tuple[int, ...]
    census: tuple[InjectionPoint, ...]
    faults: str | None
    python: Path | None
    hash_seeds: tuple[int, int]
    traced_schedule: str = ""
    saved: str = ""

    def request(self, numbers: Sequence[int], *, unlike: bool = False, traced: int | None = None, traces_all: bool = False) -> Request:
        return Request(
            self.scenario,
            self.seed,
            tuple(numbers),
            self.mutant,
            unlike,
            traced,
            self.census,
            self.faults,
            traced_schedule=self.traced_schedule,
            saved=self.saved,
            traces_all=traces_all,
        )

    def last_answer(self, how: _Conditions, stop: Callable[[], bool]) -> ScheduleResult:
        """Run schedules in a fresh process, and return the traced result of the last one."""
        request = self.request(how.numbers, unlike=how.unlike, traced=how.numbers[-1])
        with _start_worker(request, how.hash_seed, self.python if how.foreign else None) as worker:
            results: list[ScheduleResult] = [result for _, result in messages([worker], stop)]
        if len(results) < len(how.numbers):
            raise DeterminismWorkerError("it was interrupted")
        return results[-1]


class _Round(NamedTuple):
    """The results of two processes, in the order of their runs.  If a pair `differs`, each list ends with its half of that pair."""

    left: list[ScheduleResult]
    right: list[ScheduleResult]
    compared: int
    differs: bool


def _compare(parameters: _CheckParameters, *, is_quick: bool, each: Callable[[int], None], stop: Callable[[], bool]) -> _Round:
    """Run the schedules in two processes until a digest differs."""
    numbers, seeds = parameters.numbers, parameters.hash_seeds
    others = (numbers[0], *numbers) if is_quick else numbers[::-1]
    results: tuple[list[ScheduleResult], list[ScheduleResult]] = ([], [])
    places: tuple[dict[int, list[int]], dict[int, list[int]]] = ({}, {})
    with (
        _start_worker(parameters.request(numbers, traces_all=is_quick), seeds[0]) as one,
        _start_worker(parameters.request(others, unlike=True, traces_all=is_quick), seeds[1], parameters.python) as other,
    ):
        for worker, result in messages((one, other), stop):
            side = (one, other).index(worker)
            places[side].setdefault(result.number, []).append(len(results[side]))
            results[side].append(result)
            each(len(results[0]) + len(results[1]))
            for left, right in product(places[0].get(result.number, ()), places[1].get(result.number, ())):
                if results[0][left].digest != results[1][right].digest:
                    return _Round(results[0][: left + 1], results[1][: right + 1], len(places[0].keys() & places[1].keys()), differs=True)
    return _Round(*results, len(places[0].keys() & places[1].keys()), differs=False)


def check_determinism(
    scenario: str,
    *,
    schedules: int,
    first: int = 0,
    seed: int = 0,
    mutant: str | None = None,
    faults: str | None = None,
    python: Path | None = None,
    saved: Path | None = None,
    each: Callable[[int], None] = lambda _runs: None,
    stop: Callable[[], bool] = lambda: False,
    on_step: Callable[[str], None] = lambda _step: None,
    on_difference: Callable[[Divergence], None] = lambda _found: None,
) -> DeterminismReport:
    """Compare the digests of schedules `first` to `first + schedules - 1` in two fresh processes.

    Args:
        scenario: A scenario reference (see `explore/catalog.py`).
        schedules: The number of schedules to compare.
        first: The number of the first schedule.
        seed: The campaign's seed.
        mutant: The name of a planted bug.
        faults: Fault kinds to use instead of the scenario's, separated by commas.
        python: Another interpreter for the second process.  It needs Killpoint and the scenario's dependencies.
        saved: A schedule file to run in place of each drawn schedule.
        each: Called after each run of the full round with the total number of runs of both processes.
        stop: Called several times a second.  The check ends early if it returns True.
        on_step: Called with a description of each step when it begins.
        on_difference: Called with the first difference as soon as it is found, before its cause is known.

    Raises:
        UnknownScenarioError: There is no such scenario.
        DeterminismWorkerError: A worker process failed.
    """
    numbers = tuple(range(first, first + schedules))
    kind = with_faults(find_scenario(scenario), faults)
    pinned = kind.mutant(mutant).hash_seed
    if pinned is None and saved is not None:
        pinned = read_hash_seed(saved)
    seeds = HASH_SEEDS if pinned is None else (pinned, pinned)
    undirected = (number for number in numbers if saved or not is_directed(kind, number))  # the director needs calibration
    quick = tuple(islice(undirected, min(_QUICK, max(schedules // _QUICK, 1))))
    parameters = _CheckParameters(scenario, seed, mutant, quick, (), faults, python, seeds, saved=str(saved or ""))
    last = _Round([], [], 0, differs=False)
    if quick:
        describe = f"a quick round, {{}} of {2 * len(quick) + 1} runs".format
        on_step(describe(0))
        last = _compare(parameters, is_quick=True, each=lambda runs: on_step(describe(runs)), stop=stop)
    if not last.differs and not stop():
        on_step("measuring the scenario")
        parameters = msgspec.structs.replace(parameters, numbers=numbers, census=() if saved else calibrate(kind).points)
        on_step("two processes, the second backwards")
        last = _compare(parameters, is_quick=False, each=each, stop=stop)
    divergence = None
    if last.differs:
        divergence = _compare_traces(_UNKNOWN, last.left[-1], last.right[-1])
        on_difference(divergence)
        # The director reacts to a difference, so only replays of one schedule can locate it.
        if saved is None and is_directed(kind, divergence.number):
            schedule = generate(kind, seed, divergence.number, mutant=mutant)
            parameters = msgspec.structs.replace(parameters, traced_schedule=codec.encode(schedule))
        try:
            divergence = msgspec.structs.replace(_diagnose(parameters, last, on_step, stop), digests=divergence.digests)
        except DeterminismWorkerError:
            if not stop():
                raise
    struck = Counter(kind for answer in last.left for kind in answer.struck)
    crossed = Counter(name for answer in last.left for name in answer.crossed)
    differing = () if divergence is None else (divergence.number,)
    covered = dict(sorted(struck.items())), dict(sorted(crossed.items()))
    never = tuple(name for name in make_empty_tally(kind).struck if name not in struck)
    never += tuple(name for name in kind.killpoints if name not in crossed)
    return DeterminismReport(last.compared, differing, divergence, *covered, never, pinned)


def find_divergence(scenario: str, saved: Path, stop: Callable[[], bool]) -> Divergence | None:
    """Run the quick round on a saved schedule.  Return None if its runs are equal, or could not be compared before a stop."""
    seed = read_hash_seed(saved)
    parameters = _CheckParameters(scenario, 0, None, (0,), (), None, None, HASH_SEEDS if seed is None else (seed, seed), saved=str(saved))
    found = None
    with suppress(DeterminismWorkerError):
        last = _compare(parameters, is_quick=True, each=lambda _runs: None, stop=stop)
        if last.differs:
            found = _compare_traces(_UNKNOWN, last.left[-1], last.right[-1])
            found = _diagnose(parameters, last, lambda _step: None, stop)
    return found


# -- diagnosing a difference ---------------------------------------------------------------------------


_UNKNOWN = "a cause that was not found before the interruption"
_SCHEDULES = "the schedules themselves: the scenario's operations generate different calls in each process"
_WORLD = "the outside world: it differs even under identical conditions; look for a clock, unseeded randomness or an address"
_PROCESSES = "the outside world: the first difference comes from the processes of {}"
_HASHES = "the hash seed: look for iteration over a set of strings, or a call of hash()"
_INTERPRETER = "the interpreter: the other version of Python or of a library behaves differently"
_MEMORY = "memory: look for id(), the order of addresses, or the timing of garbage collection"
_EARLIER = "the runs before it in the same process: something outlives a run"
_GARBAGE = "the runs before it in the same process, or what their garbage does when it is collected: something outlives a run"

_ADDRESS = re.compile(r"\b(\d{14,15}|(0x)?[57f][0-9a-f]{11})\b")
"""An address of a 64-bit process, in decimal or hexadecimal digits."""

_ID_CALLERS = 3
"""The most callers of `id` that a remedy names."""

_SORT_STRINGS = "Sort the set, or set `hash_seed = 0` in the scenario if the set is in a library."
_MOVE_STATE = "Create that state inside the host's program, or run the program through killpoint.app."
_MOVE_VALUE = (
    "An import outside a host gets the real clock and entropy.  Use a fixed value, create it inside the host's program, or run the "
    "program through killpoint.app, with the variable's package in `reload`."
)
_DEFINE_REPR = "The event contains a default repr, which shows an address.  Define __repr__ for that class, or send a name instead."
_REPLACE_ID = "If the event contains a result of id(), use a counter instead, or name the module in the scenario's `repeatable_ids`."
_SEED_GENERATOR = "this generator was seeded or used before the run.  Create it in the host's program, or use the functions of `random`."
_ORDER_OBJECTS = (
    "A set of objects follows their addresses if their class was defined outside the host.  Use a list, define __hash__, or run the "
    "program through killpoint.app, with the class's package in `reload`."
)


def _diagnose(parameters: _CheckParameters, last: _Round, on_step: Callable[[str], None], stop: Callable[[], bool]) -> Divergence:
    """Find the cause of a round's difference by changing one factor at a time until the runs differ."""
    left, right = last.left[-1], last.right[-1]
    number, digests = left.number, (left.digest, right.digest)
    if left.schedule != right.schedule and not parameters.traced_schedule:
        return Divergence(number, digests, _SCHEDULES)
    before, after = (tuple(result.number for result in results) for results in (last.left, last.right))
    one, other = parameters.hash_seeds
    circumstances = [
        (_WORLD, _Conditions((number,), one)),
        # Test memory first: a new hash seed also moves objects, but shuffling the heap does not change string hashes.
        (_MEMORY, _Conditions((number,), one, unlike=True)),
        *([(_HASHES, _Conditions((number,), other))] if other != one else []),
        *([(_EARLIER, _Conditions(before, one))] if len(before) > 1 else []),
        (_GARBAGE, _Conditions(after, other, unlike=True)),
    ]
    if parameters.python is not None:
        circumstances.insert(1, (_INTERPRETER, _Conditions((number,), one, foreign=True)))
    if after == (number, number):  # both processes agree on its first run
        return _compare_traces(_EARLIER if right.leaked else _GARBAGE, last.right[0], right)
    alone = left
    if len(before) > 1 or not left.events:
        on_step(f"tracing schedule {number}")
        alone = parameters.last_answer(_Conditions((number,), one), stop)
    innocent: set[str] = set()
    for step, (cause, how) in enumerate(circumstances, 1):
        on_step(f"looking for the cause, test {step} of at most {len(circumstances)}")
        answer = parameters.last_answer(how, stop)
        if answer.digest != alone.digest:
            # A run that differs only now and then would be blamed on whichever factor was being tested.
            if cause not in (_WORLD, _MEMORY) and parameters.last_answer(how, stop).digest != answer.digest:
                return _compare_traces(_WORLD, alone, answer, innocent)
            return _compare_traces(cause, alone, answer, innocent)
        innocent.update(find_differences(alone.values, answer.values))
    if left.schedule != right.schedule:
        return Divergence(number, digests, _SCHEDULES)
    cause = f"something that did not happen again: it differed once, and in {len(circumstances)} more processes it did not"
    return _compare_traces(cause, left, right, innocent)


def _compare_traces(cause: str, left: ScheduleResult, right: ScheduleResult, innocent: Collection[str] = ()) -> Divergence:
    """Describe the first difference between two runs.  The variables in `innocent` have differed between equal runs."""
    place = 0
    for one, other in zip(left.events, right.events, strict=False):
        if (one.time, one.kind, one.host, one.detail) != (other.time, other.kind, other.host, other.detail):  # log lines shift the indices
            break
        place += 1
    events = [result.events[place] if place < len(result.events) else None for result in (left, right)]
    stacks = [() if event is None else result.stacks.get(event.place, ()) for result, event in zip((left, right), events, strict=True)]
    details = [event.detail if event else "" for event in events]
    imported, is_likely = describe_differences(left.values, right.values, details, stacks[0], innocent)
    origin = next((event.host for event in events if event is not None), "")
    # A process host has its own heap, which is not shuffled, and it need not run Python.
    if origin in left.process_hosts and cause in (_WORLD, _MEMORY) and not is_likely:
        cause = _PROCESSES.format(origin)
    leaked = max(right.leaked, left.leaked, key=len)
    remedies = _suggest_remedies(cause, details, left.generators, blames_import=is_likely, has_leaked=bool(leaked))
    if cause in (_WORLD, _MEMORY, _GARBAGE) and (setting := _suggest_repeatable_ids(left, events[0])):
        remedies = (*(remedy for remedy in remedies if remedy != _REPLACE_ID), setting)
    return Divergence(
        left.number,
        (left.digest, right.digest),
        cause,
        left.events[max(place - CONTEXT, 0) : place],
        events[0],
        events[1],
        leaked,
        stacks[0],
        stacks[1],
        remedies,
        imported,
    )


def _suggest_repeatable_ids(result: ScheduleResult, event: Event | None) -> str:
    """Return the setting for the latest functions that began to call `id` before `event`, or "" if there are none."""
    callers = [name for name, place in result.id_callers.items() if event is None or place <= event.place]
    if not callers:
        return ""
    latest = callers[-_ID_CALLERS:]
    return f"If the event contains a result of id(), use a counter instead, or add {latest} to the scenario's `repeatable_ids`."


def _suggest_remedies(
    cause: str, details: Sequence[str], generators: Sequence[str], *, blames_import: bool, has_leaked: bool
) -> tuple[str, ...]:
    """Return the advice that the cause or the `details` of the two differing events support."""
    if cause == _HASHES:
        return (_SORT_STRINGS,)
    if cause in (_EARLIER, _GARBAGE) and has_leaked:
        return (_MOVE_STATE,)
    if cause not in (_WORLD, _MEMORY):
        return ()
    one, other = (_ADDRESS.findall(detail) for detail in details)
    if one and other and one != other:
        return (_DEFINE_REPR,) if " at 0x" in details[0] else (_REPLACE_ID,)
    if cause == _MEMORY:
        return _REPLACE_ID, _ORDER_OBJECTS
    remedies = [f"{name}: {_SEED_GENERATOR}" for name in generators]
    if blames_import:
        remedies.append(_MOVE_VALUE)
    return tuple(remedies)
