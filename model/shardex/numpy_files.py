"""Read `.npy` and `.npz` files in portions.  `numpy.load` would hold a second copy of all vectors in memory."""

from __future__ import annotations

import shutil
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import ExitStack
from math import prod
from pathlib import Path
from tempfile import TemporaryFile
from tokenize import TokenError
from typing import IO, Any, NamedTuple

import numpy as np
from numpy.lib import format as npy

from .errors import InputError
from .postings import rows_per_portion

__all__ = ["RowBatch", "read_portions"]


class RowBatch(NamedTuple):
    """Rows of a table from row `first` on, with their ids if the file has any.  The table has `total` rows."""

    vectors: np.ndarray
    ids: list[Any] | None
    first: int
    total: int


class _NumpyArrayFile:
    """An array whose header was read.  `size` is the number of bytes in `file`."""

    def __init__(self, file: IO[bytes], size: int) -> None:
        read_header = npy.read_array_header_1_0 if npy.read_magic(file) == (1, 0) else npy.read_array_header_2_0
        self.shape, self.by_column, self.dtype = read_header(file)
        self.file, self.start = file, file.tell()
        if not self.dtype.hasobject and (min(self.shape, default=0) < 0 or self.start + prod(self.shape) * self.dtype.itemsize > size):
            raise ValueError(f"it is too short for an array of shape {self.shape}")

    def _read_elements(self, position: int, count: int) -> np.ndarray:
        self.file.seek(self.start + position * self.dtype.itemsize)
        return np.frombuffer(self.file.read(count * self.dtype.itemsize), self.dtype, count)

    def read_rows(self, first: int, count: int) -> np.ndarray:
        rows, *others = self.shape
        if others and self.by_column:
            return np.stack([self._read_elements(column * rows + first, count) for column in range(others[0])], axis=1)
        return self._read_elements(first * prod(others), count * prod(others)).reshape(count, *others)


def read_portions(path: Path) -> Iterator[RowBatch]:
    """Yield the table of a numpy file.

    Raises:
        InputError: the file is damaged, or does not hold one table of numbers.
        OSError: it cannot be read.
    """
    try:
        with ExitStack() as stack:
            table, column = _choose_vector_and_id_arrays(path, _open_arrays(path, stack))
            total, width = table.shape
            step = rows_per_portion(width)
            for first in range(0, total if width else 0, step):
                count = min(step, total - first)
                ids = None if column is None else column.read_rows(first, count).tolist()
                decoded = ids and [one.decode() if isinstance(one, bytes) else one for one in ids]
                yield RowBatch(table.read_rows(first, count), decoded, first, total)
    except InputError:
        raise
    except (ValueError, EOFError, RuntimeError, SyntaxError, TokenError, zipfile.BadZipFile, zlib.error) as error:
        raise InputError(f"{path} is not a complete numpy file: {error}") from None


def _open_arrays(path: Path, stack: ExitStack) -> dict[str, _NumpyArrayFile]:
    file = stack.enter_context(path.open("rb"))
    if not file.peek(2).startswith(b"PK"):
        return {"": _NumpyArrayFile(file, path.stat().st_size)}
    archive = stack.enter_context(zipfile.ZipFile(file))
    arrays = {}
    for member in archive.infolist():
        array = arrays[member.filename.removesuffix(".npy")] = _NumpyArrayFile(stack.enter_context(archive.open(member)), member.file_size)
        if array.by_column:  # reading rows seeks backwards, which starts a member of an archive from its beginning
            unpacked = stack.enter_context(TemporaryFile())  # noqa: SIM115
            shutil.copyfileobj(array.file, unpacked)
            array.file, array.start = unpacked, 0
    return arrays


def _choose_vector_and_id_arrays(path: Path, arrays: dict[str, _NumpyArrayFile]) -> tuple[_NumpyArrayFile, _NumpyArrayFile | None]:
    """Return the table of vectors, and the column of ids if there is one."""
    if any(array.dtype.hasobject for array in arrays.values()):
        raise InputError(f"{path} holds Python objects, not numbers: save it again with np.save(path, np.stack(vectors))")
    tables = [array for array in arrays.values() if len(array.shape) == 2]
    if not tables and len(arrays) == 1:
        (only,) = arrays.values()
        if len(only.shape) == 1 and only.dtype.kind in "fiu":
            only.shape = (1, *only.shape)
            return only, None
    if len(tables) != 1:
        shapes = ", ".join(f"{name or 'it'} of shape {array.shape}" for name, array in arrays.items())
        raise InputError(f"{path} must hold one table with a vector in each row, and has {shapes or 'nothing'}")
    (table,) = tables
    if table.dtype.kind not in "fiu":
        raise InputError(f"{path} holds values of type {table.dtype}, not numbers")
    columns = [array for array in arrays.values() if array.shape == table.shape[:1] and array.dtype.kind in "iuUS"]
    if len(columns) > 1:
        raise InputError(f"{path} has {len(columns)} columns that may be ids: keep one")
    return table, columns[0] if columns else None
