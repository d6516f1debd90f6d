"""Measure the cost of a transparency log with 100,000 leaves.

    python -m benchmarks.bundled.transparency [--folder FOLDER]

The log is written to a real folder, in submissions of 100 digests with one checkpoint each.  Another process then recovers it three times,
and the slowest start counts.  Memory is the size of the log's Python objects after recovery.
"""

import statistics
import time
import tracemalloc
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from benchmarks.support.command import Parser, Table
from benchmarks.support.processes import call_in_new_process
from killpoint.model.transparency import MerkleTree, TransparencyLog, leaf_hash, verify_inclusion
from killpoint.properties.history import Value
from killpoint.real.disk import RealDisk

LEAVES, BATCH = 100_000, 100
DIGESTS = [sha256(number.to_bytes(4)).digest() for number in range(LEAVES)]


class Machine:
    """A minimal host for the log, with only a disk."""

    name = "log"

    def __init__(self, folder: Path) -> None:
        self.disk = RealDisk(folder, lambda *_: None)
        self.settings: dict[str, Value] = {}

    def observe(self, **_: Value) -> None:
        """Ignore the observation."""

    async def killpoint(self, _: str) -> None:
        """Ignore the kill point."""


def log_in(folder: Path) -> TransparencyLog:
    """Return the log stored in a folder, not yet recovered."""
    return TransparencyLog(Machine(folder), bytes(32), "benchmark")  # type: ignore[arg-type]  # the log uses only these members


def tree() -> tuple[float, float]:
    """Return the appends per second and the microseconds per inclusion proof."""
    rates, proofs = [], []
    for _ in range(5):
        began = time.perf_counter()
        grown = MerkleTree(DIGESTS)
        rates.append(LEAVES / (time.perf_counter() - began))
        asked = range(0, LEAVES, 10)
        began = time.perf_counter()
        for index in asked:
            grown.inclusion_proof(index)
        proofs.append((time.perf_counter() - began) / len(asked) * 1e6)
    assert verify_inclusion(leaf_hash(DIGESTS[-1]), LEAVES - 1, LEAVES, grown.inclusion_proof(LEAVES - 1), grown.root())
    return statistics.median(rates), statistics.median(proofs)


async def fill(folder: Path) -> float:
    """Write the log, and return the durable digests per second."""
    log = log_in(folder)
    await log.recover()
    began = time.perf_counter()
    for first in range(0, LEAVES, BATCH):
        assert await log.submit(DIGESTS[first : first + BATCH])
        await log.publish()
    return LEAVES / (time.perf_counter() - began)


def measure_start(folder: str) -> tuple[float, float]:
    """Recover the log twice, to measure time and memory separately.  Return the seconds and megabytes."""

    async def recover() -> tuple[float, float]:
        began = time.perf_counter()
        await log_in(Path(folder)).recover()
        seconds = time.perf_counter() - began
        tracemalloc.start()
        log = log_in(Path(folder))
        await log.recover()
        assert log.state.published_size == LEAVES
        return seconds, tracemalloc.get_traced_memory()[0] / 1e6

    return trio.run(recover)


def main() -> None:
    """Measure, and print the table."""
    parser = Parser(__doc__)
    parser.add_argument("--folder", type=Path, help="an existing folder on the disk to measure; nothing is left in it")
    options = parser.parse_args()
    rate, proof = tree()
    with TemporaryDirectory(dir=options.folder) as folder:
        durable = trio.run(fill, Path(folder))
        starts = [call_in_new_process(measure_start, folder) for _ in range(3)]
    seconds, megabytes = map(max, zip(*starts, strict=True))
    table = Table("measure", "result")
    table.add_row("inclusion proof", f"{proof:.1f} µs")
    table.add_row("leaves appended to the tree", f"{rate:,.0f} a second")
    table.add_row("digests made durable and published", f"{durable:,.0f} a second")
    table.add_row("start of the log's host", f"{seconds:.2f} s")
    table.add_row("memory after the start", f"{megabytes:.0f} MB")


if __name__ == "__main__":
    main()
