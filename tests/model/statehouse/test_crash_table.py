"""The state that survives each kind of crash in each phase of a transaction."""

from collections import Counter

import pytest

from killpoint import Boundary, Call, Inject, Schedule
from killpoint.explore.campaign import search
from killpoint.model.statehouse.invariants import survived
from killpoint.model.statehouse.scenario import StatehouseScenario
from killpoint.properties import Outcome
from killpoint.sim.fault import Fault
from killpoint.sim.faults import DiskFull, Kill, PowerLoss
from killpoint.sim.record import Record
from killpoint.sim.schedule import Action
from killpoint.sim.session import run

CRASHES: tuple[Fault, ...] = (
    Kill(target="db", duration=3.0),
    PowerLoss(target="db", keep="none", duration=3.0),
    PowerLoss(target="db", keep="subset:5", duration=3.0),
)
EVERY_WAY = pytest.mark.parametrize("crash", CRASHES, ids=["kill", "power loss", "torn writes"])
BOTH = pytest.mark.parametrize("storage", ["log", "sqlite"])


def played(storage: str, *actions: Action) -> Record:
    settings = {"storage": storage, "snapshot_interval": 1000, "threads": False}
    record = run(Schedule("statehouse", seed=1, actions=actions, settings=settings), StatehouseScenario)
    assert record.failure is None, record.failure
    return record


def stage(at: float, number: int, client: str = "c1") -> Call:
    return Call(at, client, "stage", {"number": number, "changes": ("a:x", "a:y", "b:z")})


def outcome(record: Record, number: int) -> Outcome:
    return next(one.outcome for one in record.history.operations if one.function == "stage" and one.argument[0] == number)


def kept(record: Record) -> set[object]:
    """The numbers of the transactions that the audit has found."""
    return set(survived(record.history.operations[-1]) or ())


@BOTH
@EVERY_WAY
def test_a_crash_while_idle_loses_nothing(crash: Fault, storage: str) -> None:
    record = played(storage, stage(0.3, 1), stage(0.4, 2), Inject(0.6, crash))
    assert record.strikes[0].phase == "idle"
    assert kept(record) == {1, 2}


@pytest.mark.medium
@BOTH
@EVERY_WAY
def test_a_transaction_that_was_not_committed_is_gone_whole(crash: Fault, storage: str) -> None:
    for message in (1, 2, 3):
        record = played(storage, stage(0.3, 1), Inject(0.5, crash, Boundary("db", "deliver", message, "transaction")), stage(0.5, 2))
        assert record.strikes[0].phase == "transaction"
        assert (outcome(record, 2), kept(record)) == (Outcome.FAIL, {1})


@pytest.mark.medium
@BOTH
def test_a_crash_during_a_commit_leaves_all_or_nothing(storage: str) -> None:
    found = Counter[bool]()
    for ordinal in range(1, 40):
        strike = Inject(0.5, CRASHES[ordinal % 3], Boundary("db", "disk", ordinal, "commit"))
        record = played(storage, stage(0.3, 1), strike, stage(0.5, 2))
        if record.strikes[0].effect != "struck":
            break
        assert 1 in kept(record)
        found[2 in kept(record)] += 1
    assert found[True] > 0
    assert found[False] > 0


@BOTH
@EVERY_WAY
def test_an_acknowledged_commit_is_durable(crash: Fault, storage: str) -> None:
    record = played(storage, stage(0.5, 1), Inject(0.5, crash, Boundary("c1", "deliver", 7)))
    assert (outcome(record, 1), kept(record)) == (Outcome.OK, {1})


@BOTH
def test_a_full_disk_can_be_read_and_takes_no_writes(storage: str) -> None:
    written = [stage(0.1 + number / 50, number) for number in range(1, 11)]
    asked = {"read": {"record": "a:x"}, "scan": {"agent": "a"}, "replay": {"agent": "b"}}
    reads = [Call(0.6 + number / 100, "c2", name, arguments) for number, (name, arguments) in enumerate(asked.items())]
    full = [stage(0.5 + number / 50, number, "c1" if number == 11 else "c3") for number in range(11, 15)]  # the first may stay undecided
    record = played(storage, *written, Inject(0.5, DiskFull(target="db", duration=1.0)), *reads, *full, stage(3.0, 20))
    ended = {(one.function, one.outcome) for one in record.history.operations if one.function in ("read", "scan", "replay")}
    assert ended == {("read", Outcome.OK), ("scan", Outcome.OK), ("replay", Outcome.OK)}
    outcomes = {number: outcome(record, number) for number in (*range(1, 15), 20)}
    assert Outcome.FAIL in outcomes.values()
    assert outcomes[20] is Outcome.OK
    assert {number for number, ended in outcomes.items() if ended is Outcome.OK} <= kept(record)


@pytest.mark.slow
def test_exploration_injects_faults_in_every_phase() -> None:
    struck = Counter[tuple[str, str]]()

    def count(_: int, record: Record) -> None:
        struck.update((strike.phase, strike.fault) for strike in record.strikes if strike.effect == "struck")

    assert search(StatehouseScenario, seed=1, examples=12, each=count) is None
    for phase in ("recovery", "transaction", "commit", "idle"):
        assert struck[phase, "kill"] + struck[phase, "power-loss"] > 0, f"no crash in phase {phase}: {struck}"
    assert any(fault == "disk-full" for _, fault in struck)
