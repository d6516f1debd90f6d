"""Find the calls of `host.disk.write` that seem meant to replace a file, but leave the end of its old content."""

from ..fs.sparse import Content
from .outcomes import HandledError, Handling

__all__ = ["TailLog"]


class TailLog:
    """The files that a run writes without an offset, by host and inode number.

    A program that also appends to a file, truncates it or passes an offset knows the file's layout.  Such a file is never reported.

    Attributes:
        longest: The size in bytes of the longest write without an offset to each file.
    """

    def __init__(self) -> None:
        self.longest: dict[tuple[str, int], int] = {}
        self._exempt: set[tuple[str, int]] = set()
        self._paths: dict[tuple[str, int], str] = {}

    def note_write(self, host: str, inode: int, path: str, size: int, content: Content) -> None:
        """Record a write of `size` bytes without an offset, after which the file has `content`."""
        longest = self.longest.get((host, inode), 0)
        self.longest[host, inode] = max(size, longest)
        if (host, inode) not in self._exempt and content[size:longest].strip(b"\0"):  # zeros are preallocated space
            self._paths[host, inode] = path

    def exempt(self, host: str, inode: int) -> None:
        """Never report this file."""
        self._exempt.add((host, inode))
        self._paths.pop((host, inode), None)

    def summarize(self) -> list[HandledError]:
        """Return an entry for each path that kept a tail."""
        return [HandledError(Handling.TAIL, path, "", 1) for path in dict.fromkeys(self._paths.values())]
