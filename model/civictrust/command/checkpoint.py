"""`civictrust checkpoint`: write the state and all documents to one file for `civictrust restore`."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Iterator

from ....properties._support.atomic_write import write_atomically
from ....real.service.clock import now
from ...raft import Snapshot
from ..checkpoint import Checkpoint, checkpoint_parts
from ..ledger import Ledger
from .arguments import GOOD
from .cluster import Client
from .errors import UnknownOutcomeError
from .output import show


def run(options: Namespace) -> int:
    """Write a checkpoint file."""
    client = Client(options)
    kind, data = client.ask(("snapshot",), client.load_signer(), attempt=options.timeout)
    if kind != "snapshot" or not isinstance(data, bytes):
        raise UnknownOutcomeError(f"the cluster could not take a checkpoint: {data}")
    issuers = {issuer: bytes.fromhex(key) for issuer, key in client.cluster.issuers.items()}
    ledger = Ledger.load(issuers, Snapshot.decode(data).data)
    checkpoint = Checkpoint.from_ledger(ledger, data, now())
    # The write is atomic, so a missing document leaves no partial file.
    write_atomically(options.file, checkpoint_parts(checkpoint, _fetch_documents(client, ledger)))
    facts = {"file": str(options.file), "index": checkpoint.index, "state_hash": checkpoint.state_hash, "documents": len(ledger.entries)}
    show(
        options,
        facts,
        [f"{options.file} has {len(ledger.entries)} documents and the state {checkpoint.state_hash} at index {checkpoint.index}"],
    )
    return GOOD


def _fetch_documents(client: Client, ledger: Ledger) -> Iterator[bytes]:
    """Yield every document in the ledger, from any node that has it."""
    digests = list(dict.fromkeys(entry.digest for entry in ledger.entries))
    for digest, content in zip(digests, client.read_contents(digests), strict=True):
        if content is None:
            raise UnknownOutcomeError(f"no reachable node has document {digest[:16]}: start all nodes, see civictrust status")
        yield content
