"""`civictrust restore`: rebuild a cluster from a checkpoint on empty disks.

Before it writes anything, the command checks that the state matches the checkpoint, that every document verifies and that no revocation is
missing.  The operator must then check that the running cluster issues and anchors a new document.

Everything after the checkpoint is lost, including revocations.  The command warns about this and lists the recorded revocations to repeat.
"""

from __future__ import annotations

import shutil
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path

import msgspec
import trio

from ....real.service import background
from ....real.service.clock import format_utc_time
from ....real.service.disk import MARKS, FreshDisk
from ...raft import RaftStorage, Snapshot
from ..checkpoint import check_documents, check_revocations, check_state, read_checkpoint
from ..document import parse_signed
from ..ledger import Ledger
from ..store import ContentStore
from .arguments import FAILED, GOOD
from .errors import BadInputError
from .installation import DATA, LOCK, LOG, NODE, REVOCATIONS, Node, read, refuse_retired
from .output import show
from .revocations import find_lost, find_unknown, format_revoke_command, read_revocations

LOST = "later documents, rotations and revocations are lost: a key that was revoked later signs again until you repeat its revocation"


def run(options: Namespace) -> int:
    """Restore every node whose folder is in the cluster's folder."""
    folders = [path.parent for path in sorted(options.cluster.glob(f"*/{NODE}")) if path.parent.name != LOG]
    if not folders:
        raise BadInputError(
            f"{options.cluster} has no node folder: restore needs the folders that civictrust init made, without their data"
        )
    nodes = [read(folder / NODE, Node) for folder in folders]
    for node in nodes:
        refuse_retired(node, options.cluster)
    recorded = read_revocations(options.cluster)
    for folder in folders:
        if background.find_lock_holder(folder / LOCK) is not None:
            raise BadInputError(f"{folder.name} is running: stop all nodes before a restore")
        if (folder / DATA).exists() and any((folder / DATA).iterdir()):
            raise BadInputError(f"{folder / DATA} has data already: a restore needs empty data folders; move it to a safe place first")
    try:
        with options.file.open("rb") as file:
            checkpoint, documents = read_checkpoint(file)
            snapshot = Snapshot.decode(checkpoint.state)
            ledger = Ledger.load(nodes[0].make_key_ring().public, snapshot.data)
            problem = check_state(checkpoint, ledger) or check_revocations(checkpoint, ledger)
            standing = check_documents(documents, ledger)
            if not problem and not standing.problem:
                for folder, node in zip(folders, nodes, strict=True):
                    _, documents = read_checkpoint(file)
                    trio.run(_write_data, folder, msgspec.structs.replace(snapshot, members=tuple(node.nodes)), documents)
    except ValueError as error:
        raise BadInputError(f"{options.file}: {error}") from None
    problem = problem or standing.problem
    keys = ledger.summarize_key_use()
    unknown = find_unknown(recorded, keys, ledger.reserved_names())
    lost = [format_revoke_command(revocation) for revocation in (*find_lost(recorded, keys), *unknown)]
    facts = {
        "restored": not problem,
        "problem": problem or None,
        "index": checkpoint.index,
        "state_hash": checkpoint.state_hash,
        "documents": msgspec.to_builtins(standing),
        "revocations": len(checkpoint.revocations),
        "taken": format_utc_time(checkpoint.time),
        "warning": LOST,
        "repeat": lost,
        "unknown_keys": [revocation.key for revocation in unknown],
    }
    if problem:
        show(options, facts, [f"nothing was restored: {problem}"])
        return FAILED
    lines = (
        f"{', '.join(folder.name for folder in folders)} have the state {checkpoint.state_hash} at index {checkpoint.index}",
        f"{standing.verified} documents verify: {standing.valid} valid, {standing.suspect} suspect, {standing.revoked} revoked",
        f"{len(checkpoint.revocations)} revocations are restored",
        f"WARNING: the checkpoint is from {format_utc_time(checkpoint.time)}; {LOST}",
        f"{REVOCATIONS} lists {'these' if lost else 'no'} revocations to repeat; it omits any made elsewhere or by an earlier release",
        *(f"  {command}" for command in lost),
        *(f"the checkpoint does not know the revoked key {each.key}; repeating its revocation reserves its name" for each in unknown),
        "next: start all processes, repeat the revocations and rotations, then issue a document and verify it",
    )
    show(options, facts, lines)
    return GOOD


async def _write_data(folder: Path, snapshot: Snapshot, documents: Iterator[bytes]) -> None:
    """Write a node's data directory under a temporary name, then rename it into place."""
    draft = folder / f"{DATA}.restoring"
    shutil.rmtree(draft, ignore_errors=True)
    draft.mkdir()
    disk = FreshDisk(draft)
    store = ContentStore(disk)
    for content in documents:
        await store.put(parse_signed(content))
    await RaftStorage(disk).restore(snapshot)
    disk.finish()
    if (folder / DATA).exists():
        (folder / DATA).rmdir()
    (folder / MARKS).unlink(missing_ok=True)  # It holds the sizes of the logs that this disk replaces.
    draft.rename(folder / DATA)
    disk.finish()
