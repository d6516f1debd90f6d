"""The configuration files of a cluster.

::

    DIR/cluster.json     addresses and public keys, for clients
    DIR/operator.key     the operator's secret key, which must be kept away from the nodes
    DIR/revocations.json the revocations that were made from this folder
    DIR/endorsed.json    the documents whose bundles outlast a rotation of the secrets
    DIR/restore.json     the last restore that was made from this folder
    DIR/n1/node.json     one process's configuration and secrets (the folder can be moved to another machine)
    DIR/n1/new           an empty file from `init`, which lets the node found the cluster; it is removed with the first commit
    DIR/n1/data/         that process's data, with `epoch.json` after a restore, and `reapply.json` until its revocations are logged

The other files are JSON, with a versioned `format` and a `checksum` of the other fields.  A file with a wrong checksum is refused, because
one flipped bit in an address or key could make a node diverge.
"""

import os
import shlex
import stat
import sys
from collections.abc import Mapping
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

import msgspec

from ....properties._support.atomic_write import write_atomically
from ....properties._support.syncing import sync_path
from ....real.service.protocol import Address
from ..keys import KeyRing
from .errors import BadInputError
from .output import escape

__all__ = [
    "CLUSTER",
    "DATA",
    "ENDORSED",
    "EPOCH",
    "LOCK",
    "LOG",
    "NEW",
    "NODE",
    "OPERATOR",
    "REAPPLY",
    "RESTORE",
    "REVOCATIONS",
    "Cluster",
    "Endorsed",
    "Epoch",
    "LostRevocation",
    "Node",
    "Operator",
    "Reapply",
    "Restore",
    "Revocation",
    "Revocations",
    "Rotation",
    "Secrets",
    "parse_address",
    "read",
    "read_endorsed",
    "refuse_retired",
    "write",
]

CLUSTER, NODE, OPERATOR, REVOCATIONS = "cluster.json", "node.json", "operator.key", "revocations.json"
ENDORSED, EPOCH, RESTORE, REAPPLY = "endorsed.json", "epoch.json", "restore.json", "reapply.json"

DATA, LOCK = "data", "lock"
"""The names of the data directory and the lock file in a process's folder."""

NEW = "new"
"""The name of the file in a node's folder that shows that the node has never been part of a running cluster."""

LOG = "log"
"""The name of the transparency log's process."""

VERSION = 1
ROTATED_VERSION = 2
"""The version of `node.json` after a rotation.  An earlier release must refuse it, because it would derive wrong initial keys."""

OPERATORS_VERSION = 3
"""The version of secrets that replace the operator's key.  Release 0.8.0 must refuse them, because it would keep the stolen key."""

LONGEST = 1 << 20


class Rotation(msgspec.Struct, frozen=True):
    """A rotation of the secrets: the registrar's public key before and after it, and the Unix time of the theft."""

    retired: str
    registrar: str
    since: float


class Cluster(msgspec.Struct, frozen=True, tag="cluster", tag_field="kind"):
    """The contents of `cluster.json`: addresses, and the public keys that verifiers trust.

    `issuers` holds only the initial keys.  The registrar vouches for later ones.
    """

    name: str
    nodes: Mapping[str, str]
    log: str
    log_key: str
    registrar: str
    issuers: Mapping[str, str]
    rotations: tuple[Rotation, ...] = ()
    member_changes: Mapping[str, bool] = {}
    """The nodes that `civictrust members` added (True) or removed (False) from this folder."""
    spares: tuple[str, ...] = ()
    """The nodes that `civictrust address` created.  Each is a member only after `members add`."""


class Node(msgspec.Struct, frozen=True, tag="node", tag_field="kind"):
    """The contents of a process's `node.json`.

    Attributes:
        name: The node's name, or `log` for the transparency log.
        founders: The cluster's initial members.  Membership changes do not update this.
        listen: The address on which this process listens.
        nodes: The address at which each node is reached.
        log: The address at which the transparency log is reached.
        secret: The shared secret with which members authenticate each other.
        seal: The passphrase that derives and encrypts the issuers' keys.
        log_secret: The key that signs checkpoints.  Only the transparency log has it.
        generation: The number of rotations that led to these secrets.
        first_keys: The issuers' initial public keys, once `seal` no longer derives them.
    """

    name: str
    cluster: str
    founders: tuple[str, ...]
    listen: str
    nodes: Mapping[str, str]
    log: str
    log_key: str
    secret: str
    seal: str
    issuers: tuple[str, ...]
    operators: Mapping[str, str]
    settings: Mapping[str, bool | int | float | str] = {}
    log_secret: str = ""
    generation: int = 0
    first_keys: Mapping[str, str] = {}

    def make_key_ring(self) -> KeyRing:
        """Derive this node's keys."""
        return KeyRing(self.issuers, self.seal, {issuer: bytes.fromhex(key) for issuer, key in self.first_keys.items()})


class Secrets(msgspec.Struct, frozen=True, tag="secrets", tag_field="kind"):
    """The fields of `Node` that a rotation replaces.  The files of release 0.8.0 lack `operators`."""

    cluster: str
    secret: str
    seal: str
    generation: int
    first_keys: Mapping[str, str]
    operators: Mapping[str, str] = {}


class Endorsed(msgspec.Struct, frozen=True, tag="endorsed", tag_field="kind"):
    """The digests of the documents that were valid when the rotation to `registrar` was finished."""

    registrar: str
    digests: tuple[str, ...]


class Operator(msgspec.Struct, frozen=True, tag="operator", tag_field="kind"):
    """An operator's name and secret."""

    name: str
    secret: str


class Revocation(msgspec.Struct, frozen=True):
    """An acknowledged revocation: the key's name, its hexadecimal public key and the Unix time of the theft."""

    key: str
    public: str
    since: float | None


class Revocations(msgspec.Struct, frozen=True, tag="revocations", tag_field="kind"):
    """The operator's record of revocations; see `revocations.py`."""

    revocations: tuple[Revocation, ...]


class LostRevocation(msgspec.Struct, frozen=True):
    """A revocation that a checkpoint lacks: the key's name, the Unix time of the theft, and the log index of its first suspect document."""

    key: str
    since: float | None = None
    first_suspect: int | None = None


class Reapply(msgspec.Struct, frozen=True, tag="reapply", tag_field="kind"):
    """The revocations that a restored node logs before it serves; see `lost_revocations.py`."""

    revocations: tuple[LostRevocation, ...]


class Epoch(msgspec.Struct, frozen=True, tag="epoch", tag_field="kind"):
    """The epoch of a node's data, whether a later epoch has replaced it, and whether it has had a leader; see `epochs.py`."""

    number: int
    outdated: bool = False
    established: bool = False


class Restore(msgspec.Struct, frozen=True, tag="restore", tag_field="kind"):
    """A restore: its epoch, its checkpoint's Unix time in milliseconds, the restored nodes and whether they are a majority."""

    epoch: int
    checkpoint: int
    nodes: tuple[str, ...]
    majority: bool


PRIVATE = (Node, Operator, Secrets)
"""The kinds of file that contain secrets."""


def write(path: Path, content: Cluster | Node | Operator | Revocations | Secrets | Endorsed | Epoch | Restore | Reapply) -> None:
    """Write a configuration file atomically.  Only the owner can read files that contain secrets."""
    fields = msgspec.to_builtins(content)
    version = _choose_version(str(fields["kind"]), fields)
    whole = {"format": f"civictrust.{fields.pop('kind')}/{version}", **fields}
    whole["checksum"] = _compute_checksum(whole)
    usual = os.umask(0o077 if isinstance(content, PRIVATE) else 0o022)
    try:
        write_atomically(path, [msgspec.json.format(msgspec.json.encode(whole), indent=2), b"\n"])
    finally:
        os.umask(usual)
    sync_path(path.resolve().parent)  # A power loss must not bring back replaced secrets.


def read[Kind: (Cluster, Node, Operator, Revocations, Secrets, Endorsed, Epoch, Restore, Reapply)](path: Path, kind: type[Kind]) -> Kind:
    """Read a configuration file of the given kind.  Warn on standard error if other users have access to its secrets.

    Raises:
        BadInputError: The file is missing, damaged, of another kind or of a newer version.
    """
    what = str(kind.__struct_config__.tag)
    try:
        with path.open("rb") as file:
            data = file.read(-1 if what == "endorsed" else LONGEST)
            mode = os.fstat(file.fileno()).st_mode
    except OSError as error:
        advice = "" if os.path.lexists(path) else "; civictrust init creates a cluster, and --cluster selects an existing one"
        raise BadInputError(f"{path} cannot be read: {error.strerror}{advice}") from None
    try:
        whole = msgspec.json.decode(data, type=dict[str, msgspec.Raw | object])
    except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
        raise BadInputError(f"{path} is damaged: it is not a JSON object; restore it from a copy") from None
    form = str(whole.get("format", ""))
    family, _, version = form.partition("/")
    checksum = whole.pop("checksum", None)
    if checksum != _compute_checksum(whole):
        advice = "restore it, or change addresses with civictrust address" if what in ("cluster", "node") else "restore it from a copy"
        raise BadInputError(f"{path} is damaged or was edited: its checksum is wrong; {advice}")
    if family != f"civictrust.{what}":
        raise BadInputError(f"{path} is not a civictrust {what} file: its format is {form[:40]!r}")
    newest = _choose_version(what, whole)
    if version != str(newest):
        raise BadInputError(f"{path} was written by a newer civictrust (format {version[:10]}, this one reads {newest}): upgrade")
    if kind in PRIVATE:
        _warn_if_exposed(path, mode)
    del whole["format"]
    try:
        return msgspec.convert({"kind": what, **whole}, kind)
    except msgspec.ValidationError as error:
        raise BadInputError(f"{path} has invalid contents: {error}") from None


def _choose_version(kind: str, fields: Mapping[str, object]) -> int:
    """Return the lowest version whose readers understand these fields."""
    if kind == "secrets" and fields.get("operators"):
        return OPERATORS_VERSION
    return ROTATED_VERSION if fields.get("generation") else VERSION


def _warn_if_exposed(path: Path, mode: int) -> None:
    if not stat.S_ISREG(mode) or not mode & 0o066:
        return
    warning = f"{path} holds secrets, but its mode {stat.S_IMODE(mode):04o} gives other users access"
    with suppress(OSError):  # A full disk under the output must not stop the command.
        print(escape(f"civictrust: warning: {warning}; run: chmod 600 {shlex.quote(str(path))}"), file=sys.stderr)  # noqa: T201


def read_endorsed(folder: Path) -> Endorsed:
    """Return the folder's endorsements, which are empty before the first rotation."""
    path = folder / ENDORSED
    return read(path, Endorsed) if os.path.lexists(path) else Endorsed("", ())


def refuse_retired(node: Node, folder: Path) -> None:
    """Raise `BadInputError` if a `cluster.json` in `folder` shows that the process's secrets were replaced."""
    try:
        cluster = read(folder / CLUSTER, Cluster)
    except BadInputError:
        return  # A process does not need this file, and its peers refuse old secrets anyway.
    if cluster.log_key == node.log_key and node.generation < len(cluster.rotations):
        advice = f"use a newer {NODE}, or run: civictrust secrets install {node.name} DIR"
        raise BadInputError(f"{node.name} has secrets that were replaced after a theft; {advice}")


def _compute_checksum(whole: Mapping[str, object]) -> str:
    return sha256(msgspec.json.encode(whole, order="deterministic")).hexdigest()[:32]


def parse_address(text: str) -> Address:
    """Parse `HOST:PORT`, or `[HOST]:PORT` for an IPv6 address.

    Raises:
        BadInputError: `text` has neither form.
    """
    host, _, port = text.rpartition(":")
    if not host or not port.isdecimal() or not 0 < int(port) < 65536:
        raise BadInputError(f"{text!r} is not an address: write HOST:PORT, for example 127.0.0.1:7101")
    return Address(host.removeprefix("[").removesuffix("]"), int(port))
