"""The size of a file reveals a truncation, but not a flipped bit."""

import os
import time
from pathlib import Path

import pytest

from killpoint import Inject, Scenario, Schedule, faults
from killpoint.sim.session import run

QUERIES = {
    "stat": lambda _file: Path("page").stat(),
    "fstat": lambda file: os.fstat(file.fileno()),
    "scandir": lambda _file: [entry.stat() for entry in os.scandir()],
    "seek": lambda file: file.seek(0, os.SEEK_END),
}


@pytest.mark.parametrize("query", QUERIES)
@pytest.mark.parametrize(("kind", "is_seen"), [(faults.TruncatedFile, True), (faults.BitRot, False)])
def test_a_query_of_the_size_meets_only_a_truncation(query, kind, is_seen):
    def program(_host):
        with Path("page").open("w+b", buffering=0) as file:
            file.write(b"x" * 200)
            time.sleep(2)
            QUERIES[query](file)

    record = run(
        Schedule("Sizes", 1, (Inject(1.0, kind(target="a")),)), type("Sizes", (Scenario,), {"hosts": {"a": program}, "tolerates": 1})
    )
    assert bool(record.statistics.damaged_reads) == is_seen
