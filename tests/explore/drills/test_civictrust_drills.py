"""CivicTrust's drills as classes: their results have the promised fields, and each check catches the bug that it is for."""

import json
import shlex

import msgspec
import pytest

from killpoint import Drill, faults, observes
from killpoint.explore.drills import DrillError, judged, planned, simulated
from killpoint.model.civictrust.drills import (
    DRILLS,
    ChaosMatrix,
    KeyCompromiseRunbook,
    NodeCrashDrill,
    PartitionDrill,
    RestoreValidator,
)
from killpoint.model.civictrust.drills.partial_issuance import PARTIAL_ISSUANCE
from killpoint.model.civictrust.drills.partition import PARTITION
from killpoint.model.civictrust.drills.scenario import REFERENCE, DrilledCivicTrust


@pytest.mark.smoke
@pytest.mark.slow
def test_every_document_completes_after_the_leader_dies() -> None:
    result = NodeCrashDrill(nodes=5, seed=3).start_issuance(30).kill_leader().wait_and_verify(10)
    assert result.passed, result.reason
    assert result.crash_time is not None
    assert result.failover_time is not None
    assert result.crash_time < result.failover_time < result.crash_time + 10
    assert (result.report.at("failover"), result.report.date[-1:]) == (result.failover_time, "Z")
    assert result.old_leader != result.new_leader != ""
    assert (result.committed + result.aborted, result.pending, result.duplicates) == (31, 0, 0)
    assert simulated(result.schedule, DrilledCivicTrust).digest == result.report.digest


@pytest.mark.medium
def test_a_document_that_is_issued_twice_fails_the_node_crash_drill() -> None:
    result = NodeCrashDrill(mutant="no-request-dedup").start_issuance(20).kill_leader().wait_and_verify()
    assert not result.passed
    assert result.duplicates > 0


@pytest.mark.medium
def test_the_minority_halts_and_the_majority_continues() -> None:
    result = PartitionDrill(nodes=5).start_issuance(20).split().heal(after=2.0).wait_and_verify()
    assert result.passed, result.reason
    assert (result.minority_halted, result.majority_continued, result.converged) == (True, True, True)
    assert (result.split_brain_count, result.partition_ms) == (0, 2000.0)
    assert result.convergence_ms is not None


@pytest.mark.medium
def test_a_minority_that_does_not_report_its_mode_fails_the_partition_drill() -> None:
    # A leader that was just cut off has not noticed it yet.
    hasty = msgspec.structs.replace(PARTITION, then=tuple(msgspec.structs.replace(call, at=0.01) for call in PARTITION.then[:1]))
    record = simulated(planned(hasty, DrilledCivicTrust), DrilledCivicTrust)
    report = judged(hasty, record, DrilledCivicTrust, command="")
    failed = {check.name: check.said for check in report.checks if check.status != "valid"}
    assert "answered" in failed["the minority halts"]
    assert failed["the minority answers PARTITION_MINORITY"].startswith("not seen; instead ")


@pytest.mark.medium
@pytest.mark.parametrize("interrupted", [False, True])
def test_a_stolen_key_is_replaced_even_if_the_operator_is_interrupted(interrupted: bool) -> None:
    drill = KeyCompromiseRunbook().start_issuance(20).steal_key("registry").notice(after=0.8)
    result = (drill.interrupt() if interrupted else drill).wait_and_verify()
    assert result.passed, result.reason
    assert result.completed
    assert None not in (result.stolen, result.detected, result.revoked, result.new_key_active)
    times = [result.stolen or 0.0, result.detected or 0.0, result.revoked or 0.0, result.new_key_active or 0.0]
    assert times == sorted(times)
    assert (result.old_key, result.new_key) == ("registry", "registry-2")
    assert min(result.flagged, result.still_valid) > 0


@pytest.mark.medium
def test_a_stolen_key_that_still_signs_fails_the_key_compromise_drill() -> None:
    result = KeyCompromiseRunbook(mutant="revocation-off-by-one", seed=1).start_issuance(20).steal_key("registry").wait_and_verify()
    assert not result.passed
    assert ", after " in {check.name: check.said for check in result.report.checks}["the stolen key signs nothing behind its revocation"]


@pytest.mark.medium
def test_a_checkpoint_is_restored_on_empty_hosts() -> None:
    result = RestoreValidator().start_issuance(20).take_checkpoint().wait_and_verify(5)
    assert result.passed, result.reason
    assert (result.checkpoint_matches, result.registry_intact, result.issuance, result.anchoring) == (True, True, True, True)
    assert result.verified == result.valid + result.revoked + result.suspect > 20
    assert (result.invalid, result.revocations) == (0, 1)


@pytest.mark.medium
def test_a_checkpoint_without_a_revocation_is_noticed() -> None:
    result = RestoreValidator(mutant="revocations-not-in-snapshot").start_issuance(10).take_checkpoint().wait_and_verify(5)
    assert (result.passed, result.registry_intact) == (False, False)
    assert result.reason == "revocations are missing: registry"


@pytest.mark.slow
def test_every_row_of_the_matrix_reaches_its_degraded_mode() -> None:
    result = ChaosMatrix(documents=10).run()
    assert list(result.results) == [f"CT-00{number}" for number in range(1, 9)]
    assert result.failed == 0, result.text()
    assert json.loads(result.json())["passed"] == 8


@pytest.mark.medium
def test_a_row_that_fails_or_crashes_says_so_and_stops_no_other() -> None:
    def broken(_record: object) -> str | None:
        raise RuntimeError("cannot look")

    pause = faults.Pause(target="n1", duration=0.5)
    rows = (
        Drill("crashing", pause, checks={"": broken}),
        Drill("idle", pause, expected="read-only", sign=observes("struck", mode="read-only")),
        Drill("calm", pause),
    )
    result = ChaosMatrix(documents=4, drills=rows).run()
    assert (result.total, result.passed, result.failed) == (3, 1, 2)
    assert "RuntimeError: cannot look" in result.results["crashing"].error
    assert result.results["idle"].observed.startswith("read-only: not seen; instead n1 said ")


@pytest.mark.medium
def test_a_result_has_the_command_that_repeats_it(capsys: pytest.CaptureFixture[str]) -> None:
    result = PartitionDrill(seed=2).start_issuance(4).split().heal(after=1.8).wait_and_verify(9)
    program, option, code = shlex.split(result.report.command)
    assert (program, option) == ("python", "-c")
    assert "PartitionDrill(3, seed=2).start_issuance(4).split().heal(1.8).wait_and_verify(9)" in code
    exec(code, {})
    assert capsys.readouterr().out == f"{result.passed}\n"


def test_phases_that_are_missing_are_named() -> None:
    with pytest.raises(DrillError, match=r"call start_issuance\(n\) first"):
        NodeCrashDrill().kill_leader().wait_and_verify()
    with pytest.raises(DrillError, match=r"call kill_leader\(\) before wait_and_verify\(\)"):
        NodeCrashDrill().start_issuance(5).wait_and_verify()
    with pytest.raises(DrillError, match="there is no issuer 'nobody'"):
        KeyCompromiseRunbook().steal_key("nobody")


def test_a_kill_point_that_the_scenario_lacks_is_refused() -> None:
    with pytest.raises(DrillError, match="waits for the kill point 'after-store'"):
        planned(Drill("typo", faults.Kill(target="leader"), killpoint="after-store"), DrilledCivicTrust)


def test_drills_have_names_of_their_own() -> None:
    assert len({drill.name for drill in DRILLS}) == len(DRILLS) == 12
    assert {drill.variant for drill in DRILLS} <= {"", REFERENCE, PARTIAL_ISSUANCE.variant}
