"""The Statehouse scenario: clients write, read, list and replay while the daemon suffers kills, power losses and full disks.

Each transaction writes its own unique number into the records that it changes.  A value therefore identifies its transaction and that
transaction's other changes.  Records are named `agent:key`.  A change is such a name, with the prefix `-` for a delete.

The host runs the real daemon under its supervisor.  The engine is a subclass that reports its phase, so that faults can target phases.  Its
log has small segments, so that a full disk has an effect within a few commits.
"""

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
"""Pads values so that most commits need new disk space, and so fail on a full disk."""

PORTION = 1000
"""Bytes of a replay to send at once.  It is small, so that even a short replay can be interrupted."""

EVENT_LIMIT = 1500
"""The size limit of a replay message in `SharedConnection`, in bytes.  One change fits, and two do not."""

ATTEMPTS = 4
"""Maximum number of `commit` calls for a transaction with an unknown outcome.  The manual advises such retries."""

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
    """An engine that observes its `phase`, its `committed` transaction count, and the number of `pending` commits."""

    log_type = SimulatedLog
    tell: Callable[..., None]
    threads: bool
    """Whether files are written in threads.  Blocking the host instead is cheaper, and equivalent if the disk takes no time."""
    in_doubt = 0
    """The number of commits that hit a disk error but may reappear after a crash."""

    @classmethod
    def reporting_to(cls, host: Host) -> type[Self]:
        """Return a subclass that reports its observations to `host`."""
        return type(cls.__name__, (cls,), {"tell": staticmethod(host.observe), "threads": host.settings["threads"]})

    @classmethod
    async def open(cls, settings: Settings, *, log: Callable[[str], None], create: bool = False) -> Self:
        """Open the engine, and observe the recovered `commit_ts`."""
        engine = await super().open(settings, log=log, create=create)
        engine.tell(recovered=engine.commit_ts, storage=settings.storage)
        return engine

    def begin(self, timeout_ms: int | None = None, txn_id: str | None = None) -> str:
        """Begin a transaction, and observe the phase `transaction` unless a commit or snapshot is running."""
        txn_id = super().begin(timeout_ms, txn_id)
        if not self._flushing and self._keeping is None:
            self.tell(phase="transaction")
        return txn_id

    async def run_blocking(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Run a blocking function, in a thread only if `threads` is set."""
        return await super().run_blocking(function, *arguments) if self.threads else function(*arguments)

    def begin_write(self, number: int) -> None:
        """Observe the phase `commit`."""
        self.tell(phase="commit", committed=self.commit_ts, pending=max(number, self.in_doubt))

    def succeed(self, batch: list[Any], transactions: list[Committed], changes: Changes | None) -> None:
        """Observe the new `commit_ts` before the transactions are acknowledged."""
        self.in_doubt = 0
        self.tell(phase="idle", committed=transactions[-1].commit_ts, pending=0)
        super().succeed(batch, transactions, changes)

    def fail_batch(self, batch: list[Any], error: Exception) -> None:
        """Observe a failed write.  Its commits stay `pending` if their outcome is unknown."""
        if isinstance(error, InDoubtError):
            self.in_doubt = max(len(batch), self.in_doubt)
        self.tell(phase="idle", committed=self.commit_ts, pending=self.in_doubt)
        super().fail_batch(batch, error)

    async def _take_turn(self) -> None:
        """Wait for access to the storage, then observe the phase `compaction`."""
        await super()._take_turn()
        self.tell(phase="compaction")

    async def snapshot(self) -> int:
        """Write a snapshot, and observe the phase `snapshot` meanwhile."""
        self.tell(phase="snapshot")
        try:
            return await super().snapshot()
        finally:
            self.tell(phase="idle")


def daemon(engine_type: type[SimulatedEngine], service_type: type[Service] = Service) -> Program:
    """Return the program of a host that runs a supervised daemon."""

    async def program(host: Host) -> None:
        settings = Settings(
            listen_addr=ADDRESS,
            data_dir="statehouse-data",
            storage=str(host.settings["storage"]),
            snapshot_interval=int(str(host.settings["snapshot_interval"])),
            fsync_on_commit=bool(host.settings.get("fsync_on_commit", True)),
        )
        told = engine_type.reporting_to(host)

        def log(line: str) -> None:
            host.observe(log=line)

        def observe_idle(_: str) -> None:
            host.observe(phase="idle")

        async def run_service_once() -> None:
            host.observe(phase="recovery")
            try:  # any start may create the store, because a fault can interrupt the first
                await live(settings, log=log, create=True, engine_type=told, ready=observe_idle, portion=PORTION, service_type=service_type)
            except (DamageError, DirectoryError) as error:
                host.observe(refused=(type(error).__name__, str(error)))
                raise

        await Supervisor(run_service_once, log=log, restart_sec=0.1).run()

    return program


class StatehouseScenario(Scenario):
    """A daemon that keeps state in transactions.

    Clients write several records per transaction, either staged on the server or sent in one call, and abandon some transactions.  They
    also read, list, replay and reconnect.  The run ends with an audit that reads the whole history and the final state.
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
        """Commit a transaction in one call, and return its `commit_ts`."""
        return await self.commit(client, number, changes, staged=False)

    @operation(number=unique, changes=CHANGES, weight=3.0)
    async def stage(self, client: Client, number: int, changes: tuple[str, ...]) -> int:
        """Stage each change on the server, commit, and return the `commit_ts`."""
        return await self.commit(client, number, changes, staged=True)

    async def commit(self, client: Client, number: int, changes: Sequence[str], *, staged: bool) -> int:
        """Commit a transaction.  While its outcome is unknown, retry the commit, up to `ATTEMPTS` calls in all."""
        deadline = int(str(client.settings.get("deadline_ms", 30_000)))
        transaction = get_statehouse_client(client).begin_transaction(staged=staged, timeout_ms=deadline)
        try:
            await change(transaction, number, changes)
            for attempt in range(1, ATTEMPTS + 1):
                try:
                    return await transaction.commit()
                except UnknownOutcomeError as error:
                    if attempt == ATTEMPTS:
                        raise Unknown(str(error)) from None
                await trio.sleep(0.1)
            raise AssertionError("unreachable: the last attempt must return or raise")
        except StatehouseError as error:  # a connection error before the commit is a definite failure
            raise Failed(str(error)) from None

    @operation(number=unique, changes=CHANGES)
    async def abandon(self, client: Client, number: int, changes: tuple[str, ...]) -> None:
        """Stage a transaction, and never commit it."""
        with translate_client_errors():
            await change(get_statehouse_client(client).begin_transaction(timeout_ms=500), number, changes)

    # -- reading ----------------------------------------------------------------------------------

    @operation(record=RECORDS, weight=2.0)
    async def read(self, client: Client, record: str) -> Value:
        """Read a record, and return (record, version, number, `commit_ts`)."""
        agent, key = record.split(":")
        with translate_client_errors():
            return row(agent, key, await get_statehouse_client(client).get_state(agent, key))

    @operation(agent=("a", "b"))
    async def scan(self, client: Client, agent: str) -> tuple[Value, ...]:
        """Return all existing records of an agent, each in the form that `read` returns."""
        with translate_client_errors():
            return tuple(row(agent, state.key, state) for state in await get_statehouse_client(client).scan_prefix(agent, ""))

    @operation(agent=("a", "b"))
    async def replay(self, client: Client, agent: str) -> tuple[Value, ...]:
        """Return an agent's history, with (`commit_ts`, ((record, version, number), ...)) for each transaction."""
        with translate_client_errors():
            return tuple([entry(agent, event) async for event in get_statehouse_client(client).replay(agent)])

    @operation(weight=0.5)
    async def reconnect(self, client: Client) -> None:
        """Disconnect, wait, and connect again."""
        statehouse = get_statehouse_client(client)
        with translate_client_errors():
            await statehouse.disconnect()
            await trio.sleep(0.05)
            await statehouse.health()

    @operation(final=True, timeout=5.0)
    async def audit(self, client: Client) -> tuple[Value, ...]:
        """Return (agent, history, record states, listed keys) for each agent.  The states include deleted records."""
        statehouse = get_statehouse_client(client)
        found = []
        with translate_client_errors():
            for agent in ("a", "b"):
                history = tuple([entry(agent, event) async for event in statehouse.replay(agent)])
                keys = [name.split(":")[1] for name in RECORDS if name.startswith(f"{agent}:")]
                states = tuple([row(agent, key, await statehouse.get_state(agent, key)) for key in keys])
                listed = tuple(f"{agent}:{key}" for key in await statehouse.list_keys(agent))
                found.append((agent, history, states, listed))
        return tuple(found)


class RottingDisk(StatehouseScenario):
    """Statehouse on a disk with bit rot.  A single host may lose data, but must report the loss."""

    faults = StatehouseScenario.faults | faults.bit_rot()
    properties = (DamageIsTold(),)
    liveness = ()


class LostFiles(StatehouseScenario):
    """Statehouse with truncated or deleted files.  The daemon must not start unless it has all transactions."""

    faults = StatehouseScenario.faults | faults.truncated_files() | missing_files()
    settings: ClassVar[Mapping[str, Sequence[Value]]] = {**StatehouseScenario.settings, "storage": ("log",)}
    properties = (DamageIsTold(),)
    liveness = ()


class SharedConnection(StatehouseScenario):
    """Statehouse with clients that behave like the public one: replays share a connection, and messages have a size limit.

    The limit is small, so most commits are replayed in parts, and a crash can occur between two parts.
    """

    class service(Service):  # noqa: N801  # named after the attribute that it overrides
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
    """Statehouse with `STATEHOUSE_FSYNC_ON_COMMIT=0`.  A power loss may lose the last commits, but must break nothing else.

    Properties that compare results across a power loss are omitted, because clients may have seen lost commits whose versions are then
    reused.
    """

    settings: ClassVar[Mapping[str, Sequence[Value]]] = {**StatehouseScenario.settings, "fsync_on_commit": (False,)}
    properties = (StartsAgain(), IdleLosesNothing(synced=False), AllOrNothing(), NoGaps(), ReadsGoOn())


def get_statehouse_client(client: Client) -> Statehouse:
    """Return this host's Statehouse client, creating it on first use."""
    found = client.memory.get("statehouse")
    if not isinstance(found, Statehouse):
        found = client.memory["statehouse"] = Statehouse(ADDRESS, timeout=1.5, patience=0.5)
    return found


@contextmanager
def translate_client_errors() -> Iterator[None]:
    """Convert client errors to outcomes: `Unknown` for a connection error, and `Failed` for a rejected call."""
    try:
        yield
    except ConnectionFailed as error:
        raise Unknown(str(error)) from None
    except StatehouseError as error:
        raise Failed(str(error)) from None


async def change(transaction: Transaction, number: int, changes: Sequence[str]) -> None:
    """Stage `changes`: write `number` to each record, or delete the record if its name starts with `-`."""
    for name in changes:
        agent, key = name.removeprefix("-").split(":")
        if name.startswith("-"):
            await transaction.delete(agent, key)
        else:
            await transaction.write(agent, key, {"number": number, "padding": PADDING})


def get_writer_number(value: Mapping[str, Any] | None) -> int | None:
    """Return the number of the transaction that wrote `value`, or None if there is no value."""
    return None if value is None else int(value["number"])


def row(agent: str, key: str, state: StateResult) -> Value:
    """Convert a record's state to the tuple that the properties read."""
    return f"{agent}:{key}", state.version, get_writer_number(state.value), state.commit_ts


def entry(agent: str, event: ReplayEvent) -> Value:
    """Convert a replay event to the tuple that the properties read."""
    return event.commit_ts, tuple((f"{agent}:{one.key}", one.version, get_writer_number(one.value)) for one in event.operations)
