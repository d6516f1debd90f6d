"""A crash at any point of an issuance leaves no partial issuance after recovery."""

from random import Random

import msgspec
import pytest

from killpoint import Boundary, Call, Inject, Noise, Schedule
from killpoint.explore.support.options import current
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.properties import Outcome, Status
from killpoint.sim.fault import Fault
from killpoint.sim.faults import CompromiseKey, Kill, Partition, PowerLoss
from killpoint.sim.record import Record
from killpoint.sim.session import run

ISSUE = Call(0.5, "c1", "issue", {"document": 1, "issuer": "court"})
STRIKES = {
    "kill": Kill(target="leader", duration=0.3),
    "power-loss": PowerLoss(target="leader", keep="none", duration=0.3),
    "torn": PowerLoss(target="leader", keep="prefix:1", duration=0.3),
}
# Recovery has something to find, and a snapshot is restored, only after a first crash.
LATER = ("recovery-found-partial", "recovery-ended-partial", "raft-before-restore")
IN_ISSUANCE = [name for name in CivicTrust.killpoints if name not in LATER]


def crash(*actions: Inject, settings: dict[str, object] | None = None, noise: Noise | None = None) -> Record:
    """Issue one document with these faults armed."""
    ordered = tuple(sorted((*actions, ISSUE), key=lambda action: action.at))
    return run(Schedule("civictrust", seed=7, actions=ordered, settings=settings or {}, noise=noise or Noise()), CivicTrust)


def assert_nothing_partial(record: Record) -> None:
    assert record.failure is None, record.failure
    judged = {verdict.name: verdict.status for verdict in record.verdicts}
    assert judged["NothingPartial"] is Status.VALID
    assert judged["LoggedIsStored"] is Status.VALID
    assert judged["Anchored"] is Status.VALID


@pytest.mark.parametrize("policy", ["complete", "rollback"])
@pytest.mark.parametrize("strike", STRIKES)
@pytest.mark.parametrize("killpoint", IN_ISSUANCE)
def test_crash_issuance_at_every_kill_point(killpoint: str, strike: str, policy: str) -> None:
    who = "log" if killpoint.startswith("log-") else "leader"
    fault = msgspec.structs.replace(STRIKES[strike], target=who)
    record = crash(Inject(0.45, fault, Boundary(who, killpoint)), settings={"policy": policy})
    assert [s.effect for s in record.strikes] == ["struck"], "the kill point was never reached, so this shows nothing"
    assert_nothing_partial(record)


@pytest.mark.parametrize("policy", ["complete", "rollback"])
@pytest.mark.parametrize("again", ["recovery-found-partial", "recovery-ended-partial"])
def test_crash_issuance_while_recovering_from_a_crash(again: str, policy: str) -> None:
    first = Inject(0.45, STRIKES["kill"], Boundary("leader", "after-cas-store"))
    # The client is killed too, so that no retry completes the issuance.  Then each host is killed while it runs recovery.
    client = Inject(0.52, Kill(target="c1"))
    more = [Inject(0.53, Kill(target=host, duration=0.3), Boundary(host, again)) for host in CivicTrust.hosts]
    record = crash(first, client, *more, settings={"policy": policy})
    assert any(s.struck for s in record.strikes[2:]), "no fault hit recovery, so this test is vacuous"
    assert_nothing_partial(record)


@pytest.mark.medium
def test_crash_issuance_at_ten_random_places() -> None:
    random = Random(current().seed)
    places = [*CivicTrust.killpoints, "send", "deliver", "disk", "disk:fsync", "disk:rename", "disk:write"]
    for _ in range(10):
        ordinal = 1 + int(random.expovariate(0.5))
        keep = random.choice(["none", "all", f"prefix:{random.randrange(5)}", f"subset:{random.randrange(999)}"])
        fault: Fault = random.choice([STRIKES["kill"], PowerLoss(target="leader", keep=keep, duration=0.3)])
        strike = Inject(0.45, fault, Boundary("leader", random.choice(places), ordinal))
        assert_nothing_partial(crash(strike, noise=Noise(latency=1.0, disk=1.0)))


def test_an_acknowledged_document_survives_its_leader() -> None:
    record = crash(Inject(0.45, STRIKES["power-loss"], Boundary("leader", "after-intent-end")))
    issue, *_, audit, _, _ = record.history.operations
    assert issue.outcome is Outcome.OK
    assert audit.result == (1,)
    assert_nothing_partial(record)


def test_a_forgery_completed_by_recovery_does_not_predate_the_theft() -> None:
    """No leader accepts the forgery at first, so recovery logs it."""
    actions = (
        Call(1.0, "c1", "issue", {"document": 1, "issuer": "registry"}),
        Inject(1.1, Partition(target="leader", duration=0.5)),
        Inject(1.1, CompromiseKey(issuer="registry", duration=0.0)),
        Inject(1.1, Kill(target="candidate"), Boundary("candidate", "deliver")),
    )
    record = run(Schedule("civictrust", seed=3251892960, actions=actions, budget="unlimited"), CivicTrust)
    assert record.failure is None, record.failure
    proofs = record.history.operations[-1]
    assert isinstance(proofs.result, tuple)
    assert [(row[0], row[2]) for row in proofs.result] == [("d1", "VALID"), ("forged-registry-1", "SUSPECT")]
