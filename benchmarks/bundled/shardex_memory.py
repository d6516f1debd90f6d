"""Measure the peak memory of `shardex build`, as a multiple of the size of the vectors in 32-bit floats.

    python -m benchmarks.bundled.shardex_memory [--count 1000000] [--size 384] [--format npy|npz|jsonl|json] [--folder FOLDER]

The vectors are drawn in 1,000 clusters and written to a file, from which another process builds an index.  The peak is that process's
largest resident set, including Python and numpy.  The exit code is 3 if the build fails.
"""

import os
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import IO

import msgspec

from benchmarks.support.command import Parser
from benchmarks.support.optional import require_extra

with require_extra("shardex"):
    import numpy as np

STEP = 2000
"""Vectors that are drawn at once.  A child process starts with the peak of its parent, so the parent must stay small."""


def draw_vectors(count: int, size: int) -> Iterator[np.ndarray]:
    """Yield clustered vectors in portions."""
    random = np.random.default_rng(1)
    centers = random.standard_normal((1000, size), np.float32)
    for start in range(0, count, STEP):
        chosen = centers[random.integers(0, len(centers), min(STEP, count - start))]
        yield chosen + 0.6 * random.standard_normal(chosen.shape, np.float32)


def write_npy(file: IO[bytes], count: int, size: int) -> None:
    """Write the vectors as one array."""
    np.lib.format.write_array_header_1_0(file, {"descr": "<f4", "fortran_order": False, "shape": (count, size)})
    file.writelines(vectors.astype("<f4").tobytes() for vectors in draw_vectors(count, size))


def write_input(path: Path, count: int, size: int) -> None:
    """Write the vectors in the format of the path's suffix."""
    with path.open("wb") as file:
        if path.suffix == ".npy":
            write_npy(file, count, size)
        elif path.suffix == ".npz":
            with zipfile.ZipFile(file, "w") as archive, archive.open("vectors.npy", "w", force_zip64=True) as member:
                write_npy(member, count, size)
        else:
            start, separator, end = (b"[", b",", b"]") if path.suffix == ".json" else (b"", b"\n", b"\n")
            rows = (row for vectors in draw_vectors(count, size) for row in vectors.astype(float).round(3).tolist())
            for number, row in enumerate(rows):
                file.write((separator if number else start) + msgspec.json.encode({"id": f"document-{number}", "vector": row}))
            file.write(end)


def main() -> int:
    """Measure, and print one line."""
    parser = Parser(__doc__)
    parser.add_argument("--count", type=int, default=1_000_000, help="vectors")
    parser.add_argument("--size", type=int, default=384, help="numbers in a vector")
    parser.add_argument("--format", choices=("npy", "npz", "jsonl", "json"), default="npy")
    parser.add_argument("--folder", type=Path, help="where the input and the index are written; nothing is left in it")
    options = parser.parse_args()
    with TemporaryDirectory(dir=options.folder) as name:
        path = Path(name, f"vectors.{options.format}")
        write_input(path, options.count, options.size)
        with subprocess.Popen([sys.executable, "-m", "killpoint.model.shardex.command", "build", Path(name, "index"), path]) as build:
            _, status, usage = os.wait4(build.pid, 0)
    if status:
        return 3
    peak, vectors = usage.ru_maxrss * (1 if sys.platform == "darwin" else 1024), 4 * options.count * options.size
    print(f"vectors {vectors / 1e6:,.0f} MB, peak {peak / 1e6:,.0f} MB: {peak / vectors:.2f} times", end="; ")
    print(f"{usage.ru_utime + usage.ru_stime:.0f} s of CPU")
    return 0


if __name__ == "__main__":
    sys.exit(main())
