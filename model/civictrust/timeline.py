"""The keys of each issuer over the log: when each begins to count, and when it ends.

A timeline is measured in log indices.  A key counts for entries from its `start` on and before its `end`.  Rotation has two forms:

- ordinary: the new key signs from now on, and the previous one still verifies until a time (the end of the overlap).  That time becomes an
  index when the ledger's time reaches it: the key ends at the first index whose ledger time is not before it.
- emergency: there is no overlap, and the old key's end is the new key's start.

A revocation is kept apart from the end (`Ledger.revocations`), because it also says something about documents that are already issued.  It
stops the key as an end does.  When the active key is revoked, its issuer has no active key until a new one is introduced: a key in its
overlap never signs again.  A key that is introduced after all others have stopped starts where the last one stopped, so that a timeline
has no gap.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from enum import StrEnum

import msgspec

__all__ = ["Key", "KeyStatus", "Timeline"]


class KeyStatus(StrEnum):
    """What a key is good for now."""

    ACTIVE = "active"
    """It signs new documents."""
    OVERLAP = "overlap"
    """It was replaced and signs nothing new, but its signatures are still accepted."""
    ENDED = "ended"
    REVOKED = "revoked"


class Key(msgspec.Struct, frozen=True, array_like=True):
    """A key of an issuer.  The id of an issuer's first key is the issuer's name.

    `sealed` is the secret, encrypted for the nodes (`KeyRing.seal`), empty for keys that the installation began with.
    `start` and `end` are log indices; `overlap_end` is the time in seconds at which the key will end, if that lies ahead.
    """

    key: str
    issuer: str
    public: bytes
    sealed: bytes = b""
    introduced: int = 0
    """Log index of the command that introduced it; 0 for keys that the installation began with."""
    start: int = 0
    end: int | None = None
    overlap_end: float | None = None

    @property
    def named(self) -> str:
        """How sentences speak of it."""
        return f"the key of {self.issuer}" if self.key == self.issuer else f"the key {self.key}"


class Timeline:
    """The keys of all issuers, by id, in the order in which they were introduced.

    `revoked` are the log indices of revocations by key id.  The timeline reads the mapping and never changes it.
    """

    def __init__(self, keys: Iterable[Key], revoked: Mapping[str, int]) -> None:
        self._keys = {key.key: key for key in keys}
        self._revoked = revoked
        self.ends = {key.key: key.end for key in self._keys.values() if key.end is not None}
        """Log indices at which keys ended, by id."""

    def __iter__(self) -> Iterator[Key]:
        return iter(self._keys.values())

    def get(self, key: str) -> Key | None:
        """The key of that id."""
        return self._keys.get(key)

    def of(self, issuer: str) -> tuple[Key, ...]:
        """An issuer's keys, the first one first."""
        return tuple(key for key in self._keys.values() if key.issuer == issuer)

    def stop(self, key: Key) -> int | None:
        """The index at which a key ended or was revoked, whichever came first; None if it still counts."""
        stops = [index for index in (key.end, self._revoked.get(key.key)) if index is not None]
        return min(stops, default=None)

    def active(self, issuer: str) -> Key | None:
        """Return the key that signs new documents: the latest that still counts, unless it is in its overlap."""
        key = self._latest(issuer)
        return key if key is not None and key.overlap_end is None else None

    def _latest(self, issuer: str) -> Key | None:
        return next((key for key in reversed(self.of(issuer)) if self.stop(key) is None), None)

    def status(self, key: Key) -> KeyStatus:
        """What a key is good for now."""
        if key.key in self._revoked:
            return KeyStatus.REVOKED
        if key.end is not None:
            return KeyStatus.ENDED
        return KeyStatus.ACTIVE if key == self.active(key.issuer) else KeyStatus.OVERLAP

    def next_deadline(self) -> float | None:
        """The earliest time at which an overlap ends, None if none does."""
        return min((key.overlap_end for key in self._keys.values() if key.overlap_end is not None), default=None)

    def objection(self, new: Key) -> str | None:
        """Why a key cannot be introduced, or None if it can."""
        if not all(0 < len(name) <= 100 and name.isprintable() and name == name.strip() for name in (new.key, new.issuer)):
            return "a key and its issuer need names of 1 to 100 printable characters"
        if len(new.public) != 32:
            return f"an Ed25519 public key has 32 bytes, and that of {new.key} has {len(new.public)}"
        if new.key in self._revoked:
            return f"{new.named} is revoked"
        for key in self._keys.values():
            if key.key == new.key:
                return f"there is another key {new.key} already; choose a new name"
            if key.public == new.public:
                return f"{new.key} is the same key as {key.key}; make a new one"
            if key.issuer != new.issuer and (key.issuer == new.key or key.key == new.issuer):
                return f"{new.key} cannot be a key of {new.issuer}: the name belongs to {key.issuer}"
        return None

    def introduce(self, key: Key, overlap_end: float | None) -> None:
        """Let a key take over at the index of its introduction.

        The issuer's earlier keys count until the time `overlap_end`, or until this index if that is None.
        """
        earlier = self.of(key.issuer)
        stops = [self.stop(other) for other in earlier]
        running = [other for other, stop in zip(earlier, stops, strict=True) if stop is None]
        start = key.introduced if running or not earlier else max(stop for stop in stops if stop is not None)
        for other in running:
            if overlap_end is None:
                self._end(other, key.introduced)
            elif other.overlap_end is None or overlap_end < other.overlap_end:
                self._keys[other.key] = msgspec.structs.replace(other, overlap_end=overlap_end)
        self._keys[key.key] = msgspec.structs.replace(key, start=start)

    def reach(self, time: float, index: int) -> None:
        """The ledger's time has become `time` at this index: keys whose overlap is over end here."""
        for key in tuple(self._keys.values()):
            if key.overlap_end is not None and key.overlap_end <= time:
                self._end(key, index)

    def resume(self, issuer: str) -> None:
        """Make the latest key that still counts active again, and cancel the end of its overlap.

        Only the version 1 revocation commands do this.  Logs that contain them may hold documents that the resumed key signed afterwards.
        """
        key = self._latest(issuer)
        if key is not None and key.overlap_end is not None:
            self._keys[key.key] = msgspec.structs.replace(key, overlap_end=None)

    def _end(self, key: Key, index: int) -> None:
        self._keys[key.key] = msgspec.structs.replace(key, end=index, overlap_end=None)
        self.ends[key.key] = index
