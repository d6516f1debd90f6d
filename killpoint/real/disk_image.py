"""Direct access to a real host's files, for faults that corrupt them."""

from pathlib import Path

__all__ = ["RealImage"]


class RealImage:
    """The file-corruption methods of the simulator's `DiskImage`, applied to a folder.  A running program sees the changes."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def files(self) -> dict[str, int]:
        """Return the size in bytes of every file, sorted by path."""
        found = {path.relative_to(self._root).as_posix(): path.stat().st_size for path in self._root.rglob("*") if path.is_file()}
        return dict(sorted(found.items()))

    def flip_bit(self, path: str, bit: int) -> None:
        """Flip one bit of a file, counted from the start of the file."""
        with (self._root / path).open("r+b", buffering=0) as file:
            file.seek(bit // 8)
            byte = file.read(1)
            file.seek(bit // 8)
            file.write(bytes([byte[0] ^ 1 << bit % 8]))

    def cut(self, path: str, size: int) -> None:
        """Truncate a file to `size` bytes."""
        with (self._root / path).open("r+b") as file:
            file.truncate(size)
