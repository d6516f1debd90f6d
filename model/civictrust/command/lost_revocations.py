"""Apply the revocations that a checkpoint lacks to the restored cluster.

`restore` lists them in each node's `reapply.json`, and the nodes log them as ordinary commands.  It does not change the checkpoint's state,
because machines that restore separately may have different records, and their nodes would diverge.  This way the cluster gets the union.
"""

import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from ....properties.history import Value
from ....real.service.clock import now
from ..document import parse_signed
from ..health import MAX_SKEW
from ..ledger import Ledger
from .installation import REAPPLY, LostRevocation, Reapply, Revocation, read
from .revocations import find_unknown
from .suspects import LoggedDocument, find_first_document_after_theft

__all__ = ["PendingRevocations", "list_commands", "list_lost_revocations"]

Command = tuple[Value, ...]


def list_lost_revocations(recorded: Sequence[Revocation], ledger: Ledger, documents: Iterable[bytes]) -> list[LostRevocation]:
    """Return the recorded revocations that a checkpoint's ledger lacks in whole or in part.

    The suspect documents are chosen as by `keys revoke`, so none gets a milder verdict than it had.  Cost: parsing all `documents`, if one
    of the ledger's keys has a time of theft.
    """
    keys = ledger.summarize_key_use()
    names = {key.public.hex(): key.key for key in keys}
    known = [(names[revocation.public], revocation.since) for revocation in recorded if revocation.public in names]
    dates = _read_dates(documents) if any(since is not None for _, since in known) else {}
    logged = [LoggedDocument(entry.issuer, entry.digest, entry.index, entry.time) for entry in ledger.entries]
    lost = []
    for key, since in known:
        revocation = LostRevocation(key, since, None if since is None else _find_first_suspect(logged, dates, key, since))
        if list_commands([revocation], ledger):
            lost.append(revocation)
    lost += [LostRevocation(revocation.key) for revocation in find_unknown(recorded, keys, ledger.reserved_names())]
    return list(dict.fromkeys(lost))


def _read_dates(documents: Iterable[bytes]) -> dict[str, float]:
    """Return the client's date of each document, by digest."""
    dates = {}
    for content in documents:
        with suppress(ValueError):  # `check_documents` reports it.
            signed = parse_signed(content)
            dates[signed.digest] = signed.document.issued_at
    return dates


def _find_first_suspect(logged: Sequence[LoggedDocument], dates: dict[str, float], key: str, since: float) -> int | None:
    by_ledger = find_first_document_after_theft(logged, key, since)
    latest = now() + MAX_SKEW
    for document in logged:
        if document.key == key and (document is by_ledger or since <= dates.get(document.digest, 0.0) <= latest):
            return document.log_index
    return None


def list_commands(revocations: Iterable[LostRevocation], ledger: Ledger) -> list[Command]:
    """Return the log commands that the ledger still needs.  Each is safe to log twice."""
    commands: list[Command] = []
    for revocation in revocations:
        key, since, first = revocation.key, revocation.since, revocation.first_suspect
        if key not in ledger.revocations:
            # The time also marks what the key has signed since the restore, through nodes that lacked this revocation.
            commands.append(("revoke/2", key) if since is None else ("revoke/2", key, since))
        marked = ledger.suspect_since(key)
        if first is not None and (marked is None or first < marked):
            commands.append(("suspect/3", key, first))
    return commands


class PendingRevocations:
    """The revocations in a node's `reapply.json`.  It is false once the node's ledger has them all.

    Raises:
        BadInputError: The file is damaged.
    """

    def __init__(self, data: Path) -> None:
        self._path = data / REAPPLY
        self._revocations = read(self._path, Reapply).revocations if os.path.lexists(self._path) else ()

    def __bool__(self) -> bool:
        return bool(self._revocations)

    def list_commands(self, ledger: Ledger) -> list[Command]:
        """Return the commands that the node's ledger still needs.  Remove the file if there are none."""
        commands = list_commands(self._revocations, ledger)
        if self._revocations and not commands:
            self._revocations = ()
            with suppress(OSError):  # The next start finds that nothing is missing.
                self._path.unlink()
        return commands
