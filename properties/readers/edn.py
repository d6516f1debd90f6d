"""A streaming parser for the subset of EDN (https://github.com/edn-format/edn) that histories use.

A file is a sequence of forms, or one vector or list of them.  Either way the parser yields one element at a time, in constant memory.
Values are converted as follows:

=========================  =====================================
nil, true, false           None, True, False
integers, floats           int, float
ratios, decimals (`1.1M`)  int or float if exact, else Fraction
strings, characters        str
patterns (`#"a+"`)         str, as it is written
`#uuid`, `#inst`           str, in the one form that Clojure prints
keywords, symbols          str, without the colon
vectors, lists             tuple
sets                       tuple: sorted integers, then the rest sorted by `repr`
maps                       dict with keys in the order of a set, read-only below the top level
other tagged values        the value without its tag, or bytes for `#killpoint/bytes "00ff"`
metadata (`^{...}`)        discarded
=========================  =====================================

One regular expression tokenizes a whole block, at about a microsecond per token.  Line numbers are computed only for errors.  Nesting
depth, token length and number size are limited.  Ambiguous input is rejected: duplicate map keys and numbers with a leading zero.  The
tests compare this parser with `edn_format`.
"""

import codecs
import io
import re
from collections.abc import Iterable, Iterator
from fractions import Fraction
from itertools import islice
from typing import Protocol

from ..history import Value
from ..values.snapshots import FrozenDict
from .edn_tags import apply_tag
from .errors import ReadError

__all__ = ["BYTES", "EdnReader", "Form", "Text", "as_value", "parse_values"]

type Form = "Value | dict[Value, Value]"
"""A top-level element: a dict for a map, otherwise a value."""

type Block = tuple[str, int]
"""A block of text and the number of its first line."""

type Open = tuple[str, list[Value], Block, int]
"""An open bracket, its items so far, and the block and token index at which it was opened."""

BLOCK = 1 << 18
LONGEST_TOKEN = 1 << 22
DEEPEST = 64
MOST_DIGITS = 1000
CACHED_ATOMS, LONGEST_CACHED = 4096, 64

_STRING = r'"[^"\\]*+(?>(?:\\.[^"\\]*+)*)'
# An unterminated string extends to the end of the block.  A character literal starts with a backslash and any character.
TOKEN = re.compile(
    rf';[^\r\n]*|#?{_STRING}(?:"|\\?\Z)|#[_{{]|[\[\](){{}}]|\\.[^\s,;"()\[\]{{}}]*|\\\Z|[^\s,;"()\[\]{{}}]+',
    re.DOTALL,
)
WHOLE_STRING = re.compile(rf'#?{_STRING}"', re.DOTALL)
INTEGER = re.compile(r"[+-]?(?:0|[1-9]\d*)N?", re.ASCII)
HEXADECIMAL = re.compile(r"[+-]?0[xX][0-9a-fA-F]+", re.ASCII)
FLOAT = re.compile(r"[+-]?(?:0|[1-9]\d*)(\.\d*)?([eE][+-]?\d{1,9})?(M?)", re.ASCII)
RATIO = re.compile(r"([+-]?(?:0|[1-9]\d*))/([1-9]\d*)", re.ASCII)
SYMBOL = re.compile(r"[^\d\x00-\x20\\#\x7f'@~`^][^\x00-\x20\\\x7f]*")
ESCAPE = re.compile(r"\\(u[0-9a-fA-F]{4}|.)", re.DOTALL)
ESCAPES = {"n": "\n", "t": "\t", "r": "\r", "\\": "\\", '"': '"', "b": "\b", "f": "\f"}
CHARACTERS = {"newline": "\n", "return": "\r", "space": " ", "tab": "\t", "formfeed": "\f", "backspace": "\b"}
NUMBERS: dict[str, Value] = {"##Inf": float("inf"), "##-Inf": float("-inf"), "##NaN": float("nan")}
SPECIAL: dict[str, Value] = {"nil": None, "true": True, "false": False, **NUMBERS}
CLOSERS = {"[": "]", "(": ")", "{": "}", "#{": "}"}
BRACKETS = frozenset({"[", "]", "(", ")", "{", "}", "#{", "#_"})

CONTROL = re.compile(r"[\x00-\x20\x7f]")
HEXADECIMAL_DIGITS = frozenset("0123456789abcdefABCDEF")
MISSING = sentinel("MISSING")
DISCARD, METADATA, BYTES = "#_", "^", "#killpoint/bytes"
PATTERN = '#"'
STRINGS = ('"', PATTERN)
LARGEST_EXPONENT = 400


class Text(Protocol):
    """A source of UTF-8 bytes."""

    def read(self, size: int, /) -> bytes:
        """Return about `size` bytes, or b"" at the end."""


class EdnReader:
    """An iterator over the elements of an EDN file.

    With `spread`, it yields the items of a top-level vector instead of the vector itself.

    Raises:
        ReadError: During iteration, if the text is not valid EDN or UTF-8, or is truncated.
    """

    def __init__(self, file: Text, path: str, *, spread: bool = True) -> None:
        self._began = False
        self._spread = spread
        self._file = file
        self._path = path
        self._decoder = codecs.getincrementaldecoder("utf-8")("strict")
        self._lines_before = 1
        self._block = ""
        self._carried = ""
        self._tokens: list[str] = []
        self._at = 0
        self._atoms: dict[str, Value] = dict(SPECIAL)
        self._idle = True

    @property
    def line(self) -> int:
        """The line of the last token read.  Computing it scans the current block."""
        return _find_token_line((self._block, self._lines_before), self._at)

    @property
    def is_between_elements(self) -> bool:
        """True if the reader is between elements and has buffered nothing, so that the fast path may consume the next lines."""
        return self._idle

    def advance_line_count(self, lines: int) -> None:
        """Advance the line count past `lines` lines that the fast path consumed."""
        self._began = True
        self._lines_before += self._block.count("\n") + lines
        self._block, self._tokens, self._at = "", [], 0

    def error(self, what: str) -> ReadError:
        """Return a `ReadError` located at the last token read."""
        return ReadError(what, self._path, self.line)

    def __iter__(self) -> Iterator[Form]:
        stack: list[Open] = []
        prefixes: list[tuple[int, str]] = []
        base, ended = 0, False
        atoms = self._atoms
        while self._tokenize_next_block():
            final, block = len(self._tokens) - 1, (self._block, self._lines_before)
            for at, token in enumerate(self._tokens):
                value = atoms.get(token, MISSING)
                if value is MISSING:
                    if token[0] == ";" and "\0" not in token:
                        continue
                    self._at = at
                    if ended and token not in (DISCARD, METADATA):
                        raise self.error(f"there is something after the end of the history: {_quote_excerpt(token)}")
                    if token in CLOSERS:
                        if self._spread and not self._began and not prefixes and token in ("[", "("):
                            base = 1
                        # A discarded form does not count, so a vector after it is still the first form.
                        self._began = self._began or not prefixes
                        stack.append((token, [], block, at))
                        if len(stack) > DEEPEST:
                            raise self.error(f"more than {DEEPEST} brackets are nested")
                        continue
                    if token in BRACKETS and token != DISCARD:
                        value = self._close_collection(token, stack, prefixes)
                        if base == 1 and not stack:
                            ended = True
                            continue
                    elif token[0] == "#" and token[:2] not in ("##", PATTERN):
                        prefixes.append((len(stack), DISCARD if token == DISCARD else self._check_tag(token)))
                        continue
                    elif token == METADATA:
                        prefixes.append((len(stack), DISCARD))
                        continue
                    elif token[0] == METADATA:
                        self._parse_atom(token[1:])
                        continue
                    else:
                        value = self._parse_atom(token)
                elif ended:
                    self._at = at
                    raise self.error(f"there is something after the end of the history: {_quote_excerpt(token)}")
                while prefixes and prefixes[-1][0] == len(stack):
                    tag = prefixes.pop()[1]
                    if tag == DISCARD:
                        value = MISSING
                        break
                    value = self._decode_bytes(value) if tag == BYTES else apply_tag(tag, value)
                if value is MISSING:
                    continue
                self._began = self._began or not prefixes
                if len(stack) > base:
                    stack[-1][1].append(as_value(value))
                else:
                    self._at = at
                    # The element ends the block, and no token or tag is pending.
                    self._idle = at == final and not prefixes and not self._carried
                    yield value
                    self._idle = False
        self._at = len(self._tokens)
        if stack:
            opener, _items, block, at = stack[-1]
            what = f"the {opener!r} that is opened here is never closed: a bracket is missing, or the file is truncated"
            raise ReadError(what, self._path, _find_token_line(block, at))
        if prefixes:
            raise self.error("the file ends after a tag: it seems to be truncated")

    def _tokenize_next_block(self) -> bool:
        """Tokenize the next block, and return False at the end of the file.  A token that may be incomplete is carried over."""
        self._lines_before += self._block.count("\n")
        carried, self._carried = self._carried, ""
        if len(carried) > LONGEST_TOKEN:
            raise ReadError(f"a single token is longer than {LONGEST_TOKEN} characters", self._path, self._lines_before)
        data = self._file.read(BLOCK)
        line = self._lines_before + carried.count("\n")
        try:
            text = self._decoder.decode(data, final=not data)
        except UnicodeDecodeError as error:
            raise ReadError("this is not UTF-8 text", self._path, line + error.object[: error.start].count(b"\n")) from error
        self._block = carried + text
        self._tokens = TOKEN.findall(self._block)
        self._at = 0
        if self._tokens and self._last_token_may_continue():
            last = self._tokens[-1]
            if data:
                # A comment may be long, so carry over only its first character.
                self._carried = ";" if last[0] == ";" else last
                self._block = self._block[: len(self._block) - len(last)]
                self._tokens.pop()
            elif last.startswith(STRINGS):
                raise ReadError("the file ends inside a string: it seems to be truncated", self._path, self._lines_before)
        return bool(data or self._tokens)

    def _last_token_may_continue(self) -> bool:
        """Return True if the last token reaches the end of the block and may continue in the next."""
        last = self._tokens[-1]
        if last in BRACKETS or not self._block.endswith(last):
            return False
        return not last.startswith(STRINGS) or WHOLE_STRING.fullmatch(last) is None

    def _close_collection(self, token: str, stack: list[Open], prefixes: list[tuple[int, str]]) -> Form:
        if not stack:
            raise self.error(f"a {token!r} has no matching opening bracket")
        opener, items, block, at = stack[-1]
        if CLOSERS[opener] != token:
            raise self.error(f"a {token!r} does not close the {opener!r} of line {_find_token_line(block, at)}")
        if prefixes and prefixes[-1][0] == len(stack):
            raise self.error(f"a tag has no value before {token!r}")
        stack.pop()
        if opener == "#{":
            return _sort_items(items)
        if opener != "{":
            return tuple(items)
        if len(items) % 2:
            raise self.error("a map has a key without a value")
        made = dict(zip(items[::2], items[1::2], strict=True))
        if len(made) < len(items) // 2:
            self._reject_duplicate_keys(items[::2])
        return made

    def _reject_duplicate_keys(self, keys: list[Value]) -> None:
        # 1, 1.0 and true are equal in Python but distinct in EDN, so only strings and keywords count as duplicates.
        seen: dict[str, None] = {}
        for key in keys:
            if isinstance(key, str):
                if key in seen:
                    raise self.error(f"a map has the key {_quote_excerpt(key)} twice")
                seen[key] = None

    def _decode_bytes(self, value: Form) -> bytes:
        try:
            return bytes.fromhex(value if isinstance(value, str) else "not a text")
        except ValueError:
            raise self.error(f"{BYTES} must be followed by a string of hexadecimal digits") from None

    def _check_tag(self, token: str) -> str:
        if len(token) < 2 or not SYMBOL.fullmatch(token[1:]):
            raise self.error(f"{_quote_excerpt(token)} is not a valid tag")
        return token

    def _parse_atom(self, token: str) -> Value:
        try:
            value = atom(token)
        except ValueError as error:
            raise self.error(str(error)) from None
        if len(self._atoms) < CACHED_ATOMS and len(token) < LONGEST_CACHED:
            self._atoms[token] = value
        return value


def _find_token_line(block: Block, at: int) -> int:
    """Return the line of token number `at`, or the block's last line if there is no such token."""
    text, before = block
    match = next(islice(TOKEN.finditer(text), at, None), None)
    return before + text.count("\n", 0, len(text) if match is None else match.start())


def as_value(form: Form) -> Value:
    """Convert a form to a nested value, in which a map is read-only and has sorted keys."""
    return FrozenDict({key: form[key] for key in _sort_items(form)}) if isinstance(form, dict) else form


def _sort_items(items: Iterable[Value]) -> tuple[Value, ...]:
    """Sort the items of a set or the keys of a map, so that equal sets become equal tuples.  Integers come first, in numeric order."""
    numbers, others = [], []
    for item in items:
        if type(item) is int:
            numbers.append(item)
        else:
            others.append(item)
    return (*sorted(numbers), *sorted(others, key=repr))


def atom(token: str) -> Value:
    """Parse a token that is not a bracket.

    Raises:
        ValueError: The token is not valid EDN.
    """
    first = token[0]
    if first == '"':
        text = token[1:-1]
        return _join_surrogates(ESCAPE.sub(_unescape, text)) if "\\" in text else text
    if token.startswith(PATTERN):
        return token[2:-1]
    if first != "\\" and not token.isprintable():
        raise ValueError("there is a NUL byte in the text" if "\0" in token else f"{_quote_excerpt(token)} is not EDN")
    if first == ":":
        if len(token) > 1 and not CONTROL.search(token):
            return token[1:]
    elif first == "\\":
        return _parse_character(token[1:])
    elif first.isdigit() or (first in "+-" and token[1:2].isdigit()):
        if len(token) > MOST_DIGITS:
            raise ValueError(f"a number has more than {MOST_DIGITS} digits")
        if INTEGER.fullmatch(token):
            return int(token.removesuffix("N"))
        if match := FLOAT.fullmatch(token):
            return _parse_decimal(token[:-1], match[2]) if match[3] else float(token)
        if match := RATIO.fullmatch(token):
            return _simplify_ratio(Fraction(int(match[1]), int(match[2])))
        if HEXADECIMAL.fullmatch(token):
            return int(token, 16)
    elif SYMBOL.fullmatch(token):
        return token
    raise ValueError(f"{_quote_excerpt(token)} is not EDN")


def _parse_decimal(text: str, exponent: str | None) -> Value:
    """Parse a decimal.  Return a Fraction unless a float is exact, so that different decimals stay different."""
    if exponent is not None and abs(int(exponent[1:])) > LARGEST_EXPONENT:
        raise ValueError(f"the exponent of {_quote_excerpt(text)} is beyond {LARGEST_EXPONENT}")
    exact, near = Fraction(text), float(text)
    return near if near not in (float("inf"), float("-inf")) and exact == Fraction(near) else exact


def _simplify_ratio(ratio: Fraction) -> Value:
    return ratio.numerator if ratio.denominator == 1 else ratio


def parse_values(text: str) -> list[Value]:
    """Parse all EDN values in a short string, such as a field of a log line.

    Raises:
        ValueError: The text is not valid EDN or contains no value.
    """
    try:
        values = [as_value(form) for form in EdnReader(io.BytesIO(text.encode()), "", spread=False)]
    except ReadError as error:
        raise ValueError(error.what) from None
    if not values:
        raise ValueError(f"{_quote_excerpt(text)} is not a value")
    return values


def _parse_character(name: str) -> str:
    if len(name) == 1:
        return name
    if name in CHARACTERS:
        return CHARACTERS[name]
    if len(name) == 5 and name[0] == "u" and all(digit in HEXADECIMAL_DIGITS for digit in name[1:]):
        return chr(int(name[1:], 16))
    raise ValueError(f"there is no character called {_quote_excerpt(name)}")


def _join_surrogates(text: str) -> str:
    """Replace each surrogate pair with its character, which is the same string in Clojure."""
    return text if text.isascii() else text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "surrogatepass")


def _unescape(match: re.Match[str]) -> str:
    escaped = match.group(1)
    if len(escaped) == 5:
        return chr(int(escaped[1:], 16))
    if escaped not in ESCAPES:
        raise ValueError(f"a string holds the unknown escape {_quote_excerpt(match.group())}")
    return ESCAPES[escaped]


def _quote_excerpt(text: str) -> str:
    return repr(text if len(text) <= 40 else text[:37] + "...")
