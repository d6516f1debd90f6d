"""The transparency log stays append-only when it is killed at any point, and each of its rules is needed for that."""

from collections.abc import Mapping, Sequence
from hashlib import sha256

import pytest
import trio
from consistency_proofs import verify_consistency
from effort import effort

from killpoint import Boundary, Call, Inject, Noise, Schedule
from killpoint.model.transparency import KILLPOINTS, LogClient, Receipt, TransparencyLog, public_key, transparency_log, verify_receipt
from killpoint.model.transparency.checkpoint import open_checkpoint
from killpoint.model.transparency.invariants import AppendOnly, OneLeafPerDigest
from killpoint.model.transparency.state import checkpoint_record, leaves_record
from killpoint.model.wal import WalCorruptionError, WalFile
from killpoint.properties.history import Value
from killpoint.properties.invariants.recovery import Durable, Progress, Terminal
from killpoint.sim.fault import Fault
from killpoint.sim.faults import DiskFull, Kill, PowerLoss
from killpoint.sim.host import Host, Program
from killpoint.sim.record import Record
from killpoint.sim.scenario import Client, Scenario, Unknown, operation, unique
from killpoint.sim.session import run
from killpoint.sim.world import World

SECRET = bytes(range(32))
PUBLIC = public_key(SECRET)


def digests_of(number: int) -> tuple[bytes, ...]:
    """Return enough digests for a record of more than one sector, so that a power loss can tear it."""
    return tuple(sha256(f"{number}/{part}".encode()).digest() for part in range(20))


class Logged(Scenario):
    """Clients submit digests to the log, and keep the receipts."""

    hosts: Mapping[str, Program] = {"log": transparency_log(SECRET)}
    clients = 2
    tolerates = 1
    calm = 1.0
    properties = (AppendOnly(), OneLeafPerDigest(), Durable("submit", "audit"))
    liveness = (Terminal(), Progress())

    @operation(number=unique)
    async def submit(self, client: Client, number: int) -> None:
        """Submit until the log accepts."""
        log = LogClient(client, timeout=0.1)
        while True:
            if await log.submit(digests_of(number)):
                return
            await trio.sleep(0.01)

    @operation(number=unique)
    async def receipts(self, client: Client, number: int) -> tuple[bytes, ...]:
        """Fetch and verify the receipts."""
        digests = digests_of(number)
        found = await LogClient(client, timeout=0.1).fetch_receipts(digests, within=1.5)
        if len(found) < len(digests):
            raise Unknown("not all receipts came")
        for digest, receipt in found.items():
            assert verify_receipt(Receipt.decode(receipt), digest, PUBLIC) is None
        return tuple(found.values())

    @operation(final=True)
    async def audit(self, client: Client) -> tuple[int, ...]:
        """Return the numbers whose digests are all in the log."""
        entries = await client.request("log", ("log-entries", 0, 10_000), timeout=1.0)
        assert isinstance(entries, tuple)
        return tuple(number for number in range(1, 20) if all(digest in entries for digest in digests_of(number)))


def submit(at: float, number: int, client: str = "c1") -> Call:
    return Call(at, client, "submit", {"number": number})


def receipts(at: float, number: int, client: str = "c2") -> Call:
    return Call(at, client, "receipts", {"number": number})


TRAFFIC = (submit(0.0, 1), receipts(0.05, 1), submit(0.1, 2), submit(0.25, 3), submit(0.5, 1), submit(1.0, 4), receipts(2.0, 1))


def ran(
    *faults: Inject, scenario: type[Scenario] = Logged, calls: Sequence[Call] = TRAFFIC, seed: int = 0, noise: Noise | None = None
) -> Record:
    actions = sorted((*calls, *faults), key=lambda action: action.at)
    return run(Schedule("logged", seed, tuple(actions), noise=noise or Noise()), scenario)


def broken(record: Record) -> dict[str, str]:
    """Return the violated properties, each with its evidence kind."""
    return {verdict.name: verdict.evidence.kind for verdict in record.verdicts if verdict.evidence is not None}


def same_receipts(record: Record) -> bool:
    """Return True if receipts were fetched at least twice and equal digests always got equal receipts."""
    results = [operation.result for operation in record.history.operations if operation.function == "receipts" and operation.ok]
    return len(results) == 2 and results[0] == results[1]


def test_logged_digests_get_valid_receipts() -> None:
    record = ran()
    assert [verdict.status for verdict in record.verdicts] == ["valid"] * 6, record.verdicts
    assert same_receipts(record)


BOUNDARIES = (*KILLPOINTS, "disk:write", "disk:fsync", "send")


@pytest.mark.medium
@pytest.mark.parametrize("event", BOUNDARIES)
def test_a_crash_anywhere_loses_nothing_published(event: str) -> None:
    struck = 0
    for ordinal in range(1, effort(5, 12)):
        for fault in crashes():
            record = ran(Inject(0.0, fault, Boundary("log", event, ordinal)))
            assert broken(record) == {}, (event, ordinal, fault)
            assert same_receipts(record), (event, ordinal, fault)
            struck += record.strikes[0].effect == "struck"
    assert struck >= 3 * len(crashes())


def crashes() -> tuple[Fault, ...]:
    keeps = ("none", "all", "prefix:1", "units:1", *(f"subset:{number}" for number in range(effort(1, 8))))
    return (Kill(target="log", duration=0.05), *(PowerLoss(target="log", duration=0.05, keep=keep) for keep in keeps))


@pytest.mark.medium
def test_crashes_on_a_lossy_network_lose_nothing_published() -> None:
    noise = Noise(latency=3.0, loss=0.05, duplicate=0.1, reorder=0.1, tasks=0.3, disk=5.0)
    struck = 0
    for seed in range(effort(15, 300)):
        crashes = [
            Inject(
                0.1 + number * 0.21, PowerLoss(target="log", duration=0.05, keep=f"subset:{seed}"), Boundary("log", "disk", 1 + seed % 3)
            )
            for number in range(4)
        ]
        record = ran(*crashes, seed=seed, noise=noise)
        assert broken(record) == {}, seed
        struck += sum(strike.effect == "struck" for strike in record.strikes)
    assert struck >= 2 * effort(15, 300)


def test_a_log_on_a_full_disk_refuses_and_resumes_when_there_is_room() -> None:
    record = ran(Inject(0.02, DiskFull(target="log", duration=0.3)))
    assert broken(record) == {}
    late = next(operation for operation in record.history.operations if operation.argument == 2)
    assert late.ok
    assert late.completed_at is not None
    assert late.completed_at > 0.32


def test_a_checkpoint_waits_for_room_on_the_disk() -> None:
    record = ran(Inject(0.15, DiskFull(target="log", duration=0.5)), calls=(submit(0.0, 1), receipts(0.05, 1)))
    asked = next(operation for operation in record.history.operations if operation.function == "receipts")
    assert asked.ok
    assert asked.completed_at is not None
    assert asked.completed_at > 0.65


def test_a_log_that_starts_on_a_full_disk_begins_when_there_is_room() -> None:
    record = ran(Inject(0.0, DiskFull(target="log", duration=1.5)), Inject(0.0, Kill(target="log", duration=0.1)), calls=(submit(0.5, 1),))
    assert broken(record) == {}
    asked = next(operation for operation in record.history.operations if operation.function == "submit")
    assert asked.ok
    assert asked.completed_at is not None
    assert asked.completed_at > 1.5


# -- planted bugs --------------------------------------------------------------------------------------


class NeverSynced(TransparencyLog):
    """Checkpoints are signed, and leaves accepted, before they are durable."""

    async def sync(self) -> None:
        pass


class ForgetsAtRestart(TransparencyLog):
    """Detects duplicate digests only within one incarnation."""

    seen: frozenset[bytes] = frozenset()

    def without_leaf(self, digests: Sequence[bytes]) -> tuple[bytes, ...]:
        fresh = tuple(digest for digest in digests if digest not in self.seen)
        self.seen |= frozenset(fresh)
        return fresh


class LatestCheckpoint(TransparencyLog):
    """Builds every receipt from the latest checkpoint."""

    def report_checkpoint(self, first: int, size: int) -> None:
        super().report_checkpoint(first, size)
        self.state._sizes[1:] = [size] if size else []
        self.state._notes[1:] = [self.state.checkpoint] if size else []


def with_bug(bug: type[TransparencyLog]) -> type[Scenario]:
    return type("Buggy", (Logged,), {"hosts": {"log": transparency_log(SECRET, log=bug)}})


def test_an_unsynced_checkpoint_is_lost() -> None:
    record = ran(Inject(0.4, PowerLoss(target="log", duration=0.05)), scenario=with_bug(NeverSynced))
    assert broken(record)["AppendOnly"] == "tree-shrank"


def test_a_digest_that_was_forgotten_gets_a_second_leaf() -> None:
    record = ran(Inject(0.4, Kill(target="log", duration=0.05)), scenario=with_bug(ForgetsAtRestart))
    assert broken(record) == {"OneLeafPerDigest": "second-leaf"}


def test_a_receipt_from_the_latest_checkpoint_is_not_stable() -> None:
    assert not same_receipts(ran(scenario=with_bug(LatestCheckpoint)))


# -- requests and replies ------------------------------------------------------------------------------


def asked(program: Program, *, log: Program | None = None) -> World:
    """Run one client's program for ten seconds, and return the world."""
    world = World({"log": log or transparency_log(SECRET)}, clients={"c": program})
    world.boot()
    world.advance(10.0)
    assert world.event_log.verdict is None
    return world


def test_the_log_answers_about_what_it_published() -> None:
    answers: list[Value] = []

    async def ask(host: Host) -> None:
        async def question(*body: Value) -> Value:
            return await host.request("log", body, timeout=1.0)

        log = LogClient(host)
        answers.append(await question("log-checkpoint"))
        assert await log.submit(digests_of(1))
        assert await log.fetch_receipts(digests_of(1)) == {}  # no checkpoint covers them yet
        assert await question("log-entries", 0, 100) == ()
        assert len(await log.fetch_receipts(digests_of(1), within=1.0)) == 20
        answers.append(await question("log-checkpoint"))
        assert await log.submit(digests_of(2))
        assert len(await log.fetch_receipts(digests_of(2), within=1.0)) == 20
        answers.append(await question("log-checkpoint"))
        answers.append(await question("log-consistency", 20, 40))
        assert await question("log-entries", 19, 2) == (digests_of(1)[19], digests_of(2)[0])
        for body in (
            ("log-consistency", 20, 41),
            ("log-consistency", 2, 1),
            ("log-entries", -1, 1),
            ("log-submit", (b"",)),
            ("hello",),
            None,
        ):
            reply = await host.request("log", body, timeout=1.0)
            assert isinstance(reply, tuple)
            assert reply[0] == "refused"
        answers.append("done")

    asked(ask)
    empty, first, second, proof, _ = answers
    trees = [open_checkpoint(str(note), PUBLIC) for note in (empty, first, second)]
    assert [tree.size for tree in trees] == [0, 20, 40]
    assert isinstance(proof, tuple)
    assert verify_consistency(20, 40, proof, trees[1].root, trees[2].root)


async def deaf(host: Host) -> None:
    """Never reply, like a log that is down."""
    await trio.sleep_forever()


def test_a_client_tolerates_a_log_that_is_down() -> None:
    found: list[object] = []

    async def ask(host: Host) -> None:
        log = LogClient(host, timeout=0.5)
        found.append(await log.submit(digests_of(1)))
        began = trio.current_time()
        found.append(await log.fetch_receipts(digests_of(1), within=4.0))
        found.append(3.0 < trio.current_time() - began < 6.0)

    asked(ask, log=deaf)
    assert found == [False, {}, True]


# -- the log's file --------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("record", "sentence"),
    [
        (b"\x02L" + bytes(32), "is not valid in format version 1"),
        (b"\x01L" + bytes(31), "length of 33 bytes"),
        (checkpoint_record(2, "note"), "a checkpoint of 2 leaves is out of range: 0 are already published, and the log has 1"),
    ],
)
def test_an_invalid_record_is_named_in_the_error(record: bytes, sentence: str) -> None:
    async def spoil(host: Host) -> None:
        wal = WalFile(host.disk, "transparency.wal")
        await wal.recover()
        for data in (leaves_record([bytes(32)]), record):
            await wal.append(data)
            await wal.sync()
        with pytest.raises(WalCorruptionError, match=f"transparency.wal: record 1 has a valid checksum but invalid content: .*{sentence}"):
            await TransparencyLog(host, SECRET, "log").run()
        done.append(True)

    done: list[bool] = []
    world = World({"log": spoil})
    world.boot()
    world.advance(1.0)
    assert done == [True]
