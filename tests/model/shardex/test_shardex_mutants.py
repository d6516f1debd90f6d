"""Every planted bug has a schedule that exposes it, and the index without the bug survives that schedule."""

from collections.abc import Mapping
from typing import NamedTuple

import pytest

from killpoint import Boundary, Call, Inject, Schedule
from killpoint.explore.campaign import search
from killpoint.model.shardex import CrashRecovery, Verification
from killpoint.model.shardex.errors import StorageError
from killpoint.model.shardex.index import Shardex
from killpoint.model.shardex.scenario import LostFiles, PlainlyOpened, ShardexScenario
from killpoint.model.wal.scenario import MissingFile
from killpoint.properties import Outcome
from killpoint.properties.history import Value
from killpoint.sim.faults import BitRot, DiskFull, FsyncError, Kill, PowerLoss
from killpoint.sim.schedule import Action, MessageNoise
from killpoint.sim.session import run

INDEX = "index"


def add(at: float, document: int, count: int = 1) -> Call:
    return Call(at, "c1", "add", {"document": document, "count": count})


def flush(at: float) -> Call:
    return Call(at, "c1", "flush")


def power_loss(at: float, keep: str = "none", boundary: Boundary | None = None) -> Inject:
    return Inject(at, PowerLoss(target=INDEX, keep=keep), boundary)


KILL = Kill(target=INDEX)
SEGMENT = "index/log/0000000001-00000000000000000001.kwl"
LOST_SEGMENT = (add(0.1, 1), Inject(0.2, MissingFile(target=INDEX, file=SEGMENT)), Inject(0.3, KILL))


class Trigger(NamedTuple):
    """The actions that expose a bug, the property that fails, and any non-default settings."""

    found_by: str
    actions: tuple[Action, ...]
    settings: Mapping[str, Value] = {}


TRIGGERS = {
    "answer-before-fsync": Trigger("GapsAreReported", (add(0.1, 1), power_loss(0.2))),
    "fsync-error-left-to-the-next": Trigger(
        "GapsAreReported", (Inject(0.1, FsyncError(target=INDEX, duration=0.05)), add(0.12, 1), power_loss(0.3))
    ),
    "transaction-in-pieces": Trigger("WholeTransactions", (power_loss(0.05, "prefix:2", Boundary(INDEX, "disk:fsync", 1)), add(0.1, 1, 3))),
    "kept-though-refused": Trigger(
        "RefusedStaysAway",
        (
            Inject(0.05, DiskFull(target=INDEX, duration=2.0)),
            add(0.1, 1, 3),
            add(0.2, 2, 3),
            add(0.3, 3, 3),
            Call(0.4, "c1", "search", {"probe": 1}),
        ),
    ),
    "damage-taken-for-torn-tail": Trigger(
        "GapsAreReported",
        (
            add(0.1, 1),
            add(0.2, 2),
            Inject(0.3, BitRot(target=INDEX, place=8 * 200, file="index/log/0000000001-00000000000000000001.kwl")),
            Inject(0.4, KILL),
        ),
    ),
    "replays-the-last-again": Trigger("NoDuplicates(found)", (add(0.1, 1), flush(0.2), Inject(0.3, KILL))),
    "manifest-before-shards": Trigger("FilesIntact", (add(0.1, 1), Inject(0.15, KILL, Boundary(INDEX, "disk:rename", 2)), flush(0.2))),
    "log-cut-before-manifest": Trigger(
        "FilesIntact", (Inject(0.05, KILL, Boundary(INDEX, "disk:rename", 4)), add(0.1, 1, 3), add(0.2, 2, 3))
    ),
    "shard-not-synced": Trigger("FilesIntact", (add(0.1, 1), flush(0.2), power_loss(0.3))),
    "shard-name-not-synced": Trigger("FilesIntact", (add(0.1, 1), flush(0.2), power_loss(0.3))),
    "documents-sorted-alone": Trigger("ExactIsBruteForce", (add(0.1, 2), add(0.2, 1), flush(0.3))),
    "removals-forgotten": Trigger(
        "RemovedStaysAway",
        (add(0.1, 1, 3), add(0.2, 2), add(0.3, 3), Call(0.4, "c1", "remove", {"document": 3}), flush(0.5), Inject(0.6, KILL)),
    ),
    "update-stays-removed": Trigger("AcknowledgedIsFound", (Call(0.1, "c1", "replace", {"document": 1, "version": 2, "count": 1}),)),
    "search-misses-the-log": Trigger("AcknowledgedIsFound", (add(0.1, 1), Call(0.2, "c1", "search", {"probe": 1}))),
    "half-written-manifest": Trigger(
        "RefusedStaysAway",
        (Inject(0.05, DiskFull(target=INDEX, duration=0.1), Boundary(INDEX, "disk:rename", 2)), add(0.1, 1, 3), Inject(0.3, KILL)),
        {"pending": 2},
    ),
    "rest-of-shard-dropped": Trigger(
        "AcknowledgedIsFound",
        (add(0.1, 1), add(0.2, 2, 3), Call(0.3, "c1", "replace", {"document": 2, "version": 3, "count": 3})),
        {"shard_size": 16, "pending": 2},
    ),
    "spare-not-synced": Trigger(
        "FilesIntact",
        (power_loss(0.05, boundary=Boundary(INDEX, "disk:rename", 6)), add(0.1, 1, 3), add(0.2, 2, 3), add(0.3, 3, 3)),
        {"plainly": True},
    ),
    "newest-segment-not-missed": Trigger("GapsAreReported", LOST_SEGMENT),
    "verify-skips-the-log": Trigger("VerifyIsRight", LOST_SEGMENT),
}


@pytest.mark.parametrize("name", ShardexScenario.mutants)
def test_the_trigger_exposes_the_bug_and_nothing_else(name: str) -> None:
    found_by, actions, settings = TRIGGERS[name]
    assert len(actions) == ShardexScenario.mutant(name).minimal
    schedule = Schedule("shardex", seed=1, actions=actions, budget="unlimited", settings=settings)
    assert run(schedule, ShardexScenario).failure is None
    failure = run(schedule.replace(mutant=name), ShardexScenario).failure
    assert failure is not None
    assert failure.name == found_by


@pytest.mark.slow
def test_verifying_is_right_when_files_are_lost() -> None:
    assert run(Schedule("shardex", seed=1, actions=LOST_SEGMENT), LostFiles).failure is None
    assert search(LostFiles, seed=1, examples=15) is None


def test_a_verification_that_takes_a_crash_for_damage_fails() -> None:
    class Anxious(LostFiles):
        @staticmethod
        def verify(directory: str) -> Verification:
            return Verification(CrashRecovery(directory).detect_crash(), transactions=1)

    failure = run(Schedule("shardex", seed=1, actions=(add(0.1, 1), power_loss(0.2))), Anxious).failure
    assert failure is not None
    assert (failure.name, failure.evidence.kind) == ("VerifyIsRight", "false-alarm")


def test_the_file_that_a_recovery_drops_is_reported() -> None:
    schedule = Schedule("shardex", seed=1, actions=TRIGGERS["shard-name-not-synced"].actions, mutant="shard-name-not-synced")
    failure = run(schedule, ShardexScenario).failure
    assert failure is not None
    assert failure.evidence is not None
    file = "index/shards/00000001-00000.shard"
    assert failure.reason == f"index has given up 1 posting in {file}, though no disk was made to damage its files"
    assert [line.partition("   ")[2] for line in failure.evidence.lines] == [f"index gives up 1 posting in {file}: it is missing"]


def test_every_mutant_is_documented() -> None:
    for name in ShardexScenario.mutants:
        mutant = ShardexScenario.mutant(name)
        assert f"Minimal trigger: {mutant.minimal} action" in (mutant.__doc__ or "")
        assert len((mutant.__doc__ or "").strip().splitlines()) > 3, f"{name} has no story"


def test_a_second_copy_of_a_refused_request_changes_nothing() -> None:
    full = Inject(0.05, DiskFull(target=INDEX, duration=0.27))
    late = MessageNoise("c1", INDEX, 1, 0.3, 0, duplicate=0.05)
    schedule = Schedule("shardex", 1, (full, add(0.1, 1, 3), add(0.2, 2, 3), add(0.3, 3, 3)), budget="unlimited", overrides=(late,))
    record = run(schedule, ShardexScenario)
    assert record.history.operations[2].outcome is Outcome.FAIL
    assert record.failure is None, record.failure


def test_a_duplicate_of_a_successful_request_does_not_fail_on_a_full_disk() -> None:
    noise = (MessageNoise("c1", INDEX, 1, 3.6, 0, duplicate=0.015), MessageNoise(INDEX, "c1", 1, 3.6 + 0.001, 0, delay=0.05))
    actions = (Inject(3.0, DiskFull(target=INDEX)), add(3.6, 1, 3))
    record = run(Schedule("shardex", 1, actions, budget="unlimited", overrides=noise), ShardexScenario)
    assert record.history.operations[0].outcome is Outcome.OK
    assert record.failure is None, record.failure


class SkippedNumber(Shardex):
    """A buggy index that skips the number of a rejected transaction."""

    def commit(self, removed, added, *, durable):
        before = self._number
        try:
            return super().commit(removed, added, durable=durable)
        except StorageError:
            self._number = before + 1
            raise


@pytest.mark.parametrize(("scenario", "fails"), [(ShardexScenario, False), (PlainlyOpened, True)])
def test_an_index_that_can_only_be_recovered_is_not_intact(scenario: type[ShardexScenario], fails: bool) -> None:
    class Skipping(scenario):  # type: ignore[misc, valid-type]
        index = SkippedNumber

    full = Inject(0.05, DiskFull(target=INDEX, duration=1.0))
    refused = add(0.2, 2, 3)
    actions = (full, add(0.1, 1, 2), refused, Call(0.3, "c1", "remove", {"document": 1}), Inject(0.4, KILL))
    schedule = Schedule("shardex", 1, actions, budget="unlimited")
    assert run(schedule, scenario).failure is None
    failure = run(schedule, Skipping).failure
    assert (failure is not None and failure.name == "FilesIntact") is fails


UNSYNCED = Call(0.1, "c1", "add_unsynced", {"document": 1, "count": 2})


@pytest.mark.parametrize("then", [(), (flush(0.15),), (Call(0.15, "c1", "sync"),), (add(0.15, 2),)])
@pytest.mark.parametrize("plainly", [False, True])
def test_an_unsynced_add_may_be_lost_until_the_next_sync(then: tuple[Action, ...], plainly: bool) -> None:
    schedule = Schedule("shardex", 1, (UNSYNCED, *then, power_loss(0.2)), budget="unlimited", settings={"plainly": plainly})
    record = run(schedule, ShardexScenario)
    assert record.failure is None, record.failure
    _, found = record.history.operations[-1].result
    assert bool(found[0][1]) is bool(then), "it is there if something was synced behind it"
    failure = run(schedule.replace(mutant="answer-before-fsync"), ShardexScenario).failure
    assert (failure is not None) is bool(then)


def test_a_number_that_a_power_loss_has_freed_is_given_again() -> None:
    short = Inject(0.2, PowerLoss(target=INDEX, keep="none", duration=0.5))
    schedule = Schedule("shardex", 1, (UNSYNCED, short, add(1.0, 2), add(1.1, 3)), budget="unlimited")
    record = run(schedule, ShardexScenario)
    assert record.failure is None, record.failure
    assert [write.result for write in record.history.operations[:3]] == [1, 1, 2]


def test_an_unsynced_add_is_found_while_the_process_runs() -> None:
    class Forgetful(ShardexScenario):
        class index(Shardex):
            """A buggy index that does not log unsynced transactions."""

            def commit(self, removed, added, *, durable):  # type: ignore[no-untyped-def]
                return super().commit(removed, added, durable=True) if durable else self._number + 1

    look = Call(0.2, "c1", "search", {"probe": 1})
    schedule = Schedule("shardex", 1, (UNSYNCED, look), budget="unlimited")
    assert run(schedule, ShardexScenario).failure is None
    failure = run(schedule, Forgetful).failure
    assert failure is not None
    assert failure.name == "AcknowledgedIsFound"
