"""Stream JSON objects from an array or a plain sequence.

`json.JSONDecoder.raw_decode` can start in the middle of a string, so memory is bounded by one block or the largest element.
"""

import codecs
import io
import json
import re
from collections.abc import Iterator
from typing import BinaryIO

from ..history import Value
from ..values.snapshots import FrozenDict
from .errors import ReadError
from .jsonl import DEEPEST, TAGGED

__all__ = ["LONGEST_LINE", "Elements", "first_elements", "value_of"]

LONGEST_LINE = 1 << 24
BLOCK = 1 << 18
BETWEEN = re.compile(r"[\s,]*")
ENDS_OF_LONGEST_ATOM = 32
TOO_LONG = "integer string conversion"


def first_elements(head: bytes, path: str) -> Iterator[dict[str, object]]:
    """Iterate over the objects in the first bytes of a file.  A cut-off last object raises `ReadError`."""
    return iter(Elements(head, io.BytesIO(), path))


class Elements:
    """An iterator over the objects in a JSON array or sequence, regardless of line breaks.

    Raises:
        ReadError: During iteration, if the file contains anything else.
    """

    def __init__(self, first: bytes, file: BinaryIO, path: str) -> None:
        self._file = file
        self._path = path
        self._decoder = codecs.getincrementaldecoder("utf-8")("strict")
        self._scan = json.JSONDecoder(parse_constant=_reject_json_constant).raw_decode
        self._lines = 1
        self._at = self._began = self._counted = 0
        self._text = ""
        self._more = True
        self._append_to_buffer(first)

    def __iter__(self) -> Iterator[dict[str, object]]:
        in_array = begun = ended = False
        while self._skip_to_next_element():
            character = self._text[self._at]
            if ended:
                raise self.error("there is something after the end of the history")
            if character == "[" and not in_array and not begun:
                in_array = True
                self._at += 1
            elif character == "]" and in_array:
                ended = True
                self._at += 1
            elif character != "{":
                raise self.error(f"an operation is a map with process, type, f and value, but this starts with {character!r}")
            else:
                begun = True
                yield self._decode_element()
        if in_array and not ended:
            raise self.error("the array has no end: the file seems to be truncated")

    @property
    def line(self) -> int:
        """The line on which the last element begins."""
        if self._began > self._counted:
            self._lines += self._text.count("\n", self._counted, self._began)
            self._counted = self._began
        return self._lines

    def error(self, what: str, at: int | None = None) -> ReadError:
        """Return a `ReadError` located at the last element, or at offset `at` of the buffer."""
        return ReadError(what, self._path, self.line + (0 if at is None else self._text.count("\n", self._began, at)))

    def _skip_to_next_element(self) -> bool:
        """Advance to the next element.  Return False at the end of the file."""
        while True:
            match = BETWEEN.match(self._text, self._at)
            self._at = self._began = match.end() if match else self._at
            if self._at < len(self._text):
                return True
            if not self._read_more_text():
                return False

    def _decode_element(self) -> dict[str, object]:
        """Decode the object at the current position."""
        while True:
            try:
                made, self._at = self._scan(self._text, self._at)
            except json.JSONDecodeError as error:
                cut = error.msg.startswith("Unterminated string") or error.pos >= len(self._text) - ENDS_OF_LONGEST_ATOM
                if not cut or len(self._text) - self._at > LONGEST_LINE or not self._read_more_text():
                    ended = cut and not self._more
                    what = "the file ends here: it seems to be truncated" if ended else f"this is not JSON: {error.msg}"
                    raise self.error(what, error.pos) from None
            except RecursionError:
                raise self.error(f"more than {DEEPEST} brackets are nested") from None
            except ValueError as error:
                raise self.error("a number has too many digits" if TOO_LONG in str(error) else str(error)) from None
            else:
                assert isinstance(made, dict)
                return made

    def _read_more_text(self) -> bool:
        """Read more text.  Return False at the end of the file."""
        if not self._more:
            return False
        # Double the buffer, so that a long element is parsed only a few times.
        data = self._file.read(max(BLOCK, len(self._text) - self._at))
        self._lines += self._text.count("\n", self._counted, self._at)
        self._text = self._text[self._at :]
        self._at = self._began = self._counted = 0
        self._append_to_buffer(data)
        return True

    def _append_to_buffer(self, data: bytes) -> None:
        self._more = bool(data)
        try:
            self._text += self._decoder.decode(data, final=not data)
        except UnicodeDecodeError as error:
            line = self._lines + self._text.count("\n") + error.object[: error.start].count(b"\n")
            raise ReadError("this is not UTF-8 text", self._path, line) from error


def _reject_json_constant(name: str) -> float:
    raise ValueError(f"{name} is not valid JSON")


def value_of(value: object, depth: int = 0) -> Value:
    """Convert decoded JSON to a history value.  Arrays become tuples, and objects become read-only dicts with sorted keys.

    Raises:
        ValueError: A tagged value is invalid, or the nesting is too deep.
    """
    if depth > DEEPEST:
        raise ValueError(f"more than {DEEPEST} brackets are nested")
    if isinstance(value, list):
        return tuple([value_of(item, depth + 1) for item in value])
    if type(value) is dict:
        if len(value) == 1:
            ((name, text),) = value.items()
            if isinstance(text, str) and name in TAGGED:
                return TAGGED[name](text)
        return FrozenDict({name: value_of(value[name], depth + 1) for name in sorted(value, key=repr)})
    return value
