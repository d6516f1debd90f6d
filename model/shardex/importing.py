"""Read vectors and postings from common file formats.

- `.npy`: a table with one vector per row.
- `.npz`: such a table, and optionally a column of ids.
- Any other name: JSON Lines, with one object per line that has a vector and an id.  A line may be a bare vector, and the file may be one
  JSON array.  It may be compressed with gzip or Zstandard.

Missing ids are never guessed.  Rows without ids are numbered only if the caller gives the first number.
"""

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from hashlib import blake2b
from pathlib import Path
from typing import Any

import numpy as np

from .errors import InputError
from .json_files import read_values
from .numpy_files import read_portions
from .postings import Posting, Rows, as_documents, as_vectors, check_name, rows_per_portion

__all__ = ["document_id", "read_vectors", "stream_postings"]

VECTOR = ("vector", "embedding", "embeddings", "values", "dense_vector", "vec", "emb")
ID = ("id", "document", "document_id", "doc_id", "docid", "_id", "uuid", "key")
START = ("start", "offset", "begin")
PORTION = 4096
"""Maximum number of lines to validate in one batch."""

_UUID = re.compile(r"\{?([0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12})\}?")

ReadProgress = Callable[[int, int], None]
"""A progress callback that receives the amount read and the total."""


def document_id(name: object) -> int:
    """Convert a document name to a 128-bit id.  Integers and UUIDs are used directly, and other strings are hashed.

    Raises:
        InputError: The name is neither an integer in range nor a non-empty string.
    """
    if isinstance(name, int) and not isinstance(name, bool):
        as_documents([name])
        return name
    # an integer column with missing values is often saved as floats
    if isinstance(name, float) and name.is_integer() and 0 <= name < 2**53:
        return int(name)
    if not isinstance(name, str) or not name.strip():
        raise InputError(f"{json.dumps(name, default=repr)} is not a valid document id: give a whole number or a name")
    name = check_name(name.strip())
    if name.isascii() and name.isdigit() and len(name) < 40 and str(int(name)) == name and int(name) < 2**128:
        return int(name)
    match = _UUID.fullmatch(name)
    return int(match[1].replace("-", ""), 16) if match else int.from_bytes(blake2b(name.encode(), digest_size=16).digest())


def stream_postings(path: Path, size: int | None, *, first: int | None = None, told: ReadProgress | None = None) -> Iterator[Rows]:
    """Yield the postings of a file in portions of about 1 MiB.  Do not look for duplicates."""
    empty = True
    for rows in _stream_table(path, size, first, told) if _is_numpy(path) else _stream_json(path, size, first, told):
        empty = False
        yield rows
    if empty:
        raise InputError(f"{path} has no vectors")


def read_vectors(path: Path, size: int) -> np.ndarray:
    """Read the vectors in a file, ignoring any ids."""
    stream = _stream_table if _is_numpy(path) else _stream_json
    return Rows.collect(stream(path, size, 0, None, only_vectors=True), size).vectors


def _is_numpy(path: Path) -> bool:
    return path.suffix.lower() in (".npy", ".npz")


def _require_first(path: Path, first: int | None) -> int:
    if first is None:
        raise InputError(f"{path} has no document ids: pass --first N to number its rows from N")
    return first


# -- numpy --------------------------------------------------------------------------------------------


def _stream_table(
    path: Path, size: int | None, first: int | None, told: ReadProgress | None, *, only_vectors: bool = False
) -> Iterator[Rows]:
    for vectors, ids, row, total in read_portions(path, only_vectors=only_vectors):
        rows = Rows.allocate(len(vectors), 0)
        if ids is None:
            start = _require_first(path, first) + row
            ids = list(range(start, start + len(vectors)))  # noqa: PLW2901
        try:
            rows.vectors = as_vectors(vectors, size or vectors.shape[1], first=row)
            rows.documents = as_documents(name if type(name) is int else document_id(name) for name in ids)
        except InputError as error:
            raise InputError(f"{path}: {error}") from None
        rows.names[:] = [name if isinstance(name, str) else "" for name in ids]
        yield rows
        if told:
            told(row + len(rows), total)


# -- JSON ---------------------------------------------------------------------------------------------


def _stream_json(
    path: Path, size: int | None, first: int | None, told: ReadProgress | None, *, only_vectors: bool = False
) -> Iterator[Rows]:
    waiting: list[tuple[str, Posting]] = []
    for count, (where, value) in enumerate(read_values(path, told)):
        try:
            posting = _parse_posting(value, None if first is None else first + count, only_vectors=only_vectors)
        except InputError as error:
            raise InputError(f"{path}, {where}: {error}") from None
        except RecursionError:  # from quoting the value in an error
            raise InputError(f"{path}, {where}: this is nested too deeply") from None
        size = size or len(posting.vector)  # type: ignore[arg-type]  # `_parse_posting` gives a list
        waiting.append((where, posting))
        if len(waiting) == min(PORTION, rows_per_portion(size)):
            yield _check_postings(path, waiting, size)
            waiting = []
    if waiting:
        yield _check_postings(path, waiting, size or 0)


def _check_postings(path: Path, placed: Sequence[tuple[str, Posting]], size: int) -> Rows:
    """Return postings as rows.  Raise InputError with the place of the first one that cannot be used."""
    try:
        return Rows.from_postings([posting for _, posting in placed], size)
    except InputError:
        for where, posting in placed:
            try:
                Rows.from_postings([posting], size)
            except InputError as error:
                raise InputError(f"{path}, {where}: {error.problem}") from None
        raise


def _parse_posting(value: Any, number: int | None, *, only_vectors: bool) -> Posting:
    """Convert one JSON value to a posting.  `number` is the id to use if the value has none."""
    if isinstance(value, list):
        value = {"vector": value}
    if not isinstance(value, dict):
        raise InputError(f"this is neither an object nor a vector: {json.dumps(value)[:60]}")
    fields = {str(key).strip().lower(): item for key, item in value.items()}
    vector = _get_field(fields, VECTOR)
    if isinstance(vector, str):  # the vector was saved as a string
        vector = _parse_vector(vector)
    if not isinstance(vector, list):
        what = "has no vector" if vector is None else f"has {json.dumps(vector)[:40]} for a vector"
        raise InputError(f"it {what}; it must be a list of numbers in one of the fields {', '.join(VECTOR)}")
    if not vector:
        raise InputError("its vector is empty")
    if not set(map(type, vector)) <= {float, int}:
        vector = [_parse_numeric_string(item) for item in vector]  # the elements were saved as strings
        for at, item in enumerate(vector):
            if type(item) not in (float, int):
                raise InputError(f"number {at} of its vector is {json.dumps(item)[:40]}: it must be a number")
    name = _get_field(fields, ID)
    if name is None and number is None and not only_vectors:
        raise InputError(f"it has no id in any of the fields {', '.join(ID)}; add one, or pass --first N to number the lines from N")
    if name is None and not only_vectors and not fields.keys().isdisjoint(ID):
        raise InputError("its id is null: give an id, or leave out the field to use the number of the row")
    start = _read_integer(fields, START) or 0
    end = _read_integer(fields, ("end",))
    length = _read_integer(fields, ("length",)) if end is None else end - start
    document = (number or 0) if name is None or only_vectors else document_id(name)
    return Posting(document, start, length or 0, vector, name.strip() if isinstance(name, str) else "")


def _get_field(fields: Mapping[str, Any], names: Sequence[str]) -> Any:
    """Return the value of the first of `names` that is present and not null, or None."""
    return next((fields[name] for name in names if fields.get(name) is not None), None)


def _read_integer(fields: Mapping[str, Any], names: Sequence[str]) -> int | None:
    """Return the integer in the first of `names` that is present, or None."""
    value = _get_field(fields, names)
    if isinstance(value, str) and value.strip().isascii() and value.strip().isdigit() and len(value) < 40:
        return int(value)
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if value is not None and (not isinstance(value, int) or isinstance(value, bool)):
        raise InputError(f"its {names[0]} is {json.dumps(value)[:40]}: it must be a whole number")
    return value


def _parse_numeric_string(value: Any) -> Any:
    """Parse a numeric string as a float.  Return any other value unchanged."""
    try:
        return float(value) if isinstance(value, str) else value
    except ValueError:
        return value


def _parse_vector(text: str) -> list[Any] | None:
    """Parse a vector that was saved as a string, in JSON or numpy notation.  Return None if it is invalid."""
    inner = text.strip().removeprefix("[").removesuffix("]").replace(",", " ").split()
    try:
        return [float(word) for word in inner]
    except ValueError:
        return None
