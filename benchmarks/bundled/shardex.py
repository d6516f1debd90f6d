"""Compare the search latency and recall of Shardex, `usearch` and brute-force numpy on 100,000 vectors of dimension 384.

    python -m benchmarks.bundled.shardex [--vectors FILE.npy] [--folder FOLDER]

The vectors are drawn in clusters or read from a file.  200 of them are held out as queries.  Recall is the share of the ten nearest
neighbours that is found.  The systems answer each query in turn, so that other load on the machine affects them equally.  `usearch` uses
its default settings, takes minutes to build, and is skipped if it is not installed.

Finally, a process crashes with 9,999 postings in the log, and the slowest of five `detect_crash` calls is reported.
"""

import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.support.command import Parser, Table
from benchmarks.support.optional import has_packages, require_extra

with require_extra("shardex"):
    import numpy as np

    from killpoint.model.shardex import CrashRecovery, Shardex
    from killpoint.model.shardex.postings import Rows, Vectors, as_vectors
    from killpoint.model.shardex.settings import Config

COUNT, SIZE, QUERIES, K = 100_000, 384, 200, 10
Search = Callable[[Vectors], list[int]]


def clustered() -> Vectors:
    """Draw vectors around 1,000 centers, with a spread of 0.6 times that of the centers."""
    random = np.random.default_rng(1)
    centers = random.normal(size=(1000, SIZE)).astype(np.float32)
    chosen = centers[random.integers(0, len(centers), COUNT + QUERIES)]
    return as_vectors(chosen + random.normal(scale=0.6, size=chosen.shape), SIZE)


def rows_of(vectors: Vectors, first: int = 0) -> Rows:
    """Return postings for the vectors, with document numbers from `first` on."""
    rows = Rows.allocate(len(vectors), vectors.shape[1])
    rows.vectors = vectors
    rows.documents[:, 1] = np.arange(first, first + len(vectors))
    return rows


def searches(index: Shardex, vectors: Vectors) -> tuple[dict[str, Search], dict[str, float]]:
    """Build the indexes.  Return the search function and the build seconds of each, by name."""
    took = {}
    began = time.perf_counter()
    index.add_postings(rows_of(vectors))
    took["shardex"] = time.perf_counter() - began
    found: dict[str, Search] = {
        "shardex": lambda query: [hit.document for hit in index.search(query, K)],
        "shardex, exact": lambda query: [hit.document for hit in index.search(query, K, exact=True)],
        "numpy": lambda query: np.argsort(-(vectors @ query))[:K].tolist(),
    }
    if not has_packages("usearch"):
        return found, took
    from usearch.index import Index  # noqa: PLC0415  # optional

    began = time.perf_counter()
    graph = Index(ndim=vectors.shape[1], metric="cos", dtype="f32")
    graph.add(np.arange(len(vectors)), vectors)
    took["usearch"] = time.perf_counter() - began
    found["usearch"] = lambda query: graph.search(query, K).keys.tolist()
    return found, took


CRASH = """
import os, sys
import numpy as np
from killpoint.model.shardex import Posting, Shardex

index = Shardex.open(sys.argv[1])
vectors = np.random.default_rng(2).normal(size=(index.config.pending - 1, index.config.vector_size))
for start in range(0, len(vectors), 100):
    index.add_postings([Posting(10**9 + start + at, 0, 0, vector) for at, vector in enumerate(vectors[start : start + 100])], durable=False)
index.sync()
os._exit(1)
"""
"""A program that adds postings and exits without closing the index."""


def detection(folder: Path) -> float:
    """Return the milliseconds of the slowest of five `detect_crash` calls."""
    times = []
    for _ in range(5):
        began = time.perf_counter()
        assert CrashRecovery(folder).detect_crash()
        times.append((time.perf_counter() - began) * 1000)
    return max(times)


def main() -> None:
    """Measure, and print a table."""
    parser = Parser(__doc__)
    parser.add_argument("--vectors", type=Path, help="a table of vectors to use instead")
    parser.add_argument("--folder", type=Path, help="where the index is written")
    options = parser.parse_args()
    if options.folder is not None and not options.folder.is_dir():
        parser.error(f"{options.folder} is not a folder: create it, or leave out --folder")
    if options.vectors is None:
        vectors = clustered()
    else:
        loaded = np.load(options.vectors)
        vectors = np.random.default_rng(3).permutation(as_vectors(loaded, loaded.shape[1]))
    queries, vectors = vectors[-QUERIES:], vectors[:-QUERIES]
    with TemporaryDirectory(dir=options.folder) as name:
        folder = Path(name) / "index"
        index = Shardex.create(folder, Config(vector_size=vectors.shape[1]))
        found, took = searches(index, vectors)
        times: dict[str, list[float]] = {name: [] for name in found}
        hits = dict.fromkeys(found, 0)
        for search in found.values():  # warm up, because the first search reads files
            search(queries[0])
        for query in queries:
            answers = {}
            for kind, search in found.items():
                began = time.perf_counter()
                answers[kind] = search(query)
                times[kind].append((time.perf_counter() - began) * 1000)
            for kind, answer in answers.items():
                hits[kind] += len({*answer} & {*answers["numpy"]})
        recall = {kind: count / K / QUERIES for kind, count in hits.items()}
        table = Table("search", "median", "95th percentile", f"recall at {K}", "built in")
        for kind, measured in times.items():
            ordered = sorted(measured)
            built = f"{took[kind]:.1f} s" if kind in took else ""
            late = ordered[len(ordered) * 95 // 100]
            table.add_row(kind, f"{statistics.median(ordered):.2f} ms", f"{late:.2f} ms", f"{recall[kind]:.3f}", built)
        index.close()
        subprocess.run([sys.executable, "-c", CRASH, str(folder)], check=False)
        detected = detection(folder)
    print(f"detect_crash: {detected:.1f} ms")


if __name__ == "__main__":
    main()
