"""Read `.npy` and `.npz` files in portions.  `numpy.load` would hold a second copy of all vectors in memory."""

import re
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
from .expansion import check_expansion
from .postings import rows_per_portion

__all__ = ["RowBatch", "read_portions"]

_ID_NAME = re.compile(r"((doc|document)?_?id|document|uuid|key)s?", re.IGNORECASE)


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
        if self.dtype.hasobject:
            return
        self.extra_bytes = size - self.start - prod(self.shape) * self.dtype.itemsize
        if min(self.shape, default=0) < 0 or self.extra_bytes < 0:
            raise ValueError(f"it is too short for an array of shape {self.shape}")

    def _read_elements(self, position: int, count: int) -> np.ndarray:
        self.file.seek(self.start + position * self.dtype.itemsize)
        return np.frombuffer(self.file.read(count * self.dtype.itemsize), self.dtype, count)

    def read_rows(self, first: int, count: int) -> np.ndarray:
        rows, *others = self.shape
        if others and self.by_column:
            return np.stack([self._read_elements(column * rows + first, count) for column in range(others[0])], axis=1)
        return self._read_elements(first * prod(others), count * prod(others)).reshape(count, *others)


def read_portions(path: Path, *, only_vectors: bool = False) -> Iterator[RowBatch]:
    """Yield the table of a numpy file, with its ids unless `only_vectors` is set.

    Raises:
        InputError: the file is damaged, or does not hold one table of numbers.
        OSError: it cannot be read.
    """
    try:
        with ExitStack() as stack:
            arrays = _open_arrays(path, stack)
            table = _choose_table(path, arrays)
            if table.extra_bytes:
                raise InputError(f"{path} has {table.extra_bytes} bytes after its table: save all vectors with one call of np.save")  # noqa: TRY301
            total, width = table.shape
            column = None if only_vectors else _choose_ids(path, arrays, total)
            step = rows_per_portion(width)
            for first in range(0, total if width else 0, step):
                count = min(step, total - first)
                ids = None if column is None else _decode_ids(path, column.read_rows(first, count), first)
                yield RowBatch(table.read_rows(first, count), ids, first, total)
    except InputError:
        raise
    except (ValueError, EOFError, RuntimeError, SyntaxError, TokenError, zipfile.BadZipFile, zlib.error) as error:
        raise InputError(f"{path} is not a complete numpy file: {error}") from None


def _open_arrays(path: Path, stack: ExitStack) -> dict[str, _NumpyArrayFile]:
    file = stack.enter_context(path.open("rb"))
    if not file.peek(2).startswith(b"PK"):
        return {"": _NumpyArrayFile(file, path.stat().st_size)}
    archive = stack.enter_context(zipfile.ZipFile(file))
    check_expansion(path, path.stat().st_size, sum(member.file_size for member in archive.infolist()))
    arrays = {}
    for member in archive.infolist():
        array = arrays[member.filename.removesuffix(".npy")] = _NumpyArrayFile(stack.enter_context(archive.open(member)), member.file_size)
        if array.by_column:  # reading rows seeks backwards, which starts a member of an archive from its beginning
            unpacked = stack.enter_context(TemporaryFile())  # noqa: SIM115
            shutil.copyfileobj(array.file, unpacked)
            array.file, array.start = unpacked, 0
    return arrays


def _choose_table(path: Path, arrays: dict[str, _NumpyArrayFile]) -> _NumpyArrayFile:
    """Return the table of vectors."""
    if any(array.dtype.hasobject for array in arrays.values()):
        raise InputError(f"{path} holds Python objects, not numbers: save np.stack(vectors), and any ids as np.array(ids, str)")
    tables = [array for array in arrays.values() if len(array.shape) == 2]
    if not tables and len(arrays) == 1:
        (only,) = arrays.values()
        if len(only.shape) == 1 and only.dtype.kind in "fiu":
            only.shape = (1, *only.shape)
            return only
    if len(tables) != 1:
        shapes = ", ".join(f"{name or 'it'} of shape {array.shape}" for name, array in arrays.items())
        raise InputError(f"{path} must hold one table with a vector in each row, and has {shapes or 'nothing'}")
    (table,) = tables
    if table.dtype.kind not in "fiu":
        raise InputError(f"{path} holds values of type {table.dtype}, not numbers")
    return table


def _choose_ids(path: Path, arrays: dict[str, _NumpyArrayFile], rows: int) -> _NumpyArrayFile | None:
    """Return the column of ids, or None if no array can be meant as one."""
    others = {name: array for name, array in arrays.items() if len(array.shape) != 2}
    fitting = {name: array for name, array in others.items() if array.shape == (rows,)}
    columns = [array for name, array in fitting.items() if _ID_NAME.fullmatch(name)]
    if not columns:
        columns = [array for array in fitting.values() if array.dtype.kind in "iuUS"]
        for name, array in others.items():
            if columns and "id" not in name.lower():
                continue  # beside a column of ids, `keys` or `documents` may be a lookup table
            if _ID_NAME.fullmatch(name) and array.shape:
                raise InputError(f"{path} has {rows} vectors, but {name} of shape {array.shape}: give one id for each vector")
    if len(columns) > 1:
        raise InputError(f"{path} has {len(columns)} columns that may be ids: keep one")
    if columns:
        return columns[0]
    for name, array in fitting.items():
        if array.dtype.kind == "f" and _may_be_ids(array.read_rows(0, rows)):
            raise InputError(f"{path} has whole floats in {name}: name that column ids if it holds ids, or leave it out")
    return None


def _may_be_ids(floats: np.ndarray) -> bool:
    """Return whether the floats are whole and distinct, unlike ratings, flags or the norms of unit vectors.  Ignore missing ones."""
    known = floats[np.isfinite(floats)]
    if len(np.unique(known)) < len(known):
        return False
    return bool((known == known.round()).all() and (known > 1).any())


def _decode_ids(path: Path, ids: np.ndarray, first: int) -> list[Any]:
    """Convert the ids from row `first` on to Python values.  Refuse a float that may have been rounded."""
    if ids.dtype.kind not in "fiuUS":
        raise InputError(f"{path} has ids of type {ids.dtype}: save them as integers or strings")
    if ids.dtype.kind == "f":
        exact = (ids == ids.round()) & (ids < 2.0 ** (np.finfo(ids.dtype).nmant + 1))
        if not exact.all():
            row = int(exact.argmin())
            problem = f"the id {ids[row]} is not a whole number that {ids.dtype} holds exactly"
            raise InputError(f"{path}, row {first + row}: {problem}; save the ids as integers or strings")
    return [one.decode() if isinstance(one, bytes) else one for one in ids.tolist()]
