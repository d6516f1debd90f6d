"""Nodes detect damaged files and recover without losing an issued document."""

import pytest

from killpoint import Boundary, Call, Inject, Schedule
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.model.wal import file
from killpoint.properties import Observe, Status
from killpoint.sim.faults import Kill, LostFsync, PowerLoss
from killpoint.sim.faults.disk import BitRot, TruncatedFile
from killpoint.sim.session import run

ISSUE = Call(1.0, "c1", "issue", {"document": 1, "issuer": "court"})
DAMAGE = {
    "early": BitRot(target="n1", file="raft.wal", place=30),
    "last-record": BitRot(target="n1", file="raft.wal", place=-80),
    "half-gone": TruncatedFile(target="n1", file="raft.wal"),
}


@pytest.mark.parametrize("segment", [file.SEGMENT_SIZE, 400], ids=["one file", "several files"])
@pytest.mark.parametrize("damage", DAMAGE)
def test_a_node_whose_log_is_damaged_is_replaced_and_catches_up(damage, segment, monkeypatch):
    monkeypatch.setattr(file, "SEGMENT_SIZE", segment)
    actions = (ISSUE, Inject(1.5, DAMAGE[damage]), Inject(1.5, Kill(target="n1", duration=1.0)))
    record = run(Schedule("civictrust", seed=1, actions=actions, budget="unlimited"), CivicTrust)
    assert record.failure is None, record.failure
    seen = [event for event in record.history if isinstance(event, Observe) and event.host == "n1"]
    assert any(event.values.get("mode") == "read-only" for event in seen)
    hashes = {event.host: event.values["state_hash"] for event in record.history if "state_hash" in getattr(event, "values", ())}
    assert len(hashes) == 3
    assert len(set(hashes.values())) == 1, "it did not catch up"


def test_a_node_reports_lost_entries_without_guessing_the_cause():
    lie = Inject(0.95, LostFsync(target="n1", duration=0.5))
    record = run(Schedule("civictrust", seed=1, actions=(lie, ISSUE, Inject(1.4, PowerLoss(target="n1"))), budget="unlimited"), CivicTrust)
    told = [event.values for event in record.history if isinstance(event, Observe) and event.host == "n1"]
    damaged = next(place for place, values in enumerate(told) if "damaged" in values)
    acknowledged = max(values["applied"][0] for values in told[:damaged] if "applied" in values)
    first, behind = next(values["log"] for values in reversed(told[:damaged]) if "log" in values)
    file, problem = told[damaged]["damaged"]
    last = first + len(behind) - 1
    assert last < acknowledged
    assert problem == (
        f"{file} lacks entry {acknowledged}, which this node had acknowledged, as the leader says; it ends with entry {last}"
    )


def test_a_damaged_document_is_fetched_from_another_node():
    clean = run(Schedule("civictrust", seed=1, actions=(ISSUE,)), CivicTrust)
    digest = next(event.values["accepted"][3] for event in clean.history if "accepted" in getattr(event, "values", ()))
    rot = Inject(1.5, BitRot(target="n1", file=f"store/{digest}", place=40))
    record = run(Schedule("civictrust", seed=1, actions=(ISSUE, rot)), CivicTrust)
    assert {verdict.name: verdict.status for verdict in record.verdicts}["LoggedIsStored"] is Status.VALID
    assert any("damaged" in event.values for event in record.history if isinstance(event, Observe))


def test_a_damaged_signature_is_noticed_though_the_digest_does_not_cover_it():
    clean = run(Schedule("civictrust", seed=1, actions=(ISSUE,)), CivicTrust)
    digest = next(event.values["accepted"][3] for event in clean.history if "accepted" in getattr(event, "values", ()))
    rot = Inject(1.5, BitRot(target="n1", file=f"store/{digest}", place=-24))  # its last byte
    record = run(Schedule("civictrust", seed=1, actions=(ISSUE, rot)), CivicTrust)
    assert record.failure is None, record.failure
    assert any("damaged" in event.values for event in record.history if isinstance(event, Observe))


def test_a_damaged_unlogged_document_is_harmless():
    clean = run(Schedule("civictrust", seed=1, actions=(ISSUE,)), CivicTrust)
    digest = next(event.values["accepted"][3] for event in clean.history if "accepted" in getattr(event, "values", ()))
    die = Inject(0.9, Kill(target="leader", duration=1.0), Boundary("leader", "after-cas-store"))
    gone = Inject(1.05, Kill(target="c1", duration=3.0))  # so that the client does not retry
    rots = tuple(Inject(1.1, BitRot(target=host, file=f"store/{digest}", place=40)) for host in ("n1", "n2", "n3"))
    record = run(Schedule("civictrust", seed=1, actions=(die, ISSUE, gone, *rots), budget="unlimited"), CivicTrust)
    assert record.failure is None, record.failure
    assert any(event.values["damaged"][0] == f"store/{digest}" for event in record.history if "damaged" in getattr(event, "values", ()))
