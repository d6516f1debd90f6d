"""The validity period of each issuer's keys, measured in log indices.

A key is valid from its `start` up to but excluding its `end`.  There are two kinds of rotation:

- Ordinary: the new key signs from now on, and the previous key stays valid during an overlap.  It ends at the first index whose ledger time
  reaches the end of the overlap.
- Emergency: there is no overlap, and the old key ends where the new key starts.

A revocation also stops a key.  It is stored separately (`Ledger.revocations`), because it can affect documents that are already issued.
After its active key is revoked, an issuer has no active key until a new one is added.  A key in its overlap is not reactivated, except by
version 1 commands (see `reactivate_latest_key`).  A key added after all others have stopped starts where the last one stopped, so a
timeline has no gaps.
"""

from collections.abc import Iterable, Iterator, Mapping
from enum import StrEnum

import msgspec

__all__ = ["Key", "KeyStatus", "Timeline"]


class KeyStatus(StrEnum):
    """The current state of a key."""

    ACTIVE = "active"
    """The key signs new documents."""
    OVERLAP = "overlap"
    """The key was replaced and signs nothing new, but its signatures are still accepted."""
    ENDED = "ended"
    REVOKED = "revoked"


class Key(msgspec.Struct, frozen=True, array_like=True):
    """A key of an issuer.  The id of an issuer's first key is the issuer's name.

    `sealed` is the encrypted secret (`KeyRing.seal`), or empty for an initial key.  `start` and `end` are log indices.  `overlap_end` is
    the time in seconds at which a key in its overlap expires.
    """

    key: str
    issuer: str
    public: bytes
    sealed: bytes = b""
    introduced: int = 0
    """The log index of the command that added the key, or 0 for an initial key."""
    start: int = 0
    end: int | None = None
    overlap_end: float | None = None

    @property
    def display_name(self) -> str:
        """A phrase that names the key in messages."""
        return f"the key of {self.issuer}" if self.key == self.issuer else f"the key {self.key}"


class Timeline:
    """The keys of all issuers, by id, in the order in which they were added.

    `revoked` maps key ids to the log indices of their revocations.  The timeline only reads it.
    """

    def __init__(self, keys: Iterable[Key], revoked: Mapping[str, int]) -> None:
        self._keys = {key.key: key for key in keys}
        self._revoked = revoked
        self.ends = {key.key: key.end for key in self._keys.values() if key.end is not None}
        """Log indices at which keys ended, by id."""

    def __iter__(self) -> Iterator[Key]:
        return iter(self._keys.values())

    def get(self, key: str) -> Key | None:
        """Return the key with this id, or None."""
        return self._keys.get(key)

    def keys_of_issuer(self, issuer: str) -> tuple[Key, ...]:
        """Return the issuer's keys, oldest first."""
        return tuple(key for key in self._keys.values() if key.issuer == issuer)

    def stop(self, key: Key) -> int | None:
        """Return the index at which the key ended or was revoked, whichever is earlier, or None if it is still valid."""
        stops = [index for index in (key.end, self._revoked.get(key.key)) if index is not None]
        return min(stops, default=None)

    def active_key(self, issuer: str) -> Key | None:
        """Return the issuer's latest valid key, or None if there is none or it is in its overlap."""
        key = self._latest_valid_key(issuer)
        return key if key is not None and key.overlap_end is None else None

    def _latest_valid_key(self, issuer: str) -> Key | None:
        return next((key for key in reversed(self.keys_of_issuer(issuer)) if self.stop(key) is None), None)

    def status(self, key: Key) -> KeyStatus:
        """Return the key's current status."""
        if key.key in self._revoked:
            return KeyStatus.REVOKED
        if key.end is not None:
            return KeyStatus.ENDED
        return KeyStatus.ACTIVE if key == self.active_key(key.issuer) else KeyStatus.OVERLAP

    def next_deadline(self) -> float | None:
        """Return the earliest time at which an overlap ends, or None."""
        return min((key.overlap_end for key in self._keys.values() if key.overlap_end is not None), default=None)

    def find_rejection_reason(self, new: Key) -> str | None:
        """Return the reason why a key cannot be added, or None if it can."""
        if not all(0 < len(name) <= 100 and name.isprintable() and name == name.strip() for name in (new.key, new.issuer)):
            return "a key and its issuer need names of 1 to 100 printable characters"
        if len(new.public) != 32:
            return f"an Ed25519 public key has 32 bytes, and that of {new.key} has {len(new.public)}"
        if new.key in self._revoked:
            return f"{new.display_name} is revoked"
        for key in self._keys.values():
            if key.key == new.key:
                return f"there is another key {new.key} already; choose a new name"
            if key.public == new.public:
                return f"{new.key} is the same key as {key.key}; make a new one"
            if key.issuer != new.issuer and (key.issuer == new.key or key.key == new.issuer):
                return f"{new.key} cannot be a key of {new.issuer}: the name belongs to {key.issuer}"
        return None

    def add_key(self, key: Key, overlap_end: float | None) -> None:
        """Add a key and make it active from its `introduced` index.

        The issuer's earlier keys stay valid until the time `overlap_end`.  If that is None, they end at once.
        """
        earlier = self.keys_of_issuer(key.issuer)
        stops = [self.stop(other) for other in earlier]
        running = [other for other, stop in zip(earlier, stops, strict=True) if stop is None]
        start = key.introduced if running or not earlier else max(stop for stop in stops if stop is not None)
        for other in running:
            if overlap_end is None:
                self._end_key(other, key.introduced)
            elif other.overlap_end is None or overlap_end < other.overlap_end:
                self._keys[other.key] = msgspec.structs.replace(other, overlap_end=overlap_end)
        self._keys[key.key] = msgspec.structs.replace(key, start=start)

    def end_expired_overlaps(self, time: float, index: int) -> None:
        """End, at `index`, every key whose overlap has expired by `time`."""
        for key in tuple(self._keys.values()):
            if key.overlap_end is not None and key.overlap_end <= time:
                self._end_key(key, index)

    def reactivate_latest_key(self, issuer: str) -> None:
        """Reactivate the issuer's latest valid key and cancel the end of its overlap.

        Only version 1 revocations do this.  Logs that contain them may hold documents that the reactivated key signed afterwards.
        """
        key = self._latest_valid_key(issuer)
        if key is not None and key.overlap_end is not None:
            self._keys[key.key] = msgspec.structs.replace(key, overlap_end=None)

    def _end_key(self, key: Key, index: int) -> None:
        self._keys[key.key] = msgspec.structs.replace(key, end=index, overlap_end=None)
        self.ends[key.key] = index
