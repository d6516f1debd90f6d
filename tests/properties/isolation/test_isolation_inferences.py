"""Sound and unsound inferences from reads, including cases that other checkers were reported to get wrong."""

import pytest
from isolation_oracle import transaction
from msgspec.structs import replace
from test_isolation_anomalies import kinds, one_after_another, parts, together

from killpoint.properties.history import Operation, Outcome
from killpoint.properties.isolation import Isolation, analyse
from killpoint.properties.verdict import Status

Plant = list[Operation]


def test_only_the_common_prefix_of_conflicting_lists_is_ordered() -> None:
    history = together("list-append", "ax1 ay1", "ax2 ay2", "rx12", "rx21", "ry21")
    assert kinds(analyse(history)) == {"incompatible-order"}
    assert "strong-read-uncommitted" in analyse(history).standing
    assert kinds(analyse(together("list-append", "ax1", "ax2", "rx121"))) == {"duplicate-elements"}


def test_reads_of_ones_own_appends_order_nothing() -> None:
    """A database that buffers appends until commit is read committed, whatever the transaction reads meanwhile."""
    history = together("list-append", "ax1 ry rx21", "ax2 rz", "ax3", "rx231")
    assert Isolation("read-committed").judge(history).status is Status.VALID
    history = together("list-append", "ax1 rx1 rx21", "ax2", "ax3", "rx231")
    assert kinds(analyse(history)) >= {"internal"}
    assert Isolation("read-committed").judge(history).status is Status.VALID


STRAYS = {
    "G1a": ("ax3", "rx ax2 rx32"),
    "G1a between its own appends": ("ax3", "ax2 ax4 rx234"),
    "G1b": ("ax3 ax4", "rx ax2 rx32"),
    "garbage-read": ("ax4", "rx ax2 rx32"),
    "duplicate-elements": ("ax3", "rx ax2 rx22"),
    "duplicate-elements of others": ("ax3", "rx ax2 rx332"),
}
"""Histories in which a read after an own append shows a different, uncommitted state."""


@pytest.mark.parametrize("name", STRAYS)
def test_a_nonrepeatable_read_must_show_a_committed_state(name: str) -> None:
    kind = name.split(maxsplit=1)[0]
    writer, reader = together("list-append", *STRAYS[name])
    if kind == "G1a":
        writer = replace(writer, outcome=Outcome.FAIL, result=None)
    assert kinds(analyse([writer, reader])) >= {"internal", kind}
    assert Isolation("read-committed").judge([writer, reader]).status is Status.INVALID


def test_a_read_that_differs_and_was_committed_is_read_committed() -> None:
    assert Isolation("read-committed").judge(together("list-append", "ax3", "rx ax2 rx32")).status is Status.VALID


@pytest.mark.parametrize("workload", ["list-append", "rw-register"])
def test_both_of_two_reads_that_differ_count(workload: str) -> None:
    analysis = analyse(together(workload, "rx rx1", "wx1"), workload)
    assert kinds(analysis) == {"internal", "G-single"}
    assert analysis.standing == ("strong-read-committed", "strong-session-monotonic-atomic-view", "cursor-stability")


@pytest.mark.parametrize("workload", ["list-append", "rw-register"])
def test_intermediate_writes_of_unknown_outcome_are_intermediate(workload: str) -> None:
    crashed = transaction(0, parts(workload, "wx1 wx2"), (0, None))
    seen = transaction(1, parts(workload, "rx1"), (1, 2))
    assert "G1b" in kinds(analyse([crashed, seen], workload))


def test_assumptions_that_do_not_hold_for_a_key_are_dropped_for_it() -> None:
    writers = [transaction(number, parts("rw-register", f"wx{number}"), (number, 990 + number)) for number in (1, 2)]
    readers = one_after_another("rw-register", "a:ry", "a:rx1", "b:rx2", "a:rx2", "b:rx1")
    readers = [transaction(10 + one.id, one.result, (100 + one.invoked, 100 + one.invoked + 5), one.process) for one in readers]
    assert kinds(analyse([*writers, *readers], "rw-register", sequential_keys=True)) == {"cyclic-versions"}


def test_junctions_are_hidden_in_a_reported_cycle() -> None:
    readers = ["rx ry1", *["rx"] * 9]
    writers = ["ax1 ay1", *[f"ax{number}" for number in range(2, 10)]]
    (anomaly,) = (one for one in analyse(together("list-append", *readers, *writers)).anomalies if one.kind == "G-single")
    assert sorted((step.before, step.after, step.kind) for step in anomaly.steps) == [(0, 10, "rw"), (10, 0, "wr")]
    assert "T0 read x = [], so T0 came before T10, which appended 1" in " ".join(anomaly.lines)


def test_evidence_shows_an_anomaly_that_the_level_forbids() -> None:
    history = [
        transaction(0, parts("list-append", "ax1 ry"), (0, 1)),
        transaction(1, parts("list-append", "ay1 rx"), (2, 3)),
    ]
    assert kinds(analyse(history)) == {"G2-item", "G-single-realtime"}
    for level, kind in (("serializable", "G2-item"), ("strong-snapshot-isolation", "G-single-realtime")):
        evidence = Isolation(level).judge(history).evidence
        assert evidence is not None
        assert evidence.kind == kind


# -- anomalies that other checkers were reported to miss ----------------------------------------------


def test_an_unread_append_follows_all_read_appends() -> None:
    """An example of the paper on Elle, which Elle itself passed for a while."""
    texts = ("ax1 ax3 ax4 ay2 ay3 ay4 ay5 az1 az2", "ay8 rx134", "az4 ry23458 rz124 rx134", "aw1 rx134 ry2345 az3")
    history = one_after_another("list-append", *(f"p{number}:{text}" for number, text in enumerate(texts)))
    assert {"G2-item", "G-single"} <= {*kinds(analyse(history))}
    assert Isolation("serializable").judge(history).status is Status.INVALID
    assert Isolation("snapshot-isolation").judge(history).status is Status.INVALID


def test_elements_after_an_own_append_are_ordered_after_it() -> None:
    assert kinds(analyse(together("list-append", "ax1", "ax2 rx21"))) >= {"internal", "G1c"}
    assert Isolation("read-committed").judge(together("list-append", "ax1", "ax2 rx21")).status is Status.INVALID
    assert "G1c" not in kinds(analyse(together("list-append", "ax1", "ax2 rx12")))


FORCED = {
    "an append that was missed, and another to a list that both appended to": ("list-append", "ay1 ry1 rz1", "az1", "ay2 rz"),
    "the same, read first": ("list-append", "ry ay1 rz1", "az1", "ay2 rz"),
    "two that see their own appends only": ("list-append", "ax1 rx1", "ax2 rx2"),
    "two that miss each other's appends, and share a list": ("list-append", "ax1 ry az1", "ax2 rz ay1"),
    "one half of each of two": ("rw-register", "wx1 wy1", "wx2 wy2", "rx1 ry2"),
    "two versions of others in one transaction": ("rw-register", "wx1", "wx2", "rx1 rx2"),
    "what followed an update was seen with what came before it": ("rw-register", "wx1 wy2", "ry wy3", "rx1 ry3"),
}
"""Histories in which every order of the unread versions has a cycle with at most one `rw` edge."""


@pytest.mark.parametrize("name", FORCED)
def test_a_violation_common_to_all_version_orders_is_found(name: str) -> None:
    workload, *texts = FORCED[name]
    history = together(workload, *texts)
    analysis = analyse(history, workload)
    anomaly = next(one for one in analysis.anomalies if one.kind == "G-single")
    assert anomaly.steps
    assert any(step.kind == "ww" and " did: " in step.why for step in anomaly.steps), anomaly.lines
    assert {"consistent-view", "snapshot-isolation", "serializable"} <= {*analysis.ruled_out}
    assert not {"read-committed", "monotonic-atomic-view"} & {*analysis.ruled_out} or "rx1 rx2" in texts
    assert Isolation("snapshot-isolation", workload).judge(history).status is Status.INVALID


def test_a_forced_order_is_explained() -> None:
    anomaly = next(one for one in analyse(together(*FORCED["one half of each of two"]), "rw-register").anomalies if one.kind == "G-single")
    assert anomaly.lines == (
        "ww  T0 wrote y before T1 did: T2 saw T0, and read y as T1 left it",
        "ww  T1 wrote x before T0 did: T2 saw T1, and read x as T0 left it",
    )
    assert anomaly.witnesses == (2, 2)
    told = analyse(together(*FORCED["two that see their own appends only"])).anomalies
    missed = "T0 wrote x before T1 did: T0 read x = [1], so T0 came before T1, which appended 2"
    assert missed in " ".join(line for one in told for line in one.lines)


def test_sequential_keys_use_session_order() -> None:
    """Only two sessions reveal the order in which `x` and `y` changed, and two readers each see one change."""
    fork = together("rw-register", "wx1", "wx2", "wy1", "wy2", "rx2 ry1", "rx1 ry2")
    sessions = one_after_another("rw-register", "e:rx1", "e:rx2", "f:ry1", "f:ry2")
    history = [*fork, *(replace(one, id=10 + one.id, invoked=10 + one.invoked, completed=15 + one.invoked) for one in sessions)]
    verdict = Isolation("strong-session-serializable", "rw-register").judge(history)
    assert verdict.status is Status.INVALID
    assert verdict.evidence is not None
    assert verdict.evidence.kind == "G-nonadjacent-process"
    assert "T10 ran before T11 in e" in " ".join(verdict.evidence.lines)
    assert Isolation("serializable", "rw-register").judge(history).status is Status.VALID


def test_parallel_snapshot_isolation_respects_session_write_order() -> None:
    """The last two transactions each miss the other's write, one to `x` and one to `y`."""
    history = one_after_another("rw-register", "b:wy1", "b:wy2 rx wx2", "c:wx3 ry1 wy4")
    verdict = Isolation("parallel-snapshot-isolation", "rw-register").judge(history)
    assert verdict.signature == ("Isolation(parallel-snapshot-isolation, rw-register)", "G-single-process")
    assert Isolation("serializable", "rw-register").judge(history).status is Status.VALID


def test_a_cycle_of_reads_and_one_step_of_a_session_is_found() -> None:
    """A cycle of wr, process and wr edges violates causality."""
    history = one_after_another("list-append", "a:rx1 ay1", "b:ry1", "b:ax1")
    assert "G1c-process" in kinds(analyse(history))
    assert Isolation("strong-session-snapshot-isolation").judge(history).status is Status.INVALID
    assert Isolation("causal-consistency").judge(history).status is Status.INVALID


def test_a_future_read_is_found() -> None:
    for workload, text in (("list-append", "rx1 ax1"), ("rw-register", "rx1 wx1"), ("rw-register", "wx1 rx2 wx2")):
        assert Isolation("read-committed", workload).judge(together(workload, text)).status is Status.INVALID


def test_a_register_that_goes_back_in_real_time_is_not_strictly_serializable() -> None:
    """Each transaction has its own process, so only real time orders the two writes."""
    history = one_after_another("rw-register", "a:wx1", "b:wx2", "c:rx2", "d:rx1")
    verdict = Isolation("strict-serializable", "rw-register").judge(history)
    assert verdict.status is Status.INVALID
    assert verdict.evidence is not None
    assert verdict.evidence.lines[-1] == "Still standing: strong-session-serializable, strong-read-committed."
    assert Isolation("strong-snapshot-isolation", "rw-register").judge(history).status is Status.INVALID
    assert Isolation("strong-session-serializable", "rw-register").judge(history).status is Status.VALID
    together = [transaction(one.id, one.result, (one.id, 100 + one.id), one.process) for one in history]
    assert Isolation("strict-serializable", "rw-register").judge(together).status is Status.VALID


def test_two_writers_that_read_each_other_can_be_invalid() -> None:
    """Each transaction read the other's write after its own, so each must be the later one."""
    history = one_after_another("rw-register", "a:rx", "b:rx", "a:wx1", "b:wx2", "a:rx2", "b:rx1")
    for level in ("strict-serializable", "strong-session-snapshot-isolation", "causal-consistency", "read-atomic"):
        assert Isolation(level, "rw-register").judge(history).status is Status.INVALID
    assert Isolation("serializable", "rw-register").judge(history).status is Status.VALID
