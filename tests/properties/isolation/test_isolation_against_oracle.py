"""Compare the isolation verdicts with an oracle that tries every order, on small histories of databases with planted bugs.

Set `MORE_CASES=1` to test many more histories.
"""

import random
import re
from collections import Counter

import pytest
from effort import effort
from hypothesis import HealthCheck, settings
from isolation_oracle import DATABASES, LEVELS, levels, random_history, random_lists, random_reads

from killpoint.properties.history import Operation
from killpoint.properties.isolation import Isolation, analyse
from killpoint.properties.verdict import Status

HISTORIES = effort(1_500, 20_000)
EXAMPLES = settings(max_examples=HISTORIES, derandomize=True, deadline=None, database=None, suppress_health_check=list(HealthCheck))

CLEAN = ("serial", "stale", "snapshot", "careless snapshot", "committed")
"""The databases that expose only committed writes."""

UNEXPLAINED = re.compile(r"^T\d+ came before T\d+$|as keys are assumed to be")


def one_history(seed: int, workload: str, kind: str) -> list[Operation]:
    source = random.Random(seed)
    return random_history(source, workload, kind, source.randrange(2, 7), keys=source.choice(["x", "xy", "xyz"]))


def told(operations: list[Operation]) -> str:
    return "\n".join(f"{one.invoked}-{one.completed} {one.describe()}" for one in operations)


@pytest.mark.smoke("serial")
@pytest.mark.slow
@pytest.mark.parametrize("kind", [*DATABASES, "reads at random"])
def test_lists_agree_with_every_order(kind: str) -> None:
    tally: Counter[str] = Counter()

    for seed in range(HISTORIES // len(DATABASES)):
        history = one_history(seed, "list-append", kind) if kind in DATABASES else random_lists(random.Random(seed))
        analysis = analyse(history, "list-append")
        assert not analysis.undecided
        assert "read-committed" not in analysis.ruled_out or kind not in CLEAN, f"{analysis.anomalies}\n{told(history)}"
        assert not any(UNEXPLAINED.search(step.why) for anomaly in analysis.anomalies for step in anomaly.steps)
        for level, possible in levels(history):
            ruled_out = level in analysis.ruled_out
            tally[f"{level} {possible}"] += 1
            assert not (possible and ruled_out), f"{level} holds, {[a.kind for a in analysis.anomalies]}\n{told(history)}"
            assert possible or ruled_out, f"{level} does not hold, and nothing was found\n{told(history)}"
    assert min(tally["strict-serializable True"], tally["snapshot-isolation True"]) > HISTORIES // len(DATABASES) // 10, tally


@pytest.mark.slow
@pytest.mark.parametrize("kind", [*DATABASES, "reads at random"])
def test_registers_agree_with_every_order(kind: str) -> None:
    tally: Counter[str] = Counter()

    for seed in range(HISTORIES // len(DATABASES)):
        history = one_history(seed, "rw-register", kind) if kind in DATABASES else random_reads(random.Random(seed))
        analysis = analyse(history, "rw-register")
        assert not analysis.undecided
        possible = dict(levels(history))
        for level in LEVELS:
            assert possible[level] is not (level in analysis.ruled_out), f"{level} {analysis.anomalies}\n{told(history)}"
            verdict = Isolation(level, "rw-register").judge(history)
            assert verdict.status is (Status.VALID if possible[level] else Status.INVALID), f"{verdict}\n{told(history)}"
            tally[f"possible {possible[level]}"] += 1
        if possible["strict-serializable"]:
            linearizable = analyse(history, "rw-register", linearizable_keys=True)
            assert not linearizable.anomalies, f"{linearizable.anomalies}\n{told(history)}"
        if possible["strong-session-serializable"]:
            sequential = analyse(history, "rw-register", sequential_keys=True)
            assert "strong-session-serializable" not in sequential.ruled_out, f"{sequential.anomalies}\n{told(history)}"
    assert tally["possible True"] > 200, tally
    assert tally["possible False"] > 10 or kind == "serial", tally
