"""Guess where a host has just learnt that its store has committed a change.

A crash there separates the commit from whatever should follow it, such as a message to a queue or the reply to a client.  The guess only
orders the list.
"""

import re
from collections.abc import Collection

from ..rehearsed.rehearsal import CLIENT, Site

__all__ = ["Commits"]

# A length byte of PostgreSQL's protocol can look like a first letter of the word after it.
_BEGIN = re.compile(rb"(BEGIN|MULTI)\b")
_END = re.compile(rb"(COMMIT|EXEC|ROLLBACK|DISCARD)\b")
_CHANGE = re.compile(rb"(COMMIT|EXEC|INSERT|UPDATE|DELETE|MERGE|SET|SETEX|SETNX|DEL|INCR|INCRBY|PUSH|POP|MOVE|ADD|REM|XACK|EVAL|EVALSHA)\b")
_DURABLE = ("disk:fsync", "disk:rename")


class Commits:
    """Follows the sites of a run.  The disks of the `servers` cannot be seen, so the words of their traffic stand in for them."""

    def __init__(self, servers: Collection[str]) -> None:
        self._servers = servers
        self._in_transaction: set[tuple[str, str]] = set()
        self._changing: set[tuple[str, str]] = set()
        self._synced: set[str] = set()
        self._acknowledged: set[str] = set()

    def visit(self, site: Site) -> bool:
        """Note a site.  Return True if it is its host's first after a store has acknowledged a commit to that host."""
        is_first = site.host in self._acknowledged
        self._acknowledged.discard(site.host)
        if site.event.startswith(_DURABLE):
            self._synced.add(site.host)
        elif site.peer in self._servers:
            self._read_words((site.host, site.peer), site)
        elif site.event == "send" and self._ends_commit(site) and site.peer != CLIENT:
            self._acknowledged.add(site.peer)
        return is_first

    def _ends_commit(self, reply: Site) -> bool:
        link = reply.peer, reply.host
        if reply.host in self._servers:
            self._read_words(link, reply)  # the request may only have named a prepared statement
        has_changed = reply.host in self._synced or link in self._changing
        self._synced.discard(reply.host)
        self._changing.discard(link)
        return has_changed and link not in self._in_transaction

    def _read_words(self, link: tuple[str, str], site: Site) -> None:
        words = site.content if isinstance(site.content, tuple) else ()
        text = b" ".join(word for word in words if isinstance(word, bytes)).upper()
        if _BEGIN.search(text):
            self._in_transaction.add(link)
        if _END.search(text):
            self._in_transaction.discard(link)
        if _CHANGE.search(text):
            self._changing.add(link)
