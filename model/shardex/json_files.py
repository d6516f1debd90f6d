"""Read JSON values from a file one at a time: JSON Lines, values over several lines, or the elements of one array."""

import gzip
import io
import json
import re
import zlib
from collections.abc import Callable, Iterator
from compression import zstd
from pathlib import Path
from typing import Any

import msgspec

from .errors import InputError
from .expansion import ExpansionLimit

__all__ = ["read_values"]

_AHEAD = 2**16
"""The minimum number of characters to read ahead."""

_LONGEST_TOKEN = 32
"""An error this close to the end of the text read so far may come from a token that was cut."""

_ARRAY_OF_POSTINGS = re.compile(r"\s*\[\s*[\[{]")
_SPACE = re.compile(r"\s*")
_ZSTD_FRAME = re.compile(rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18")  # pzstd starts with a skippable frame


def read_values(path: Path, progress: Callable[[int, int], None] | None) -> Iterator[tuple[str, Any]]:
    """Yield each value of a file with its place, such as `line 3`.  `progress` gets the bytes read and the size of the file.

    Raises:
        InputError: the file is not text, or not JSON.
        OSError: it cannot be read.
    """
    total = path.stat().st_size
    with path.open("rb") as file:
        try:
            stream = _open_text(path, file)
            for count, item in enumerate(_read_stream(path, stream), 1):
                yield item
                if progress and count % 256 == 0 and total:
                    progress(min(file.tell(), total), total)
        except EOFError:
            raise InputError(f"{path} is truncated: copy or compress it again") from None
        except (zlib.error, gzip.BadGzipFile, zstd.ZstdError) as error:
            if "too much memory" in str(error):  # the library has no error codes
                raise InputError(f"{path} must be decompressed first: its window exceeds 128 MiB; use zstd -d --long=31") from None
            raise InputError(f"{path} is damaged: {error}; copy or compress it again") from None
        except UnicodeError as error:
            raise InputError(f"{path} cannot be read as text: {error}; save it as UTF-8") from None


def _open_text(path: Path, file: io.BufferedReader) -> io.TextIOBase:
    """Return a file as text: decompressed, and decoded as `json.loads` decodes bytes."""
    stream: Any = file
    magic = file.peek(4)[:4]
    if magic.startswith(b"\x1f\x8b"):
        stream = io.BufferedReader(ExpansionLimit(path, file, gzip.GzipFile(fileobj=file)))
    elif _ZSTD_FRAME.match(magic):
        stream = io.BufferedReader(ExpansionLimit(path, file, zstd.ZstdFile(file)))
    magic = stream.peek(4)[:4]
    if magic.startswith((b"\x93NUM", b"PK\x03\x04", b"BZh", b"\xfd7zX")):
        raise InputError(f"{path} must be decompressed first; a numpy file also needs the suffix .npy or .npz")
    if magic.startswith((b"\x89HDF", b"PAR1", b"ARRO")):
        raise InputError(f"{path} is a binary file: save its vectors as .npy or JSON Lines")
    return io.TextIOWrapper(stream, json.detect_encoding(magic))


def _read_stream(path: Path, stream: io.TextIOBase) -> Iterator[tuple[str, Any]]:
    number, line = 1, stream.readline(_AHEAD)  # an array of all postings may be a single line
    while line and not line.strip():
        number, line = number + line.endswith("\n"), stream.readline(_AHEAD)
    is_array = _ARRAY_OF_POSTINGS.match(line)
    if not is_array and not line.endswith("\n"):
        line += stream.readline()
    if is_array or _is_unfinished(line):
        for count, value in enumerate(_JsonScanner(path, stream, line, number).read_values(), 1):
            yield f"value {count}", value
        return
    while line:
        if line.strip():
            yield f"line {number}", _parse_line(path, number, line.strip())
        number, line = number + 1, stream.readline()


def _is_unfinished(line: str) -> bool:
    """Return whether a line starts a value that continues on later lines."""
    try:
        json.loads(line)
    except ValueError, RecursionError:
        return line.lstrip().startswith(("[", "{")) and not line.rstrip().endswith("}")
    return False


def _parse_line(path: Path, number: int, text: str) -> Any:
    try:
        try:
            return msgspec.json.decode(text)
        except msgspec.DecodeError, UnicodeEncodeError:
            return json.loads(text)  # it accepts NaN, so that the error can name the number
    except (ValueError, RecursionError) as error:
        raise _build_error(path, number, error) from None


def _build_error(path: Path, line: int, error: Exception) -> InputError:
    if isinstance(error, RecursionError):
        return InputError(f"{path}, line {line}: this is nested too deeply; a posting is an object with a flat list of numbers")
    return InputError(f"{path}, line {line}: this is not valid JSON: {error.msg if isinstance(error, json.JSONDecodeError) else error}")


class _JsonScanner:
    """Reads values that span lines.  `text` was read from the stream already, and starts at line `line`."""

    def __init__(self, path: Path, stream: io.TextIOBase, text: str, line: int) -> None:
        self._path, self._stream = path, stream
        self._text, self._line, self._at = text, line, 0
        self._ended = False
        self._decoder = json.JSONDecoder()

    def read_values(self) -> Iterator[Any]:
        """Yield the values.  For an array of objects or lists, yield its elements."""
        while self._peek():
            if not _ARRAY_OF_POSTINGS.match(self._text, self._at):
                yield self._read_value()
                continue
            separator = ","
            while separator == ",":
                self._at += 1
                yield self._read_value()
                separator = self._peek()
            if separator != "]":
                raise self._build_syntax_error(self._at, ValueError("Expecting ',' or ']'"))
            self._at += 1

    def _peek(self) -> str:
        """Skip white space and return the next character, or an empty string at the end."""
        while True:
            self._at = _SPACE.match(self._text, self._at).end()  # type: ignore[union-attr]  # it matches everywhere
            if self._ended or len(self._text) - self._at >= _AHEAD:
                return self._text[self._at : self._at + 1]
            self._read_more()

    def _read_more(self) -> None:
        more = self._stream.read(max(len(self._text) - self._at, 4 * _AHEAD))
        self._line += self._text.count("\n", 0, self._at)
        self._text, self._at, self._ended = self._text[self._at :] + more, 0, not more

    def _read_value(self) -> Any:
        self._peek()
        while True:
            try:
                value, self._at = self._decoder.raw_decode(self._text, self._at)
            except json.JSONDecodeError as error:
                cut = error.pos >= len(self._text) - _LONGEST_TOKEN or error.msg.startswith("Unterminated string")
                if self._ended or not cut:
                    raise self._build_syntax_error(error.pos, error) from None
            except (ValueError, RecursionError) as error:
                raise self._build_syntax_error(self._at, error) from None
            else:
                return value
            self._read_more()

    def _build_syntax_error(self, position: int, error: Exception) -> InputError:
        return _build_error(self._path, self._line + self._text.count("\n", 0, position), error)
