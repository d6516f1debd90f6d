"""Files, directories and symbolic links, each with the state that programs see and the state that is durable."""

from collections.abc import Callable, Iterator, Mapping
from operator import attrgetter

import msgspec

from ..devices.clock import EPOCH
from .sparse import Content, put

__all__ = ["BLOCK", "SECTOR", "Device", "Directory", "Inode", "Node", "Symlink", "Write", "walk"]

SECTOR = 512
"""The size of a sector in bytes.  A write is atomic within one sector."""

BLOCK = 4096
"""The size of a page in bytes.  It is the unit of allocation and of `O_SYNC` writes."""


class Write(msgspec.Struct, gc=False):
    """A change of a file's content that is not durable yet.

    Attributes:
        number: Its place in the order of all changes of the disk.
        boundary: The ordinal of the disk operation that made it.
        offset: Where the data begin, or the new length.
        data: None for a truncation.
        appends: Under `ext4`, whether the data lie beyond the earlier end of the file.
    """

    number: int
    boundary: int
    offset: int
    data: bytes | None
    appends: bool = False


class Node:
    """The base class of all kinds of inode.  `born`, `accessed`, `modified` and `changed` are seconds since 1970."""

    links = 0
    device = 1
    """The number of its file system.  Only `/dev/shm` has another one."""
    owner = group = 0
    flags = 0
    """The flags of `chflags`, on macOS."""
    set_times = (0, 0)
    """The access and modification times that `utime` set last, in nanoseconds.  A float cannot hold them exactly."""
    extended: Mapping[str, bytes] = {}
    created = touched = -1
    """The numbers of the first and the last journal change that concern this node."""
    errors = reported = 0
    """The number of failed write-backs, and how many of them were reported to a program."""
    generated = False
    """Whether the node belongs to `/proc`, which cannot be changed."""
    origin = ""
    """The real file of the project of which the node is a copy."""
    permanent = False
    """Whether `host.disk` has used the node, which then survives a reboot even in a temporary folder."""

    def __init__(self, number: int, mode: int, now: float = EPOCH) -> None:
        self.number = number
        self.mode = self.durable_mode = mode
        self.born = self.accessed = self.modified = self.changed = now


class Inode(Node):
    """A regular file: its cached content, its durable content, and the writes between them.

    Attributes:
        data: The content that programs read.
        durable_data: The content without the pending writes.
        hole_edges: The blocks that were skipped and take no space, in the form of `holes.py`.
    """

    emptied = False
    """Whether the file was truncated to nothing since it was last closed."""
    damaged = False
    """Whether a fault has damaged the file."""
    shortened = False
    """Whether that damage has changed its size."""

    def __init__(self, number: int, mode: int = 0o644, now: float = EPOCH) -> None:
        super().__init__(number, mode, now)
        self.data: Content = bytearray()
        self.durable_data: Content = bytearray()
        self.pending: list[Write] = []
        self.hole_edges: list[int] = []

    def persist(self, before: float, *, truncations: float = -1, start: int = 0, end: int = 0) -> None:
        """Make some pending changes durable, and leave the others pending.

        Those are all changes numbered below `before`, the truncations numbered below `truncations`, and the bytes from `start` to `end`.
        """
        left: list[Write] = []
        for write in self.pending:
            offset, data = write.offset, write.data
            if data is None and write.number < max(before, truncations):
                self.durable_data = put(self.durable_data, offset, None)
                left = [_part(earlier, 0, offset) for earlier in left if earlier.offset < offset]  # cut data must not come back
            elif data is not None and write.number < before:
                self.durable_data = put(self.durable_data, offset, data)
            elif data is not None and offset < end and offset + len(data) > start:
                self.durable_data = put(self.durable_data, max(offset, start), data[max(start - offset, 0) : end - offset])
                left += [part for part in (_part(write, 0, start), _part(write, end, offset + len(data))) if part.data]
            else:
                left.append(write)
        self.pending = left


def _part(write: Write, start: int, end: int) -> Write:
    assert write.data is not None, "truncations become durable in order"
    start = max(start, write.offset)
    return msgspec.structs.replace(write, offset=start, data=write.data[start - write.offset : max(end - write.offset, 0)])


class Symlink(Node):
    """A symbolic link.  Its target is durable as soon as its name is."""

    def __init__(self, number: int, target: str, now: float) -> None:
        super().__init__(number, 0o777, now)
        self.target = target


class Device(Node):
    """A character device such as `null`."""

    links = 1

    def __init__(self, number: int, name: str) -> None:
        super().__init__(number, 0o666)
        self.name = name


class Directory(Node):
    """A directory: its cached `entries` and its `durable` ones.

    `implied` holds the subdirectories whose names need no sync: those of `host.disk`, those that every machine has, and all of them under
    the legacy rules.  An implied directory is visible only while it is `explicit`, is a `system` directory, or holds something.
    """

    links = 1
    explicit = True
    system = False
    temporary = False
    """Whether a reboot empties it."""
    holds_code = False
    """Whether it is a folder of the host's project, which a reboot keeps even if the code was checked out below a temporary folder."""
    devices: Mapping[str, Device] = {}
    unjournaled: Mapping[str, Node] = {}
    """The files that only system calls see.  They take no part in power losses or disk faults."""

    def __init__(self, number: int, mode: int = 0o755, now: float = EPOCH) -> None:
        super().__init__(number, mode, now)
        self.entries: dict[str, Node] = {}
        self.durable: dict[str, Node] = {}
        self.implied: dict[str, Directory] = {}
        self.parent: Directory | None = None
        self.name = ""

    @property
    def in_use(self) -> bool:
        """Whether a program has made this directory or something below it."""
        return self.explicit or bool(self.entries) or any(child.in_use for child in self.implied.values())

    @property
    def accepts_entries(self) -> bool:
        """False for a directory that was removed or is generated."""
        return bool(self.links) and not self.generated

    @property
    def is_emptied_by_reboot(self) -> bool:
        """Whether it is a temporary folder, or lies below one and outside the project."""
        if self.temporary or self.holds_code or self.parent is None:
            return self.temporary
        return self.parent.is_emptied_by_reboot

    def find(self, name: str) -> Node | None:
        """Return the node that system calls find under a name."""
        node = self.entries.get(name) or self.unjournaled.get(name)
        if node is not None:
            return node
        child = self.implied.get(name)
        return child if child is not None and (child.system or child.in_use) else self.devices.get(name)

    def names(self) -> list[str]:
        """Return the names that system calls find, in no particular order."""
        implied = (name for name, child in self.implied.items() if (child.system or child.in_use) and name not in self.entries)
        return [*self.entries, *implied, *self.devices, *self.unjournaled]

    def path(self, name: str = "") -> str:
        """Return the path of this directory, or of an entry of it, without a leading slash."""
        directory = self
        while directory.parent is not None:
            name = f"{directory.name}/{name}" if name else directory.name
            directory = directory.parent
        return name

    def is_within(self, other: Node | None) -> bool:
        """Return True if this directory is `other` or lies below it."""
        directory: Directory | None = self
        while directory is not None and directory is not other:
            directory = directory.parent
        return directory is not None


def walk(
    root: Directory, entries: Callable[[Directory], Mapping[str, Node]] = attrgetter("entries"), *, rebooted: bool = False
) -> Iterator[tuple[str, Node]]:
    """Yield every path below `root` with its node, each directory before its content.  Invisible implied directories are included.

    `entries` returns the entries of a directory.  If `rebooted`, the content of temporary folders is left out.
    """
    stack = [("", root, False)]
    while stack:
        prefix, directory, emptied = stack.pop()
        for children in (entries(directory), directory.implied):
            for name, node in children.items():
                if emptied and not node.permanent and children is not directory.implied:
                    continue
                yield prefix + name, node
                if isinstance(node, Directory):
                    stack.append((f"{prefix}{name}/", node, (emptied and not node.holds_code) or (rebooted and node.temporary)))
