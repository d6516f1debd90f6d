"""Each anomaly, planted once, is found under its name and rules out exactly the expected levels."""

from typing import Any

import pytest
from isolation_oracle import transaction

from killpoint.properties.history import Operation, Outcome
from killpoint.properties.isolation import ANOMALIES, LEVELS, Analysis, Isolation, analyse
from killpoint.properties.isolation.levels import implied_anomalies, ruled_out, strongest
from killpoint.properties.verdict import Status

Plant = list[Operation]


def parts(workload: str, text: str) -> tuple[Any, ...]:
    """Parse micro-operations.  `ax1 ry12 rz` appends 1 to x, reads y as (1, 2) and reads z as empty.  Registers use the last digit."""
    found = []
    for word in text.split():
        digits = tuple(int(digit) for digit in word[2:])
        if word[0] == "r":
            found.append(("r", word[1], digits if workload == "list-append" else digits[-1] if digits else None))
        else:
            assert word[0] in "aw"
            found.append(("append" if workload == "list-append" else "w", word[1], digits[0]))
    return tuple(found)


def together(workload: str, *texts: str) -> Plant:
    """Build fully concurrent transactions, each in its own process."""
    return [transaction(number, parts(workload, text), (number, 100 + number)) for number, text in enumerate(texts)]


def broken(workload: str, suffix: str, first: str, last: str, *others: str) -> Plant:
    """Build a history in which `first` completes before `last` begins, and the others overlap both."""
    process = "p" if suffix == "-process" else None
    ends = [
        transaction(0, parts(workload, first), (0, 50), process),
        transaction(1, parts(workload, last), (60, 99), process),
    ]
    return ends + [transaction(2 + number, parts(workload, text), (1 + number, 100 + number)) for number, text in enumerate(others)]


CYCLES = {
    "G0": ("ax1 ay1", "ax2 ay2", "rx12 ry21"),
    "G1c": ("ax1 ry1", "ay1 rx1"),
    "G-single": ("ax1 ay1", "rx1 ry"),
    "G-nonadjacent": ("rx rw1", "ax1 ay1", "ry1 rz", "az1 aw1"),
    "G2-item": ("rx ay1", "ry ax1"),
}
"""Cycles of dependencies alone, for lists."""

CLOSED = {
    "G0": ("ax2", "ax1", "rx12"),
    "G1c": ("rx1", "ax1"),
    "G-single": ("ax1", "rx"),
    "G-nonadjacent": ("az1", "rx", "ax1 ay1", "ry1 rz"),
    "G2-item": ("ay1", "rx", "ax1 ry"),
}
"""Paths of dependencies from the second transaction to the first, which had ended when the second began."""

RULED_OUT = {
    "G0": "read-uncommitted",
    "G1c": "read-committed",
    "G-single": "consistent-view",
    "G-nonadjacent": "snapshot-isolation",
    "G2-item": "repeatable-read",
    "G0-process": "strong-session-read-uncommitted",
    "G1c-process": "strong-session-read-committed",
    "G-single-process": "strong-session-snapshot-isolation",
    "G-nonadjacent-process": "strong-session-snapshot-isolation",
    "G2-item-process": "strong-session-serializable",
    "G0-realtime": "strong-read-uncommitted",
    "G1c-realtime": "strong-read-committed",
    "G-single-realtime": "strong-snapshot-isolation",
    "G-nonadjacent-realtime": "strong-snapshot-isolation",
    "G2-item-realtime": "strict-serializable",
}
"""The weakest level that each rules out."""

SPARED = {
    "G0": None,
    "G1c": "strong-read-uncommitted",
    "G-single": "strong-read-committed",
    "G-nonadjacent": "repeatable-read",
    "G2-item": "strong-snapshot-isolation",
    "G0-process": "serializable",
    "G1c-process": "serializable",
    "G-single-process": "serializable",
    "G-nonadjacent-process": "strong-read-committed",
    "G2-item-process": "strong-snapshot-isolation",
    "G0-realtime": "strong-session-serializable",
    "G1c-realtime": "strong-session-serializable",
    "G-single-realtime": "strong-read-committed",
    "G-nonadjacent-realtime": "strong-session-serializable",
    "G2-item-realtime": "strong-snapshot-isolation",
}
"""A strong level that each anomaly allows.  G-nonadjacent is also G2-item, so it rules out repeatable read."""


WEAK = {"G-single": {"OTV"}, "G-single-process": {"fractured-read"}}
"""The weak anomalies that some of these cycles also contain."""


def planted(kind: str, workload: str = "list-append") -> Plant:
    cycle = kind.removesuffix("-process").removesuffix("-realtime")
    return together(workload, *CYCLES[cycle]) if kind == cycle else broken(workload, kind.removeprefix(cycle), *CLOSED[cycle])


def kinds(analysis: Analysis) -> set[str]:
    return {anomaly.kind for anomaly in analysis.anomalies}


@pytest.mark.parametrize("kind", RULED_OUT)
def test_every_cycle_is_found_under_its_name(kind: str) -> None:
    history = planted(kind)
    analysis = analyse(history)
    assert kinds(analysis) == {kind} | WEAK.get(kind, set())
    verdict = Isolation(RULED_OUT[kind]).judge(history)
    assert verdict.status is Status.INVALID
    assert verdict.evidence is not None
    assert verdict.evidence.kind == kind
    assert set(verdict.evidence.operations) <= {one.id for one in history}
    assert RULED_OUT[kind] in analysis.ruled_out
    assert "strict-serializable" in analysis.ruled_out


@pytest.mark.parametrize("kind", [kind for kind, level in SPARED.items() if level is not None and kind != "G-nonadjacent"])
def test_a_cycle_does_not_rule_out_levels_that_allow_it(kind: str) -> None:
    level = SPARED[kind]
    assert level is not None
    verdict = Isolation(level).judge(planted(kind))
    assert verdict.status is Status.VALID, verdict.reason
    assert kind in verdict.reason


@pytest.mark.parametrize("kind", [kind for kind in RULED_OUT if not kind.startswith("G0")])
def test_registers_show_the_same_cycles(kind: str) -> None:
    """G0 is excluded, because register reads do not reveal the order of writes."""
    history = planted(kind, "rw-register")
    assert kinds(analyse(history, "rw-register")) == {kind} | WEAK.get(kind, set())


def test_a_reported_cycle_is_closed_and_minimal() -> None:
    for kind in RULED_OUT:
        (anomaly,) = (one for one in analyse(planted(kind)).anomalies if one.kind == kind)
        assert [step.after for step in anomaly.steps] == [*(step.before for step in anomaly.steps[1:]), anomaly.steps[0].before]
        count = len(CYCLES[kind]) if kind in CYCLES else len(CLOSED[kind.rpartition("-")[0]])
        assert len(anomaly.steps) == count - ("G0" in kind)
        cycle = kind.removesuffix("-process").removesuffix("-realtime")
        assert sum(step.kind == "rw" for step in anomaly.steps) == {"G0": 0, "G1c": 0, "G-single": 1}.get(cycle, 2)


OTHERS: dict[str, tuple[Plant, str, str]] = {
    "garbage-read": (together("list-append", "rx7"), "read-uncommitted", ""),
    "duplicate-elements": (together("list-append", "ax1", "rx11"), "read-uncommitted", ""),
    "dirty-update": (
        [transaction(9, parts("list-append", "ax1"), (200, 300), outcome=Outcome.FAIL), *together("list-append", "ax2", "rx12")],
        "read-committed",
        "strong-read-uncommitted",
    ),
    "G1a": (
        [transaction(9, parts("list-append", "ax1"), (200, 300), outcome=Outcome.FAIL), *together("list-append", "rx1")],
        "read-committed",
        "strong-read-uncommitted",
    ),
    "G1b": (together("list-append", "ax1 ax2", "rx1"), "read-committed", "strong-read-uncommitted"),
    "incompatible-order": (together("list-append", "ax1", "ax2", "rx12", "rx21"), "read-committed", "strong-read-uncommitted"),
    "future-read": (together("list-append", "rx1 ax1"), "read-committed", "strong-read-uncommitted"),
    "internal": (together("list-append", "ax1 rx"), "consistent-view", "cursor-stability"),
    "lost-update": (together("list-append", "rx ax1", "rx ax2", "rx12"), "cursor-stability", "strong-read-committed"),
}


@pytest.mark.parametrize("kind", OTHERS)
def test_every_other_anomaly_is_found_under_its_name(kind: str) -> None:
    history, level, spared = OTHERS[kind]
    assert kind in kinds(analyse(history))
    verdict = Isolation(level).judge(history)
    assert verdict.status is Status.INVALID
    if spared:
        assert Isolation(spared).judge(history).status is Status.VALID


REGISTERS: dict[str, Plant] = {
    "garbage-read": together("rw-register", "rx7"),
    "G1a": [transaction(9, parts("rw-register", "wx1"), (200, 300), outcome=Outcome.FAIL), *together("rw-register", "rx1")],
    "dirty-update": [transaction(9, parts("rw-register", "wx1"), (200, 300), outcome=Outcome.FAIL), *together("rw-register", "rx1 wx2")],
    "G1b": together("rw-register", "wx1 wx2", "rx1"),
    "future-read": together("rw-register", "rx1 wx1"),
    "internal": together("rw-register", "wx1 rx"),
    "lost-update": together("rw-register", "rx wx1", "rx wx2"),
}


@pytest.mark.parametrize("kind", REGISTERS)
def test_registers_show_the_other_anomalies(kind: str) -> None:
    assert kind in kinds(analyse(REGISTERS[kind], "rw-register"))


def test_every_anomaly_is_planted_somewhere() -> None:
    """The weak anomalies are planted in `test_isolation_weak.py`."""
    assert {*RULED_OUT, *OTHERS, "cyclic-versions", "OTV", "OTV-process", "fractured-read", "causality-violation"} == {*ANOMALIES}


def one_after_another(workload: str, *texts: str) -> Plant:
    """Build sequential transactions, each written as `process:micro-operations`."""
    found = []
    for number, text in enumerate(texts):
        process, _, rest = text.partition(":")
        found.append(transaction(number, parts(workload, rest), (10 * number, 10 * number + 5), process))
    return found


def test_assumptions_about_keys_give_the_order_of_versions() -> None:
    """x goes from 1 to 2 and y from 2 to 1, as each of the readers sees them: the writers overwrite each other."""
    writers = [transaction(number, parts("rw-register", f"wx{number} wy{number}"), (number, 990 + number)) for number in (1, 2)]
    texts = ("wx1 wy1", "wx2 wy2", "rx1", "rx2", "ry2", "ry1")
    readers = [
        transaction(10 + number, parts("rw-register", text), (100 * number, 100 * number + 50), "ab"[number > 3])
        for number, text in enumerate(texts)
        if text[0] == "r"
    ]
    history = [*writers, *readers]
    assert "G0" not in kinds(analyse(history, "rw-register"))
    for assumption in ({"sequential_keys": True}, {"linearizable_keys": True}):
        analysis = analyse(history, "rw-register", **assumption)
        assert "G0" in kinds(analysis)
        (cycle,) = (anomaly for anomaly in analysis.anomalies if anomaly.kind == "G0")
        shown = "T1 wrote 1 to x before T2 wrote 2: x was 1 in T12 and then 2 in T13, both of a"
        assert any(line.endswith(shown) for line in cycle.lines), cycle.lines


def test_violated_assumptions_are_reported() -> None:
    history = one_after_another("rw-register", "a:wx1", "b:rx1", "b:rx")
    assert "cyclic-versions" not in kinds(analyse(history, "rw-register"))
    analysis = analyse(history, "rw-register", sequential_keys=True)
    (anomaly,) = (one for one in analysis.anomalies if one.kind == "cyclic-versions")
    assert anomaly.lines == (
        "x = None before x = 1: every key begins as None",
        "x = 1 before x = None: x was 1 in T1 and then None in T2, both of b",
        "So the assumptions about keys put these versions of x in a cycle.",
    )
    assert analysis.standing == ()


def test_an_anomaly_rules_out_only_stronger_levels() -> None:
    assert ruled_out([]) == ()
    assert strongest([]) == ("strict-serializable",)
    assert strongest(["G2-item"]) == ("strong-snapshot-isolation",)
    assert strongest(["G0"]) == ()
    assert strongest(["G-single", "G0-process"]) == ("cursor-stability", "monotonic-atomic-view")
    assert implied_anomalies(["G0"]) >= {"G0-process", "G0-realtime", "G1c", "G1c-realtime"}
    assert implied_anomalies(["G-single-process"]) == {
        f"{cycle}{suffix}" for cycle in ("G-single", "G-nonadjacent", "G2-item") for suffix in ("-process", "-realtime")
    }
    for level, weaker in LEVELS.items():
        assert set(weaker) <= {*LEVELS}, level
    for kind in ANOMALIES:
        out = ruled_out([kind])
        assert "strict-serializable" in out, kind
        assert all(level in out for level, weaker in LEVELS.items() if any(one in out for one in weaker)), kind


@pytest.mark.parametrize("read", ["43", "431", "4"])
def test_appends_of_one_transaction_keep_their_order(read: str) -> None:
    """No other read contradicts this one, but no order of the transactions produces its list."""
    verdict = Isolation("strict-serializable").judge(one_after_another("list-append", "a:ax3 ax4", "b:ax1", f"c:rx{read}"))
    assert verdict.evidence is not None
    assert any("T0 appended 3 before 4" in line for line in verdict.evidence.lines) or verdict.evidence.kind == "G1b"
