"""Histories with completions only: anomalies that do not depend on real time are still found."""

import io
import random

import pytest
from isolation_oracle import DATABASES, random_history

from killpoint.checking import check
from killpoint.properties.history import Operation
from killpoint.properties.isolation import analyse
from killpoint.properties.readers.files import decode
from killpoint.properties.writers.jepsen import edn_text

OF_ELLE = """
[{:process 0, :type :ok, :value [[:append :x 1] [:r :y [1]]]}
 {:process 1, :type :ok, :value [[:append :x 2] [:append :y 1]]}
 {:process 2, :type :ok, :value [[:r :x [1 2]]]}]
"""

REAL_TIME = {"strict-serializable", "strong-snapshot-isolation", "strong-read-committed", "strong-read-uncommitted"}


def ends(operations: list[Operation]) -> bytes:
    """Return the completion records, with unknown outcomes last."""
    latest = max(one.invoked for one in operations) + 1000
    rows = [
        f"{{:process {one.process} :type :{one.outcome.value} :f :txn :value {edn_text(one.result if one.ok else one.argument)}}}"
        for one in sorted(operations, key=lambda one: one.completed or latest)
    ]
    return "\n".join(rows).encode()


def test_elles_example_is_read_unchanged(tmp_path) -> None:
    for text in (OF_ELLE, OF_ELLE.replace(":process 0, ", "").replace(":process 1, ", "").replace(":process 2, ", "")):
        (tmp_path / "h.edn").write_text(text)
        verdict = check(tmp_path / "h.edn", "list-append", isolation="serializable")
        told = "\n".join(verdict.evidence.lines)
        assert verdict.reason.startswith("G1c")
        assert "line 3): append 2 to x, append 1 to y" in told
        assert "no invocation is recorded" in told


@pytest.mark.medium
@pytest.mark.parametrize("workload", ["list-append", "rw-register"])
def test_levels_without_real_time_are_those_of_the_whole_history(workload: str) -> None:
    source = random.Random(5)
    wrong = 0
    for _ in range(300):
        operations = random_history(source, workload, source.choice([*DATABASES]), source.randrange(2, 8))
        whole = analyse(operations, workload).ruled_out
        part = analyse(decode(io.BytesIO(ends(operations)), "h").operations, workload).ruled_out
        assert {*part} <= {*whole}
        assert {*whole} - REAL_TIME == {*part} - REAL_TIME
        wrong += bool(part)
    assert 20 < wrong < 280
