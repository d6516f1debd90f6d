"""Measure the recovery speed and memory of the segmented write-ahead log.

    python benchmarks/wal.py [FOLDER]

Recovery opens the log, which verifies it, and reads all records.  Each time is the median CPU time of five recoveries.  Peak memory is
measured on a 2 GB log.  The logs are written below FOLDER (default: the temporary folder) and then removed.
"""

from __future__ import annotations

import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from rich.console import Console
from rich.progress import Progress
from rich.table import Table
from usage import exit_on_help

from killpoint.model.wal import SegmentedLog

CASES = {
    "100 bytes, 1,000 for each fsync": (100, 1000, 1_000_000),
    "100 bytes, each appended alone": (100, 1, 1_000_000),
    "64 KiB": (65_536, 16, 8_000),
    "1 MB": (1_000_000, 1, 500),
}
"""For each case: the bytes per record, the records per append, and the total number of records."""


def write(directory: Path, size: int, together: int, count: int) -> None:
    """Write a log with `count` records of `size` bytes, `together` per append."""
    with SegmentedLog.open(directory) as log:
        for number in range(0, count, together):
            log.append([(b"%d " % (number + place)).ljust(size, b".") for place in range(together)])


def recover(directory: Path) -> tuple[float, float]:
    """Return the CPU seconds for opening the log and for reading its records."""
    start = time.process_time()
    log = SegmentedLog.open(directory, strict=True)
    opened = time.process_time()
    for _ in log.records():
        pass
    return opened - start, time.process_time() - opened


def peak(directory: Path) -> None:
    """Recover a log with a progress bar, and print the megabytes read and the peak memory in megabytes."""
    with Progress(console=Console(stderr=True)) as bar:
        task = bar.add_task("recovering")
        log = SegmentedLog.open(directory, progress=lambda read, size: bar.update(task, completed=read, total=size))
        size = sum(len(record) for _, record in log.records())
    print(f"{size / 1e6:.0f} {resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024:.0f}")


def main() -> None:
    """Write the logs, recover them, and print the table."""
    if sys.argv[1:2] == ["--peak"]:
        peak(Path(sys.argv[2]))
        return
    table = Table("records", "open", "read", "records/s", "MB/s")
    with tempfile.TemporaryDirectory(dir=sys.argv[1] if len(sys.argv) > 1 else None) as folder:
        for name, (size, together, count) in CASES.items():
            directory = Path(folder) / str(len(table.rows))
            write(directory, size, together, count)
            opening, reading = (median(times) for times in zip(*(recover(directory) for _ in range(5)), strict=True))
            seconds = opening + reading
            table.add_row(name, f"{opening:.2f} s", f"{reading:.2f} s", f"{count / seconds:,.0f}", f"{count * size / seconds / 1e6:,.0f}")
        Console().print(table)
        large = Path(folder) / "large"
        write(large, 10_000, 100, 200_000)
        command = [sys.executable, __file__, "--peak", str(large)]
        bytes_read, memory = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.split()
        print(f"{bytes_read} MB were recovered in {memory} MB of memory")


if __name__ == "__main__":
    exit_on_help(__doc__)
    main()
