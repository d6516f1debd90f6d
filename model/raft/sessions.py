"""Client sessions, which make a retried command take effect once.

A client numbers its requests and retries with the same number until it gets an answer.  A retry may be logged again.  Every host applies
the first occurrence and answers later ones with its result (Ongaro's thesis, 6.3).  The session table is replicated state: it is rebuilt
from the log and included in snapshots.

Cost: one table entry per request, kept forever.  Retries can therefore arrive in any order, and clients need not acknowledge answers.
"""

from collections.abc import Iterable

import msgspec

from ...properties.history import Value

__all__ = ["Request", "SessionTable"]


class Request(msgspec.Struct, frozen=True, array_like=True):
    """A command with the client's name and request number, which stay the same on a retry."""

    client: str
    number: int
    command: Value


class SessionTable:
    """The results of applied requests, by (client, number)."""

    def __init__(self) -> None:
        self._results: dict[tuple[str, int], Value] = {}

    def seen(self, request: Request) -> bool:
        """Return True if the request was already applied."""
        return (request.client, request.number) in self._results

    def result(self, request: Request) -> Value:
        """Return the result of a request that was already applied."""
        return self._results[request.client, request.number]

    def record_result(self, request: Request, result: Value) -> None:
        """Record the result of an applied request."""
        self._results[request.client, request.number] = result

    def rows(self) -> tuple[tuple[str, int, Value], ...]:
        """Return the (client, number, result) of every request in the order applied, for a snapshot."""
        return tuple((client, number, result) for (client, number), result in self._results.items())

    def restore(self, rows: Iterable[tuple[str, int, Value]]) -> None:
        """Replace the table with the rows of a snapshot."""
        self._results = {(client, number): result for client, number, result in rows}
