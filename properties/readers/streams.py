"""Open a history file as a byte stream, decompressing it if needed.

gzip, bzip2, xz and zstd are detected from the content and decompressed block by block.  These inputs are rejected:

- Files that expand to more than `MOST_GROWTH` times their size, after the first 16 MB.  Real histories expand 10 to 20 times.
- Nested compression, and archives such as zip or tar.
- Pipes, devices and sockets, which may never end.
"""

import bz2
import gzip
import io
import lzma
import os
import stat
import zlib
from collections.abc import Callable, Iterator
from compression import zstd
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, cast

from .errors import ReadError

__all__ = ["Told", "buffer_ahead", "open_stream", "wrap_decompressed"]

type Told = Callable[[int, int], None]
"""A progress callback that receives the number of bytes read so far and the file's size."""

BLOCK = 1 << 18
MOST_GROWTH = 200
HARMLESS = 1 << 24
MOST_MEMORY = 1 << 28
"""The memory limit for xz decompression.  Its standard presets need up to 64 MB."""

ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"
PACKINGS = {b"\x1f\x8b": "gzip", b"BZh": "bzip2", b"\xfd7zXZ\x00": "xz", ZSTD_MAGIC: "zstd"}
ARCHIVES = {b"PK\x03\x04": "a zip archive", b"PK\x05\x06": "an empty zip archive", b"7z\xbc\xaf": "a 7z archive", b"Rar!": "a rar archive"}
TAR_MAGIC, TAR_OFFSET = b"ustar", 257
BYTE_ORDER_MARK = b"\xef\xbb\xbf"
OTHER_MARKS = (b"\xff\xfe", b"\xfe\xff")

KINDS = (
    (stat.S_ISFIFO, "a pipe"),
    (stat.S_ISCHR, "a device"),
    (stat.S_ISBLK, "a device"),
    (stat.S_ISSOCK, "a socket"),
)


@contextmanager
def open_stream(path: str | Path, told: Told | None = None) -> Iterator[io.BufferedReader]:
    """Open a file for reading.  The stream is decompressed, and has no byte order mark.

    Raises:
        ReadError: The file is unreadable, not a regular file, or an unsupported archive.  Reading raises it too if compressed data is
            damaged.
    """
    name = str(path)
    try:
        mode = Path(path).stat().st_mode
        for is_kind, kind in KINDS:
            if is_kind(mode):
                raise ReadError(f"this is {kind}, not a file, so it cannot be read as a history; save the history to a regular file", name)
        with Path(path).open("rb", buffering=0) as file:
            yield wrap_decompressed(file, name, told)
    except OSError as error:
        raise ReadError(f"cannot be read: {error.strerror or error}", name) from error


def wrap_decompressed(file: io.RawIOBase | BinaryIO, name: str, told: Told | None = None) -> io.BufferedReader:
    """Wrap a seekable binary file as `open_stream` does.  Error messages call it `name`.

    Raises:
        ReadError: See `open_stream`.
    """
    size = file.seek(0, os.SEEK_END)
    file.seek(0)
    packed = _CountingReader(cast("BinaryIO", file), size, told)
    stream: io.BufferedReader = io.BufferedReader(packed, BLOCK)
    packing = _detect_compression(stream.peek(8))
    if packing:
        stream = io.BufferedReader(_DecompressedStream(_make_decompressor(packing, stream), packed, packing, name), BLOCK)
    head = stream.peek(TAR_OFFSET + len(TAR_MAGIC))
    if inner := _detect_compression(head):
        raise ReadError(f"this file is compressed twice ({inner} inside {packing}): decompress it first", name)
    archive = next((what for magic, what in ARCHIVES.items() if head.startswith(magic)), None)
    if head[TAR_OFFSET : TAR_OFFSET + len(TAR_MAGIC)] == TAR_MAGIC:
        archive = "a tar archive"
    if archive:
        raise ReadError(f"this is {archive}, which may hold several files: unpack it, and name the one to read", name)
    if head.startswith(OTHER_MARKS):
        raise ReadError("this is UTF-16 text: save it as UTF-8", name, 1)
    if head.startswith(BYTE_ORDER_MARK):
        stream.read(len(BYTE_ORDER_MARK))
    return buffer_ahead(stream, BLOCK)


def buffer_ahead(stream: io.BufferedReader, size: int) -> io.BufferedReader:
    """Return the rest of a stream, such that its first `peek` gives `size` bytes or reaches the end."""
    return io.BufferedReader(cast("io.RawIOBase", stream), size)


def _detect_compression(head: bytes) -> str:
    return next((packing for magic, packing in PACKINGS.items() if head.startswith(magic)), "")


def _make_decompressor(packing: str, stream: io.BufferedReader) -> Callable[[int], bytes]:
    """Return a function that reads decompressed bytes, and returns b"" at the end."""
    if packing == "gzip":
        return gzip.GzipFile(fileobj=stream, mode="rb").read1
    if packing == "bzip2":
        return bz2.BZ2File(stream).read1
    if packing == "xz":
        return _XzReader(stream).read
    return zstd.ZstdFile(stream).read1


class _CountingReader(io.RawIOBase):
    """A file wrapper that counts the bytes read and reports progress."""

    def __init__(self, file: BinaryIO, size: int, told: Told | None) -> None:
        self._file = file
        self._size = size
        self._progress = told
        self.count = 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: object) -> int:
        count: int = self._file.readinto(buffer)  # type: ignore[attr-defined]  # binary files have it
        self.count += count
        if self._progress is not None:
            self._progress(self.count, self._size)
        return count


class _DecompressedStream(io.RawIOBase):
    """A stream of decompressed bytes that limits their growth and converts all errors to `ReadError`."""

    def __init__(self, read: Callable[[int], bytes], packed: _CountingReader, packing: str, name: str) -> None:
        self._read = read
        self._packed = packed
        self._packing = packing
        self._name = name
        self._count = 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: object) -> int:
        # Fill the whole buffer, so that damage in a short file is reported before format detection can fail.
        view = memoryview(buffer)  # type: ignore[arg-type]  # any buffer
        filled = 0
        while filled < len(view):
            data = self._read_decompressed(len(view) - filled)
            if not data:
                break
            view[filled : filled + len(data)] = data
            filled += len(data)
        self._count += filled
        if self._count > HARMLESS and self._count > MOST_GROWTH * self._packed.count:
            grown = f"{MOST_GROWTH} times its size"
            raise ReadError(f"this {self._packing} file unpacks to more than {grown}: unpack it yourself, if it is a history", self._name)
        return filled

    def _read_decompressed(self, size: int) -> bytes:
        try:
            return self._read(size)
        except EOFError:
            raise ReadError(f"the {self._packing} file ends too early: it seems to be truncated", self._name) from None
        except MemoryError:
            raise ReadError(f"unpacking this {self._packing} file takes too much memory: unpack it yourself", self._name) from None
        except (OSError, zlib.error, lzma.LZMAError, zstd.ZstdError, ValueError) as error:
            raise ReadError(f"the {self._packing} file is damaged: {error}", self._name) from None


class _XzReader:
    """An xz reader with a memory limit, which `lzma.LZMAFile` does not offer."""

    def __init__(self, stream: io.BufferedReader) -> None:
        self._stream = stream
        self._decompressor = lzma.LZMADecompressor(memlimit=MOST_MEMORY)

    def read(self, size: int) -> bytes:
        """Return the next bytes, or b"" at the end."""
        while True:
            if self._decompressor.eof:
                # A file may hold several streams, separated by zero padding.
                rest = self._decompressor.unused_data.lstrip(b"\0") or self._stream.read1(BLOCK).lstrip(b"\0")
                if not rest:
                    if self._stream.peek(1):
                        continue
                    return b""
                self._decompressor = lzma.LZMADecompressor(memlimit=MOST_MEMORY)
            elif self._decompressor.needs_input:
                rest = self._stream.read1(BLOCK)
                if not rest:
                    raise EOFError
            else:
                rest = b""
            data = self._decompressor.decompress(rest, size)
            if data:
                return data
