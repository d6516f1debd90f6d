"""Statehouse as a scenario: clients write, read, list and replay while the daemon is killed, loses power, and finds its disk full.

**Numbers.**  Each transaction writes a number of its own into all records that it changes, so whoever sees one knows which transaction
it belongs to, and what else that should have done.  Records are named `agent:key`; a change is such a name, and one that begins with `-`
deletes the record.

**The daemon** is the program itself under its supervisor.  Its engine is a subclass that tells the world what it is doing, which is what
faults are aimed at, and whose log has small segments, so that a full disk is met after a few commits.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, ClassVar, Self

import trio

from ...properties.history import Value
from ...properties.invariants.recovery import Durable, Progress
from ...properties.verdict import Property
from ...sim import faults
from ...sim.host import Host, Program
from ...sim.scenario import Client, Failed, Scenario, Unknown, operation, planted, unique
from ..wal.scenario import missing_files
from .client import ConnectionError as ConnectionFailed
from .client import ReplayEvent, Statehouse, StatehouseError, StateResult, Transaction, UnknownOutcomeError
from .daemon import live
from .engine import DamageError, DirectoryError, Engine, Settings
from .engine import UnknownOutcomeError as InDoubtError
from .grpc_channel import LostError
from .grpc_status import RpcError
from .invariants import (
    DAMAGING,
    RECORDS,
    AllOrNothing,
    DamageIsTold,
    GoneWhole,
    IdleLosesNothing,
    NoGaps,
    ReadsGoOn,
    RecordsLinearizable,
    ReplayIsState,
    ReplaysFinish,
    Serializable,
    StartsAgain,
    answered,
    survived,
)
from .records import Changes
from .records import Transaction as Committed
from .server import Service
from .shared_replays import replay_twice
from .storage_log import EventLog
from .supervisor import Supervisor

__all__ = ["FsyncOff", "LostFiles", "RottingDisk", "SharedConnection", "SimulatedEngine", "SimulatedLog", "StatehouseScenario"]

ADDRESS = "db:50051"
PADDING = "." * 900
"""Makes values so long that most commits need room, which a full disk does not have."""

PORTION = 1000
"""Bytes of a replay that are sent at once, so that one of a few transactions can break off in the middle."""

EVENT_LIMIT = 1500
"""Bytes of a replay's message in `SharedConnection`.  One change fits, and two do not."""

ATTEMPTS = 4
"""How often a client asks what has become of a commit, as the manual advises."""

CHANGES = (
    ("a:x",),
    ("a:x", "a:y"),
    ("a:x", "b:z"),
    ("a:y", "-a:x"),
    ("a:x", "a:y", "b:z"),
)


class SimulatedLog(EventLog):
    """The event log, in segments that have room for two commits."""

    segment_size = 4096


class SimulatedEngine(Engine):
    """An engine that tells what it does: `phase`, the `commit_ts` that it has reached, and how many commits are `pending`."""

    log_type = SimulatedLog
    tell: Callable[..., None]
    threads: bool
    """Whether files are written in threads.  If not, the host stands still meanwhile: cheaper, and the same where disks take no time."""
    in_doubt = 0
    """How many commits may come to light after a crash, since the disk failed."""

    @classmethod
    def told(cls, host: Host) -> type[Self]:
        """The same for one host."""
        return type(cls.__name__, (cls,), {"tell": staticmethod(host.observe), "threads": host.settings["threads"]})

    @classmethod
    async def open(cls, settings: Settings, *, log: Callable[[str], None]) -> Self:
        """Tells what it has found, too."""
        engine = await super().open(settings, log=log)
        engine.tell(recovered=engine.commit_ts, storage=settings.storage)
        return engine

    def begin(self, timeout_ms: int | None = None, txn_id: str | None = None) -> str:
        """From here on a crash leaves a transaction that is not committed."""
        txn_id = super().begin(timeout_ms, txn_id)
        if not self._flushing and self._keeping is None:
            self.tell(phase="transaction")
        return txn_id

    async def blocking(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """See `threads`."""
        return await super().blocking(function, *arguments) if self.threads else function(*arguments)

    def begin_write(self, number: int) -> None:
        """From here on a crash strikes a commit."""
        self.tell(phase="commit", committed=self.commit_ts, pending=max(number, self.in_doubt))

    def succeed(self, batch: list[Any], transactions: list[Committed], changes: Changes | None) -> None:
        """They are durable, and not answered."""
        self.in_doubt = 0
        self.tell(phase="idle", committed=transactions[-1].commit_ts, pending=0)
        super().succeed(batch, transactions, changes)

    def fail(self, batch: list[Any], error: Exception) -> None:
        """They are not, unless the disk says that it does not know."""
        if isinstance(error, InDoubtError):
            self.in_doubt = max(len(batch), self.in_doubt)
        self.tell(phase="idle", committed=self.commit_ts, pending=self.in_doubt)
        super().fail(batch, error)

    async def _take_turn(self) -> None:
        """What waits for this is about to move transactions out of the log."""
        await super()._take_turn()
        self.tell(phase="compaction")

    async def snapshot(self) -> int:
        """From here on a crash strikes a snapshot."""
        self.tell(phase="snapshot")
        try:
            return await super().snapshot()
        finally:
            self.tell(phase="idle")


def daemon(engine_type: type[SimulatedEngine], service_type: type[Service] = Service) -> Program:
    """The program of a host that runs a supervised daemon."""

    async def program(host: Host) -> None:
        settings = Settings(
            listen_addr=ADDRESS,
            data_dir="statehouse-data",
            storage=str(host.settings["storage"]),
            snapshot_interval=int(str(host.settings["snapshot_interval"])),
            fsync_on_commit=bool(host.settings.get("fsync_on_commit", True)),
        )
        told = engine_type.told(host)

        def log(line: str) -> None:
            host.observe(log=line)

        def ready(_: str) -> None:
            host.observe(phase="idle")

        async def service() -> None:
            host.observe(phase="recovery")
            try:
                await live(settings, log=log, engine_type=told, ready=ready, portion=PORTION, service_type=service_type)
            except (DamageError, DirectoryError) as error:
                host.observe(refused=(type(error).__name__, str(error)))
                raise

        await Supervisor(service, log=log, restart_sec=0.1).run()

    return program


class StatehouseScenario(Scenario):
    """A daemon that keeps state in transactions.

    Clients write several records in one transaction, staged on the server or sent as a whole, and abandon some; they read, list and replay;
    they lose the connection, wait, and connect again.  The run ends with an audit: the whole history, and the state that it has led to.
    """

    name = "statehouse"
    engine: ClassVar[type[SimulatedEngine]] = SimulatedEngine
    service: ClassVar[type[Service]] = Service
    tolerates = 1
    faults = faults.kills() | faults.power_losses() | faults.full_disks() | faults.fsync_errors() | faults.slow_disks()
    phases = ("recovery", "transaction", "commit", "snapshot", "compaction", "idle")
    settings: ClassVar[Mapping[str, Sequence[Value]]] = {
        "storage": ("log", "sqlite"),
        "snapshot_interval": (1000, 3, 1),
        "threads": (False, True),
        "deadline_ms": (30_000, 100),
    }
    mutants = planted(
        "killpoint.model.statehouse.mutants",
        "AnswerBeforeFsync",
        "RecordPerChange",
        "SnapshotLabelledOld",
        "LogCutBeforeArchive",
        "LeftoverTrusted",
        "ReplayRepeatsLast",
        "FsyncRetried",
        "PartialRecordKept",
        "RecoveryNotIdempotent",
        "ShortReadIsEnd",
        "CommitAppliedAgain",
        "CompactionForgetsLateCommits",
        "DeadlineAfterCommit",
        "DamageTakenForTornTail",
        "UndecidedIsAborted",
        "NewestSegmentNotMissed",
        "OneStreamWoken",
        "CommitNeverSplit",
    )
    properties: Sequence[Property] = (
        StartsAgain(),
        IdleLosesNothing(),
        GoneWhole(),
        AllOrNothing(),
        NoGaps(),
        ReplayIsState(),
        ReadsGoOn(),
        RecordsLinearizable(),
        Serializable(),
        Durable(answered, survived),
    )
    liveness: Sequence[Property] = (Progress(not_after=DAMAGING),)

    hosts: Mapping[str, Program] = {"db": daemon(SimulatedEngine)}

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        cls.hosts = {"db": daemon(cls.engine, cls.service)}

    # -- writing ----------------------------------------------------------------------------------

    @operation(number=unique, changes=CHANGES, weight=3.0)
    async def write(self, client: Client, number: int, changes: tuple[str, ...]) -> int:
        """Commit a transaction that is sent as a whole; its `commit_ts`."""
        return await self.commit(client, number, changes, staged=False)

    @operation(number=unique, changes=CHANGES, weight=3.0)
    async def stage(self, client: Client, number: int, changes: tuple[str, ...]) -> int:
        """Commit a transaction that is staged on the server, one change after the other; its `commit_ts`."""
        return await self.commit(client, number, changes, staged=True)

    async def commit(self, client: Client, number: int, changes: Sequence[str], *, staged: bool) -> int:
        """Commit a transaction.  While nobody can say what has become of it the client calls `commit` again, a few times."""
        deadline = int(str(client.settings.get("deadline_ms", 30_000)))
        transaction = connected(client).begin_transaction(staged=staged, timeout_ms=deadline)
        try:
            await change(transaction, number, changes)
            for attempt in range(1, ATTEMPTS + 1):
                try:
                    return await transaction.commit()
                except UnknownOutcomeError as error:
                    if attempt == ATTEMPTS:
                        raise Unknown(str(error)) from None
                await trio.sleep(0.1)
            raise AssertionError("the last attempt returns or raises")
        except StatehouseError as error:  # what was not to be committed yet is lost with its connection
            raise Failed(str(error)) from None

    @operation(number=unique, changes=CHANGES)
    async def abandon(self, client: Client, number: int, changes: tuple[str, ...]) -> None:
        """Stage a transaction, and never commit it."""
        with refusals():
            await change(connected(client).begin_transaction(timeout_ms=500), number, changes)

    # -- reading ----------------------------------------------------------------------------------

    @operation(record=RECORDS, weight=2.0)
    async def read(self, client: Client, record: str) -> Value:
        """A record: (record, version, number, `commit_ts`)."""
        agent, key = record.split(":")
        with refusals():
            return row(agent, key, await connected(client).get_state(agent, key))

    @operation(agent=("a", "b"))
    async def scan(self, client: Client, agent: str) -> tuple[Value, ...]:
        """All records of an agent, each as `read` returns it."""
        with refusals():
            return tuple(row(agent, state.key, state) for state in await connected(client).scan_prefix(agent, ""))

    @operation(agent=("a", "b"))
    async def replay(self, client: Client, agent: str) -> tuple[Value, ...]:
        """An agent's history: (`commit_ts`, ((record, version, number), ...)) of each transaction."""
        with refusals():
            return tuple([entry(agent, event) async for event in connected(client).replay(agent)])

    @operation(weight=0.5)
    async def reconnect(self, client: Client) -> None:
        """Lose the connection, wait, connect again."""
        statehouse = connected(client)
        with refusals():
            await statehouse.disconnect()
            await trio.sleep(0.05)
            await statehouse.health()

    @operation(final=True, timeout=5.0)
    async def audit(self, client: Client) -> tuple[Value, ...]:
        """Of each agent its name, its history, all its records, deleted ones included, and the keys that are listed."""
        statehouse = connected(client)
        found = []
        with refusals():
            for agent in ("a", "b"):
                history = tuple([entry(agent, event) async for event in statehouse.replay(agent)])
                keys = [name.split(":")[1] for name in RECORDS if name.startswith(f"{agent}:")]
                states = tuple([row(agent, key, await statehouse.get_state(agent, key)) for key in keys])
                listed = tuple(f"{agent}:{key}" for key in await statehouse.list_keys(agent))
                found.append((agent, history, states, listed))
        return tuple(found)


class RottingDisk(StatehouseScenario):
    """The same on a disk whose bits flip.  A single host can lose data then; what it owes is to say so."""

    faults = StatehouseScenario.faults | faults.bit_rot()
    properties = (DamageIsTold(),)
    liveness = ()


class LostFiles(StatehouseScenario):
    """The same with files that are cut or deleted.  The daemon must refuse to start, or have all transactions."""

    faults = StatehouseScenario.faults | faults.truncated_files() | missing_files()
    settings: ClassVar[Mapping[str, Sequence[Value]]] = {**StatehouseScenario.settings, "storage": ("log",)}
    properties = (DamageIsTold(),)
    liveness = ()


class SharedConnection(StatehouseScenario):
    """The same with clients that behave like the public one: replays share a connection, and a message has a size limit.

    The limit is small, so most commits are replayed in parts, and a crash can come between two of them.
    """

    class service(Service):  # noqa: N801  # the attribute that it overrides
        """Splits commits at the small limit."""

        event_limit = EVENT_LIMIT

    faults = faults.kills() | faults.power_losses()
    properties = (*StatehouseScenario.properties, ReplaysFinish(limit=EVENT_LIMIT))

    @operation(agent=("a", "b"), weight=2.0, timeout=5.0)
    async def replay_twice(self, client: Client, agent: str) -> tuple[int, int]:  # noqa: ARG002  # it has its own connection
        """Run two replays on one connection.  Return how many stalled, and the bytes of the largest message."""
        try:
            stalled, largest = await replay_twice(ADDRESS, agent)
        except LostError as error:
            raise Unknown(str(error)) from None
        except RpcError as error:
            raise Failed(error.message) from None
        return stalled, largest


class FsyncOff(StatehouseScenario):
    """The same with `STATEHOUSE_FSYNC_ON_COMMIT=0`: a power loss takes the last commits, and nothing else may go wrong.

    So what clients were told before a power loss is no evidence: they may have seen what is gone, and its versions are given again.
    """

    settings: ClassVar[Mapping[str, Sequence[Value]]] = {**StatehouseScenario.settings, "fsync_on_commit": (False,)}
    properties = (StartsAgain(), IdleLosesNothing(synced=False), AllOrNothing(), NoGaps(), ReadsGoOn())


def connected(client: Client) -> Statehouse:
    """The client that this host uses for all its operations."""
    found = client.memory.get("statehouse")
    if not isinstance(found, Statehouse):
        found = client.memory["statehouse"] = Statehouse(ADDRESS, timeout=1.5, patience=0.5)
    return found


@contextmanager
def refusals() -> Iterator[None]:
    """What the daemon refuses has failed; who was not answered does not know."""
    try:
        yield
    except ConnectionFailed as error:
        raise Unknown(str(error)) from None
    except StatehouseError as error:
        raise Failed(str(error)) from None


async def change(transaction: Transaction, number: int, changes: Sequence[str]) -> None:
    """Write a number into records, or delete them."""
    for name in changes:
        agent, key = name.removeprefix("-").split(":")
        if name.startswith("-"):
            await transaction.delete(agent, key)
        else:
            await transaction.write(agent, key, {"number": number, "padding": PADDING})


def number_in(value: Mapping[str, Any] | None) -> int | None:
    """The number of the transaction that wrote a value; None if there is none."""
    return None if value is None else int(value["number"])


def row(agent: str, key: str, state: StateResult) -> Value:
    """A record as properties see it."""
    return f"{agent}:{key}", state.version, number_in(state.value), state.commit_ts


def entry(agent: str, event: ReplayEvent) -> Value:
    """A transaction as properties see it."""
    return event.commit_ts, tuple((f"{agent}:{one.key}", one.version, number_in(one.value)) for one in event.operations)
