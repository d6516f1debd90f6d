"""Epochs, which separate a restored cluster from the data that the restore replaced.

A cluster starts in epoch 0, and each restore begins a later one.  Raft cannot tell the two histories apart, because both continue the
checkpoint's terms and indices.  So each node stores its epoch with its data, and `fence.py` drops the messages of any other epoch.

Machines that restore one checkpoint separately must agree on the epoch, so they derive it from the checkpoint.  A command that restores a
majority needs no such agreement.  It takes the current time, which is new even if `restore.json` was lost.  The transparency
log refuses the epochs below the last one that it has seen, so a restore also begins above that one.
"""

import os
from collections.abc import Collection
from pathlib import Path

from ..checkpoint import Checkpoint
from .errors import BadInputError
from .installation import DATA, EPOCH, LOG, RESTORE, Epoch, Restore, read

__all__ = ["describe_remedy", "plan_restore", "read_epoch", "read_required_epoch"]


def describe_remedy(name: str) -> str:
    """Return the steps by which a node with unusable data rejoins."""
    return f"stop {name}, rename {name}/{DATA} and start it again, as in OLD NODE in recovery-runbook.txt"


def read_epoch(data: Path, name: str) -> Epoch:
    """Return the epoch of a node's data folder.  Data that no restore has written is of epoch 0.

    Raises:
        BadInputError: The file is damaged or has a newer version.
    """
    if not os.path.lexists(data / EPOCH):
        return Epoch(0)
    try:
        return read(data / EPOCH, Epoch)
    except BadInputError as error:
        remedy = "remove it, since the leader announces its epoch again" if name == LOG else describe_remedy(name)
        raise BadInputError(f"{error}; otherwise {remedy}") from None


def read_required_epoch(home: Path) -> int:
    """Return the epoch below which the commands in this cluster folder use no node.  A restored minority replaces nothing."""
    last = _read_last_restore(home)
    return last.epoch if last is not None and last.majority else 0


def plan_restore(
    home: Path,
    checkpoint: Checkpoint,
    nodes: Collection[str],
    members: Collection[str],
    now: float,
    *,
    log_epoch: int = 0,
    running: Collection[int] = (),
) -> Restore:
    """Return the record of a restore of `nodes`.  A minority that the last restore of this checkpoint left out joins its epoch.

    `log_epoch` is the transparency log's epoch, and `running` are those of the nodes that answer.
    """
    last = _read_last_restore(home)
    taken = _count_milliseconds(checkpoint.time)
    epoch = 1 + (taken if last is None else max(taken, last.epoch))
    restored = set(nodes)
    if _is_majority(restored, members):
        epoch = max(epoch, _count_milliseconds(now), log_epoch + 1)
    elif last is not None and last.checkpoint == taken and last.epoch >= log_epoch and restored.isdisjoint(last.nodes):
        epoch = last.epoch
        restored.update(last.nodes)
    elif epoch < log_epoch or (epoch == log_epoch and epoch not in running):
        epoch = log_epoch + 1 + taken % 1000  # Machines that were given different checkpoints should not share an epoch.
    return Restore(epoch, taken, tuple(sorted(restored)), _is_majority(restored, members))


def _read_last_restore(home: Path) -> Restore | None:
    return read(home / RESTORE, Restore) if os.path.lexists(home / RESTORE) else None


def _is_majority(nodes: set[str], members: Collection[str]) -> bool:
    return 2 * len(nodes.intersection(members)) > len(members)


def _count_milliseconds(seconds: float) -> int:
    return round(seconds * 1000)
