"""The configuration files of a cluster.

::

    DIR/cluster.json     addresses and public keys, for clients
    DIR/operator.key     the operator's secret key, which must be kept away from the nodes
    DIR/revocations.json the revocations that were made from this folder
    DIR/n1/node.json     one process's configuration and secrets (the folder can be moved to another machine)
    DIR/n1/data/         that process's data

Each file is a JSON object with a versioned `format` and a `checksum` of the other fields.  A file with a wrong checksum is refused, because
one flipped bit in an address or key could make a node diverge.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from hashlib import sha256
from pathlib import Path
from typing import TypeVar

import msgspec

from ....properties._support.atomic_write import write_atomically
from ....real.service.protocol import Address
from .errors import BadInputError

__all__ = [
    "CLUSTER",
    "DATA",
    "LOCK",
    "LOG",
    "NODE",
    "OPERATOR",
    "REVOCATIONS",
    "Cluster",
    "Node",
    "Operator",
    "Revocation",
    "Revocations",
    "parse_address",
    "read",
    "write",
]

CLUSTER, NODE, OPERATOR, REVOCATIONS = "cluster.json", "node.json", "operator.key", "revocations.json"

DATA, LOCK = "data", "lock"
"""The names of the data directory and the lock file in a process's folder."""

LOG = "log"
"""The name of the transparency log's process."""

VERSION = 1
LONGEST = 1 << 20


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


Kind = TypeVar("Kind", Cluster, Node, Operator, Revocations)


def write(path: Path, content: Cluster | Node | Operator | Revocations) -> None:
    """Write a configuration file atomically.  Only the owner can read files that contain secrets."""
    fields = msgspec.to_builtins(content)
    whole = {"format": f"civictrust.{fields.pop('kind')}/{VERSION}", **fields}
    whole["checksum"] = _compute_checksum(whole)
    usual = os.umask(0o022 if isinstance(content, Cluster | Revocations) else 0o077)
    try:
        write_atomically(path, [msgspec.json.format(msgspec.json.encode(whole), indent=2), b"\n"])
    finally:
        os.umask(usual)


def read(path: Path, kind: type[Kind]) -> Kind:
    """Read a configuration file of the given kind.

    Raises:
        BadInputError: The file is missing, damaged, of another kind or of a newer version.
    """
    what = str(kind.__struct_config__.tag)
    try:
        with path.open("rb") as file:
            data = file.read(LONGEST)
    except OSError as error:
        advice = "" if os.path.lexists(path) else "; civictrust init creates a cluster, and --cluster selects an existing one"
        raise BadInputError(f"{path} cannot be read: {error.strerror}{advice}") from None
    try:
        whole = msgspec.json.decode(data, type=dict[str, msgspec.Raw | object])
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
        raise BadInputError(f"{path} is damaged: it is not a JSON object; restore it from a copy") from None
    form = str(whole.get("format", ""))
    family, _, version = form.partition("/")
    checksum = whole.pop("checksum", None)
    if checksum != _compute_checksum(whole):
        advice = "restore it, or change addresses with civictrust address" if what in ("cluster", "node") else "restore it from a copy"
        raise BadInputError(f"{path} is damaged or was edited: its checksum is wrong; {advice}")
    if family != f"civictrust.{what}":
        raise BadInputError(f"{path} is not a civictrust {what} file: its format is {form[:40]!r}")
    if version != str(VERSION):
        raise BadInputError(f"{path} was written by a newer civictrust (format {version[:10]}, this one reads {VERSION}): upgrade")
    del whole["format"]
    try:
        return msgspec.convert({"kind": what, **whole}, kind)
    except msgspec.ValidationError as error:
        raise BadInputError(f"{path} has invalid contents: {error}") from None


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
