"""Check that a scenario's runs depend only on their schedules.

All hosts share one interpreter.  So module globals and caches survive kills, are shared between hosts, and leak into the next run.  The
order of a set of strings depends on the hash seed.  Addresses, clocks and entropy differ between processes.  None of this shows while one
process always runs the schedules in the same order.

The check therefore runs the schedules in two fresh processes with different hash seeds.  The second process runs them in reverse order,
with a shuffled heap and more frequent garbage collection.  All digests must match.  FoundationDB and turmoil also rerun a seed; Killpoint
additionally varies order, addresses and hash seeds.  If the scenario pins a hash seed, both processes use that one.

If a digest differs, further processes rerun that schedule and change one factor at a time to find the cause.  Their traces show the first
event that differs.  Cost: two runs per schedule, in parallel.
"""

from __future__ import annotations

import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from subprocess import DEVNULL

import msgspec

from ...sim import codec
from ..calibration import InjectionPoint
from ..campaign.coverage import make_empty_tally
from ..catalog import find_scenario, with_faults
from ..generate import calibrate, generate
from ..nemeses.default import is_directed
from ..support.workers import Worker, WorkerDiedError, WorkerError, messages
from .confirm import foreign_environment, fresh_environment
from .job import Event, Request, ScheduleResult, run_schedules

__all__ = ["DeterminismReport", "DeterminismWorkerError", "Divergence", "check_determinism"]

HASH_SEEDS = (1, 2)
"""The values of `PYTHONHASHSEED` for the two processes, unless the scenario pins one."""

ENOUGH = 3
"""The comparison stops after this many differing digests."""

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

    def request(self, numbers: Sequence[int], *, unlike: bool = False, traced: int | None = None, stack_at: int | None = None) -> Request:
        return Request(
            self.scenario,
            self.seed,
            tuple(numbers),
            self.mutant,
            unlike,
            traced,
            self.census,
            self.faults,
            stack_at,
            self.traced_schedule,
            self.saved,
        )

    def last_answer(self, how: _Conditions, *, stack_at: int | None = None) -> ScheduleResult:
        """Run schedules in a fresh process, and return the traced result of the last one."""
        request = self.request(how.numbers, unlike=how.unlike, traced=how.numbers[-1], stack_at=stack_at)
        with _start_worker(request, how.hash_seed, self.python if how.foreign else None) as worker:
            results: list[ScheduleResult] = [result for _, result in messages([worker])]
        return results[-1]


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
        each: Called after each run with the total number of runs of both processes.
        stop: Called several times a second.  The check ends early if it returns True.

    Raises:
        UnknownScenarioError: There is no such scenario.
        DeterminismWorkerError: A worker process failed.
    """
    numbers = tuple(range(first, first + schedules))
    kind = with_faults(find_scenario(scenario), faults)
    pinned = kind.mutant(mutant).hash_seed
    seeds = HASH_SEEDS if pinned is None else (pinned, pinned)
    census = () if saved else calibrate(kind).points
    parameters = _CheckParameters(scenario, seed, mutant, numbers, census, faults, python, seeds, saved=str(saved or ""))
    answers: tuple[dict[int, ScheduleResult], dict[int, ScheduleResult]] = ({}, {})
    differing: list[int] = []
    backwards = parameters.numbers[::-1]
    with (
        _start_worker(parameters.request(parameters.numbers), seeds[0]) as one,
        _start_worker(parameters.request(backwards, unlike=True), seeds[1], python) as other,
    ):
        for worker, answer in messages((one, other), stop):
            side = (one, other).index(worker)
            answers[side][answer.number] = answer
            each(len(answers[0]) + len(answers[1]))
            there = answers[1 - side].get(answer.number)
            if there is not None and there.digest != answer.digest:
                differing.append(answer.number)
                if len(differing) == ENOUGH:
                    break
    compared = len(answers[0].keys() & answers[1].keys())
    struck = Counter(kind for answer in answers[0].values() for kind in answer.struck)
    crossed = Counter(name for answer in answers[0].values() for name in answer.crossed)
    number = min(differing, key=differing.index, default=None)
    divergence = None
    if number is not None:
        left, right = answers[0][number], answers[1][number]
        # The director reacts to a difference, so only replays of one schedule can locate it.
        if saved is None and is_directed(kind, number):
            parameters = msgspec.structs.replace(parameters, traced_schedule=codec.encode(generate(kind, seed, number, mutant=mutant)))
        try:
            divergence = _diagnose(parameters, left, right)
        except DeterminismWorkerError:
            if not stop():
                raise
            divergence = Divergence(number, (left.digest, right.digest), "a cause that was not found before the interruption")
    covered = dict(sorted(struck.items())), dict(sorted(crossed.items()))
    never = tuple(name for name in make_empty_tally(kind).struck if name not in struck)
    never += tuple(name for name in kind.killpoints if name not in crossed)
    return DeterminismReport(compared, tuple(sorted(differing)), divergence, *covered, never, pinned)


# -- diagnosing a difference ---------------------------------------------------------------------------


_SCHEDULES = "the schedules themselves: the scenario's operations generate different calls in each process"
_WORLD = "the outside world: it differs even under identical conditions; look for a clock, unseeded randomness or an address"
_HASHES = "the hash seed: look for iteration over a set of strings, or a call of hash()"
_INTERPRETER = "the interpreter: the other version of Python or of a library behaves differently"
_MEMORY = "memory: look for id(), the order of addresses, or the timing of garbage collection"
_EARLIER = "the runs before it in the same process: something outlives a run"
_GARBAGE = "the runs before it in the same process, or what their garbage does when it is collected: something outlives a run"

_SORT_STRINGS = "Sort the set, or set `hash_seed = 0` in the scenario if the set is in a library."
_MOVE_STATE = "Create that state inside the host's program, or run the program through killpoint.app."
_DEFINE_REPR = "The event contains a default repr, which shows an address.  Define __repr__ for that class, or send a name instead."
_REPLACE_ID = "If the event contains a result of id(), use a counter instead, or name the module in the scenario's `repeatable_ids`."
_SEED_GENERATOR = "this generator was seeded or used before the run.  Create it in the host's program, or use the functions of `random`."
_ORDER_OBJECTS = (
    "A set of objects follows their addresses if their class was defined outside the host.  Use a list, define __hash__, or run the "
    "program through killpoint.app, with the class's package in `reload`."
)


def _diagnose(parameters: _CheckParameters, left: ScheduleResult, right: ScheduleResult) -> Divergence:
    """Find the cause of a difference by changing one factor at a time until the runs differ."""
    number = left.number
    digests = (left.digest, right.digest)
    if left.schedule != right.schedule and not parameters.traced_schedule:
        return Divergence(number, digests, _SCHEDULES)
    one, other = parameters.hash_seeds
    reference = _Conditions((number,), one)
    alone = parameters.last_answer(reference)
    before = _up_to(parameters.numbers, number)
    after = _up_to(parameters.numbers[::-1], number)
    circumstances = [
        (_WORLD, reference),
        # Test memory first: a new hash seed also moves objects, but shuffling the heap does not change string hashes.
        (_MEMORY, _Conditions((number,), one, unlike=True)),
        *([(_HASHES, _Conditions((number,), other))] if other != one else []),
        (_EARLIER, _Conditions(before, one)),
        (_GARBAGE, _Conditions(after, other, unlike=True)),
    ]
    if parameters.python is not None:
        circumstances.insert(1, (_INTERPRETER, _Conditions((number,), one, foreign=True)))
    for cause, how in circumstances:
        answer = parameters.last_answer(how)
        if answer.digest != alone.digest:
            return _with_stacks(parameters, _compare_traces(number, digests, cause, alone, answer), reference, how)
    if left.schedule != right.schedule:
        return Divergence(number, digests, _SCHEDULES)
    return Divergence(
        number, digests, f"something that did not happen again: it differed once, and in {len(circumstances)} more processes it did not"
    )


def _with_stacks(parameters: _CheckParameters, found: Divergence, reference: _Conditions, how: _Conditions) -> Divergence:
    """Repeat both runs to capture the stacks of the first differing events.  A stack is omitted if its event does not recur."""
    if found.left is None and found.right is None:
        return found
    stacks = []
    for circumstances, event in ((reference, found.left), (how, found.right)):
        stacks.append(() if event is None else _capture_stack(parameters, circumstances, event))
    return msgspec.structs.replace(found, left_stack=stacks[0], right_stack=stacks[1])


def _capture_stack(parameters: _CheckParameters, how: _Conditions, event: Event) -> tuple[str, ...]:
    answer = parameters.last_answer(how, stack_at=event.place)
    recurs = any((each.place, each.kind) == (event.place, event.kind) for each in answer.events)
    return answer.stack if recurs else ()


def _up_to(numbers: Sequence[int], last: int) -> tuple[int, ...]:
    return tuple(numbers[: numbers.index(last) + 1])


def _compare_traces(number: int, digests: tuple[str, str], cause: str, left: ScheduleResult, right: ScheduleResult) -> Divergence:
    """Return a `Divergence` that describes the first difference between two traces."""
    place = 0
    for one, other in zip(left.events, right.events, strict=False):
        if (one.time, one.kind, one.host, one.detail) != (other.time, other.kind, other.host, other.detail):  # log lines shift the indices
            break
        place += 1
    leaked = right.leaked if len(right.leaked) >= len(left.leaked) else left.leaked
    return Divergence(
        number,
        digests,
        cause,
        left.events[max(place - CONTEXT, 0) : place],
        left.events[place] if place < len(left.events) else None,
        right.events[place] if place < len(right.events) else None,
        leaked,
        remedies=_suggest_remedies(cause, left, place),
    )


def _suggest_remedies(cause: str, result: ScheduleResult, place: int) -> tuple[str, ...]:
    """Return advice for a cause.  `place` is the position of the first differing event among the events of `result`."""
    if cause == _HASHES:
        return (_SORT_STRINGS,)
    if cause in (_EARLIER, _GARBAGE):
        return (_MOVE_STATE,)
    if cause not in (_WORLD, _MEMORY):
        return ()
    if any(" at 0x" in event.detail for event in result.events[place : place + 1]):
        return (_DEFINE_REPR,)
    remedies = [f"{name}: {_SEED_GENERATOR}" for name in result.generators]
    return (*remedies, _REPLACE_ID, _ORDER_OBJECTS)
