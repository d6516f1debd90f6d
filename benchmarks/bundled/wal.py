"""Measure the recovery speed and memory of the segmented write-ahead log.

    python -m benchmarks.bundled.wal [--folder FOLDER] [CASE ...]

Recovery opens the log, which verifies it, and reads all records.  Each time is the median CPU time of five recoveries.  Peak memory is
measured on a 2 GB log.  The logs are written below FOLDER (default: the temporary folder) and then removed.
"""

import tempfile
import time
from pathlib import Path
from statistics import median

from rich.console import Console
from rich.progress import Progress

from benchmarks.support.command import Parser, Table
from benchmarks.support.processes import call_in_new_process, read_peak_megabytes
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


def measure_peak(directory: str) -> tuple[float, float]:
    """Recover a log with a progress bar, and return the megabytes read and the peak memory in megabytes."""
    with Progress(console=Console(stderr=True)) as bar:
        task = bar.add_task("recovering")
        log = SegmentedLog.open(Path(directory), progress=lambda read, size: bar.update(task, completed=read, total=size))
        size = sum(len(record) for _, record in log.records())
    return size / 1e6, read_peak_megabytes()


def main() -> None:
    """Write the logs, recover them, and print the table."""
    parser = Parser(__doc__)
    parser.add_cases([*CASES, "memory"])
    parser.add_argument("--folder", type=Path, help="an existing folder on the disk to measure")
    options = parser.parse_args()
    table = Table("records", "open", "read", "records/s", "MB/s")
    with tempfile.TemporaryDirectory(dir=options.folder) as folder:
        for name, (size, together, count) in CASES.items():
            if name not in options.cases:
                continue
            directory = Path(folder) / name
            write(directory, size, together, count)
            opening, reading = (median(times) for times in zip(*(recover(directory) for _ in range(5)), strict=True))
            seconds = opening + reading
            table.add_row(name, f"{opening:.2f} s", f"{reading:.2f} s", f"{count / seconds:,.0f}", f"{count * size / seconds / 1e6:,.0f}")
        if "memory" in options.cases:
            large = Path(folder) / "large"
            write(large, 10_000, 100, 200_000)
            recovered, memory = call_in_new_process(measure_peak, str(large))
            print(f"\n{recovered:.0f} MB were recovered in {memory:.0f} MB of memory")


if __name__ == "__main__":
    main()
