"""Find the locks in Redis and PostgreSQL that are still held at the end of a trace, and that a connection has failed to acquire."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from .excerpt import Entry
from .exchanges import Exchange

__all__ = ["LOCK_NAME", "HeldLock", "find_held_locks"]

LOCK_NAME = re.compile(r"(?i)(?<![bc])lock|mutex|(?<!re)lease|\.lck$|\.pid$")
"""Tells a lock from a marker that is meant to stay, such as an idempotency key, if it was never seen to be released."""
_PATIENCE = 1.0
"""The virtual seconds for which a lock must be held.  Anything shorter is ordinary contention."""
_ADVISORY = re.compile(r"(?i)pg_(?:try_)?advisory_(xact_)?(lock|unlock)(?:_all)?\(([^)]*)\)")
_LOCKING = re.compile(r"(?i)\b(?:UPDATE|DELETE|INSERT|LOCK|ALTER|TRUNCATE|FOR SHARE)\b")
_FALSE = re.compile(r"\b(?:false|f)\b")
_GAVE_UP = ("55P03", "57014")
"""lock_not_available and query_canceled."""
_UNIQUE_VIOLATION = "23505"
_READS = ("GET", "EXISTS", "TTL", "PTTL")
_NOTHING = ("nil", "0", "-2", "INSERT 0", "DELETE 0")


@dataclass
class HeldLock:
    """A lock with the statement that took it, and the last one that found it taken.

    Attributes:
        name: A noun phrase, such as `the lock jobs`.
        expires: Whether it has a timeout.
        is_session: Whether it outlasts its transaction.
    """

    name: str
    taken: Entry
    refused: Entry | None = None
    expires: bool = False
    is_session: bool = False


def find_held_locks(entries: Sequence[Entry], end: float) -> list[HeldLock]:
    """Return the locks that have kept a client out.  `end` is the time of the last event.  Locks that scripts take are not seen."""
    last = {entry.exchange: entry for entry in entries if entry.exchange is not None}
    statements = sorted(last.items(), key=lambda pair: pair[1].position)
    found = []
    for lock in (*_follow_stored_locks(statements), *_follow_connection_locks(statements)):
        if lock.refused is None:
            continue
        is_waiting = lock.refused.row.kind == "wait"
        seconds = end - lock.refused.row.time if is_waiting else lock.refused.row.time - lock.taken.row.time
        if seconds >= _PATIENCE:
            found.append(lock)
    return found


def _follow_stored_locks(statements: Sequence[tuple[Exchange, Entry]]) -> Iterator[HeldLock]:
    """Yield the locks that are data: keys that were set if absent, and the last row of a table of locks."""
    held: dict[tuple[str, str], HeldLock] = {}
    released = set()
    for exchange, entry in statements:
        result = exchange.outcome or exchange.result
        if result is None or exchange.error not in ("", _UNIQUE_VIOLATION):
            continue
        has_effect = not exchange.error and result not in _NOTHING
        options = set(exchange.text.upper().split()[3:]) if exchange.name == "SET" else set()
        for key in exchange.keys:
            place = entry.row.server, key
            is_row = exchange.name == "INSERT" and LOCK_NAME.search(key) is not None
            is_attempt = is_row or exchange.name == "SETNX" or "NX" in options
            if is_attempt and has_effect:
                name = f"a lock in the table {key}" if is_row else f"the lock {key}"
                held[place] = HeldLock(name, entry, expires=not options.isdisjoint(("EX", "PX", "EXAT", "PXAT")))
            elif place not in held or exchange.name in ("WATCH", "SELECT"):
                continue
            elif is_attempt or (exchange.name in _READS and has_effect):
                held[place].refused = entry
            elif "EXPIRE" in exchange.name:
                held[place].expires = True
            elif has_effect or exchange.name in _READS or (exchange.name.startswith("EVAL") and result == "nil"):
                del held[place]
                if exchange.name in ("DEL", "UNLINK", "EVAL", "EVALSHA"):
                    released.add(place)
    return (lock for place, lock in held.items() if place in released or LOCK_NAME.search(place[1]))


def _follow_connection_locks(statements: Sequence[tuple[Exchange, Entry]]) -> Iterator[HeldLock]:
    """Yield the advisory locks and the locks of open transactions."""
    held: dict[tuple[str, str], dict[str, HeldLock]] = {}
    for exchange, entry in statements:
        own = held.setdefault((entry.row.server, exchange.client), {})
        advisory = _ADVISORY.search(exchange.text)
        names = [f"the advisory lock {advisory[3]}"] if advisory else [f"a lock in the table {key}" for key in exchange.keys]
        is_refused = exchange.result is None or exchange.error in _GAVE_UP or bool(advisory and _FALSE.search(exchange.result))
        if exchange.kind == "close" or exchange.name == "disconnection":
            own.clear()
        elif advisory and advisory[2].lower() == "unlock":
            for name in names if advisory[3] else list(own):
                own.pop(name, None)
        elif is_refused and exchange.arrived is not None:
            others = [locks for (server, _), locks in held.items() if server == entry.row.server and locks is not own]
            for lock in (locks[name] for locks in others for name in names if name in locks):
                lock.refused = entry
        elif not is_refused and not exchange.error and (advisory or _LOCKING.search(exchange.text)):
            for name in names:
                own.setdefault(name, HeldLock(name, entry, is_session=bool(advisory and not advisory[1])))
        if exchange.result is not None and (exchange.error or not exchange.in_transaction):
            held[entry.row.server, exchange.client] = {name: lock for name, lock in own.items() if lock.is_session}
    return (lock for locks in held.values() for lock in locks.values())
