"""Changes of names and modes that are not durable yet.

A change is atomic: a rename survives with both of its names or with neither.  It *builds on* the earlier changes of the same directory
entries, and never survives without them.
"""

from collections.abc import Callable, Iterable, Sequence

import msgspec

from .nodes import Directory, Node

__all__ = ["Journal", "JournalEntry", "prerequisites"]


class JournalEntry(msgspec.Struct, eq=False):
    """One operation on names or on a mode.

    Attributes:
        number: Its place in the order of all changes of the disk.
        boundary: The ordinal of the disk operation that made it.
        operation: `create`, `mkdir`, `symlink`, `link`, `rename`, `remove`, `rmdir`, `chmod` or `close`.
        node: The file or directory that it concerns.
        entries: The new node of each directory entry, or None for an entry that is removed.
        ordered: Whether it survives only if all earlier ordered changes do.
        mode: The new mode, for `chmod`.
        flushes: Whether it survives only with the earlier writes to `node`.
    """

    number: int
    boundary: int
    operation: str
    node: Node
    entries: dict[tuple[Directory, str], Node | None]
    ordered: bool
    mode: int | None = None
    flushes: bool = False

    @property
    def slots(self) -> Iterable[tuple[Node, str]]:
        """The `(directory, name)` pairs that this change sets or removes.  A change of mode has the single pair `(node, "")`."""
        return self.entries or ((self.node, ""),)

    def apply(self, entries: Callable[[Directory], dict[str, Node]]) -> None:
        """Set its directory entries in the tables that `entries` returns."""
        for (directory, name), node in self.entries.items():
            if node is None:
                entries(directory).pop(name, None)
            else:
                entries(directory)[name] = node

    def persist(self) -> None:
        """Make it durable."""
        self.apply(lambda directory: directory.durable)
        if self.mode is not None:
            self.node.durable_mode = self.mode


class Journal:
    """The pending changes of one disk, oldest first."""

    def __init__(self) -> None:
        self.changes: list[JournalEntry] = []

    def persist(self, wanted: Callable[[JournalEntry], bool]) -> list[JournalEntry]:
        """Make the wanted changes durable, with the changes that they build on.  Return all of them, oldest first."""
        slots: set[tuple[Node, str]] = set()
        taken: list[JournalEntry] = []
        left: list[JournalEntry] = []
        for change in reversed(self.changes):
            if wanted(change) or not slots.isdisjoint(change.slots):
                slots.update(change.slots)
                taken.append(change)
            else:
                left.append(change)
        taken.reverse()
        for change in taken:
            change.persist()
        self.changes = left[::-1]
        return taken


def prerequisites(changes: Sequence[JournalEntry]) -> list[list[int]]:
    """Return, for each change, the indices of the earlier changes that it directly needs in order to survive a power loss."""
    last: dict[tuple[Node, str] | None, int] = {}
    needs = []
    for index, change in enumerate(changes):
        keys = [*change.slots, *([None] if change.ordered else [])]
        needs.append([last[key] for key in keys if key in last])
        last.update(dict.fromkeys(keys, index))
    return needs
