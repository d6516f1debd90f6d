"""Measure how the memory, disk space and start of the bundled systems grow with ten times the writes.

    python -m benchmarks.bundled.growth [--writes N] [--folder FOLDER] [CASE ...]

Each case runs a new system as real processes with fsync, once at its size and once at ten times that size.

- new: each write has a new key, so the live data grows tenfold.
- rewritten: the writes go to the same 1,000 keys.
- deleted: each write has a new key, and the oldest keys are deleted.  Half of the smaller size stays live.

The system is then killed with SIGKILL, and started again.  The start lasts until the last key was read, and includes the start of Python.
Memory is the largest resident set.  Disk space counts allocated blocks, and its peak is sampled, so it can miss a short one.
The default run takes about three CPU minutes.  It needs Linux.  The exit code is 1 if a key is wrong after the start.
"""

import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from pkgutil import resolve_name
from tempfile import TemporaryDirectory
from threading import Event
from typing import NamedTuple

from benchmarks.bundled.stores.store import Store
from benchmarks.support.command import Parser, Table, parse_count
from benchmarks.support.optional import INCOMPLETE, has_packages, report_missing

SYSTEMS = {
    "shardex": ("shardex:ShardexStore", ("numpy",)),
    "civictrust": ("civictrust:CivicTrustStore", ()),
    "statehouse": ("statehouse:StatehouseStore", ("hpack", "google")),
    "statehouse-trimmed": ("statehouse:TrimmedStatehouseStore", ("hpack", "google")),
}
"""The class of each system in `stores`, and the optional packages that it needs."""

WORKLOADS = ("new", "rewritten", "deleted")
REWRITTEN_KEYS = 1000
BATCH = 1000
SAMPLE_SECONDS = 0.2


class Batch(NamedTuple):
    """The keys of one step of a workload."""

    written: range
    deleted: range


class Result(NamedTuple):
    """The figures of one run.  Sizes are in bytes."""

    memory: int
    peak_disk: int
    disk: int
    start_seconds: float
    start_memory: int


def plan_batches(workload: str, writes: int, live: int) -> Iterator[Batch]:
    """Yield the steps of a workload.  `live` is the number of keys that the workload `deleted` keeps."""
    step = min(BATCH, live)  # a batch must not delete its own keys
    if workload == "rewritten":
        for first in range(0, writes, REWRITTEN_KEYS):
            yield Batch(range(min(REWRITTEN_KEYS, writes - first)), range(0))
        return
    for first in range(0, writes, step):
        end = min(first + step, writes)
        deleted = range(max(first - live, 0), end - live) if workload == "deleted" else range(0)
        yield Batch(range(first, end), deleted)


def measure_disk(folder: Path) -> int:
    """Return the bytes that are allocated to the files below `folder`."""
    blocks = 0
    for path in folder.rglob("*"):
        with suppress(FileNotFoundError):  # the system is running
            blocks += path.stat().st_blocks
    return 512 * blocks


def sample_peak_disk(folder: Path, done: Event) -> int:
    """Return the largest size of `folder` in bytes that was seen until `done` is set."""
    peak = 0
    while not done.wait(SAMPLE_SECONDS):
        peak = max(peak, measure_disk(folder))
    return peak


def write_batches(store: Store, batches: list[Batch]) -> int:
    """Make the changes, and return the peak disk space in bytes."""
    done = Event()
    with ThreadPoolExecutor(1) as sampler:
        peak = sampler.submit(sample_peak_disk, store.folder, done)
        try:
            for batch in batches:
                store.change(batch.written, batch.deleted)
        finally:
            done.set()
    return peak.result()


def measure(store: Store, batches: list[Batch]) -> Result:
    """Run a workload on a new system, kill the system and start it again.  Exit if it has lost the last change."""
    last = batches[-1]
    try:
        store.start()
        peak_disk = write_batches(store, batches)
        memory = store.read_peak_bytes()
        store.kill()
        disk = measure_disk(store.folder)
        store.start()
        if not store.has_key(last.written[-1]):
            raise SystemExit(f"key {last.written[-1]} is missing after the start")
        result = Result(memory, max(peak_disk, disk), disk, store.read_cpu_seconds(), store.read_peak_bytes())
        if last.deleted and store.has_key(last.deleted[-1]):
            raise SystemExit(f"the deleted key {last.deleted[-1]} exists after the start")
        return result
    finally:
        store.kill()


def measure_case(store_type: type[Store], workload: str, writes: int, folder: Path | None) -> list[str]:
    """Measure both sizes, and return the cells of the case's row."""
    columns = []
    for count in (writes, 10 * writes):
        with TemporaryDirectory(dir=folder) as name:
            batches = list(plan_batches(workload, count, live=max(writes // 2, 1)))
            result = measure(store_type(Path(name, "data").absolute()), batches)
        sizes = [f"{size / 1e6:,.0f}" for size in (result.memory, result.peak_disk, result.disk, result.start_memory)]
        columns.append([f"{count:,}", *sizes, f"{result.start_seconds:.2f}"])
    return [f"{small} → {large}" for small, large in zip(*columns, strict=True)]


def main() -> int:
    """Measure, and print the table."""
    parser = Parser(__doc__)
    parser.add_cases([f"{system}/{workload}" for system in SYSTEMS for workload in WORKLOADS])
    parser.add_argument("--writes", type=parse_count, help="the smaller size (default: each system's own)")
    parser.add_argument("--folder", type=Path, help="an existing folder on the disk to measure; nothing is left in it")
    options = parser.parse_args()
    if sys.platform != "linux":
        report_missing("this benchmark reads the memory and CPU time of processes from Linux's /proc")
        return INCOMPLETE
    table = Table("case", "writes", "peak memory, MB", "peak disk, MB", "final disk, MB", "memory at start, MB", "start, CPU s")
    descriptions = {}
    exit_code = 0
    for case in options.cases:
        system, workload = case.split("/")
        reference, packages = SYSTEMS[system]
        if not has_packages(*packages):
            exit_code = INCOMPLETE
            continue
        store_type: type[Store] = resolve_name(f"benchmarks.bundled.stores.{reference}")
        descriptions[system] = store_type.description
        if workload == "deleted" and not store_type.can_delete:
            table.add_row(case, "has no deletion", *[""] * 5)
            continue
        table.add_row(case, *measure_case(store_type, workload, options.writes or store_type.writes, options.folder))
    print()
    for system, description in descriptions.items():
        print(f"- {system}: {description}.")
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
