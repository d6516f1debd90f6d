"""The in-memory replicated log and its hash chain.

`chain_hash(i)` hashes entry i together with `chain_hash(i - 1)`, so it identifies the whole prefix.  Two logs agree up to i if and only if
their chains at i are equal.  Observing a log therefore costs a few bytes per entry.

A compacted log starts after its **base**, the last entry that was discarded.  The base's index, term and chain are kept, so compaction does
not change later hashes.
"""

from bisect import bisect_right
from collections.abc import Iterable
from hashlib import blake2b

import msgspec

from .messages import Entry

__all__ = ["Log"]

_encode = msgspec.msgpack.Encoder().encode


class Log:
    """The entries at indices `base` + 1 to `last`.  Index 0 has term 0 and precedes the first entry of every log.

    `base`, `last` and `last_term` (0 for an empty log) are plain attributes for speed.  Callers must not set them.
    """

    __slots__ = ("_chains", "_entries", "base", "last", "last_term")

    def __init__(self, entries: Iterable[Entry] = (), base: int = 0, base_term: int = 0, base_chain: str = "") -> None:
        # Position 0 of both lists holds the base, so entry i is at position i - base.
        self._entries: list[Entry] = [Entry(base_term)]
        self._chains: list[str] = [base_chain]
        self.base = self.last = base
        self.last_term = base_term
        self.replace(base + 1, entries)

    def entry(self, index: int) -> Entry:
        """Return the entry at `index`, which must be between `base` + 1 and `last`."""
        return self._entries[index - self.base]

    def term(self, index: int) -> int:
        """Return the term at `index`, or 0 if it is not between `base` and `last`."""
        return self._entries[index - self.base].term if self.base <= index <= self.last else 0

    def chain_hash(self, index: int) -> str:
        """Return the hash of the log up to `index` (`base` to `last`) as 16 hexadecimal digits.  It is empty at index 0."""
        return self._chains[index - self.base]

    def slice(self, first: int, count: int | None = None) -> tuple[Entry, ...]:
        """Return up to `count` entries from index `first`, which must be above the base."""
        start = first - self.base
        return tuple(self._entries[start : None if count is None else start + count])

    def terms_and_hashes(self, first: int) -> tuple[tuple[int, str], ...]:
        """Return the (term, chain) of every entry from index `first`, which must be above the base."""
        start = first - self.base
        terms = (entry.term for entry in self._entries[start:])
        return tuple(zip(terms, self._chains[start:], strict=True))

    def matches(self, index: int, term: int) -> bool:
        """Return True if the entry at `index` has this term.  Index 0 matches term 0.

        Compacted entries always match, because they are committed and every leader has them.
        """
        if index <= self.base:
            return self.base > 0 or term == 0
        return index <= self.last and self._entries[index - self.base].term == term

    def last_index_up_to_term(self, index: int, term: int) -> int:
        """Return the greatest index up to `index` whose term is at most `term`.

        This is the last index at which a log that ends at (`index`, `term`) can agree with this one.  A result below the base means that
        the entries to compare were compacted.

        Cost: a binary search, since terms never decrease along a log.
        """
        if index < self.base:
            return index
        high = min(index, self.last) - self.base + 1
        return max(0, self.base + bisect_right(self._entries, term, hi=high, key=_entry_term) - 1)

    def replace(self, first: int, entries: Iterable[Entry]) -> None:
        """Replace the log from index `first` (`base` + 1 to `last` + 1) on with `entries`.

        Raises:
            TypeError: msgspec cannot encode a command.
        """
        assert self.base < first <= self.last + 1, f"a log of entries {self.base + 1} to {self.last} has no index {first}"
        position = first - self.base
        del self._entries[position:]
        del self._chains[position:]
        chain = self._chains[-1]
        try:
            for entry in entries:
                chain = blake2b(_encode(entry), digest_size=8, key=chain.encode()).hexdigest()
                self._entries.append(entry)
                self._chains.append(chain)
        finally:
            self.last = self.base + len(self._entries) - 1
            self.last_term = self._entries[-1].term

    def compact(self, index: int) -> None:
        """Discard the entries up to `index` (`base` to `last`), which becomes the new base."""
        position = index - self.base
        del self._entries[:position]
        del self._chains[:position]
        self._entries[0] = Entry(self._entries[0].term)
        self.base = index


def _entry_term(entry: Entry) -> int:
    return entry.term
