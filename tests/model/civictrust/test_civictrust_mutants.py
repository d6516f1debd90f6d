"""Every planted bug has a schedule that exposes it, and the system without the bug survives that schedule.

These are the shortest known triggers, so a mutant that no longer fails is noticed at once.  benchmarks/search/work.py shows that
exploration finds the bugs unaided.
"""

from collections.abc import Mapping
from typing import NamedTuple

import pytest

from killpoint import Boundary, Call, Inject, Noise, Schedule
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.sim.faults import CompromiseKey, DiskFull, Kill, Partition, Pause, PowerLoss
from killpoint.sim.schedule import Action
from killpoint.sim.session import run


def issue(at: float, document: int, client: str = "c1") -> Call:
    return Call(at, client, "issue", {"document": document, "issuer": "court"})


def at_leader(at: float, fault: type[Kill | Partition], boundary: str, duration: float = 0.0) -> Inject:
    return Inject(at, fault(target="leader", duration=duration), Boundary("leader", boundary))


def claim(at: float, owner: str) -> Call:
    return Call(at, "c1", "claim", {"name": 1, "issuer": "registry", "owner": owner})


def rotate(at: float) -> Call:
    return Call(at, "c1", "rotate", {"number": 2, "overlap": 60.0})


THEFT = Inject(0.5, CompromiseKey(issuer="court", duration=0.1))


class Trigger(NamedTuple):
    """The schedule that exposes a bug, and the property that it violates."""

    found_by: str
    actions: tuple[Action, ...]
    settings: Mapping[str, object] = {}
    budget: str = "quorum-safe"
    noise: Noise = Noise()
    keeps_fault: bool = False


TRIGGERS = {
    "ack-before-fsync": Trigger("PersistentState", (issue(0.5, 1), Inject(0.6, PowerLoss(target="n1")))),
    "vote-not-persisted": Trigger("PersistentState", (Inject(0.5, Kill(target="n1")),)),
    "prior-term-commit": Trigger(
        "LeaderCompleteness",
        (
            at_leader(0.05, Kill, "raft-after-persist", 0.0005),
            at_leader(0.1, Kill, "raft-after-persist", 0.1),
            at_leader(0.15, Kill, "raft-after-commit"),
        ),
        {"batch": 1},
        "unlimited",
    ),
    "no-request-dedup": Trigger("OnePlacePerRequest", (at_leader(0.5, Kill, "after-log-append"), issue(0.5, 1))),
    "local-leader-read": Trigger(
        "Linearizable(IssuanceLedger)",
        (issue(0.5, 1), Inject(0.5, Partition(target="leader")), Call(0.8, "c2", "audit")),
    ),
    "append-truncates": Trigger(
        "LeaderCompleteness",
        (issue(0.5, 1), issue(0.502, 2, "c2"), at_leader(0.505, Kill, "after-log-append")),
        noise=Noise(latency=20.0, reorder=0.2),
    ),
    "store-after-log": Trigger("LoggedIsStored", (at_leader(0.5, Kill, "after-log-append"), issue(0.5, 1))),
    "directory-not-synced": Trigger(
        "LoggedIsStored", (issue(0.5, 1), Inject(0.6, PowerLoss(target="n1")), Inject(0.6, PowerLoss(target="n2"))), budget="unlimited"
    ),
    "rename-without-fsync": Trigger("FilesIntact", (issue(0.5, 1), Inject(0.6, PowerLoss(target="n1")))),
    "revocation-off-by-one": Trigger("RevocationHolds", (THEFT,)),
    "key-checked-before-signing": Trigger("RevocationHolds", (THEFT,)),
    "signer-time-trusted": Trigger("RevocationHolds", (THEFT,)),
    "revocation-postdated": Trigger("RevocationIsFinal", (THEFT,)),
    "revocation-on-leader-only": Trigger("RevocationIsLogged", (THEFT,)),
    "revocations-not-in-snapshot": Trigger(
        "RevocationHolds", (THEFT, Inject(1.5, PowerLoss(target="all", duration=0.2))), {"snapshot_every": 4}, "unlimited"
    ),
    "index-before-commit": Trigger(
        "OnePlacePerRequest", (at_leader(0.5, Kill, "raft-before-persist", 0.5), issue(0.5, 1), issue(0.7, 2, "c2"))
    ),
    "sessions-not-in-snapshot": Trigger(
        "OnePlacePerRequest",
        (at_leader(0.5, Kill, "after-log-append"), issue(0.5, 1), Inject(0.55, PowerLoss(target="all", duration=0.01))),
        {"snapshot_every": 1},
        "unlimited",
    ),
    "log-cut-before-snapshot": Trigger(
        "FilesIntact", (issue(0.5, 1), Inject(0.5, Kill(target="follower"), Boundary("follower", "disk:rename", 4))), {"snapshot_every": 2}
    ),
    "second-successor": Trigger("OnePlacePerRequest", (THEFT, issue(0.55, 1), at_leader(0.6, Kill, "after-log-append"))),
    "checkpoint-before-leaves": Trigger("AppendOnly", (issue(0.5, 1), Inject(1.0, PowerLoss(target="log", keep="none")))),
    "recovered-not-synced": Trigger(
        "PersistentState",
        (
            issue(0.5, 1),
            Inject(0.5, Kill(target="n1", duration=0.0005), Boundary("n1", "disk:unsynced", 4)),
            Inject(0.6, PowerLoss(target="n1")),
        ),
        budget="unlimited",
    ),
    "forged-stays-valid": Trigger("ForgedIsSuspect", (THEFT,)),
    "copies-not-fetched": Trigger(
        "CopiesEverywhere", (Inject(0.4, Kill(target="follower", duration=1.0)), issue(0.5, 1)), {"snapshot_every": 2}
    ),
    "receipt-over-later-tree": Trigger("ReceiptsVerify", (issue(0.5, 1), issue(1.5, 2))),
    "minority-for-ever": Trigger("WorksAgain", (Inject(0.5, Partition(target="follower", duration=2.0)),)),
    "lower-term-ignored": Trigger(
        "Converges(state_hash)",
        (
            Inject(0.5, Pause(target="leader", duration=0.2)),
            Inject(0.5, Kill(target="candidate"), Boundary("candidate", "raft-after-persist")),
            issue(1.0, 1),
        ),
        budget="unlimited",
    ),
    "deaf-leader-stays": Trigger(
        "Available(audit, issue, lookup)", (issue(0.5, 1), Inject(1.0, Partition(target="leader", shape="inbound"))), keeps_fault=True
    ),
    "full-log-ignored": Trigger(
        "AppendOnly", (Inject(0.5, DiskFull(target="log", duration=1.0)), issue(0.5, 1), Inject(2.0, Kill(target="log")))
    ),
    "name-reuse-acknowledged": Trigger("OneDocumentPerName", (claim(0.5, "Ada"), claim(1.0, "Bob"))),
    "older-key-resumes": Trigger("OnlyNewestKeySigns", (rotate(0.5), Call(1.0, "c1", "revoke", {"ahead": -1.0}))),
    "future-theft-accepted": Trigger("TheftIsInThePast", (Call(0.5, "c1", "revoke", {"ahead": 3600.0}),)),
    "key-name-is-session": Trigger("KeyChangesHold", (rotate(0.5), rotate(1.0))),
    "second-leaf-after-crash": Trigger(
        "OneLeafPerDigest", (issue(0.5, 1), Inject(0.5, Kill(target="log"), Boundary("log", "log-after-leaves")))
    ),
}


@pytest.mark.smoke("ack-before-fsync")
@pytest.mark.slow
@pytest.mark.parametrize("name", TRIGGERS)
def test_the_trigger_exposes_the_bug_and_nothing_else(name: str) -> None:
    trigger = TRIGGERS[name]
    for seed in range(60):
        schedule = Schedule(
            "civictrust",
            seed=seed,
            actions=trigger.actions,
            settings=trigger.settings,
            budget=trigger.budget,
            noise=trigger.noise,
            keeps_fault=trigger.keeps_fault,
        )
        assert run(schedule, CivicTrust).failure is None
        failure = run(schedule.replace(mutant=name), CivicTrust).failure
        if failure is not None and failure.name == trigger.found_by:
            return
    pytest.fail(f"under none of 60 seeds does its trigger expose {name}")


def test_every_mutant_documents_its_bug_and_minimal_trigger() -> None:
    for name in CivicTrust.mutants:
        mutant = CivicTrust.mutant(name)
        assert mutant.__doc__ is not None
        assert f"Minimal trigger: {mutant.minimal} action" in mutant.__doc__
        assert len(mutant.__doc__.strip().splitlines()) > 3, f"{name} has no story"
