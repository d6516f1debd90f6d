"""A fast path for EDN files that have one operation per line.

Such files use very few key orders.  Each order (a *shape*) is learned from one line and compiled into a regular expression that extracts
all fields at once.  The expression accepts only plain lines: printable ASCII, atoms, and vectors up to three deep.  It yields the same
values as `EdnReader`, which handles all other lines and reports all syntax errors.  Unused fields are not parsed.  Quantifiers are
possessive, so matching takes linear time on any input.

A recorder also repeats its whitespace exactly.  `Shapes.parse_block` uses this to split a whole block in one call, at about one
microsecond per line instead of ten.
"""

import re
from collections.abc import Collection, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import NamedTuple

from ..history import Value
from .columns import FAIL, INFO, INVOKE, OK, OTHER
from .edn import TOKEN, atom
from .events import is_usual
from .field_names import UnknownEdnFields
from .rows import NO_ROWS, Rows, names, numbers, values

__all__ = ["UNKNOWN", "Line", "Shapes", "plain_value"]

# For use in character classes: the characters that are neither whitespace nor EDN syntax.
_PLAIN = rb"!$-'*+\-./0-9:<=>?A-Z_a-z|"
_BLANK = rb" \t,"
_ATOM = rb"[" + _PLAIN + rb"]++"
_STRING = rb'"[ !#-\[\]-~]*+"'
_FLAT = rb"(?:[" + _PLAIN + _BLANK + rb"]++|" + _STRING + rb")"
_VECTOR = rb"\[(?>" + _FLAT + rb"*)\]"
for _ in range(2):
    _VECTOR = rb"\[(?>(?:" + _FLAT + rb"|" + _VECTOR + rb")*)\]"
_VALUE = rb"(?:" + _ATOM + rb"|" + _STRING + rb"|" + _VECTOR + rb")"
_FIELD = rb":([a-zA-Z][\w./\-]*+)[\s,]++(" + _VALUE + rb")"
_OPEN, _CLOSE = rb"[\s,]*+(?:#jepsen\.history\.Op)?\{[\s,]*+", rb"[\s,]*+\}[\s,]*+"

VALUE = re.compile(_VALUE, re.ASCII)
FIELD = re.compile(_FIELD, re.ASCII)
MAP = re.compile(_OPEN + rb"(?>(?:" + _FIELD + rb"(?:[\s,]++(?=:)|(?=[\s,]*+\})))*)" + _CLOSE, re.ASCII)

KEYS: dict[bytes, bytes] = {
    b"process": rb"(0|[1-9]\d{0,17}+)",
    b"type": rb":(invoke|ok|fail|info)",
    b"f": rb":(" + _ATOM + rb")",
    b"value": rb"(" + _VALUE + rb")",
    b"key": rb"(" + _VALUE + rb")",
    b"error": rb"(" + _VALUE + rb")",
    b"time": rb"(0|[1-9]\d{0,17}+)",
    b"index": rb"(0|[1-9]\d{0,17}+)",
}
"""The fields that are extracted, each with the pattern of a plain value."""

KINDS = {b"invoke": INVOKE, b"ok": OK, b"fail": FAIL, b"info": INFO, None: OTHER}
OURS = b"killpoint/"
MOST_SHAPES = 16
MOST_AT_ONCE = 4
"""The most shapes in the expression that splits a whole block."""

CACHED, LONGEST_CACHED = 1 << 14, 64
UNKNOWN = sentinel("UNKNOWN")
OPENS, CLOSES = "[", "]"


Line = tuple[str, str, str, Value, Value, Value, int | None, int | None]
"""The fields of one operation, in the order of `KEYS`."""


class Shape(NamedTuple):
    """The compiled patterns for one order of keys.

    Attributes:
        line: Matches one line, with any whitespace.
        block: The pattern with the exact whitespace of the first line seen, or None if that whitespace was irregular.
        order: The group number of each of `KEYS`.  An absent key maps to a final empty group.
        fields: How many of `KEYS` are present.
    """

    line: re.Pattern[bytes]
    block: bytes | None
    order: tuple[int, ...]
    fields: int


class Shapes:
    """The key orders (shapes) of the EDN lines seen so far, most recently used first.  `ignored` names the fields to skip."""

    def __init__(self, ignored: Collection[str] = ()) -> None:
        self._unknown_fields = UnknownEdnFields(ignored)
        self._shapes: list[Shape] = []
        self._values: dict[bytes, Value] = {b"": None}
        self._names: dict[bytes, str] = {}
        self._at_once: list[Shape] = []
        self._block: re.Pattern[bytes] | None = None

    def parse_line(self, line: bytes) -> Line | None:
        """Parse a line that holds exactly one operation.  Return None if it needs the full parser.

        Raises:
            ValueError: A value is not valid EDN.
        """
        taken = self._match_shape(line)
        if taken is None:
            return None
        match, order = taken
        process, kind, function, value, key, error, time, index = match.group(*order)
        values, names = self._values, self._names
        one = values.get(value, UNKNOWN)
        return (
            names.get(process) or self._parse_name(process),
            names.get(kind) or self._parse_name(kind),
            names.get(function) or self._parse_name(function),
            self._parse_value(value) if one is UNKNOWN else one,
            self._parse_value(key) if key else None,
            self._parse_value(error) if error else None,
            int(time) if time else None,
            int(index) if index else None,
        )

    def _match_shape(self, line: bytes) -> tuple[re.Match[bytes], tuple[int, ...]] | None:
        """Match the line against a known or new shape.  Return the match and the shape's group order."""
        for place, shape in enumerate(self._shapes):
            match = shape.line.fullmatch(line)
            if match is not None:
                if place > 0:
                    self._shapes.insert(0, self._shapes.pop(place))
                return match, shape.order
        return self._compile_shape(line)

    def _compile_shape(self, line: bytes) -> tuple[re.Match[bytes], tuple[int, ...]] | None:
        """Compile a new shape from a plain line, and return its match like `_match_shape`."""
        if len(self._shapes) >= MOST_SHAPES or MAP.fullmatch(line) is None:
            return None
        keys = [key for key, _value in FIELD.findall(line[line.index(b"{") :])]
        if len({*keys}) < len(keys) or any(key.startswith(OURS) for key in keys) or not {b"process", b"type", b"f"} <= {*keys}:
            return None
        if b"exception" in keys:
            return None  # the full parser merges it with the error
        if not self._is_usual([key.decode() for key in keys]):
            return None
        fields = [rb":" + re.escape(key) + rb"[\s,]++" + KEYS.get(key, _VALUE) for key in keys]
        pattern = re.compile(_OPEN + rb"[\s,]++".join(fields) + rb"()" + _CLOSE, re.ASCII)
        known = [key for key in keys if key in KEYS]
        order = tuple(known.index(key) + 1 if key in known else len(known) + 1 for key in KEYS)
        match = pattern.fullmatch(line)
        if match is None:
            return None
        shape = Shape(pattern, _build_exact_pattern(line, keys), order, len(known))
        self._shapes.insert(0, shape)
        if shape.block is not None and len(self._at_once) < MOST_AT_ONCE:
            self._at_once.append(shape)
            either = b"|".join(one.block for one in self._at_once if one.block is not None)
            self._block = re.compile(rb"^(?:(?:" + either + rb")[ \t\r]*+|.*+)\n", re.ASCII | re.MULTILINE)
        return match, order

    def _is_usual(self, keys: Sequence[str]) -> bool:
        """Return True if the fields that are not extracted can safely be skipped."""
        try:
            return is_usual((*keys,)) and all(map(self._unknown_fields.is_harmless, keys))
        except ValueError:
            return False

    def parse_block(self, block: bytes) -> Rows | None:
        """Split a block of newline-terminated lines into columns.  A line that matches no shape gets the kind `OTHER`.

        Return None if no shape is known yet.  Return `NO_ROWS` if a value is invalid, so that `parse_line` reports it at the right line.
        """
        if self._block is None:
            return None
        fields = self._block.split(block)
        width = self._block.groups + 1
        columns: list[list[bytes | None] | None] = [None] * len(KEYS)
        before = 0
        for shape in self._at_once:
            for field, group in enumerate(shape.order):
                if group <= shape.fields:
                    column, others = fields[before + group :: width], columns[field]
                    columns[field] = column if others is None else [one or other for one, other in zip(others, column, strict=True)]
            before += shape.fields
        process, kind, function, value, key, error, time, index = columns
        assert process is not None
        assert kind is not None
        assert function is not None
        try:
            return Rows(
                names(process),
                bytes(map(KINDS.__getitem__, kind)),
                names(function),
                [None] * len(kind) if value is None else values(value, self._parse_value),
                None if key is None else values(key, self._parse_value),
                None if error is None else values(error, self._parse_value),
                None if time is None else numbers(time),
                None if index is None else numbers(index),
            )
        except ValueError:
            return NO_ROWS

    def _parse_name(self, text: bytes) -> str:
        name = text.decode()
        if len(self._names) < CACHED and len(text) < LONGEST_CACHED:
            self._names[text] = name
        return name

    def _parse_value(self, text: bytes) -> Value:
        value = self._values.get(text, UNKNOWN)
        if value is not UNKNOWN:
            return value
        value = plain_value(text)
        if len(self._values) < CACHED and len(text) < LONGEST_CACHED:
            self._values[text] = value
        return value


def _build_exact_pattern(line: bytes, keys: Sequence[bytes]) -> bytes | None:
    """Return a pattern with exactly this line's keys and whitespace, or None if its whitespace is irregular."""
    fields = [*FIELD.finditer(line, line.index(b"{"))]
    within = {line[field.end(1) : field.start(2)] for field in fields}
    between = {line[one.end() : other.start()] for one, other in pairwise(fields)}
    if len(within) > 1 or len(between) > 1:
        return None
    blank, comma = re.escape(within.pop()), re.escape(between.pop())
    expected = (b":" + re.escape(key) + blank + KEYS.get(key, _VALUE) for key in keys)
    return re.escape(line[: fields[0].start()]) + comma.join(expected) + re.escape(line[fields[-1].end() :].rstrip())


def plain_value(text: bytes) -> Value:
    """Parse a single plain EDN value.  Return `UNKNOWN` if it needs the full parser.

    Raises:
        ValueError: The text is not valid EDN.
    """
    if text.isdigit() and len(text) < 19 and (text[0] != 48 or len(text) == 1):
        return int(text)
    return UNKNOWN if VALUE.fullmatch(text) is None else _parse_plain_value(text.decode())


def _parse_plain_value(text: str) -> Value:
    """Parse text that contains only atoms and vectors."""
    stack: list[list[Value]] = [[]]
    for token in TOKEN.findall(text):
        if token == OPENS:
            stack.append([])
        elif token == CLOSES:
            done = tuple(stack.pop())
            stack[-1].append(done)
        else:
            stack[-1].append(_parse_atom(token))
    return stack[0][0]


@lru_cache(CACHED)
def _parse_atom(token: str) -> Value:
    return NAMED[token] if token in NAMED else atom(token)


NAMED: dict[str, Value] = {"nil": None, "true": True, "false": False}
