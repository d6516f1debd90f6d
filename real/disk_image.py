"""The disk of a real host as faults see it: the files in its folder, which can be damaged behind the back of its program."""

from __future__ import annotations

from pathlib import Path

__all__ = ["RealImage"]


class RealImage:
    """What `sim.disk.DiskImage` has for faults that damage files, over a folder.  What is changed is changed for a running program, too."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def files(self) -> dict[str, int]:
        """Every name with the size of its file in bytes, sorted."""
        found = {path.relative_to(self._root).as_posix(): path.stat().st_size for path in self._root.rglob("*") if path.is_file()}
        return dict(sorted(found.items()))

    def flip_bit(self, path: str, bit: int) -> None:
        """Flip a bit of a file."""
        with (self._root / path).open("r+b", buffering=0) as file:
            file.seek(bit // 8)
            byte = file.read(1)
            file.seek(bit // 8)
            file.write(bytes([byte[0] ^ 1 << bit % 8]))

    def cut(self, path: str, size: int) -> None:
        """Let a file end after so many bytes."""
        with (self._root / path).open("r+b") as file:
            file.truncate(size)
