"""The CivicTrust scenario: three nodes issue documents under crashes, partitions and key theft."""

from collections.abc import Mapping, Sequence
from hashlib import sha256
from math import inf
from random import Random
from typing import ClassVar

import trio

from ...properties.history import Operation, Value
from ...properties.invariants.availability import Available
from ...properties.invariants.recovery import Durable, Progress, Terminal
from ...properties.invariants.safety import Converges, NoDuplicates
from ...properties.linearizability.checker import Linearizable
from ...properties.models.ledger import IssuanceLedger
from ...properties.raft import ElectionSafety, LeaderCompleteness, LogMatching, PersistentState, StateMachineSafety
from ...sim import faults
from ...sim.fault import Cast, Fault, FaultMix, downtime_of
from ...sim.host import Program
from ...sim.scenario import Client, Failed, Scenario, Unknown, operation, planted, unique
from ..transparency import KILLPOINTS as LOG_KILLPOINTS
from ..transparency import Receipt, TransparencyLog, public_key, transparency_log, verify_receipt
from ..transparency.invariants import AppendOnly, OneLeafPerDigest
from .acknowledgements import Claim, KeyChange, KeyChangesHold, OneDocumentPerName, OnlyNewestKeySigns, TheftIsInThePast
from .causality import RevocationIsFinal
from .document import parse_signed
from .health import wall_clock
from .invariants import (
    CORRUPTING,
    Anchored,
    CopiesEverywhere,
    FilesIntact,
    LoggedIsStored,
    NothingPartial,
    OnePlacePerRequest,
    RevocationHolds,
    RevocationIsLogged,
    WorksAgain,
)
from .keys import SECRET_SIZE, KeyRing, public_of
from .node import CivicTrustNode, program
from .outsiders import ask_cluster, mallory, members, operator
from .proofs import ForgedIsSuspect, Proof, ReceiptsVerify
lazy from ...sim.world import World

__all__ = ["CivicTrust"]

FOUNDERS = ("n1", "n2", "n3")
ISSUERS = ("registry", "court")
NOTARY = "notary"
"""The issuer whose keys clients rotate and revoke.  It is separate, so that the other issuers can always sign."""
LOG = "log"
RECEIPTS = 3
"""The final check verifies the receipts of this many documents at each end of the ledger."""

_keys = KeyRing((*ISSUERS, NOTARY))
_log_secret = sha256(b"civictrust/log").digest()
_log_key = public_key(_log_secret)


def log_crashes() -> FaultMix:
    """Return faults that kill the transparency log's host or cut its power."""

    def draw(random: Random, _cast: Cast) -> Fault:
        down = downtime_of(random)
        if random.random() < 0.5:
            return faults.Kill(target=LOG, duration=down)
        return faults.PowerLoss(target=LOG, keep=random.choice(("none", "all", f"subset:{random.randrange(1000)}")), duration=down)

    return FaultMix([("log-crash", draw)]).limit(longest=inf)


def full_log_disk() -> FaultMix:
    """Return faults that temporarily fill the transparency log's disk."""

    def draw(random: Random, _cast: Cast) -> Fault:
        return faults.DiskFull(target=LOG, duration=random.choice((0.3, 1.0, 3.0)))

    return FaultMix([("log-disk-full", draw)]).limit(longest=inf)


def issued(operation: Operation) -> tuple[Value, ...] | None:
    """Return the document number of a successful `issue` as a 1-tuple, or None for other operations."""
    if operation.function != "issue" or not operation.ok:
        return None
    assert isinstance(operation.argument, tuple)
    return operation.argument[:1]


async def _change_keys(client: Client, request: Value) -> None:
    """Send a rotation or a revocation.  Raise `Failed` if it is rejected."""
    match await ask_cluster(client, client.servers, request, client.memory):
        case ("rejected", str(why)):
            raise Failed(why)


async def _read_notary_keys(client: Client) -> tuple[tuple[str, str, str], ...]:
    """Return the notary's keys in the form of `KeyChange.keys`."""
    rows = await ask_cluster(client, client.servers, ("keys",), client.memory)
    assert isinstance(rows, tuple)
    return tuple((key, public.hex()[:8], status) for key, issuer, public, _, _, status in rows if issuer == NOTARY)


class CivicTrust(Scenario):
    """A replicated issuance cluster.

    Clients issue, look up and list documents, retrying until a leader answers.  They also compete for request names, and rotate and revoke
    the keys of one issuer.  Every document is anchored in a transparency log on a separate host.  The run ends with an audit of the log, an
    inventory of every node and a check of verdicts and receipts.
    """

    name = "civictrust"
    node: ClassVar[type[CivicTrustNode]] = CivicTrustNode
    log: ClassVar[type[TransparencyLog]] = TransparencyLog
    nodes: ClassVar[int] = 3
    outsiders: Mapping[str, Program] = {"mallory": mallory, "operator": operator, LOG: transparency_log(_log_secret)}
    faults = (
        faults.kills()
        | faults.power_losses()
        | faults.pauses()
        | faults.partitions()
        | faults.key_compromise()
        | log_crashes()
        | full_log_disk()
    )
    roles = ("leader", "candidate", "follower")
    phases = ("recovery", "election", "commit", "idle")
    keys = ISSUERS
    mutants = planted(
        "killpoint.model.civictrust.mutants",
        "AckBeforeFsync",
        "VoteNotPersisted",
        "PriorTermCommit",
        "NoRequestDedup",
        "LocalLeaderRead",
        "AppendTruncates",
        "StoreAfterLog",
        "RevocationOffByOne",
        "RenameWithoutFsync",
        "DirectoryNotSynced",
        "RecoveredNotSynced",
        "MinorityForEver",
        "LowerTermIgnored",
        "DeafLeaderStays",
        "RevocationPostdated",
    ) | planted(
        "killpoint.model.civictrust.issuance_mutants",
        "IndexBeforeCommit",
        "KeyCheckedBeforeSigning",
        "SignerTimeTrusted",
        "RevocationOnLeaderOnly",
        "RevocationsNotInSnapshot",
        "SessionsNotInSnapshot",
        "LogCutBeforeSnapshot",
        "SecondSuccessor",
        "CheckpointBeforeLeaves",
        "SecondLeafAfterCrash",
        "ForgedStaysValid",
        "CopiesNotFetched",
        "ReceiptOverLaterTree",
        "FullLogIgnored",
        "NameReuseAcknowledged",
        "OlderKeyResumes",
        "FutureTheftAccepted",
        "KeyNameIsSession",
    )
    survives_outages = True
    drills = "killpoint.model.civictrust.drills:DRILLS"
    settings: ClassVar[Mapping[str, Sequence[Value]]] = {
        "batch": (64, 1),
        "policy": ("complete", "rollback"),
        "pre_vote": (True, False),
        # The longest election timeout.  A value close to the shortest (0.15 s) causes frequent split votes.
        "election_timeout": (0.3, 0.16),
        "snapshot_every": (1000, 8, 2),
        "snapshot_chunk": (1024,),  # small, so that snapshots need several chunks
    }
    calm = 2.5
    killpoints = (
        "after-canonical-form",
        "after-intent",
        "after-signature",
        "after-cas-store",
        "after-log-append",
        "after-intent-end",
        "recovery-found-partial",
        "recovery-ended-partial",
        "raft-before-persist",
        "raft-after-persist",
        "raft-after-commit",
        "raft-after-send",
        "raft-before-apply",
        "raft-before-restore",
        *LOG_KILLPOINTS,
    )
    properties = (
        ElectionSafety(),
        LogMatching(),
        LeaderCompleteness(),
        StateMachineSafety(),
        PersistentState(not_after=CORRUPTING),
        RevocationHolds(),
        RevocationIsLogged(),
        OnePlacePerRequest(),
        FilesIntact(),
        AppendOnly(),
        OneLeafPerDigest(),
        # Before linearizability, which is checked only periodically, so that a duplicate always violates the same property first.
        NoDuplicates("audit"),
        Linearizable(IssuanceLedger(), functions=frozenset({"issue", "lookup", "audit"})),
        Durable(issued, "audit"),
        LoggedIsStored(),
        ReceiptsVerify(),
        ForgedIsSuspect(),
        OneDocumentPerName(),
        KeyChangesHold(),
        OnlyNewestKeySigns(),
        TheftIsInThePast(),
        RevocationIsFinal(),
    )
    liveness = (
        Converges("state_hash"),
        Terminal(),
        Progress(),
        NothingPartial(),
        Anchored(),
        CopiesEverywhere(),
        WorksAgain(),
        # A healthy cluster may reject the other operations, for example once all names are taken.
        Available(within=10.0, functions=frozenset({"issue", "lookup", "audit"})),
    )

    # With `founders`, a node that restarts with an empty disk after others were removed cannot mistake itself for the whole cluster.
    hosts: Mapping[str, Program] = dict.fromkeys(FOUNDERS, program(CivicTrustNode, _keys, _log_key, founders=FOUNDERS))
    spares: Mapping[str, Program] = {"n4": program(CivicTrustNode, _keys, _log_key, joining=True)}

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        cls._kp_build_host_programs()

    @classmethod
    def _kp_resized(cls, hosts: int | None, clients: int | None) -> type[Scenario]:
        made = super()._kp_resized(hosts, clients)
        assert issubclass(made, CivicTrust)
        made._kp_build_host_programs()
        return made

    @classmethod
    def _kp_build_host_programs(cls) -> None:
        """Build the programs of all hosts from this class's `node`, `log` and initial members."""
        cls.hosts = dict.fromkeys(cls.hosts, program(cls.node, _keys, _log_key, founders=tuple(cls.hosts)))
        cls.spares = dict.fromkeys(cls.spares, program(cls.node, _keys, _log_key, joining=True))
        cls.outsiders = {**cls.outsiders, LOG: transparency_log(_log_secret, log=cls.log)}

    def __init__(self) -> None:
        self._kp_stolen: dict[str, float] = {}
        """When each key was first stolen, in seconds of the run."""

    # -- operations -------------------------------------------------------------------------------

    @operation(document=unique, issuer=ISSUERS, weight=4.0)
    async def issue(self, client: Client, document: int, issuer: str) -> int:
        """Issue a document and return its log index."""
        request = ("issue", f"d{document}", issuer, f"subject {document}", trio.current_time())
        match await ask_cluster(client, client.servers, request, client.memory):
            case ("issued", int(index)):
                return index
            case ("rejected", str(why)):
                raise Failed(why)
            case other:
                raise Unknown(repr(other))

    @operation(document=range(1, 20))
    async def lookup(self, client: Client, document: int) -> int | None:
        """Return the log index of a document, or None if it was not issued."""
        reply = await ask_cluster(client, client.servers, ("lookup", f"d{document}"), client.memory)
        return reply if isinstance(reply, int) else None

    @operation(final=True, weight=1.0)
    async def audit(self, client: Client) -> tuple[int, ...]:
        """Return the numbers of the documents from `issue` calls, in log order."""
        reply = await ask_cluster(client, client.servers, ("audit",), client.memory)
        assert isinstance(reply, tuple)
        return tuple(int(request[1:]) for request in reply if request.startswith("d"))

    @operation(name=range(1, 4), issuer=(ISSUERS[0], NOTARY), owner=("Ada", "Bob"), weight=0.25)
    async def claim(self, client: Client, name: int, issuer: str, owner: str) -> Claim:
        """Issue a document under a name that other calls use too, and read back the document of that name."""
        request = f"lot-{name}"
        reply = await ask_cluster(client, client.servers, ("issue", request, issuer, owner, trio.current_time()), client.memory)
        assert isinstance(reply, tuple)
        if await ask_cluster(client, client.servers, ("lookup", request), client.memory) is None:
            return Claim(request, reply[0] == "issued", (issuer, owner), None)
        if reply == ("rejected", f"the key of {issuer} is revoked"):  # The name stayed free, so another call may have taken it since.
            reply = await ask_cluster(client, client.servers, ("issue", request, issuer, owner, trio.current_time()), client.memory)
            assert isinstance(reply, tuple)
        match await ask_cluster(client, client.servers, ("document", request), client.memory):
            case ("document", bytes(content)):
                stored = parse_signed(content).document
                return Claim(request, reply[0] == "issued", (issuer, owner), (stored.issuer, stored.subject))
        raise Unknown(f"no node that answers has the document of {request}")

    @operation(number=range(2, 8), overlap=(60.0, 0.5, 0.0), weight=0.15)
    async def rotate(self, client: Client, number: int, overlap: float) -> KeyChange:
        """Rotate the issuer `notary` to a new key, whose name may already be in use.  Return the issuer's keys afterwards."""
        key, secret = f"{NOTARY}-{number}", client.random.randbytes(SECRET_SIZE)
        await _change_keys(client, ("rotate", NOTARY, key, secret, overlap))
        return KeyChange(key, public_of(secret).hex()[:8], await _read_notary_keys(client))

    @operation(ahead=(-1.0, -60.0, 3600.0), weight=0.15)
    async def revoke(self, client: Client, ahead: float) -> KeyChange:
        """Revoke the newest key of the issuer `notary`, dating the theft `ahead` seconds from now.  Return its keys afterwards."""
        key, public, _ = (await _read_notary_keys(client))[-1]
        await _change_keys(client, ("revoke", key, wall_clock() + ahead))
        return KeyChange(key, public, await _read_notary_keys(client), ahead)

    @operation(final=True, timeout=3.0)
    async def inventory(self, client: Client) -> tuple[Value, ...]:
        """Return each node's name, the digests in its ledger, the digests in its store and its number of open intents."""
        inventory = []
        for server in await members(client, client.servers):
            match await client.request(server, ("inventory",), timeout=0.5):
                case (tuple() as logged, tuple() as stored, int(intents)):
                    inventory.append((server, logged, stored, intents))
                case refused:
                    raise Failed(f"{server} has no inventory: {refused}")
        return tuple(inventory)

    @operation(final=True, timeout=3.0)
    async def proofs(self, client: Client) -> tuple[Value, ...]:
        """Return a `Proof` for each document.  Only the first and last few receipts are verified."""
        documents = await ask_cluster(client, client.servers, ("documents", ""), client.memory)
        assert isinstance(documents, tuple)
        looked_at = {*documents[:RECEIPTS], *documents[-RECEIPTS:]}
        return tuple([Proof(row[0], row[1], row[4], await self.problem(client, row) if row in looked_at else "") for row in documents])

    async def problem(self, client: Client, document: tuple[str, str, str, int, str]) -> str:
        """Return the failure of a document's receipt, or "" if the receipt is valid or still pending."""
        match await ask_cluster(client, client.servers, ("receipt", document[0]), client.memory):
            case ("anchored", bytes(receipt)):
                return verify_receipt(Receipt.decode(receipt), bytes.fromhex(document[2]), _log_key) or ""
            case ("failed", str(problem)):
                return problem
        return ""

    # -- a stolen key -----------------------------------------------------------------------------

    def compromise(self, world: World, key: str) -> tuple[str, ...]:
        """Send a copy of an issuer's key to Mallory, the host that forges documents."""
        secret = _keys.secrets.get(key)
        if secret is None:
            return ()
        self._kp_stolen.setdefault(key, world.now)
        world.tell("mallory", ("stolen", key, secret))
        return ("mallory",)

    def notice(self, world: World, key: str) -> None:
        """Tell the operator to replace the stolen key, and tell the forging host Mallory that the theft was noticed."""
        world.tell("mallory", ("noticed", key))
        world.tell("operator", ("revoke", key, world.now - self._kp_stolen.get(key, world.now)))

    # -- members ----------------------------------------------------------------------------------

    def added(self, world: World, host: str) -> None:
        """Tell the operator to add the node to the cluster."""
        world.tell("operator", ("add", host))

    def removed(self, world: World, host: str) -> None:
        """Tell the operator to remove the node from the cluster."""
        world.tell("operator", ("remove", host))
