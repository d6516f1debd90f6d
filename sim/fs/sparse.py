"""The content of a file, in which long runs of zeros cost neither memory nor time.

A content is a plain `bytearray` until a change skips `LARGE` bytes, so small files pay nothing for this.  The two forms behave alike:
equality, slices and hashes depend only on the bytes.
"""

from collections.abc import Collection, Iterator
from hashlib import blake2b
from io import BytesIO

__all__ = ["CHUNK", "LARGE", "ZEROS", "Content", "SparseBytes", "compare_chunks", "count_stored", "hash_content", "list_runs", "put"]

CHUNK = 16 * 1024
"""The bytes that a sparse content stores together.  It is a multiple of a sector."""

LARGE = 16 * CHUNK
"""The fewest bytes that a sparse content has, and that a change must skip to make a content sparse."""

ZEROS = bytes(CHUNK)


class SparseBytes:
    """A byte string of which only the written chunks are stored.  Change it with `put`.

    Attributes:
        size: The length in bytes.
        chunks: By its offset, each written chunk, padded with zeros.  Copies share them.
    """

    __slots__ = ("chunks", "size")
    __hash__ = None  # type: ignore[assignment]

    def __init__(self, size: int, chunks: dict[int, bytes]) -> None:
        self.size = size
        self.chunks = chunks

    def __len__(self) -> int:
        return self.size

    def __getitem__(self, part: slice) -> bytes:
        start, end, _ = part.indices(self.size)
        if start >= end:
            return b""
        first = start - start % CHUNK
        if end <= first + CHUNK:
            return self.chunks.get(first, ZEROS)[start - first : end - first]
        result = BytesIO(bytes(end - start))  # `bytes` gets its zeros lazily from the OS, whereas `bytearray` writes them
        for offset in range(first, end, CHUNK):
            if offset in self.chunks:
                result.seek(max(offset - start, 0))
                result.write(self.chunks[offset][max(start - offset, 0) : end - offset])
        return result.getvalue()

    def __bytes__(self) -> bytes:
        return self[:]

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, (bytes, bytearray, SparseBytes)):
            return NotImplemented
        return len(self) == len(other) and not any(compare_chunks(self, other))

    def copy(self) -> SparseBytes:
        """Return an independent copy."""
        return SparseBytes(self.size, dict(self.chunks))

    def _write(self, offset: int, data: bytes | bytearray) -> None:
        end = offset + len(data)
        self.size = max(self.size, end)
        for first in range(offset - offset % CHUNK, end, CHUNK):
            old, start = self.chunks.get(first, ZEROS), max(offset - first, 0)
            piece = data[first + start - offset : first + CHUNK - offset]
            self.chunks[first] = b"".join((old[:start], piece, old[start + len(piece) :]))

    def _resize(self, size: int) -> None:
        if size < self.size:
            self.chunks = {offset: chunk for offset, chunk in self.chunks.items() if offset < size}
            last = size - size % CHUNK
            if last in self.chunks:  # the cut bytes must not come back when the file grows
                self.chunks[last] = self.chunks[last][: size - last].ljust(CHUNK, b"\0")
        self.size = size


type Content = bytearray | SparseBytes


def put(content: Content, offset: int, data: bytes | None) -> Content:
    """Write into a content, and fill a gap with zeros.  Without data, set the length to `offset`.

    Return the result, which replaces `content`.  It is the same object unless its form has changed.
    """
    if isinstance(content, bytearray):
        if len(content) < offset:
            if offset - len(content) >= LARGE:
                return put(_make_sparse(content), offset, data)
            content.extend(bytes(offset - len(content)))
        if data is None:
            del content[offset:]
        else:
            content[offset : offset + len(data)] = data
        return content
    if data is not None:
        content._write(offset, data)
    elif offset >= LARGE:
        content._resize(offset)
    else:
        return bytearray(content[:offset]).ljust(offset, b"\0")
    return content


def _make_sparse(content: bytearray) -> SparseBytes:
    sparse = SparseBytes(0, {})
    sparse._write(0, content)
    return sparse


def _list_offsets(content: Content | bytes) -> Collection[int]:
    return content.chunks if isinstance(content, SparseBytes) else range(0, len(content), CHUNK)


def count_stored(content: Content) -> int:
    """Return the bytes of memory that a content takes."""
    return len(content.chunks) * CHUNK if isinstance(content, SparseBytes) else len(content)


def compare_chunks(one: Content | bytes, other: Content | bytes) -> Iterator[tuple[int, bytes | bytearray, bytes | bytearray]]:
    """Yield the offset and both versions of each chunk that differs, up to the shorter length.  Cost: linear in the stored bytes."""
    size = min(len(one), len(other))
    for offset in sorted({*_list_offsets(one), *_list_offsets(other)}):
        part = slice(offset, min(offset + CHUNK, size))
        first, second = one[part], other[part]
        if first != second:
            yield offset, first, second


def list_runs(content: Content | bytes, start: int = 0) -> list[tuple[int, int]]:
    """Return the start and the end of each run of stored bytes from `start` on, in order.  All other bytes are zeros."""
    runs: list[tuple[int, int]] = []
    for offset in sorted(_list_offsets(content)):
        first, end = max(offset, start), min(offset + CHUNK, len(content))
        if runs and runs[-1][1] == first:
            first = runs.pop()[0]
        if first < end:
            runs.append((first, end))
    return runs


def hash_content(content: Content | bytes) -> bytes:
    """Return a digest of 16 bytes.  Cost: linear in the stored bytes."""
    if len(content) < LARGE:
        return blake2b(content[:] if isinstance(content, SparseBytes) else content, digest_size=16).digest()
    digest = blake2b(len(content).to_bytes(16), digest_size=16, person=b"large")
    for offset in sorted(_list_offsets(content)):
        chunk = content[offset : offset + CHUNK]
        if not ZEROS.startswith(chunk):
            digest.update(offset.to_bytes(16))
            digest.update(chunk)
    return digest.digest()
