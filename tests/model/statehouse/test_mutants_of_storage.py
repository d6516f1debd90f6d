"""Every planted bug has a schedule that exposes it, and the daemon without the bug survives that schedule.

These are the shortest known triggers.  benchmarks/search/work.py shows that exploration finds the bugs unaided.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import pytest

from killpoint import Boundary, Call, ClusterMachine, Inject, Schedule
from killpoint.cli import main
from killpoint.explore.campaign import search
from killpoint.model.statehouse import recovery
from killpoint.model.statehouse.scenario import LostFiles, RottingDisk, SharedConnection, StatehouseScenario
from killpoint.model.wal.scenario import MissingFile
from killpoint.sim.fault import Fault
from killpoint.sim.faults import BitRot, DiskFull, FsyncError, Kill, PowerLoss, SlowDisk
from killpoint.sim.schedule import Action
from killpoint.sim.session import run


def write(at: float, number: int, changes: tuple[str, ...] = ("a:x", "a:y"), client: str = "c1") -> Call:
    return Call(at, client, "write", {"number": number, "changes": changes})


def strike(at: float, event: str, ordinal: int = 1, phase: str = "", fault: Fault | None = None) -> Inject:
    """Return a kill at one of the daemon's injection points."""
    return Inject(at, fault or Kill(target="db", duration=0.01), Boundary("db", event, ordinal, phase))


LOST_POWER = Inject(1.0, PowerLoss(target="db", keep="none"))
KILLED = Inject(1.0, Kill(target="db"))
CRASHED = Inject(1.0, Kill(target="db", duration=0.01))


SEGMENT = "statehouse-data/events/0000000001-00000000000000000001.kwl"
REPLAY_TWICE = Call(0.5, "c1", "replay_twice", {"agent": "a"})
SNAPSHOTS = {"snapshot_interval": 1}


class Trigger(NamedTuple):
    """The actions that expose a bug, and the property that fails."""

    found_by: str
    actions: tuple[Action, ...]
    settings: Mapping[str, object] = {}
    clean: type[StatehouseScenario] = StatehouseScenario


TRIGGERS = {
    "answer-before-fsync": Trigger("IdleLosesNothing", (write(0.5, 1), LOST_POWER)),
    "record-per-change": Trigger("AllOrNothing", (strike(0.5, "disk:write", 2, "commit"), write(0.5, 1))),
    "snapshot-labelled-old": Trigger("StartsAgain", (write(0.5, 1), KILLED), SNAPSHOTS),
    "log-cut-before-archive": Trigger(
        "StartsAgain",
        (*(write(0.5 + 0.01 * number, number) for number in range(1, 4)), strike(0.5, "disk:fsync_directory", 1, "compaction")),
        {"snapshot_interval": 3},
    ),
    "leftover-trusted": Trigger("StartsAgain", (write(0.5, 1), KILLED), SNAPSHOTS),
    "replay-repeats-last": Trigger("ReadsGoOn", (write(0.5, 1), KILLED)),
    "compaction-forgets-late-commits": Trigger(
        "ReadsGoOn",
        (Inject(0.1, SlowDisk(target="db", seconds=0.05, duration=2.0)), write(0.5, 1), write(0.57, 2, client="c2")),
        {"snapshot_interval": 1, "threads": True},
    ),
    "deadline-after-commit": Trigger(
        "GoneWhole",
        (
            Inject(0.1, SlowDisk(target="db", seconds=0.15, duration=2.0)),
            Call(0.5, "c1", "stage", {"number": 1, "changes": ("a:x", "a:y")}),
        ),
        {"deadline_ms": 100, "threads": True},
    ),
    "fsync-retried": Trigger("IdleLosesNothing", (Inject(0.4, FsyncError(target="db", duration=0.3)), write(0.5, 1), LOST_POWER)),
    "undecided-is-aborted": Trigger("GoneWhole", (Inject(0.4, FsyncError(target="db", duration=0.4)), write(0.5, 1), KILLED)),
    "partial-record-kept": Trigger(
        "StartsAgain",
        (
            write(0.3, 1, ("a:x", "a:y", "b:z")),
            Inject(0.4, DiskFull(target="db", duration=0.3)),
            write(0.5, 4, ("a:x", "a:y", "b:z")),
            write(0.9, 5),
            KILLED,
        ),
    ),
    "recovery-not-idempotent": Trigger("StartsAgain", (write(0.5, 1), CRASHED, strike(1.0, "disk:rename", 1, "recovery"))),
    "short-read-is-end": Trigger("StartsAgain", (*(write(0.5 + 0.01 * number, number) for number in range(1, 3)), KILLED)),
    "commit-applied-again": Trigger("AllOrNothing", (strike(0.5, "send", 2, "idle"), write(0.5, 1))),
    "damage-taken-for-torn-tail": Trigger(
        "DamageIsTold",
        (write(0.3, 1), write(0.4, 2), Inject(0.6, BitRot(target="db", file=SEGMENT, place=8 * 500)), LOST_POWER),
        clean=RottingDisk,
    ),
    "newest-segment-not-missed": Trigger(
        "DamageIsTold", (write(0.3, 1), Inject(0.6, MissingFile(target="db", file=SEGMENT)), LOST_POWER), clean=LostFiles
    ),
    "one-stream-woken": Trigger("ReplaysFinish", (write(0.3, 1), REPLAY_TWICE), clean=SharedConnection),
    "commit-never-split": Trigger("ReplaysFinish", (write(0.3, 1), REPLAY_TWICE), clean=SharedConnection),
}


@pytest.mark.medium
@pytest.mark.parametrize("name", TRIGGERS)
def test_the_trigger_exposes_the_bug_and_nothing_else(name: str) -> None:
    trigger = TRIGGERS[name]
    settings = {"storage": "log", "snapshot_interval": 1000, "threads": False, **trigger.settings}
    schedule = Schedule("statehouse", seed=1, actions=trigger.actions, settings=settings)
    assert run(schedule, trigger.clean).failure is None
    failure = run(schedule.replace(mutant=name), StatehouseScenario).failure
    assert failure is not None
    assert failure.name == trigger.found_by, failure


def test_every_mutant_documents_its_bug_and_minimal_trigger() -> None:
    assert sorted(StatehouseScenario.mutants) == sorted(TRIGGERS)
    for name, trigger in TRIGGERS.items():
        mutant = StatehouseScenario.mutant(name)
        assert mutant.__doc__ is not None
        assert mutant.minimal == len(trigger.actions), name
        assert f"Minimal trigger: {mutant.minimal} actions" in mutant.__doc__
        assert len(mutant.__doc__.strip().splitlines()) > 3, f"{name} has no story"


@pytest.mark.slow
@pytest.mark.parametrize("scenario", [LostFiles, SharedConnection])
def test_exploring_the_variants_finds_nothing(scenario: type[StatehouseScenario]) -> None:
    assert search(scenario, seed=1, examples=10) is None


@pytest.mark.slow
def test_a_bug_that_needs_the_mutants_own_operation_is_found_shrunk_and_replayed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert main(["explore", "statehouse", "--mutant", "commit-never-split", "--seed", "1", "--examples", "30", "--jobs", "1"]) == 1
    (saved,) = tmp_path.glob(".killpoint/*.json")
    assert "replay_twice" in saved.read_text()
    assert main(["replay", str(saved)]) == 1


def test_a_cluster_machine_has_a_rule_for_the_mutants_own_operation() -> None:
    class Machine(ClusterMachine):
        scenario = StatehouseScenario
        mutant = "commit-never-split"

    assert hasattr(Machine, "call_replay_twice")


@pytest.mark.medium
def test_the_daemon_starts_if_a_power_loss_leaves_the_journal_of_sqlite_without_the_database(monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("apsw")
    loss = strike(0.0, "disk:fsync", fault=PowerLoss(target="db", keep="subset:58500", duration=0.01))
    schedule = Schedule(scenario="statehouse", seed=0, settings={"storage": "sqlite"}, persistence="posix", actions=(loss,))
    assert run(schedule, StatehouseScenario).status.value == "valid"
    monkeypatch.setattr(recovery, "FILES", [name for name in recovery.FILES if not name.endswith("-journal")])
    assert run(schedule, StatehouseScenario).failure.name == "StartsAgain"
