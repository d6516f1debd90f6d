"""The operator's record of acknowledged revocations, kept in `revocations.json` beside `cluster.json`.

A restore sets the cluster back to a checkpoint, which lacks later revocations.  This record is outside the nodes' data and survives the
restore, which applies it again (`lost_revocations.py`).  `status` compares it with the cluster's keys, and names each revocation that is
missing, as after a restore from another folder.  A key that was made after the checkpoint is gone.  Repeating its revocation reserves its
name, so that no other key is mistaken for it.
"""

import fcntl
import os
import shlex
from collections.abc import Collection, Iterable
from pathlib import Path

from ....real.service.clock import format_utc_time
from ..ledger import KeyUse
from ..timeline import KeyStatus
from .installation import REVOCATIONS, Revocation, Revocations, read, write

__all__ = ["find_lost", "find_unknown", "format_revoke_command", "read_revocations", "record_revocation"]


def read_revocations(folder: Path) -> tuple[Revocation, ...]:
    """Return the revocations that were made from this cluster folder.

    Raises:
        BadInputError: The file is damaged.
    """
    path = folder / REVOCATIONS
    return read(path, Revocations).revocations if os.path.lexists(path) else ()


def record_revocation(folder: Path, new: Revocation) -> None:
    """Add a revocation to the record.  Of several for one key, keep the earliest theft.

    Raises:
        BadInputError: The file is damaged.
        OSError: It cannot be written.
    """
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)  # Two operators may revoke at the same time.
        by_key = {revocation.public: revocation for revocation in read_revocations(folder)}
        times = [since for since in (new.since, by_key.get(new.public, new).since) if since is not None]
        by_key[new.public] = Revocation(new.key, new.public, min(times, default=None))
        write(folder / REVOCATIONS, Revocations(tuple(by_key.values())))
    finally:
        os.close(descriptor)


def find_lost(revocations: Iterable[Revocation], keys: Iterable[KeyUse]) -> list[Revocation]:
    """Return the revocations whose key is not revoked, or has a valid document from after the theft.

    `find_unknown` covers keys that the cluster lacks.  Keys are matched by their public half, since earlier releases reused names.
    """
    by_public = {key.public.hex(): key for key in keys}

    def is_lost(revocation: Revocation) -> bool:
        key = by_public.get(revocation.public)
        if key is None:
            return False
        valid_since_theft = revocation.since is not None and key.last_valid is not None and key.last_valid >= revocation.since
        return key.status != KeyStatus.REVOKED or valid_since_theft

    return [revocation for revocation in revocations if is_lost(revocation)]


def find_unknown(revocations: Iterable[Revocation], keys: Iterable[KeyUse], reserved: Collection[str]) -> list[Revocation]:
    """Return the revocations whose key the cluster does not know, and whose name is still free."""
    taken = {*reserved, *(key.key for key in keys)}
    return [revocation for revocation in revocations if revocation.key not in taken]


def format_revoke_command(revocation: Revocation) -> str:
    """Return the command that makes the revocation again."""
    since = () if revocation.since is None else ("--since", format_utc_time(revocation.since))
    return shlex.join(("civictrust", "keys", "revoke", revocation.key, *since))
