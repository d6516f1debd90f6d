"""Measure the time and memory needed to read histories in each format.

    python -m benchmarks.histories.readers [--lines N] [CASE ...]

Each history is generated from a seed, and has ten clients and N events (default 200,000), two per operation.  Each read runs in its own
process.  Seconds are the median CPU time of three reads, including building the operations.  Memory is the peak of the process.
"""

import bz2
import gzip
import json
import lzma
import random
import statistics
import tempfile
from collections.abc import Callable, Iterator
from compression import zstd
from pathlib import Path

from benchmarks.support.command import Parser, Table
from benchmarks.support.processes import call_in_new_process, read_peak_megabytes
from benchmarks.support.timing import measure_cpu
from killpoint.properties.readers import read_history

LINES = 200_000
REPEATS = 3

Row = tuple[int, int, str, int, str, int | None]
"""One event: its index, time, type, process, function and value."""


def rows(lines: int) -> Iterator[Row]:
    """Yield the events of reads and writes by ten clients."""
    source = random.Random("readers")
    open_calls: dict[int, tuple[str, int | None]] = {}
    state, fresh, now, begun = None, 0, 0, 0
    for index in range(lines):
        now += source.randrange(1000, 100_000)
        process = source.randrange(10)
        if begun - len(open_calls) >= lines // 2 - len(open_calls) or (begun >= lines // 2 and open_calls):
            process = next(iter(open_calls))
        if process in open_calls:
            function, value = open_calls.pop(process)
            if function == "write":
                state = value
            yield index, now, "ok", process, function, state if function == "read" else value
            continue
        begun += 1
        function, value = ("write", fresh) if source.random() < 0.5 else ("read", None)
        fresh += function == "write"
        open_calls[process] = function, value
        yield index, now, "invoke", process, function, value


def edn(row: Row) -> str:
    """Format an event as in `history.edn` up to Jepsen 0.2."""
    index, now, kind, process, function, value = row
    said = "nil" if value is None else value
    return f"{{:type :{kind}, :f :{function}, :value {said}, :process {process}, :time {now}, :index {index}}}"


def record(row: Row) -> str:
    """Format an event as in `history.edn` since Jepsen 0.3."""
    index, now, kind, process, function, value = row
    said = "nil" if value is None else value
    return f"#jepsen.history.Op{{:index {index}, :time {now}, :type :{kind}, :process {process}, :f :{function}, :value {said}}}"


def transaction(row: Row) -> str:
    """Format an event as an Elle transaction."""
    index, now, kind, process, _function, value = row
    said = f"[[:append {index % 7} {index}] [:r {index % 5} {'nil' if kind == 'invoke' else f'[1 2 {value or 3}]'}]]"
    return f"{{:type :{kind}, :f :txn, :value {said}, :process {process}, :time {now}, :index {index}}}"


def several_lines(row: Row) -> str:
    """Format an event as a multi-line map, which bypasses the reader's fast path."""
    return edn(row).replace(", ", "\n ")


def log(row: Row) -> str:
    """Format an event as a line of a Jepsen text log."""
    _index, _now, kind, process, function, value = row
    return f"INFO  jepsen.util - {process}\t:{kind}\t:{function}\t{'nil' if value is None else value}"


def json_line(row: Row) -> str:
    """Format an event as a JSON object."""
    index, now, kind, process, function, value = row
    return json.dumps({"index": index, "time": now, "type": kind, "process": process, "f": function, "value": value})


class KillpointFormatter:
    """A formatter for Killpoint's own JSON Lines format, in which operations are numbered."""

    def __init__(self) -> None:
        self._begun = 0
        self._open: dict[int, int] = {}

    def __call__(self, row: Row) -> str:
        """Format one event."""
        index, now, kind, process, function, value = row
        common = {"index": index, "time": now / 1e9, "process": str(process)}
        if kind == "invoke":
            self._open[process] = self._begun
            self._begun += 1
            return json.dumps({"type": "invoke", **common, "operation": self._open[process], "function": function, "argument": value})
        return json.dumps({"type": "complete", **common, "operation": self._open.pop(process), "outcome": "ok", "result": value})


HEADER = '{"format":"killpoint-history","version":1}\n'
CASES: dict[str, tuple[Callable[[], Callable[[Row], str]], Callable[[bytes], bytes], str]] = {
    "jsonl": (KillpointFormatter, bytes, "our own JSON Lines"),
    "edn": (lambda: edn, bytes, "EDN, a map per line"),
    "record": (lambda: record, bytes, "EDN, #jepsen.history.Op"),
    "transactions": (lambda: transaction, bytes, "EDN, two micro-operations each"),
    "several-lines": (lambda: several_lines, bytes, "EDN, maps over several lines"),
    "log": (lambda: log, bytes, "text log"),
    "json-lines": (lambda: json_line, bytes, "JSON, a map per line"),
    "json-array": (lambda: json_line, lambda data: b"[" + data[:-1].replace(b"\n", b",\n") + b"]", "JSON, an array"),
    "gzip": (lambda: edn, gzip.compress, "EDN, gzip"),
    "bzip2": (lambda: edn, bz2.compress, "EDN, bzip2"),
    "xz": (lambda: edn, lzma.compress, "EDN, xz"),
    "zstd": (lambda: edn, zstd.compress, "EDN, zstd"),
}


def write(name: str, lines: int, path: Path) -> None:
    """Write the history file of a case."""
    form, pack, _label = CASES[name]
    line = form()
    with path.open("w") as file:
        if name == "jsonl":
            file.write(HEADER)
        for row in rows(lines):
            file.write(line(row) + "\n")
    if pack is not bytes:
        path.write_bytes(pack(path.read_bytes()))


def measure_read(path: str) -> tuple[float, float]:
    """Read a history once.  Return the CPU seconds and the peak megabytes."""
    seconds, _operations = measure_cpu(lambda: read_history(path).operations)
    return seconds, read_peak_megabytes()


def main() -> None:
    """Measure each format, and print the table."""
    parser = Parser(__doc__)
    parser.add_argument("--lines", type=int, default=LINES)
    parser.add_cases(CASES)
    options = parser.parse_args()
    table = Table("history", "lines", "MB of file", "seconds", "peak MB")
    for name in options.cases:
        _form, _pack, label = CASES[name]
        with tempfile.TemporaryDirectory() as folder:
            path = Path(folder) / name
            write(name, options.lines, path)
            repeats = 1 if options.lines > 10 * LINES else REPEATS
            found = [call_in_new_process(measure_read, str(path)) for _ in range(repeats)]
            size = path.stat().st_size / 1e6
        seconds, megabytes = statistics.median(one[0] for one in found), max(one[1] for one in found)
        table.add_row(label, f"{options.lines:,}", f"{size:.1f}", f"{seconds:.2f}", f"{megabytes:.0f}")


if __name__ == "__main__":
    main()
