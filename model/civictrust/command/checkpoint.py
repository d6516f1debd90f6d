"""`civictrust checkpoint`: write the state, all documents and the transparency log to one file for `civictrust restore`."""

from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path

import msgspec

from ....properties._support.atomic_write import DEVICES, write_atomically
from ....real.service.clock import now
from ...raft import Snapshot
from ..checkpoint import FAMILY, Checkpoint, checkpoint_parts
from ..ledger import Ledger
from .arguments import GOOD
from .cluster import Client
from .errors import BadInputError, UnknownOutcomeError
from .log_backup import fetch_leaves, find_missing_leaves
from .output import show


def run(options: Namespace) -> int:
    """Write a checkpoint file."""
    _refuse_other_file(options.file)
    client = Client(options)
    ledger, data = fetch_ledger(client, options.timeout)
    leaves = fetch_leaves(client)  # after the ledger, so that it includes every anchored document
    warnings = []
    if leaves is None or find_missing_leaves(leaves, ledger):
        leaves = []
        warnings.append(
            "WARNING: the transparency log is down or incomplete, so only the ledger's leaf numbers are saved; keep older files"
        )
    checkpoint = msgspec.structs.replace(Checkpoint.from_ledger(ledger, data, now()), leaves=tuple(leaves))
    # The write is atomic, so a missing document leaves no partial file.
    write_atomically(options.file, checkpoint_parts(checkpoint, _fetch_documents(client, ledger)))
    facts = {"file": str(options.file), "index": checkpoint.index, "state_hash": checkpoint.state_hash, "documents": len(ledger.entries)}
    lines = (
        f"{options.file} has {len(ledger.entries)} documents and the state {checkpoint.state_hash} at index {checkpoint.index}",
        *warnings,
        "a restore also needs operator.key, the .json files of the cluster's folder, and the node.json of each node and of the log",
    )
    show(options, {**facts, "leaves": len(leaves), "warnings": warnings}, lines)
    return GOOD


def fetch_ledger(client: Client, timeout: float) -> tuple[Ledger, bytes]:
    """Return the running cluster's ledger and its encoded Raft snapshot."""
    kind, data = client.ask(("snapshot",), client.load_signer(), attempt=timeout)
    if kind != "snapshot" or not isinstance(data, bytes):
        raise UnknownOutcomeError(f"the cluster could not take a checkpoint: {data}")
    issuers = {issuer: bytes.fromhex(key) for issuer, key in client.cluster.issuers.items()}
    return Ledger.load(issuers, Snapshot.decode(data).data), data


def _refuse_other_file(path: Path) -> None:
    if path.is_file() and path.parent not in DEVICES:
        with path.open("rb") as file:
            if file.read(len(FAMILY)) not in (b"", FAMILY):
                raise BadInputError(f"{path} exists and is not a checkpoint: choose another name")


def _fetch_documents(client: Client, ledger: Ledger) -> Iterator[bytes]:
    """Yield every document in the ledger, from any node that has it."""
    digests = list(dict.fromkeys(entry.digest for entry in ledger.entries))
    for digest, content in zip(digests, client.read_contents(digests), strict=True):
        if content is None:
            raise UnknownOutcomeError(f"no reachable node has document {digest[:16]}: start all nodes, see civictrust status")
        yield content
