"""Recovery of partial issuances.

Issuing takes several steps on several disks.  A crash in between can leave a **partial issuance**: a stored document without a log entry.
Recovery resolves it by one of two policies:

- `complete`: store the signed document on a majority and propose its entry again.  The ledger applies each request name once, so duplicate
  proposals are harmless.
- `rollback`: propose an abort.  Remove the document only after the abort is committed, when no entry for it can follow.

Both policies decide through the log, because a crashed leader's proposal may still commit.  Recovery can therefore run at any time,
repeatedly and on several nodes at once, and it can itself be killed at any point.
"""

from collections.abc import Awaitable, Callable
from typing import Protocol

import msgspec

from ...properties.history import Value
from .document import Signed
from .intents import IntentLog
from .ledger import Ledger
from .store import ContentStore

__all__ = ["LogWriter", "Recovered", "recover_partial_issuances"]

KillPoint = Callable[[str], Awaitable[None]]


class LogWriter(Protocol):
    """The parts of a node that recovery uses."""

    @property
    def ledger(self) -> Ledger:
        """This node's ledger."""
        ...

    def time(self) -> float:
        """Return the timestamp for a new log entry, in seconds."""
        ...

    async def store_on_majority(self, signed: Signed) -> bool:
        """Store a document on a majority of nodes.  Return False if too few answered."""
        ...

    async def submit(self, request: str, command: tuple[Value, ...]) -> tuple[str, Value] | None:
        """Propose a command through the leader.  Return its outcome, or None if the outcome is unknown."""
        ...


class Recovered(msgspec.Struct):
    """The counts from one run of recovery."""

    completed: int = 0
    rolled_back: int = 0
    aborted: int = 0
    left: int = 0
    """Partial issuances that remain because no leader or majority answered."""


async def recover_partial_issuances(
    store: ContentStore,
    log: LogWriter,
    *,
    intents: IntentLog,
    policy: str = "complete",
    busy: Callable[[str], bool] = lambda _: False,
    killpoint: KillPoint,
    read: Callable[[str], Awaitable[Signed | None]] | None = None,
    observe: Callable[..., None] = lambda **_: None,
) -> Recovered:
    """Resolve every partial issuance on this node.  Idempotent.

    Cost: a scan of the documents not yet known to be logged, and one read and one proposal per partial issuance.

    Args:
        store: The node's content store.
        log: The node's access to the replicated log.
        intents: The node's intent log.
        policy: `complete` or `rollback`.
        busy: Returns True for the digest of a document that is being issued and must be skipped.
        killpoint: Awaited with the name of each kill point.
        read: Reads a document, and may return None for a damaged one.  The default is `store.get`.
        observe: Called with `partial=(request, state)`, first as `found`, then as `completed`, `rolled back` or `left`.
    """
    done = Recovered()
    for digest in tuple(store.unlogged):
        if log.ledger.has_document(digest):
            store.mark_logged(digest)
            continue
        if busy(digest):
            continue
        signed = await (read or store.get)(digest)
        if signed is None:
            continue
        await killpoint("recovery-found-partial")
        if log.ledger.has_document(digest):  # its entry was applied during the read
            store.mark_logged(digest)
            continue
        observe(partial=(signed.document.request, "found"))
        completed, left = done.completed, done.left
        if log.ledger.can_never_be_issued(signed.document.request, signed.document.signer, digest):
            await store.remove(digest)
            done.rolled_back += 1
        elif policy == "complete":
            await _complete_issuance(signed, store, log, done)
        else:
            await _roll_back_issuance(signed, store, log, done)
        state = "completed" if done.completed > completed else "left" if done.left > left else "rolled back"
        observe(partial=(signed.document.request, state))
        await killpoint("recovery-ended-partial")
    await _end_intents(store, log, intents, busy, done)
    return done


async def _complete_issuance(signed: Signed, store: ContentStore, log: LogWriter, done: Recovered) -> None:
    # This may be the only copy, and a logged document must be on a majority.
    stored = await log.store_on_majority(signed)
    # Use the current time, so that a forgery does not count as older than the theft.
    outcome = await log.submit(session_of(signed), issue_command(signed, log.time())) if stored else None
    if outcome is None:
        done.left += 1
    elif outcome[0] == "issued":
        done.completed += 1
    else:
        # The rejection is permanent, for example because the key was revoked or the request aborted.
        await store.remove(signed.digest)
        done.rolled_back += 1


async def _roll_back_issuance(signed: Signed, store: ContentStore, log: LogWriter, done: Recovered) -> None:
    request = signed.document.request
    outcome = await log.submit(f"abort {request}", ("abort", request, signed.digest))
    if outcome is None:
        done.left += 1
    elif outcome[0] == "aborted":
        await store.remove(signed.digest)
        done.rolled_back += 1
    else:
        # An entry in flight issued the document first.  This node will see it when its log catches up.
        done.completed += 1


async def _end_intents(store: ContentStore, log: LogWriter, intents: IntentLog, busy: Callable[[str], bool], done: Recovered) -> None:
    """End open intents: as committed if the document is logged, or as aborted if it is not in the store either."""
    for intent in intents.open_intents:
        if busy(intent.digest):
            continue
        if log.ledger.has_document(intent.digest):
            await intents.end(intent.digest, "committed")
        elif intent.digest not in store:
            await intents.end(intent.digest, "aborted")
            done.aborted += 1


def issue_command(signed: Signed, at: float = 0.0) -> tuple[Value, ...]:
    """Return the log command that issues a document.  `at` is the proposer's time in seconds, or 0 if unknown."""
    document = signed.document
    return ("issue", document.request, document.signer, signed.digest, signed.signature, at, document.replaces)


def session_of(signed: Signed) -> str:
    """Return the Raft session name for a document's log entry.

    Raft answers a repeated session with its first result, so the name is the digest and not a name that a client chose.  The ledger
    prevents two documents from being issued for one request.
    """
    return f"issue {signed.digest}"
