"""JSON maps one after another, in an array or not, taken from a stream.

The standard library can begin in the middle of a text, so no more is in memory than the largest element.
"""

from __future__ import annotations

import codecs
import io
import json
import re
from collections.abc import Iterator
from typing import BinaryIO

from ..history import Value
from .errors import ReadError
from .jsonl import DEEPEST, TAGGED

__all__ = ["LONGEST_LINE", "Elements", "first_elements", "value_of"]

LONGEST_LINE = 1 << 24
BLOCK = 1 << 18
BETWEEN = re.compile(r"[\s,]*")
ENDS_OF_LONGEST_ATOM = 32
TOO_LONG = "integer string conversion"


def first_elements(head: bytes, path: str) -> Iterator[dict[str, object]]:
    """The maps in the beginning of a file that could be read."""
    return iter(Elements(head, io.BytesIO(), path))


class Elements:
    """The maps in a file, which is an array of them, or has one after another wherever lines end.

    Raises:
        ReadError: when the next is taken: there is something else.
    """

    def __init__(self, first: bytes, file: BinaryIO, path: str) -> None:
        self._file = file
        self._path = path
        self._decoder = codecs.getincrementaldecoder("utf-8")("strict")
        self._scan = json.JSONDecoder(parse_constant=_constant).raw_decode
        self._lines = 1
        self._at = self._began = self._counted = 0
        self._text = ""
        self._more = True
        self._append(first)

    def __iter__(self) -> Iterator[dict[str, object]]:
        in_array = begun = ended = False
        while self._skip():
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
                raise self.error(f"an operation is a map with process, type, f and value, and here is {character!r}")
            else:
                begun = True
                yield self._element()
        if in_array and not ended:
            raise self.error("the array has no end: the file seems to be truncated")

    @property
    def line(self) -> int:
        """Where the element that was taken last begins."""
        if self._began > self._counted:
            self._lines += self._text.count("\n", self._counted, self._began)
            self._counted = self._began
        return self._lines

    def error(self, what: str, at: int | None = None) -> ReadError:
        """The error for something wrong with the element that was taken last, or just there."""
        return ReadError(what, self._path, self.line + (0 if at is None else self._text.count("\n", self._began, at)))

    def _skip(self) -> bool:
        """Go to the next element; False if there is none."""
        while True:
            match = BETWEEN.match(self._text, self._at)
            self._at = self._began = match.end() if match else self._at
            if self._at < len(self._text):
                return True
            if not self._read():
                return False

    def _element(self) -> dict[str, object]:
        """Take the map that begins here."""
        while True:
            try:
                made, self._at = self._scan(self._text, self._at)
            except json.JSONDecodeError as error:
                cut = error.msg.startswith("Unterminated string") or error.pos >= len(self._text) - ENDS_OF_LONGEST_ATOM
                if not cut or len(self._text) - self._at > LONGEST_LINE or not self._read():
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

    def _read(self) -> bool:
        """Have more text; False at the end of the file."""
        if not self._more:
            return False
        # As much again as there is left, so that a long element is not tried too often.
        data = self._file.read(max(BLOCK, len(self._text) - self._at))
        self._lines += self._text.count("\n", self._counted, self._at)
        self._text = self._text[self._at :]
        self._at = self._began = self._counted = 0
        self._append(data)
        return True

    def _append(self, data: bytes) -> None:
        self._more = bool(data)
        try:
            self._text += self._decoder.decode(data, final=not data)
        except UnicodeDecodeError as error:
            line = self._lines + self._text.count("\n") + error.object[: error.start].count(b"\n")
            raise ReadError("this is not UTF-8 text", self._path, line) from error


def _constant(name: str) -> float:
    raise ValueError(f"{name} is no value of JSON")


def value_of(value: object, depth: int = 0) -> Value:
    """What a history has for a value of JSON.

    Raises:
        ValueError: it is none, or nested too deeply.
    """
    if depth > DEEPEST:
        raise ValueError(f"more than {DEEPEST} brackets are nested")
    if isinstance(value, list):
        return tuple([value_of(item, depth + 1) for item in value])
    if isinstance(value, dict):
        if len(value) == 1:
            ((name, text),) = value.items()
            if isinstance(text, str) and name in TAGGED:
                return TAGGED[name](text)
        return tuple(sorted(((name, value_of(item, depth + 1)) for name, item in value.items()), key=repr))
    return value
