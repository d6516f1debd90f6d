"""Shardex as a scenario: clients add, remove and search while the index is killed, loses power, and finds its disk full.

The index is the ordinary one, on the host's own disk.  Shards, segments and the room for pending postings are tiny, so that a run of a
few operations splits shards, begins segments and flushes.  Schedules choose among a few sizes, since no single one shows everything: if
few postings may wait, a transaction goes straight to shards, and only larger shards are dissolved before they are empty.  They also choose
whether the index is recovered after a crash or just opened, as most programs do.

A document has as many postings as `add` says, which start at 0, 1, ...; those of a later version, which replaces it, start elsewhere.
Their vectors are hashes of what they are called.  A search asks for all postings, with the vector of document `probe`; it returns a `Look`.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, ClassVar

import msgspec
import trio

from ...properties.history import Value
from ...properties.invariants.recovery import Progress
from ...properties.invariants.safety import NoDuplicates
from ...properties.verdict import Property
from ...sim import faults
from ...sim.host import Host, Program
from ...sim.scenario import Client, Failed, Scenario, ScenarioError, Unknown, operation, planted, unique
from ..wal.scenario import missing_files
from .errors import DamageError, DirectoryError, StorageError, UnknownOutcomeError
from .invariants import (
    DAMAGING,
    HOPELESS,
    VECTOR_SIZE,
    AcknowledgedIsFound,
    ExactIsBruteForce,
    FilesIntact,
    GapsAreReported,
    RefusedStaysAway,
    RemovedStaysAway,
    VerifyIsRight,
    WholeTransactions,
    found,
    starts,
    vector_of,
)
from .settings import Config

if TYPE_CHECKING:
    from .index import Shardex
    from .verification import Verification

__all__ = ["LostFiles", "PlainlyOpened", "RottingDisk", "ShardexScenario"]

SERVER = "index"
SETTINGS = Config(vector_size=VECTOR_SIZE, shard_size=6, segment_size=4096, pending=5)
SIZES: Mapping[str, Sequence[Value]] = {"shard_size": (6, 16), "pending": (5, 2)}
"""Settings of the index that differ from schedule to schedule."""
PROBES = (1, 2, 3)
EVERYTHING = 10_000
PADDING = 800
"""Makes names so long that segments of the log are full after a few transactions."""


def server(index_type: type[Shardex] | None, verify: Callable[[str], Verification | None] = lambda _: None) -> Program:
    """The program of a host that has an index, and carries out what clients ask for.  It runs `verify` before each opening."""

    async def program(host: Host) -> None:
        requests = Requests()
        plainly = bool(host.settings.get("plainly"))
        while True:
            host.observe(phase="recovery")
            try:
                observe_verification(host, verify)
                index = opened(host, index_type, plainly=plainly)
            except (DirectoryError, StorageError) as error:  # its disk is full, or fails
                host.observe(refused=str(error))
                await trio.sleep(0.05)
                continue
            except DamageError as error:  # not even a part can be saved
                host.observe(lost=((1, 0, 0),), refused=str(error))
                await trio.sleep_forever()
            host.observe(phase="idle")
            damaged = await serve(host, index, requests)
            plainly = plainly and not damaged  # opening it does not look into shards, so it would be damaged again

    return program


def observe_verification(host: Host, verify: Callable[[str], Verification | None]) -> None:
    """Verify the host's index, if it has one, and observe the result."""
    with suppress(DirectoryError):
        if (result := verify("index")) is not None:
            host.observe(verified=result.transactions, findings=result.wrong, unchecked=result.unchecked)


def opened(host: Host, index_type: type[Shardex] | None, *, plainly: bool) -> Shardex:
    """Recover the index, or make one.  `plainly` it is recovered only if it cannot be opened."""
    from .recovery import CrashRecovery  # noqa: PLC0415  # needs numpy, without which the scenario can be listed

    sizes = {name: host.settings[name] for name in SIZES if name in host.settings}
    recovery = CrashRecovery("index", msgspec.structs.replace(SETTINGS, **sizes))
    recovery.index_type = index_type or recovery.index_type
    progress = partial(told, host)
    refused: tuple[str, ...] = ()
    if plainly:
        try:
            index = recovery.index_type.open("index", progress=progress)
        except DirectoryError:  # there is none yet, or the disk is full
            pass
        except DamageError as error:
            refused = (str(error),)
        else:
            observe_opening(host, index, ())
            return index
    index = recovery.recover(progress)
    observe_opening(host, index, refused or (() if recovery.statistics.consistent else recovery.validate_consistency(index)))
    return index


def observe_opening(host: Host, index: Shardex, wrong: tuple[str, ...]) -> None:
    """Observe an opened index with all its losses.  The recovery that found a loss may have crashed before it could report it."""
    lost = tuple((one.first, one.last, one.postings) for one in index.lost)
    files: dict[str, Value] = {"files": tuple((one.file, one.why) for one in index.lost)} if lost else {}
    host.observe(lost=lost, wrong=wrong, transactions=index.transactions, **files)


def told(host: Host, phase: str, done: int, total: int) -> None:
    """Tell when new shards are written and the manifest is next, so that faults can strike in that short time."""
    if phase == "write shards" and done == total:
        host.observe(phase="publish")


class Requests:
    """Tells requests that the network delivers twice, of which only the first copy is answered.

    Else the second might find no space for what the first has written, and a client be told that nothing was changed.  What came before the
    process began is forgotten, so requests from that time are not answered, as if their connection were gone.
    """

    def __init__(self) -> None:
        self._began = time.time()
        self._seen: set[tuple[str, float, Value]] = set()

    def is_new(self, sender: str, sent: float, request: Value) -> bool:
        """Whether to carry out a request that was sent then (wall clock, seconds)."""
        new = sent >= self._began and (sender, sent, request) not in self._seen
        self._seen.add((sender, sent, request))
        return new


async def serve(host: Host, index: Shardex, requests: Requests) -> bool:
    """Answer requests until the index has to be opened again; returns whether that is because a file is damaged."""
    while True:
        message = await host.receive()
        match message.body:
            case (float(sent), request) if requests.is_new(message.sender, sent, request):
                pass
            case _:
                continue
        host.observe(phase="work")
        try:
            reply = answer(index, request)
        except (UnknownOutcomeError, DamageError) as error:
            message.reply(("unknown", str(error)))
            with suppress(StorageError):  # what was not synced may be lost
                index.close()
            return isinstance(error, DamageError)
        except StorageError as error:
            reply = "refused", str(error)
        host.observe(phase="idle")
        message.reply(reply)


def answer(index: Shardex, request: Value) -> Value:
    """Carry out one request."""
    from .postings import Posting  # noqa: PLC0415

    match request:
        case ("add" | "add_unsynced" as how, int(document), int(count), int(version)):
            name = f"document {document}".ljust(PADDING)
            postings = [Posting(document, start, 1, vector_of(document, start), name) for start in starts(version, count)]
            return "done", index.add_postings(postings, replace=version > 0, durable=how == "add")
        case ("remove", int(document)):
            return "done", index.remove_documents([document])
        case ("search", int(probe)):
            return "done", look(index, probe, exact=False)
        case ("flush",):
            index.flush()
            return "done", None
        case ("sync",):
            index.sync()
            return "done", None
        case ("audit",):
            return "done", (index.transactions, tuple(look(index, probe, exact=True) for probe in PROBES))
    return "refused", f"{request!r} is no request"


def look(index: Shardex, probe: int, *, exact: bool) -> Value:
    """All postings, best first; see `invariants.Look`.  An ordinary search finds all, too, as it is asked for more than there are."""
    hits = index.search(vector_of(probe, 0), EVERYTHING, exact=exact)
    return probe, tuple((hit.document, hit.start) for hit in hits), tuple(round(hit.score, 5) for hit in hits)


class ShardexScenario(Scenario):
    """A vector index with a write-ahead log.

    Clients add documents of one to three postings in one transaction, replace and remove them, and search for everything.  Some adds are
    not synced at once.  The run ends with an audit: three exact searches for all postings.
    """

    name = "shardex"
    index: ClassVar[type[Shardex] | None] = None
    """Another type of index than the ordinary one."""
    tolerates = 1
    settings: ClassVar[Mapping[str, Sequence[Value]]] = {"plainly": (False, True), **SIZES}
    faults = faults.kills() | faults.power_losses() | faults.full_disks() | faults.fsync_errors()
    phases = ("recovery", "work", "publish", "idle")
    properties: Sequence[Property] = (
        FilesIntact(),
        AcknowledgedIsFound(),
        NoDuplicates(found),
        RemovedStaysAway(),
        WholeTransactions(),
        RefusedStaysAway(),
        GapsAreReported(),
        ExactIsBruteForce(),
    )
    liveness: Sequence[Property] = (Progress(not_after=DAMAGING | HOPELESS),)
    mutants = planted(
        "killpoint.model.shardex.mutants",
        "AnswerBeforeFsync",
        "FsyncErrorLeftToTheNext",
        "TransactionInPieces",
        "KeptThoughRefused",
        "DamageTakenForTornTail",
        "ReplaysTheLastAgain",
        "ManifestBeforeShards",
        "LogCutBeforeManifest",
        "ShardNotSynced",
        "ShardNameNotSynced",
        "RemovalsForgotten",
        "DocumentsSortedAlone",
        "UpdateStaysRemoved",
        "SearchMissesTheLog",
        "HalfWrittenManifest",
        "RestOfShardDropped",
        "SpareNotSynced",
        "NewestSegmentNotMissed",
        "VerifySkipsTheLog",
    )

    hosts: Mapping[str, Program] = {SERVER: server(None)}

    def __init__(self) -> None:
        try:
            import_module(".recovery", __package__)  # not by the first host that needs it: loading numpy changes the environment
        except ModuleNotFoundError as error:
            raise ScenarioError(f"the scenario shardex needs {error.name}: pip install 'killpoint[shardex]'") from error

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        cls.hosts = {SERVER: server(cls.index, cls.verify)}

    @staticmethod
    def verify(directory: str) -> Verification | None:  # noqa: ARG004  # for subclasses
        """Verify the index before each opening, or return None to skip that."""
        return None

    @operation(document=unique, count=(1, 2, 3), weight=5.0)
    async def add(self, client: Client, document: int, count: int) -> Value:
        """Add a document; the number of the transaction."""
        return await ask(client, ("add", document, count, 0))

    @operation(document=unique, count=(1, 2, 3), weight=1.0)
    async def add_unsynced(self, client: Client, document: int, count: int) -> Value:
        """Add a document that a crash may take back until something is synced; the number of the transaction."""
        return await ask(client, ("add_unsynced", document, count, 0))

    @operation(weight=0.3)
    async def sync(self, client: Client) -> Value:
        """Make everything durable."""
        return await ask(client, ("sync",))

    @operation(document=range(1, 16), version=unique, count=(1, 2, 3), weight=1.0)
    async def replace(self, client: Client, document: int, version: int, count: int) -> Value:
        """Give a document other postings instead of those that it has, if any; the number of the transaction."""
        return await ask(client, ("add", document, count, version))

    @operation(document=range(1, 16), weight=2.0)
    async def remove(self, client: Client, document: int) -> Value:
        """Remove a document; how many postings it had."""
        return await ask(client, ("remove", document))

    @operation(probe=PROBES, weight=2.0)
    async def search(self, client: Client, probe: int) -> Value:
        """Search for everything."""
        return await ask(client, ("search", probe))

    @operation(weight=0.5)
    async def flush(self, client: Client) -> Value:
        """Move everything from the log to shards."""
        return await ask(client, ("flush",))

    @operation(final=True, timeout=5.0)
    async def audit(self, client: Client) -> Value:
        """The number of the last transaction, and a look for each probe."""
        return await ask(client, ("audit",))


async def ask(client: Client, request: Sequence[Value]) -> Value:
    """Have the server do something.  What changes nothing is asked for again if the index had to be recovered meanwhile."""
    while True:
        reply = await client.request(SERVER, (time.time(), tuple(request)), timeout=1.0)
        if request[0] not in ("search", "audit") or not isinstance(reply, tuple) or reply[0] != "unknown":
            break
    match reply:
        case ("done", result):
            return result
        case ("refused", str(why)):
            raise Failed(why)
        case other:
            raise Unknown(repr(other))


class RottingDisk(ShardexScenario):
    """The same on a disk whose bits flip.  A single host can lose data then; what it owes is to say so."""

    faults = ShardexScenario.faults | faults.bit_rot()
    properties = (NoDuplicates(found), GapsAreReported())
    liveness = ()


class LostFiles(ShardexScenario):
    """The same with files that are cut or deleted.  The index is verified before each opening, and every loss must be reported."""

    faults = ShardexScenario.faults | faults.truncated_files() | missing_files()
    properties = (VerifyIsRight(), FilesIntact(), GapsAreReported(), AcknowledgedIsFound(), NoDuplicates(found))
    liveness = ()

    @staticmethod
    def verify(directory: str) -> Verification:
        """Verify the index as `shardex verify` does."""
        from .verification import Verifier  # noqa: PLC0415  # needs numpy

        return Verifier(directory).run()


class PlainlyOpened(ShardexScenario):
    """The same for a program that opens its index after a crash, as most do, and never recovers it: what that would mend, stops it."""

    settings: ClassVar[Mapping[str, Sequence[Value]]] = {"plainly": (True,), **SIZES}
