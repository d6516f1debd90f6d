"""The checks of `civictrust status` that read all documents and all leaves of the transparency log."""

from collections.abc import Iterator

from ..verification import verify_bundle
from .cluster import Client
from .log_backup import fetch_leaves
from .output import count
from .verify import build_trust

__all__ = ["LOG_LOST", "find_missing_documents", "find_unverifiable_documents"]

LOG_LOST = "log has lost documents that it had anchored, so they cannot be verified: see LOST LOG in the runbook"


def find_missing_documents(client: Client, nodes: list[str], timeout: float) -> Iterator[str]:
    """Have the nodes read their stores, and yield a message for each that lacks a document."""
    inventories = client.request_from_each(("inventory",), timeout=timeout)
    for name in nodes:
        match inventories[name]:
            case (tuple(logged), tuple(stored), _):
                if missing := sorted(set(logged).difference(stored)):
                    yield f"{name} lacks {count(len(missing), 'document')}, such as {missing[0][:16]}: a file is missing or damaged"
            case other:
                yield f"the documents of {name} could not be checked: {other}; raise --timeout, or use --quick"


def find_unverifiable_documents(client: Client, leader: str, issued: int, waiting: int, timeout: float) -> Iterator[str]:
    """Check that the log has all but `waiting` of the first `issued` documents, and verify one bundle to check the trusted keys."""
    rows = client.request_from_one(leader, ("documents", ""), timeout=timeout)
    leaves = fetch_leaves(client)
    if leaves is None or not isinstance(rows, tuple) or not all(isinstance(row, tuple) for row in rows):
        yield f"log could not be compared with the documents of {leader}: one of them did not answer"
        return
    logged = {leaf.hex() for leaf in leaves}
    anchored = [request for request, _, digest, *_ in rows[:issued] if digest in logged]
    if len(anchored) < issued - waiting:
        yield LOG_LOST
    elif issued > waiting:
        match client.request_from_one(leader, ("bundle", anchored[0]), timeout=timeout):
            case ("bundle", bytes(bundle)):
                found = verify_bundle(bundle, build_trust(client.cluster))
                if found.failed:
                    yield f"{anchored[0]} does not verify with the keys in cluster.json: {found.reason}"
            case other:
                yield f"{anchored[0]} could not be verified: {other}"
