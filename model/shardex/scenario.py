"""The Shardex scenario: clients add, remove and search while the index suffers kills, power losses and full disks.

The host runs the real index on its simulated disk.  Shards, segments and the limit on pending postings are tiny, so that a few operations
cause shard splits, new segments and flushes.

Schedules choose among several sizes, because no single size exposes every bug.  With a low pending limit, transactions bypass the log.
Only larger shards are dissolved before they are empty.  Schedules also choose whether the host runs a full recovery after a crash or just
opens the index, as most programs do.

The postings of a new document start at 0, 1, and so on.  Those of a replacement start at an offset that encodes its version.  Each vector
is a hash of the posting's document and start.  A search requests all postings, with the vector of document `probe` as its query, and
returns a `Look`.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import Any, ClassVar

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
    make_posting_vector,
    starts,
)
from .settings import Config
lazy from .creation import is_unused
lazy from .index import Shardex
lazy from .postings import Posting
lazy from .recovery import CrashRecovery
lazy from .verification import Verification, Verifier

__all__ = ["LostFiles", "PlainlyOpened", "RottingDisk", "ShardexScenario"]

SERVER = "index"
SETTINGS = Config(vector_size=VECTOR_SIZE, shard_size=6, segment_size=4096, pending=5)
SIZES: Mapping[str, Sequence[Value]] = {"shard_size": (6, 16), "pending": (5, 2)}
"""Settings of the index that differ from schedule to schedule."""
PROBES = (1, 2, 3)
EVERYTHING = 10_000
PADDING = 800
"""The length to which names are padded, so that a few transactions fill a log segment."""


def server(index_type: type[Shardex] | None, verify: Callable[[str], Verification | None] = lambda _: None) -> Program:
    """Return the program of a host that serves requests from an index.  The host runs `verify` before each opening."""

    async def program(host: Host) -> None:
        requests = Requests()
        plainly = bool(host.settings.get("plainly"))
        while True:
            host.observe(phase="recovery")
            try:
                observe_verification(host, verify)
                index = open_or_recover(host, index_type, plainly=plainly)
            except (DirectoryError, StorageError) as error:  # the disk is full or failing
                host.observe(refused=str(error))
                await trio.sleep(0.05)
                continue
            except DamageError as error:  # nothing can be saved
                host.observe(lost=((1, 0, 0),), refused=str(error))
                await trio.sleep_forever()
            host.observe(phase="idle")
            damaged = await serve(host, index, requests)
            plainly = plainly and not damaged  # a plain open does not check shards, so it would hit the same damage again

    return program


def observe_verification(host: Host, verify: Callable[[str], Verification | None]) -> None:
    """Verify the host's index, if it has one, and observe the result."""
    with suppress(DirectoryError):
        if (result := verify("index")) is not None:
            host.observe(verified=result.transactions, findings=result.wrong, unchecked=result.unchecked)


def open_or_recover(host: Host, index_type: type[Shardex] | None, *, plainly: bool) -> Shardex:
    """Recover or create the index, and return it.  With `plainly`, try a plain open first."""
    sizes = {name: host.settings[name] for name in SIZES if name in host.settings}
    recovery = CrashRecovery("index", msgspec.structs.replace(SETTINGS, **sizes))
    recovery.index_type = index_type or recovery.index_type
    progress = partial(observe_publish_phase, host)
    refused: tuple[str, ...] = ()
    if plainly:
        try:
            index = recovery.index_type.open("index", progress=progress)
        except DirectoryError:  # there is no index yet, or the disk is full
            pass
        except DamageError as error:
            refused = (str(error),)
        else:
            observe_opening(host, index, ())
            return index
    if is_unused(recovery.directory):  # any start may create the index, because a fault can interrupt the first
        index = recovery.index_type.create(recovery.directory, recovery.config, progress=progress)
        observe_opening(host, index, refused)
        return index
    index = recovery.recover(progress)
    observe_opening(host, index, refused or (() if recovery.statistics.consistent else recovery.validate_consistency(index)))
    return index


def observe_opening(host: Host, index: Shardex, wrong: tuple[str, ...]) -> None:
    """Report the opened index through `host.observe`.

    Include the losses that earlier recoveries found, because those may have crashed before reporting them.
    """
    lost = tuple((one.first, one.last, one.postings) for one in index.lost)
    files: dict[str, Value] = {"files": tuple((one.file, one.why) for one in index.lost)} if lost else {}
    host.observe(lost=lost, wrong=wrong, transactions=index.transactions, **files)


def observe_publish_phase(host: Host, phase: str, done: int, total: int) -> None:
    """Report the phase `publish` after the last new shard is written, so that faults can hit just before the manifest write."""
    if phase == "write shards" and done == total:
        host.observe(phase="publish")


class Requests:
    """A filter for duplicate requests, so that the server executes only the first copy.

    Otherwise a duplicate could fail on a full disk, and the client would get an error although the first copy succeeded.  A restart loses
    this state.  Requests sent before the restart are therefore ignored, as if their connection had closed.
    """

    def __init__(self) -> None:
        self._began = time.time()
        self._seen: set[tuple[str, float, Value]] = set()

    def is_new(self, sender: str, sent: float, request: Value) -> bool:
        """Record a request and return whether to execute it.  `sent` is its wall-clock time in seconds."""
        new = sent >= self._began and (sender, sent, request) not in self._seen
        self._seen.add((sender, sent, request))
        return new


async def serve(host: Host, index: Shardex, requests: Requests) -> bool:
    """Serve requests until the index must be reopened.  Return True if the reason is a damaged file."""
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
            with suppress(StorageError):  # unsynced transactions may be lost
                index.close()
            return isinstance(error, DamageError)
        except StorageError as error:
            reply = "refused", str(error)
        host.observe(phase="idle")
        message.reply(reply)


def answer(index: Shardex, request: Value) -> Value:
    """Execute one request and return the reply."""
    match request:
        case ("add" | "add_unsynced" as how, int(document), int(count), int(version)):
            name = f"document {document}".ljust(PADDING)
            postings = [Posting(document, start, 1, make_posting_vector(document, start), name) for start in starts(version, count)]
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
    """Search for all postings, and return the fields of an `invariants.Look`.

    An approximate search also returns every posting, because `k` exceeds their number.
    """
    hits = index.search(make_posting_vector(probe, 0), EVERYTHING, exact=exact)
    return probe, tuple((hit.document, hit.start) for hit in hits), tuple(round(hit.score, 5) for hit in hits)


class ShardexScenario(Scenario):
    """A vector index with a write-ahead log.

    Clients add documents of one to three postings in one transaction, replace and remove them, and search for everything.  Some adds are
    not synced at once.  The run ends with an audit: three exact searches for all postings.
    """

    name = "shardex"
    index: ClassVar[type[Any] | None] = None  # naming `Shardex` would import numpy
    """A subclass of `Shardex` to run, or None for `Shardex` itself."""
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
            import_module(".recovery", __package__)  # import outside any host, because loading numpy changes the environment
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
        """Add a document with `count` postings, and return the transaction number."""
        return await ask(client, ("add", document, count, 0))

    @operation(document=unique, count=(1, 2, 3), weight=1.0)
    async def add_unsynced(self, client: Client, document: int, count: int) -> Value:
        """Add a document without syncing, and return the transaction number.  A crash may undo it until the next sync."""
        return await ask(client, ("add_unsynced", document, count, 0))

    @operation(weight=0.3)
    async def sync(self, client: Client) -> Value:
        """Make all earlier transactions durable."""
        return await ask(client, ("sync",))

    @operation(document=range(1, 16), version=unique, count=(1, 2, 3), weight=1.0)
    async def replace(self, client: Client, document: int, version: int, count: int) -> Value:
        """Replace any postings of a document with a new version, and return the transaction number."""
        return await ask(client, ("add", document, count, version))

    @operation(document=range(1, 16), weight=2.0)
    async def remove(self, client: Client, document: int) -> Value:
        """Remove a document, and return the number of postings removed."""
        return await ask(client, ("remove", document))

    @operation(probe=PROBES, weight=2.0)
    async def search(self, client: Client, probe: int) -> Value:
        """Search for all postings."""
        return await ask(client, ("search", probe))

    @operation(weight=0.5)
    async def flush(self, client: Client) -> Value:
        """Move all pending transactions from the log to shards."""
        return await ask(client, ("flush",))

    @operation(final=True, timeout=5.0)
    async def audit(self, client: Client) -> Value:
        """Return the number of the last transaction, and the result of an exact search for each of the scenario's query vectors."""
        return await ask(client, ("audit",))


async def ask(client: Client, request: Sequence[Value]) -> Value:
    """Send a request to the server and return its result.  Retry a search or audit if the index had to be reopened."""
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
    """Shardex on a disk with bit rot.  A single host may lose data, but must report the loss."""

    faults = ShardexScenario.faults | faults.bit_rot()
    properties = (NoDuplicates(found), GapsAreReported())
    liveness = ()


class LostFiles(ShardexScenario):
    """Shardex with truncated or deleted files.  The index is verified before each opening, and every loss must be reported."""

    faults = ShardexScenario.faults | faults.truncated_files() | missing_files()
    properties = (VerifyIsRight(), FilesIntact(), GapsAreReported(), AcknowledgedIsFound(), NoDuplicates(found))
    liveness = ()

    @staticmethod
    def verify(directory: str) -> Verification:
        """Verify the index as `shardex verify` does."""
        return Verifier(directory).run()


class PlainlyOpened(ShardexScenario):
    """Shardex in a program that just opens its index after a crash, as most do.  An index that needs a full recovery is a failure."""

    settings: ClassVar[Mapping[str, Sequence[Value]]] = {"plainly": (True,), **SIZES}
