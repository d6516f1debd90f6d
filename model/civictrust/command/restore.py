"""`civictrust restore`: rebuild a cluster from a checkpoint on empty disks.

Before it writes anything, the command checks that the state matches the checkpoint, that every document verifies and that no revocation is
missing.  It rebuilds the transparency log if that has no data, and otherwise checks that it has every anchored document.  The operator must
then check that the running cluster issues and anchors a new document.

It refuses while an old majority answers (`survivors.py`).  The restored nodes begin a new epoch, and so refuse a node that returns with its
old data (`epochs.py`).

Everything after the checkpoint is lost, except the recorded revocations, which the nodes apply before they serve (`lost_revocations.py`).
"""

import shutil
from argparse import Namespace
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import msgspec
import trio

from ....properties._support.syncing import sync_path
from ....real.service import background
from ....real.service.clock import format_utc_time, now
from ....real.service.disk import MARKS, FreshDisk
from ...raft import RaftStorage, Snapshot
from ...wal import WalCorruptionError
from ..checkpoint import check_documents, check_revocations, check_state, read_checkpoint
from ..document import parse_signed
from ..keys import rotation_marker
from ..ledger import Ledger
from ..store import ContentStore
from .arguments import FAILED, GOOD
from .checkpoint import fetch_ledger
from .cluster import Client
from .epochs import plan_restore
from .errors import BadInputError, name_folder_in_errors
from .installation import (
    CLUSTER,
    DATA,
    EPOCH,
    LOCK,
    LOG,
    NODE,
    REAPPLY,
    RESTORE,
    Cluster,
    Epoch,
    LostRevocation,
    Node,
    Reapply,
    Revocations,
    read,
    refuse_retired,
    write,
)
from .log_backup import fetch_leaves, find_missing_leaves, read_leaves, write_log
from .lost_revocations import list_commands, list_lost_revocations
from .members import choose_restored_members
from .output import count, show
from .revocations import read_revocations
from .roster import list_chosen_members
from .survivors import describe_moves, find_survivors, refuse_moves, refuse_old_majority, refuse_shared_log
from .verify import build_trust

LOST = "later documents and rotations are lost, and so is any later revocation that another folder has recorded"

LOST_LEAVES = "leaves after the checkpoint are lost: their bundles still verify, but the log will reuse their numbers"

REBUILD = f"stop the log, move its folder into the cluster's folder, rename {LOG}/{DATA} and repeat this command"


def run(options: Namespace) -> int:
    """Restore every process whose folder is in the cluster's folder."""
    if options.log_only:
        return _restore_only_log(options)
    folders = [path.parent for path in sorted(options.cluster.glob(f"*/{NODE}")) if path.parent.name != LOG]
    if not folders:
        raise BadInputError(
            f"{options.cluster} has no node folder: restore needs the folders that civictrust init made, without their data"
        )
    nodes = [read(folder / NODE, Node) for folder in folders]
    recorded = [*read_revocations(options.cluster)]
    for path in options.revocations:
        if not path.exists():
            raise BadInputError(f"--revocations {path}: there is no such file; copy revocations.json from that operator's folder")
        recorded += read(path, Revocations).revocations
    for folder in folders:
        _require_empty(folder, "; if only the transparency log is lost, use --log-only")
    log = options.cluster / LOG
    rebuild = (log / NODE).exists() and not _has_data(log)
    if rebuild:
        _require_empty(log)
    _check_keys(options.cluster)
    leaves = None if rebuild else _read_existing_log(options)
    survivors = find_survivors(options.cluster, nodes)
    notes: list[str] = []
    try:
        with options.file.open("rb") as file:
            checkpoint, documents = read_checkpoint(file)
            snapshot = Snapshot.decode(checkpoint.state)
            ledger = Ledger.load(nodes[0].make_key_ring().public, snapshot.data)
            problem = check_state(checkpoint, ledger) or check_revocations(checkpoint, ledger)
            lost = list_lost_revocations(recorded, ledger, documents)
            for command in list_commands(lost, ledger):  # The verdicts below are then those that the cluster will give.
                ledger.apply(ledger.index + 1, command)
            standing = check_documents(read_checkpoint(file)[1], ledger)
            if leaves is not None and (missing := find_missing_leaves(leaves, ledger)):
                problem = problem or f"the transparency log lacks {count(len(missing), 'anchored document')}: {REBUILD}"
            if not problem and not standing.problem:
                names = [node.name for node in nodes]
                saved = (*snapshot.members, *list_chosen_members(ledger))  # The checkpoint may be from the middle of a repair.
                members = choose_restored_members(options.cluster, saved, names)
                running = [node.epoch for node in survivors.nodes.values()]
                plan = plan_restore(options.cluster, checkpoint, names, members, now(), log_epoch=survivors.log_epoch, running=running)
                refuse_old_majority(survivors.nodes, plan.epoch)
                if not options.stop_old_nodes:
                    refuse_shared_log(survivors.log_nodes, plan.epoch)
                    refuse_moves(options.cluster, nodes, survivors.log_places)
                with _undoing_after_error() as written:
                    if rebuild:
                        notes = [*_rebuild_log(log, checkpoint.leaves, ledger, plan.epoch if plan.majority else 0), LOST_LEAVES]
                        written.append(log)
                    for folder in folders:
                        _, documents = read_checkpoint(file)
                        trio.run(_write_data, folder, msgspec.structs.replace(snapshot, members=members), documents, plan.epoch, lost)
                        written.append(folder)
                    write(options.cluster / RESTORE, plan)
                if absent := [name for name in members if name not in plan.nodes]:
                    notes.append(f"not restored here: {', '.join(absent)}; a node that returns with its old data is refused, see OLD NODE")
    except BadInputError:
        raise
    except ValueError as error:
        raise BadInputError(f"{options.file}: {error}") from None
    problem = problem or standing.problem
    reapplied = list(dict.fromkeys(revocation.key for revocation in lost))
    unknown = [key for key in reapplied if ledger.key(key) is None]
    doubts = [*_find_doubts(options.cluster, ledger, log_checked=rebuild or leaves is not None)]
    if moves := describe_moves(options.cluster, nodes, survivors.log_places):
        doubts.append(f"WARNING: {moves}, once no old node runs")
    claim = "are correctly signed" if doubts else "verify"
    facts = {
        "restored": not problem,
        "problem": problem or None,
        "index": checkpoint.index,
        "state_hash": checkpoint.state_hash,
        "documents": msgspec.to_builtins(standing),
        "verifiable": not problem and not doubts,
        "notes": [*notes, *doubts],
        "revocations": len(checkpoint.revocations),
        "taken": format_utc_time(checkpoint.time),
        "warning": LOST,
        "reapplied": reapplied,
        "unknown_keys": unknown,
    }
    if problem:
        show(options, facts, [f"nothing was restored: {problem}"])
        return FAILED
    lines = (
        f"{', '.join(folder.name for folder in folders)} have the state {checkpoint.state_hash} at index {checkpoint.index}",
        f"{standing.verified} documents {claim}: {standing.valid} valid, {standing.suspect} suspect, {standing.revoked} revoked",
        *notes,
        *doubts,
        f"{len(checkpoint.revocations)} revocations are restored",
        f"revoked after the checkpoint, and again before the nodes serve: {', '.join(reapplied) or 'no key'}",
        *(f"the checkpoint does not know the revoked key {key}; its name stays reserved" for key in unknown),
        f"WARNING: the checkpoint is from {format_utc_time(checkpoint.time)}; {LOST}",
        "next: start all processes, repeat the rotations, then issue a document and verify it",
    )
    show(options, facts, lines)
    return GOOD


def _restore_only_log(options: Namespace) -> int:
    """Rebuild the transparency log from a checkpoint of any age and the ledger of the running nodes."""
    folder = options.cluster / LOG
    if not (folder / NODE).exists():
        raise BadInputError(f"{folder / NODE} is missing: it holds the log's key; copy it from your backup")
    _require_empty(folder)
    _check_keys(options.cluster)
    client = Client(options)
    try:
        with options.file.open("rb") as file:
            checkpoint, _ = read_checkpoint(file)
        Ledger.load(build_trust(client.cluster).issuers, Snapshot.decode(checkpoint.state).data)  # refuses another cluster's file
    except ValueError as error:
        raise BadInputError(f"{options.file}: {error}") from None
    ledger, _ = fetch_ledger(client, options.timeout)
    serving = find_survivors(options.cluster, [read(folder / NODE, Node)]).nodes.values()
    notes = _rebuild_log(folder, checkpoint.leaves, ledger, max((node.epoch for node in serving if node.has_leader), default=0))
    show(options, {"restored": True, "notes": notes}, [*notes, "next: start the log, then run civictrust status"])
    return GOOD


@contextmanager
def _undoing_after_error() -> Iterator[list[Path]]:
    """Yield a list for the folders whose data the block has created.  Empty them after a failed write, so that a repeat can succeed."""
    written: list[Path] = []
    try:
        yield written
    except OSError:
        for folder in written:
            if background.find_lock_holder(folder / LOCK) is None:  # a supervisor may have started the process meanwhile
                data = (folder / DATA).resolve()
                shutil.rmtree(data, ignore_errors=True)
                data.mkdir(exist_ok=True)  # a link to another disk must keep its target
        raise


def _has_data(folder: Path) -> bool:
    return (folder / DATA).exists() and any((folder / DATA).iterdir())


def _require_empty(folder: Path, advice: str = "") -> None:
    if background.find_lock_holder(folder / LOCK) is not None:
        raise BadInputError(f"{folder.name} is running: stop it before a restore{advice}")
    if _has_data(folder):
        raise BadInputError(f"{folder / DATA} has data already: a restore needs empty data folders; move it to a safe place first{advice}")


def _check_keys(home: Path) -> None:
    """Refuse a process whose signatures the keys in `cluster.json` would not verify."""
    if not (home / CLUSTER).exists():
        return
    cluster = read(home / CLUSTER, Cluster)
    for path in sorted(home.glob(f"*/{NODE}")):
        node = read(path, Node)
        refuse_retired(node, home)
        registrar = cluster.registrar if node.name == LOG else node.make_key_ring().registrar_public.hex()
        if (node.log_key, registrar) != (cluster.log_key, cluster.registrar):
            raise BadInputError(f"{path} has other keys than {CLUSTER}, so no document would verify: take both from the newest backup")


def _read_existing_log(options: Namespace) -> list[bytes] | None:
    """Return the leaves of a log that runs or whose folder is here, or None if there is no such log."""
    folder = options.cluster / LOG
    leaves = fetch_leaves(Client(options)) if (options.cluster / CLUSTER).exists() else None
    if leaves is not None or not (folder / NODE).exists():
        return leaves
    try:
        return read_leaves(folder / DATA)
    except WalCorruptionError, ValueError:
        raise BadInputError(f"the transparency log in {folder / DATA} cannot be read: {REBUILD}") from None


def _find_doubts(home: Path, ledger: Ledger, *, log_checked: bool) -> Iterator[str]:
    """Yield each reason why `verify` might not confirm a correctly signed document."""
    if not log_checked:
        yield f"WARNING: the transparency log was not checked: it does not answer, and {LOG}/{NODE} is not here; verify needs the log"
    if not (home / CLUSTER).exists():
        yield f"WARNING: {CLUSTER} is missing, and verify needs it: copy it from a backup or a client"
    else:
        cluster = read(home / CLUSTER, Cluster)
        if cluster.rotations and rotation_marker(bytes.fromhex(cluster.registrar)) not in ledger.reserved_names():
            yield "WARNING: the checkpoint is older than the secrets: start all processes, then run civictrust secrets finish"
    if failed := ledger.count_anchoring_failures():
        yield f"WARNING: {count(failed, 'document')} can never be verified: the transparency log gave a wrong receipt"
    if waiting := len(ledger.unanchored_digests()):
        yield f"{count(waiting, 'document')} must still be anchored, which happens when the cluster runs"


def _rebuild_log(folder: Path, saved: Sequence[bytes], ledger: Ledger, epoch: int) -> list[str]:
    """Write the log's data from the `saved` leaves and the ledger's other anchored documents.  Return the lines to print."""
    missing = find_missing_leaves(saved, ledger)
    leaves = [*saved, *(digest for _, digest in missing)]
    with _create_data(folder, epoch) as disk:
        trio.run(write_log, disk, leaves, bytes.fromhex(read(folder / NODE, Node).log_secret))
    lines = [f"the transparency log is rebuilt with {count(len(leaves), 'digest')}"]
    if any(number != place for place, (number, _) in enumerate(missing, len(saved))):
        lines.append("WARNING: some leaves are unknown, so the tree differs from the old one; saved bundles still verify")
    return lines


async def _write_data(folder: Path, snapshot: Snapshot, documents: Iterator[bytes], epoch: int, lost: Sequence[LostRevocation]) -> None:
    with _create_data(folder, epoch, lost) as disk:
        store = ContentStore(disk)
        for content in documents:
            await store.put(parse_signed(content))
        await RaftStorage(disk).restore(snapshot)


@contextmanager
def _create_data(folder: Path, epoch: int, lost: Sequence[LostRevocation] = ()) -> Iterator[FreshDisk]:
    """Yield a disk under a new temporary name, then rename it to the process's data folder."""
    data = (folder / DATA).resolve()  # It may be a link to another disk.
    with name_folder_in_errors(data), TemporaryDirectory(prefix=f"{DATA}.restoring-", dir=data.parent) as temporary:
        draft = Path(temporary, DATA)
        draft.mkdir()
        if epoch:
            write(draft / EPOCH, Epoch(epoch))
        if lost:
            write(draft / REAPPLY, Reapply(tuple(lost)))
        disk = FreshDisk(draft)
        yield disk
        disk.finish()
        (folder / MARKS).unlink(missing_ok=True)  # It holds the sizes of the logs that this disk replaces.
        draft.rename(data)  # This fails unless the target is empty.
    sync_path(folder)
    sync_path(data.parent)
