"""Postings in columnar form, and the encoding of transactions in the log.

A **posting** is a span of a document together with its vector.  Document, start and length identify it.  Adding the same three again
replaces the posting, so retrying an unanswered request creates no duplicate.

Vectors are normalized to length 1, so a dot product is a cosine.  A zero vector has no direction, and is rejected.
"""

from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Any, NamedTuple, Self

import msgspec
import numpy as np
from numpy.typing import ArrayLike, NDArray

from .errors import InputError

__all__ = ["LARGEST_DOCUMENT", "Mask", "Posting", "Rows", "Transaction", "Vectors", "as_documents", "as_vectors", "join_document_id"]
__all__ += ["check_name", "rows_per_portion"]

Mask = NDArray[np.bool_]
Vectors = NDArray[np.float32]

LARGEST_DOCUMENT = 2**128 - 1
_LOW = 2**64 - 1
_SPAN = 2**32 - 1


def rows_per_portion(width: int) -> int:
    """Return how many rows of `width` numbers to process at once, so that temporary arrays stay near 1 MiB."""
    return max(2**18 // max(width, 32), 1)


def check_name(name: str) -> str:
    """Return the name of a document.  Raise InputError if UTF-8 cannot encode it."""
    try:
        name.encode()
    except UnicodeEncodeError:
        raise InputError(f"the name {name!r:.60} is not valid Unicode") from None
    return name


class Posting(NamedTuple):
    """A span of a document together with its vector.  Document, start and length identify the posting.

    Attributes:
        document: The document's id, an unsigned 128-bit integer.
        start: The start of the span, an unsigned 32-bit integer.
        length: The length of the span, an unsigned 32-bit integer.
        vector: A finite, non-zero vector with `Config.vector_size` elements.
        name: An optional name for the document, which searches return.
    """

    document: int
    start: int
    length: int
    vector: ArrayLike
    name: str = ""


class Rows:
    """Postings in columns of the same length: `documents` (two halves of 64 bits), `spans` (start, length), `vectors`, `names`."""

    __slots__ = ("documents", "names", "spans", "vectors")

    def __init__(self, documents: NDArray[np.uint64], spans: NDArray[np.uint32], vectors: Vectors, names: NDArray[np.object_]) -> None:
        self.documents = documents
        self.spans = spans
        self.vectors = vectors
        self.names = names

    def __len__(self) -> int:
        return len(self.documents)

    @classmethod
    def empty(cls, size: int) -> Self:
        """Return an empty table for vectors with `size` elements."""
        return cls.allocate(0, size)

    @classmethod
    def allocate(cls, count: int, size: int) -> Self:
        """Return a zero-filled table for `count` postings."""
        names = np.full(count, "", object)
        return cls(np.zeros((count, 2), np.uint64), np.zeros((count, 2), np.uint32), np.zeros((count, size), np.float32), names)

    @classmethod
    def from_postings(cls, postings: Iterable[Posting], size: int) -> Self:
        """Validate postings and convert them to a table.

        Raises:
            InputError: A posting is invalid.  The message gives the reason.
        """
        remaining, step = iter(postings), rows_per_portion(size)
        portions = iter(lambda: [Posting(*posting) for posting in islice(remaining, step)], [])
        return cls.collect((cls._convert_portion(listed, size, number * step) for number, listed in enumerate(portions)), size)

    @classmethod
    def _convert_portion(cls, listed: Sequence[Posting], size: int, first: int) -> Self:
        """Convert one portion.  Errors count the postings from `first`."""
        for number, posting in enumerate(listed, first):
            for what, value in (("start", posting.start), ("length", posting.length)):
                if not isinstance(value, int | np.integer) or not 0 <= value <= _SPAN:
                    raise _part_error("posting", number, f"its {what} is {value!r}, and must be a whole number from 0 to {_SPAN}")
            if not isinstance(posting.name, str):
                raise _part_error("posting", number, f"its name is {posting.name!r}, and must be a string")
        documents = as_documents([posting.document for posting in listed])
        vectors = as_vectors([posting.vector for posting in listed], size, first=first)
        spans = np.array([(posting.start, posting.length) for posting in listed], np.uint32).reshape(-1, 2)
        names = np.full(len(listed), "", object)
        names[:] = [check_name(posting.name) for posting in listed]
        return cls(documents, spans, vectors, names)

    @classmethod
    def collect(cls, portions: Iterable[Rows], size: int = 0) -> Self:
        """Join postings that arrive in portions.  `size` is the vector size of an empty result.

        Unlike `concatenate`, this needs the memory of the result only once, because a `bytearray` grows in place.
        """
        documents, spans, vectors = bytearray(), bytearray(), bytearray()
        names: list[str] = []
        for rows in portions:
            documents += rows.documents.tobytes()
            spans += rows.spans.tobytes()
            vectors += rows.vectors.tobytes()
            names += rows.names.tolist()
            size = rows.vectors.shape[1]
        if not names:
            return cls.empty(size)
        return cls(
            np.frombuffer(documents, np.uint64).reshape(-1, 2),
            np.frombuffer(spans, np.uint32).reshape(-1, 2),
            np.frombuffer(vectors, np.float32).reshape(-1, size),
            np.array(names, object),
        )

    @classmethod
    def concatenate(cls, parts: Sequence[Rows]) -> Self:
        """Concatenate tables, in order."""
        return cls(
            np.concatenate([part.documents for part in parts]),
            np.concatenate([part.spans for part in parts]),
            np.concatenate([part.vectors for part in parts]),
            np.concatenate([part.names for part in parts]),
        )

    def take(self, which: Any) -> Rows:
        """Return the rows that a mask, an index array or a slice selects."""
        return Rows(self.documents[which], self.spans[which], self.vectors[which], self.names[which])

    def keys(self) -> NDArray[np.void]:
        """Return one sortable key per posting, made of its document, start and length."""
        return pack_posting_keys(self.documents, self.spans)

    def check_unique(self) -> None:
        """Check that no two postings have the same document, start and length.

        Raises:
            InputError: There is a duplicate.  The message names both postings.
        """
        keys = self.keys()
        keys.sort()  # in place: `np.unique` takes several copies
        if (keys[1:] == keys[:-1]).any():
            keys = self.keys()
            _, first, counts = np.unique(keys, return_index=True, return_counts=True)
            at = int(first[counts > 1].min())
            again = int(np.flatnonzero(keys == keys[at])[1])
            start, length = map(int, self.spans[at])
            what = f"document {self.names[at] or format(join_document_id(self.documents[at]), '032x')}, start {start}, length {length}"
            raise InputError(f"postings {at} and {again} are both {what}: give each span of a document its own start and length")


def pack_posting_keys(documents: NDArray[np.uint64], spans: NDArray[np.uint32]) -> NDArray[np.void]:
    """Pack the document, start and length of each posting into a 24-byte key."""
    keys = np.empty((len(documents), 3), ">u8")
    keys[:, :2] = documents
    keys[:, 2] = spans[:, 0].astype(np.uint64) << np.uint64(32) | spans[:, 1]
    return keys.view("S24").reshape(-1) if len(keys) else np.empty(0, "S24")


def join_document_id(halves: NDArray[np.uint64]) -> int:
    """Join two 64-bit halves into a document id."""
    return int(halves[0]) << 64 | int(halves[1])


def as_documents(documents: Iterable[int]) -> NDArray[np.uint64]:
    """Split each document id into two 64-bit halves.

    Raises:
        InputError: An id is not an unsigned 128-bit integer.
    """
    halves = []
    for document in documents:
        if not isinstance(document, int | np.integer) or isinstance(document, bool) or not 0 <= document <= LARGEST_DOCUMENT:
            raise InputError(f"the document id {document!r} is not a whole number from 0 to 2**128 - 1")
        halves.append((int(document) >> 64, int(document) & _LOW))
    return np.array(halves, np.uint64).reshape(-1, 2)


def as_vectors(vectors: Any, size: int, *, first: int = 0) -> Vectors:
    """Validate vectors and return them normalized, one per row.  Errors count the vectors from `first`.

    Raises:
        InputError: A vector is invalid.  The message gives its position and the reason.
    """
    try:
        given = np.asarray(vectors)
    except ValueError:  # rows of different lengths
        raise _shape_error(vectors, size, first) from None
    if given.dtype.kind not in "fiub" or (given.shape[:1] != (0,) and (given.ndim != 2 or given.shape[1] != size)):
        raise _shape_error(vectors, size, first)
    given = given.reshape(len(given), size)
    units, step = np.empty(given.shape, np.float32), rows_per_portion(size)
    for start in range(0, len(given), step):
        units[start : start + step] = _normalize_rows(given[start : start + step].astype(np.float64, order="C"), first + start)
    return units


def _normalize_rows(numbers: NDArray[np.float64], first: int) -> NDArray[np.float64]:
    """Scale each row to length 1, in place.  Errors count the rows from `first`."""
    for wrong, what in ((np.isnan(numbers), "is not a number"), (np.isinf(numbers), "is infinite")):
        if wrong.any():
            row, column = map(int, np.argwhere(wrong)[0])
            raise _part_error("vector", first + row, f"its number {column} {what}")
    largest = np.abs(numbers).max(axis=1, initial=0)
    if not largest.all():
        raise _vector_error(first + int(np.argmin(largest)), "is all zeros: it has no direction, so nothing is near to it")
    numbers /= largest[:, None]  # avoid overflow and underflow in the squares
    numbers /= np.sqrt(np.einsum("ij,ij->i", numbers, numbers))[:, None]
    return numbers


def _part_error(noun: str, number: int, problem: str) -> InputError:
    """Return the error for an invalid part of a vector or posting."""
    return InputError(f"{noun} {number}: {problem}", problem)


def _vector_error(number: int, predicate: str) -> InputError:
    """Return the error for a vector that is invalid as a whole."""
    return InputError(f"vector {number} {predicate}", f"the vector {predicate}")


def _shape_error(vectors: Any, size: int, first: int) -> InputError:
    """Return the error for the first vector that is not a list of `size` numbers."""
    for row, vector in enumerate(vectors, first):
        try:
            one = np.asarray(vector)
        except ValueError:
            return _vector_error(row, "is not a list of numbers")
        if one.dtype.kind not in "fiub" or one.ndim != 1:
            return _vector_error(row, "is not a list of numbers")
        if len(one) != size:
            return _vector_error(row, f"has {len(one)} numbers, and the index has vectors of {size}")
    return InputError("the vectors are not a table of numbers")


class Transaction(msgspec.Struct, frozen=True, array_like=True):
    """One record of the log: the documents that it removes, then the postings that it adds.  Columns are little-endian bytes."""

    version: int
    number: int
    removed: bytes
    documents: bytes
    spans: bytes
    vectors: bytes
    names: tuple[str, ...]

    @classmethod
    def from_changes(cls, number: int, removed: NDArray[np.uint64], added: Rows) -> Self:
        """Build transaction `number`, which removes the documents `removed` and adds the postings `added`."""
        names = tuple(added.names) if added.names.any() else ()
        documents, spans, vectors = added.documents.astype("<u8"), added.spans.astype("<u4"), added.vectors.astype("<f4")
        return cls(1, number, removed.astype("<u8").tobytes(), documents.tobytes(), spans.tobytes(), vectors.tobytes(), names)

    def encode(self) -> bytes:
        """Encode the transaction as a log record."""
        return msgspec.msgpack.encode(self)

    @classmethod
    def decode(cls, record: bytes) -> Self:
        """Decode a log record.

        Raises:
            ValueError: The record is not a transaction, or a newer version wrote it.
        """
        found = msgspec.msgpack.decode(record, type=cls)
        if found.version != 1:
            raise ValueError(f"the transaction is written in version {found.version} of the format: use a newer Killpoint")
        return found

    def removed_documents(self) -> NDArray[np.uint64]:
        """Return the ids of the documents that the transaction removes."""
        return np.frombuffer(self.removed, "<u8").astype(np.uint64).reshape(-1, 2)

    def added_postings(self, size: int) -> Rows:
        """Return the postings that the transaction adds.  `size` is the vector size.

        Raises:
            ValueError: The columns have inconsistent lengths.
        """
        documents = np.frombuffer(self.documents, "<u8").astype(np.uint64).reshape(-1, 2)
        count = len(documents)
        names = np.full(count, "", object)
        if self.names:
            names[:] = self.names
        spans = np.frombuffer(self.spans, "<u4").astype(np.uint32).reshape(count, 2)
        return Rows(documents, spans, np.frombuffer(self.vectors, "<f4").astype(np.float32).reshape(count, size), names)
