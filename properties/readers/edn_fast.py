"""A fast way to read EDN in which every operation has a line of its own, as recorders write it.

The keys of such lines come in very few orders.  So the order is learnt from a line, and made into one regular expression that takes
all its fields apart at once.  What an expression takes is what the full reader would (`EdnReader`), to the value; it takes only what is
plain (printable ASCII, atoms, vectors up to three deep) and leaves everything else, whatever is wrong included, to the full reader.
Fields that nobody asks for are not looked into.  Its quantifiers are possessive, so a line costs time in proportion to its length,
whatever stands in it.

The same recorder also puts the same blanks between the same keys.  With these as they were in the first such line, another expression
takes all lines of a block apart in one call (`rows`): about a microsecond per line, where tokens one by one take ten.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import NamedTuple

from ..history import Value
from .columns import FAIL, INFO, INVOKE, OK, OTHER
from .edn import TOKEN, atom
from .events import is_usual
from .field_names import Bystanders
from .rows import NO_ROWS, Rows, names, numbers, values

__all__ = ["UNKNOWN", "Line", "Shapes", "plain_value"]

# Inside of character classes: what is neither white space nor has a meaning of its own.
_PLAIN = rb"!$-'*+\-./0-9:<=>?A-Z_a-z|"
_BLANK = rb" \t,"
_ATOM = rb"[" + _PLAIN + rb"]++"
_STRING = rb'"[ !#-\[\]-~]*+"'
_FLAT = rb"(?:[" + _PLAIN + _BLANK + rb"]++|" + _STRING + rb")"
# Atomic groups, where `*+` would do: before 3.11.5, Python loses its place in a possessive group that fails half-way.
_VECTOR = rb"\[(?>" + _FLAT + rb"*)\]"
for _ in range(2):
    _VECTOR = rb"\[(?>(?:" + _FLAT + rb"|" + _VECTOR + rb")*)\]"
_VALUE = rb"(?:" + _ATOM + rb"|" + _STRING + rb"|" + _VECTOR + rb")"
_FIELD = rb":([a-zA-Z][\w./\-]*+)[\s,]++(" + _VALUE + rb")"
_OPEN, _CLOSE = rb"[\s,]*+(?:#jepsen\.history\.Op)?\{[\s,]*+", rb"[\s,]*+\}[\s,]*+"

VALUE = re.compile(_VALUE, re.ASCII)
FIELD = re.compile(_FIELD, re.ASCII)
BLANKS = re.compile(rb"[" + _BLANK + rb"]+")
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
"""The fields of an operation that are looked at, and what they look like where they are as usual."""

KINDS = {b"invoke": INVOKE, b"ok": OK, b"fail": FAIL, b"info": INFO, None: OTHER}
OURS = b"killpoint/"
MOST_SHAPES = 16
MOST_AT_ONCE = 4
"""Shapes that are looked for in a block."""

CACHED, LONGEST_CACHED = 1 << 14, 64
UNKNOWN = object()
OPENS, CLOSES = "[", "]"


Line = tuple[str, str, str, Value, Value, Value, int | None, int | None]
"""The fields of an operation in the order of `KEYS`."""


class Shape(NamedTuple):
    """What lines with their keys in one order look like: alone, with any blanks; in a block, with those of the first, if they are alike.

    `order` has the group of each of `KEYS`, of which there are `fields`, or that of a last, empty one.
    """

    line: re.Pattern[bytes]
    block: bytes | None
    order: tuple[int, ...]
    fields: int


class Shapes:
    """The orders of keys that were met so far, the latest first.  Fields that are `ignored` mean nothing."""

    def __init__(self, ignored: Collection[str] = ()) -> None:
        self._bystanders = Bystanders(ignored)
        self._shapes: list[Shape] = []
        self._values: dict[bytes, Value] = {b"": None}
        self._names: dict[bytes, str] = {}
        self._at_once: list[Shape] = []
        self._block: re.Pattern[bytes] | None = None

    def take(self, line: bytes) -> Line | None:
        """The operation that is all of a line; None if the full reader has to look.

        Raises:
            ValueError: a value is no EDN; says what is wrong.
        """
        taken = self._match(line)
        if taken is None:
            return None
        match, order = taken
        process, kind, function, value, key, error, time, index = match.group(*order)
        values, names = self._values, self._names
        one = values.get(value, UNKNOWN)
        return (
            names.get(process) or self._name(process),
            names.get(kind) or self._name(kind),
            names.get(function) or self._name(function),
            self._value(value) if one is UNKNOWN else one,
            self._value(key) if key else None,
            self._value(error) if error else None,
            int(time) if time else None,
            int(index) if index else None,
        )

    def _match(self, line: bytes) -> tuple[re.Match[bytes], tuple[int, ...]] | None:
        """The match with a shape, known or new, and which groups are which fields."""
        for place, shape in enumerate(self._shapes):
            match = shape.line.fullmatch(line)
            if match is not None:
                if place > 0:
                    self._shapes.insert(0, self._shapes.pop(place))
                return match, shape.order
        return self._learn(line)

    def _learn(self, line: bytes) -> tuple[re.Match[bytes], tuple[int, ...]] | None:
        """Make a shape of a line, if it is plain."""
        if len(self._shapes) >= MOST_SHAPES or MAP.fullmatch(line) is None:
            return None
        keys = [key for key, _value in FIELD.findall(line[line.index(b"{") :])]
        if len({*keys}) < len(keys) or any(key.startswith(OURS) for key in keys) or not {b"process", b"type", b"f"} <= {*keys}:
            return None
        if b"exception" in keys:
            return None  # which says more than the error beside it
        if not self._is_usual([key.decode() for key in keys]):
            return None
        fields = [rb":" + re.escape(key) + rb"[\s,]++" + KEYS.get(key, _VALUE) for key in keys]
        pattern = re.compile(_OPEN + rb"[\s,]++".join(fields) + rb"()" + _CLOSE, re.ASCII)
        known = [key for key in keys if key in KEYS]
        order = tuple(known.index(key) + 1 if key in known else len(known) + 1 for key in KEYS)
        match = pattern.fullmatch(line)
        if match is None:
            return None
        shape = Shape(pattern, _exactly(line, keys), order, len(known))
        self._shapes.insert(0, shape)
        if shape.block is not None and len(self._at_once) < MOST_AT_ONCE:
            self._at_once.append(shape)
            either = b"|".join(one.block for one in self._at_once if one.block is not None)
            self._block = re.compile(rb"^(?:(?:" + either + rb")[ \t\r]*+|.*+)\n", re.ASCII | re.MULTILINE)
        return match, order

    def _is_usual(self, keys: Sequence[str]) -> bool:
        """True if nobody has to look at the fields that are not asked for."""
        try:
            return is_usual((*keys,)) and all(map(self._bystanders.is_harmless, keys))
        except ValueError:
            return False

    def rows(self, block: bytes) -> Rows | None:
        """The operations in the lines of a block, each of which has an end; `OTHER` where one has to be looked at by itself.

        None if no shape is known, and no rows if a value is no EDN, so that `take` says so when it gets there.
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
                [None] * len(kind) if value is None else values(value, self._value),
                None if key is None else values(key, self._value),
                None if error is None else values(error, self._value),
                None if time is None else numbers(time),
                None if index is None else numbers(index),
            )
        except ValueError:
            return NO_ROWS

    def _name(self, text: bytes) -> str:
        name = text.decode()
        if len(self._names) < CACHED and len(text) < LONGEST_CACHED:
            self._names[text] = name
        return name

    def _value(self, text: bytes) -> Value:
        value = self._values.get(text, UNKNOWN)
        if value is not UNKNOWN:
            return value
        value = plain_value(text)
        if len(self._values) < CACHED and len(text) < LONGEST_CACHED:
            self._values[text] = value
        return value


def _exactly(line: bytes, keys: Sequence[bytes]) -> bytes | None:
    """The expression for lines that have their keys, and all blanks, just as this one; None if its blanks differ."""
    fields = [*FIELD.finditer(line, line.index(b"{"))]
    within = {line[field.end(1) : field.start(2)] for field in fields}
    between = {line[one.end() : other.start()] for one, other in pairwise(fields)}
    if len(within) > 1 or len(between) > 1:
        return None
    blank, comma = re.escape(within.pop()), re.escape(between.pop())
    expected = (b":" + re.escape(key) + blank + KEYS.get(key, _VALUE) for key in keys)
    return re.escape(line[: fields[0].start()]) + comma.join(expected) + re.escape(line[fields[-1].end() :].rstrip())


def plain_value(text: bytes) -> Value:
    """The value that is all of a text, or `UNKNOWN` if the full reader has to look.

    Raises:
        ValueError: it is no EDN; says what is wrong.
    """
    if text.isdigit() and len(text) < 19 and (text[0] != 48 or len(text) == 1):
        return int(text)
    return UNKNOWN if VALUE.fullmatch(text) is None else _plain_value(text.decode())


def _plain_value(text: str) -> Value:
    """The value in a text that holds nothing but atoms and vectors."""
    stack: list[list[Value]] = [[]]
    for token in TOKEN.findall(text):
        if token == OPENS:
            stack.append([])
        elif token == CLOSES:
            done = tuple(stack.pop())
            stack[-1].append(done)
        else:
            stack[-1].append(_atom(token))
    return stack[0][0]


@lru_cache(CACHED)
def _atom(token: str) -> Value:
    return NAMED[token] if token in NAMED else atom(token)


NAMED: dict[str, Value] = {"nil": None, "true": True, "false": False}
