"""Cluster membership, which is stored in the log.

A membership change is an entry whose command is a `Members`.  It takes effect as soon as it is in a host's log, even if uncommitted
(Ongaro's thesis, 4.1).  Truncating the entry undoes the change, so earlier memberships are kept until compaction.

Hosts are added or removed one at a time.  Every old majority then overlaps every new majority, so a term cannot have two leaders.
"""

from collections.abc import Sequence

import msgspec

from .messages import Entry

__all__ = ["Members", "Membership", "MembershipError", "apply_member_change"]


class Members(msgspec.Struct, frozen=True, array_like=True, tag="members"):
    """The command of a membership change: the sorted names of all new members."""

    names: tuple[str, ...]


class MembershipError(Exception):
    """A membership change was refused and had no effect.  The message gives the reason."""


def apply_member_change(members: Sequence[str], add: str | None, remove: str | None) -> tuple[str, ...]:
    """Return the members after adding or removing one host.

    Raises:
        MembershipError: `add` is already a member, or `remove` is not a member or is the only one.
        ValueError: Both or neither of `add` and `remove` are given.
    """
    if (add is None) == (remove is None):
        raise ValueError(f"add={add!r}, remove={remove!r}: pass exactly one of the two, because members change one at a time")
    if add is not None:
        if add in members:
            raise MembershipError(f"{add} is a member already; the members are {', '.join(members)}")
        return tuple(sorted((*members, add)))
    if remove not in members:
        raise MembershipError(f"{remove} is no member; the members are {', '.join(members) or 'unknown'}")
    if len(members) == 1:
        raise MembershipError(f"{remove} is the only member; add another before you remove it")
    return tuple(name for name in members if name != remove)


class Membership:
    """The memberships in a host's log, oldest first.  The last one is current."""

    __slots__ = ("_changes",)

    def __init__(self, index: int, members: tuple[str, ...]) -> None:
        self._changes = [(index, members)]

    @property
    def index(self) -> int:
        """The log index at which the current membership starts."""
        return self._changes[-1][0]

    @property
    def members(self) -> tuple[str, ...]:
        """The current members."""
        return self._changes[-1][1]

    def members_at(self, index: int) -> tuple[str, ...]:
        """Return the membership in effect at log index `index`."""
        return next((members for start, members in reversed(self._changes) if start <= index), self._changes[0][1])

    def replace(self, first: int, entries: Sequence[Entry]) -> bool:
        """Update after the log was replaced from `first` on.  Return True if the current membership may have changed."""
        changes = self._changes
        before = len(changes)
        while len(changes) > 1 and changes[-1][0] >= first:
            changes.pop()
        found = len(changes) != before
        for index, entry in enumerate(entries, first):
            if type(entry.command) is Members:
                changes.append((index, entry.command.names))
                found = True
        return found

    def compact(self, index: int) -> None:
        """Discard the memberships that were superseded at or before `index`."""
        while len(self._changes) > 1 and self._changes[1][0] <= index:
            del self._changes[0]
