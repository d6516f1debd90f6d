"""Keep secrets out of the entries that Hypothesis stores by itself.  With `target`, it also stores the choices of passing examples."""

from __future__ import annotations

from collections.abc import Iterable

from hypothesis.database import ExampleDatabase

from ....properties._secrets.content import find_content_secret

__all__ = ["CheckedDatabase"]


class CheckedDatabase(ExampleDatabase):
    """A view of a database that drops new entries with a secret.  A failure is still replayed, from the copy of its schedule."""

    def __init__(self, database: ExampleDatabase) -> None:
        super().__init__()
        self._database = database

    def save(self, key: bytes, value: bytes) -> None:
        """Store an entry unless it holds a secret."""
        if not find_content_secret([value]):
            self._database.save(key, value)

    def fetch(self, key: bytes) -> Iterable[bytes]:
        """Return the entries of a key."""
        return self._database.fetch(key)

    def delete(self, key: bytes, value: bytes) -> None:
        """Remove an entry."""
        self._database.delete(key, value)
