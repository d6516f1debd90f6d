"""The shard file, which stores postings in columns and is never modified.

::

    head        magic "KSHARD", version (u16), CRC-32 of the rest of the head (u32), count and vector size (u32 each),
                then the size and CRC-32 (u64, u32) of each section
    sections    filter, documents, spans, names (msgpack), the cells' starts, centers and checksums, and the vectors by cell

Each section is read and checked on first use.  A search reads the vectors of only the cells that it scans.  A removal reads only filters
and document ids.
"""

import os
import struct
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path
from zlib import crc32

import msgspec
import numpy as np
from numpy.typing import NDArray

from ..wal.ordinary import replace_file_atomically
from .cells import cluster_into_cells
from .errors import DamageError, StorageError
from .filters import new_filter
from .postings import Rows, Vectors

__all__ = ["Shard", "write_shard"]

VERSION = 1
MAGIC = b"KSHARD"
SECTIONS = ("filter", "documents", "spans", "names", "starts", "centers", "checksums", "vectors")
_START = struct.Struct("<6sHI")
_SIZES = struct.Struct("<II" + "QI" * len(SECTIONS))
HEAD = _START.size + _SIZES.size

SMALL = 2**13
"""A shard with at most this many bytes of vectors is read whole, which is faster than opening it for each section."""


def write_shard(path: Path, rows: Rows, filter_bits: int) -> None:
    """Write a shard file atomically and durably.

    Raises:
        OSError: The file cannot be written.
    """
    replace_file_atomically(path, encode(rows, filter_bits))


def encode(rows: Rows, filter_bits: int) -> bytes:
    """Return the content of a shard file for `rows`."""
    order, starts, centers = cluster_into_cells(rows.vectors)
    rows = rows.take(order)
    vectors = rows.vectors.astype("<f4")
    checksums = [crc32(vectors[start:end].data) for start, end in pairwise(starts.tolist())]
    sections = (
        new_filter(rows.documents, filter_bits).tobytes(),
        rows.documents.astype("<u8").tobytes(),
        rows.spans.astype("<u4").tobytes(),
        msgspec.msgpack.encode(rows.names.tolist()) if rows.names.any() else b"",
        starts.astype("<u4").tobytes(),
        centers.astype("<f4").tobytes(),
        np.array(checksums, "<u4").tobytes(),
        vectors.tobytes(),
    )
    described = [number for section in sections for number in (len(section), crc32(section))]
    sizes = _SIZES.pack(len(rows), rows.vectors.shape[1], *described)
    return b"".join((_START.pack(MAGIC, VERSION, crc32(sizes)), sizes, *sections))


class Shard:
    """A shard file whose sections are loaded on first use and then cached.

    Threads may read concurrently.  At worst, two of them load the same section.
    """

    def __init__(self, path: Path, count: int, size: int) -> None:
        self.path = path
        self.count = count
        self._size = size
        self._places: dict[str, tuple[int, int, int]] = {}
        self._columns: dict[str, NDArray[np.generic]] = {}
        self._cells: dict[int, Vectors] = {}
        self._whole: NDArray[np.uint8] | None = None
        """The content of a small file, cached after the first read."""

    def __len__(self) -> int:
        return self.count

    @property
    def is_small(self) -> bool:
        """Whether the file is small enough to be read whole."""
        return 4 * self._size * self.count <= SMALL

    @property
    def is_fully_loaded(self) -> bool:
        """Whether all sections are in memory."""
        return self._columns.keys() >= set(SECTIONS)

    @property
    def filter(self) -> NDArray[np.uint8]:
        """The Bloom filter of the shard's documents."""
        return self._load_column("filter", "u1", 0).view(np.uint8)

    @property
    def documents(self) -> NDArray[np.uint64]:
        """The document id of each posting, as two 64-bit halves."""
        return self._load_column("documents", "<u8", 2).view(np.uint64)

    @property
    def spans(self) -> NDArray[np.uint32]:
        """Start and length of each posting."""
        return self._load_column("spans", "<u4", 2).view(np.uint32)

    @property
    def starts(self) -> NDArray[np.uint32]:
        """The index of each cell's first posting, followed by the total count."""
        return self._load_column("starts", "<u4", 0).view(np.uint32)

    @property
    def centers(self) -> Vectors:
        """The center of each cell, as a unit vector."""
        return self._load_column("centers", "<f4", self._size).view(np.float32)

    @property
    def vectors(self) -> Vectors:
        """The vector of each posting, one per row."""
        return self._load_column("vectors", "<f4", self._size).view(np.float32)

    @property
    def checksums(self) -> NDArray[np.uint32]:
        """The CRC-32 of each cell's vectors."""
        return self._load_column("checksums", "<u4", 0).view(np.uint32)

    def read_cell_vectors(self, number: int) -> Vectors:
        """Return the vectors of one cell, without loading other cells."""
        found = self._cells.get(number)
        if found is None:
            first, last = self.starts[number : number + 2].tolist()
            if "vectors" in self._columns:
                found = self._cells[number] = self.vectors[first:last]
                return found
            width = 4 * self._size
            data = self._read_checked_section("vectors", first * width, (last - first) * width, int(self.checksums[number]))
            found = self._cells[number] = data.view("<f4").reshape(-1, self._size).view(np.float32)
        return found

    @property
    def names(self) -> NDArray[np.object_]:
        """The document name of each posting, or an empty string."""
        found = self._columns.get("names")
        if found is None:
            data = self._read_checked_section("names").tobytes()
            found = np.full(self.count, "", object)
            if data:
                found[:] = msgspec.msgpack.decode(data, type=list[str])
            self._columns["names"] = found
        return found  # type: ignore[return-value]

    def rows(self) -> Rows:
        """Return all postings of the shard, including any that were removed later.

        Only a small shard caches them.  A flush may visit every shard, and would otherwise keep the whole index in memory.
        """
        if not self._columns.keys() >= {"documents", "spans", "vectors", "names"}:
            loaded = self._load_sections()
            if not self.is_small:
                return loaded.rows()
            self._columns.update(loaded._columns)
            self._cells = {}
        return Rows(self.documents, self.spans, self.vectors, self.names)

    def check(self) -> Shard:
        """Read and check the whole file again, bypassing the cache.  Return a new `Shard` with all sections loaded.

        Raises:
            DamageError: The file is damaged.
            StorageError, FileNotFoundError: The file cannot be read.
        """
        return self._load_sections(SECTIONS)

    def _load_sections(self, sections: Sequence[str] = ("documents", "spans", "names", "vectors")) -> Shard:
        """Return a new `Shard` with these sections loaded, opening the file only once."""
        again = Shard(self.path, self.count, self._size)
        try:
            descriptor = os.open(self.path, os.O_RDONLY)
            try:
                again._whole = _read_at_offset(descriptor, 0, os.fstat(descriptor).st_size)
            finally:
                os.close(descriptor)
        except FileNotFoundError:  # a later flush may have removed the file
            raise
        except OSError as error:  # a read error does not prove damage
            raise self._build_read_error(error) from error
        for section in sections:
            getattr(again, section)
        again._whole = None
        return again

    @property
    def cached_bytes(self) -> int:
        """The number of bytes cached in memory."""
        cells = () if "vectors" in self._columns else list(self._cells.values())
        whole = () if self._whole is None else (self._whole,)
        return sum(column.nbytes for column in (*list(self._columns.values()), *cells, *whole))

    def _load_column(self, name: str, kind: str, width: int) -> NDArray[np.generic]:
        found = self._columns.get(name)
        if found is None:
            data = self._read_checked_section(name).view(kind)
            found = self._columns[name] = data.reshape(-1, width) if width else data
            if name == "vectors":
                self._cells = {}
        return found

    def _read_checked_section(
        self, name: str, offset: int = 0, length: int | None = None, checksum: int | None = None
    ) -> NDArray[np.uint8]:
        """Read and check a section, or a part of it that has its own `checksum`."""
        try:
            start, length, known, data = self._read_section_part(name, offset, length)
        except FileNotFoundError:  # a later flush may have removed the file
            raise
        except OSError as error:  # a read error does not prove damage
            raise self._build_read_error(error) from error
        if len(data) < length:
            raise self._build_damage_error(f"it is truncated in its {name} section")
        if crc32(data.data) != (known if checksum is None else checksum):
            raise self._build_damage_error(f"its {name} section has a wrong checksum at offset {start}")
        return data

    def _read_section_part(self, name: str, offset: int, length: int | None) -> tuple[int, int, int, NDArray[np.uint8]]:
        """Read part of a section.  Return (file offset, expected length, the section's checksum, the bytes read)."""
        data = self._whole
        if data is not None:
            return self._slice_section_part(data, name, offset, length)
        descriptor = os.open(self.path, os.O_RDONLY)
        try:
            if self.is_small:
                self._whole = data = _read_at_offset(descriptor, 0, os.fstat(descriptor).st_size)
                return self._slice_section_part(data, name, offset, length)
            if not self._places:
                self._places = self._parse_head(_read_at_offset(descriptor, 0, HEAD).tobytes())
            start, whole, checksum = self._places[name]
            wanted = whole if length is None else length
            return start + offset, wanted, checksum, _read_at_offset(descriptor, start + offset, wanted)
        finally:
            os.close(descriptor)

    def _slice_section_part(
        self, data: NDArray[np.uint8], name: str, offset: int, length: int | None
    ) -> tuple[int, int, int, NDArray[np.uint8]]:
        """Return the same tuple as `_read_at_offset`, taking the bytes from the whole file's content `data`."""
        if not self._places:
            self._places = self._parse_head(data[:HEAD].tobytes())
        start, whole, checksum = self._places[name]
        wanted = whole if length is None else length
        return start + offset, wanted, checksum, data[start + offset : start + offset + wanted].copy()

    def _parse_head(self, data: bytes) -> dict[str, tuple[int, int, int]]:
        if len(data) < HEAD:
            raise self._build_damage_error("it is truncated in its header")
        magic, version, checksum = _START.unpack_from(data)
        if magic == MAGIC and version > VERSION:
            raise DamageError(f"{self.path} is written in version {version} of the format: use a newer Killpoint")
        if magic != MAGIC or crc32(data[_START.size :]) != checksum:
            raise self._build_damage_error("its header has a wrong magic number or checksum")
        count, size, *described = _SIZES.unpack_from(data, _START.size)
        if (count, size) != (self.count, self._size):
            raise self._build_damage_error(f"it has {count} postings of {size} numbers, and should have {self.count} of {self._size}")
        places, offset = {}, HEAD
        for name, length, check in zip(SECTIONS, described[::2], described[1::2], strict=True):
            places[name] = (offset, length, check)
            offset += length
        return places

    def _build_read_error(self, error: OSError) -> StorageError:
        advice = "look at the disk; if it stays so, remove the file, and give it up with `shardex recover`"
        return StorageError(f"{self.path} cannot be read: {error.strerror or error}; {advice}")

    def _build_damage_error(self, why: str) -> DamageError:
        advice = "restore it from a copy, or give up its postings with `shardex recover`"
        return DamageError(f"{self.path} is damaged: {why}; {advice}", why)


def _read_at_offset(descriptor: int, start: int, length: int) -> NDArray[np.uint8]:
    """Read `length` bytes at `start`, or fewer at the end of the file.  Avoid a second copy, because vectors are large."""
    rest = max(min(length, os.fstat(descriptor).st_size - start), 0)
    first = os.pread(descriptor, rest, start)
    if len(first) == rest:
        return np.frombuffer(first, np.uint8)
    parts = [first]
    while parts[-1]:  # continue after a short read
        start += len(parts[-1])
        rest -= len(parts[-1])
        parts.append(os.pread(descriptor, rest, start))
    return np.frombuffer(b"".join(parts), np.uint8)
