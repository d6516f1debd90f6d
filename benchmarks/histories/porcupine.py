"""Compare the speed and the verdicts of Killpoint and Porcupine.

    python -m benchmarks.histories.porcupine [--limit 60] PROGRAM [CASE ...]
    python -m benchmarks.histories.porcupine PROGRAM --random 1000

PROGRAM is built from `porcupine_judge/main.go`, which has the instructions.  It reads the format of `killpoint convert --to porcupine`, so
the export is tested too.  The exit code is 1 if a verdict differs.

The first form times some of the histories of `checkers.py`.  Seconds are the CPU time of the check alone, and megabytes are the peak
of the whole process.  Porcupine runs on one core, and is stopped at 12 GB or after the limit, in CPU seconds.  The ratio is
Porcupine's time divided by Killpoint's.  It is a lower bound if Porcupine was stopped, and 0 if Killpoint reached no verdict.

The second form compares verdicts on random histories of 30 operations, with failures, timeouts and some wrong responses.
"""

import heapq
import os
import random
import statistics
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

from benchmarks.histories import checkers
from benchmarks.histories.cases import hard, objects
from benchmarks.support.command import Parser, Table, parse_count
from killpoint.properties import CasRegister, KeyValue, Operation, Outcome, Register, Specification
from killpoint.properties.history import Complete, History, Invoke, Value
from killpoint.properties.linearizability.checker import analyse
from killpoint.properties.writers import ExportError, write_as

VERDICTS = {"Ok": "valid", "Illegal": "invalid", "Unknown": "unknown"}
HARD = [name for name in hard.CASES if name.startswith(("peers/", "twenty/0", "twenty/1"))]
OBJECTS = [name for name, case in objects.CASES.items() if not case.comparisons and isinstance(case.specification, Register | KeyValue)]


def porcupine(program: str, files: Sequence[Path], limit: float) -> list[tuple[str, float, float]]:
    """Return Porcupine's verdict, seconds and megabytes for each file.  The list is shorter if Porcupine ran out of memory."""
    command = f"ulimit -v {14 << 20}; exec timeout {int(100 * limit)} {program} {limit} {' '.join(map(str, files))}"
    bounds = {**os.environ, "GOMAXPROCS": "1", "GOMEMLIMIT": "12GiB"}
    done = subprocess.run(["bash", "-c", command], capture_output=True, text=True, env=bounds, check=False)
    rows = (line.split() for line in done.stdout.splitlines())
    return [(VERDICTS[verdict], float(seconds), float(megabytes)) for verdict, seconds, megabytes in rows]


def convert_history(specification: Specification, operations: Sequence[Operation]) -> History:
    """Convert operations to a history that Porcupine accepts: keys become strings, and an initial 0 replaces None where a cas expects it."""
    store = isinstance(specification, KeyValue)
    begins = any(isinstance(one.argument, tuple) and one.function == "cas" and one.argument[0] is None for one in operations)
    points = sorted((at, end, one.id) for one in operations for at, end in ((one.invoked, 0), (one.completed, 1)) if at is not None)
    known = {one.id: one for one in operations}
    events: list[Invoke | Complete] = []
    if begins:
        events += [Invoke(0, 0.0, "999999", 1 << 40, "write", 0), Complete(1, 0.0, "999999", 1 << 40, Outcome.OK)]
    free: list[int] = []
    places: dict[int, int] = {}
    for _at, end, number in points:
        one, index = known[number], len(events)
        if end:
            heapq.heappush(free, places[number])
            result = 0 if begins and one.function == "read" and one.result is None else one.result
            events.append(Complete(index, 0.0, str(places[number]), number, one.outcome, result))
            continue
        places[number] = heapq.heappop(free) if free else len(set(places.values()))
        events.append(Invoke(index, 0.0, str(places[number]), number, one.function, _argument(one, store, begins)))
    return History(events)


def _argument(one: Operation, store: bool, begins: bool) -> Value:
    argument = one.argument
    if store:
        return (str(argument[0]), argument[1]) if isinstance(argument, tuple) else str(argument)
    if begins and isinstance(argument, tuple):
        return tuple(0 if value is None else value for value in argument)
    return argument


def _format_time(verdict: str, seconds: float) -> str:
    return f"unknown, {seconds:.0f}" if verdict == "unknown" else f"{seconds:.3g}"


def compare_speed(program: str, names: Sequence[str], limit: int) -> int:
    """Print the table of timings, and return the number of differing verdicts."""
    table = Table("history", "Porcupine s", "its MB", "Killpoint s", "ratio")
    ratios = []
    different = stopped = 0
    for name in names:
        case = checkers.CASES[name]
        ours = checkers.measure(name, case.size, fast=False)
        with tempfile.TemporaryDirectory() as folder:
            path = Path(folder) / "history"
            write_as(convert_history(case.specification, case.generate(case.size)), path, "porcupine")
            theirs = porcupine(program, [path], limit)
        if not theirs:
            table.add_row(name, "out of memory", "", f"{ours.seconds:.3g}", "")
            continue
        verdict, seconds, megabytes = theirs[0]
        stopped += verdict == "unknown"
        different += {verdict, ours.status} == {"valid", "invalid"}
        ratio = 0.0 if ours.status == "unknown" else seconds / ours.seconds
        ratios.append(ratio)
        bound = "over " if ratio and verdict == "unknown" else ""
        cells = _format_time(verdict, seconds), f"{megabytes:,.0f}", _format_time(ours.status, ours.seconds)
        table.add_row(name, *cells, f"{bound}{ratio:,.1f}")
    if ratios:
        print(f"\nhistories: {len(ratios)}, Porcupine stopped: {stopped}, verdicts that differ: {different}")
        print(f"smallest ratio: {min(ratios):,.1f}, median: {statistics.median(ratios):,.1f}")
    return different


def generate_events(source: random.Random, kind: str) -> Iterator[Invoke | Complete]:
    """Yield the events of a small random history in which some reads return wrong values."""
    held: dict[Value, Value] = {"x": "", "y": "", None: None}
    open_calls: dict[str, tuple[int, str, Value, Value]] = {}
    names = [f"{number}" for number in range(4)]
    index = number = 0
    while number < 30 or open_calls:
        name = source.choice(names)
        if name not in open_calls:
            if number == 30 or source.random() < 0.3:
                number = min(30, number + 1)
                continue
            function, argument = _call(source, kind)
            open_calls[name] = (number, function, argument, _answer(function, argument, held))
            yield Invoke(index, 0.0, name, number, function, argument)
            number += 1
        elif source.random() < 0.5:
            begun, function, argument, result = open_calls.pop(name)
            reads = function in ("read", "get")
            if reads and source.random() < 0.1:
                result = source.choice(["", "a", "ab"]) if kind == "store" else source.choice([None, 1, 2])
            outcome = source.choice([Outcome.OK] * 10 + [Outcome.INFO]) if function != "cas" or result else Outcome.FAIL
            yield Complete(index, 0.0, name, begun, outcome, result if reads and outcome is Outcome.OK else None)
            if outcome is Outcome.INFO:
                names[names.index(name)] = f"{name}{number}"
        else:
            continue
        index += 1


def _call(source: random.Random, kind: str) -> tuple[str, Value]:
    if kind == "store":
        key, function = source.choice("xy"), source.choice(["get", "put", "append"])
        return function, key if function == "get" else (key, source.choice("ab"))
    function = source.choice(["read", "write", "cas"] if kind == "cas" else ["read", "write"])
    value = source.randrange(1, 4)
    return function, {"read": None, "write": value, "cas": (source.randrange(1, 4), value)}[function]


def _answer(function: str, argument: Value, held: dict[Value, Value]) -> Value:
    """Apply a call to the state `held`, and return its result."""
    if function in ("read", "get"):
        return held[argument]
    if function == "write":
        held[None] = argument
        return None
    assert isinstance(argument, tuple)
    first, second = argument
    if function == "cas":
        replaces = held[None] == first
        held[None] = second if replaces else held[None]
        return replaces
    held[first] = second if function == "put" else f"{held[first]}{second}"
    return None


def compare_verdicts(program: str, count: int) -> int:
    """Print the verdicts on random histories, and return the number of disagreements."""
    specifications = {"register": Register(), "cas": CasRegister(failed_cas_observes=True), "store": KeyValue()}
    tally: Counter[str] = Counter()
    for kind, specification in specifications.items():
        verdicts: list[str] = []
        with tempfile.TemporaryDirectory() as folder:
            for seed in range(count):
                history = History(generate_events(random.Random(f"{kind} {seed}"), kind))
                try:
                    write_as(history, Path(folder) / str(len(verdicts)), "porcupine")
                except ExportError:
                    tally[f"{kind}: nothing to judge"] += 1
                    continue
                verdicts.append(analyse(specification, history.operations, None).status.value)
            theirs = porcupine(program, [Path(folder) / str(place) for place in range(len(verdicts))], 10.0)
        for one, (other, _seconds, _megabytes) in zip(verdicts, theirs, strict=True):
            tally[f"{kind}: both {one}" if one == other else f"{kind}: Porcupine undecided" if other == "unknown" else "differ"] += 1
    for line, number in sorted(tally.items()):
        print(f"{line}: {number}")
    return tally["differ"]


def main() -> int:
    """Run the comparison.  Return 1 if a verdict differs."""
    parser = Parser(__doc__)
    parser.add_argument("program", type=Path, metavar="PROGRAM")
    parser.add_cases(HARD + OBJECTS)
    parser.add_argument("--limit", type=parse_count, default=60, metavar="SECONDS", help="for Porcupine (default: %(default)s)")
    parser.add_argument("--random", type=parse_count, metavar="N", help="instead of the cases, compare N random histories of each kind")
    options = parser.parse_args()
    if not options.program.is_file():
        parser.error(f"{options.program} is not a file; build it from porcupine_judge/main.go")
    program = str(options.program.resolve())
    if options.random:
        return int(compare_verdicts(program, options.random) > 0)
    return int(compare_speed(program, options.cases, options.limit) > 0)


if __name__ == "__main__":
    sys.exit(main())
