"""Replace secrets with labels, for every output.

A secret is recognized where it has its name or its form, and is then remembered, so that it is also masked where it stands alone.  A label
depends only on the secret, so all processes and reports agree on it.  Mask a value before cutting it.

Only text for readers is masked: no run or verdict may depend on the result.  A monitor formats values on a host's stack, so `mask` calls no
Python code of the standard library, at which threads could switch.
"""

import os
import re
from binascii import b2a_base64
from collections.abc import Iterator, Mapping, Sequence
from hashlib import sha256
from itertools import pairwise
from json.encoder import encode_basestring, encode_basestring_ascii
from typing import Any, NamedTuple

from .encodings import list_decoded, unquote
from .secret_patterns import (
    MASK,
    find_holder,
    find_in_text,
    find_in_value,
    find_locations,
    find_random_words,
    is_collection_name,
    is_distinctive,
    is_key_ring,
    is_random,
    is_secret_name,
    is_secret_setting,
    split_lines,
)

__all__ = [
    "LONGEST_SECRET",
    "are_secrets_shown",
    "list_configured",
    "list_labels",
    "list_secrets",
    "mask",
    "mask_bytes",
    "mask_document",
    "mask_ends",
    "mask_for_storage",
    "mask_fragment",
    "note_arguments",
    "note_file",
    "note_hidden",
    "note_labels",
    "note_settings",
    "note_stored",
    "note_text",
    "note_variable",
    "show_secrets",
]

VARIABLE = "KILLPOINT_SHOW_SECRETS"
LONGEST_SECRET = 4096
"""How far beyond a cut a value is searched.  Searching all of a large value would be slow."""

_LABEL_DIGITS = 4
"""Enough to distinguish the secrets of a report, and too few to identify a random one."""
_SHORTEST = 6
"""A shorter secret, or part of one, would match ordinary text."""
_LONG_PART = 24
"""The start of a secret is masked from this length on, even without an ellipsis after it."""
_LONG_LINE = 200
"""A text of this length may have been cut without an ellipsis, as hosts' output is."""
_MOST_SEEN = 1024
"""The limit on the spellings remembered from runs, each of which may generate new tokens."""
_PLACEHOLDERS = ("password", "postgres", "secret", "default", "example", "testing")
"""Passwords of test set-ups that are ordinary words in reports."""
_ELLIPSES = ("...", "\u2026", " ...", " \u2026", "... ", "\u2026 ")
_ELLIPSIS = re.compile(r" ?(?:\.\.\.|\u2026)")
_QUOTED_WORD = re.compile(rf"""(['"])([^'"]{{{_SHORTEST},16}})(?=\1)""")
_RESERVED = re.compile(rb"[^\w.~-]")
_LABEL = re.compile(rf"{re.escape(MASK)}[0-9a-f]{{{_LABEL_DIGITS}}}")
_LAYERS = 2
"""The most encodings inside one another, as for base64 in a URL."""
_READABLE = re.compile(rf"[^\0-\x08\x0e-\x1f\udc80-\udcff]{{{_SHORTEST}}}")


class _Secrets:
    """The labels of the known secrets, by each of their spellings."""

    def __init__(self) -> None:
        self.are_shown = os.environ.get(VARIABLE) == "1"
        self.configured: dict[str, str] = {}
        self.seen: dict[str, str] = {}
        self.weak: dict[str, str] = {}


class _Match(NamedTuple):
    start: int
    end: int
    label: str


_secrets = _Secrets()


def show_secrets(show: bool = True) -> None:
    """Show passwords, keys and tokens in the reports of this process and its workers.  Call it before you load or start a run.

    Args:
        show: False masks them again.
    """
    _secrets.are_shown = show
    if show:
        os.environ[VARIABLE] = "1"
    else:
        os.environ.pop(VARIABLE, None)


def are_secrets_shown() -> bool:
    """Return True if the user has turned masking off."""
    return _secrets.are_shown


def list_labels() -> tuple[tuple[str, str], ...]:
    """Return each spelling of the known secrets with its label, for a process that will print this one's report."""
    return (*_secrets.seen.items(), *_secrets.configured.items())


def list_configured() -> list[bytes]:
    """Return each spelling of the secrets that came from settings, arguments and files, rather than from a run.

    Plain words are left out.  A weak password is often also the name of a module or a table.
    """
    return [_encode(spelling) for spelling in _secrets.configured if is_distinctive(spelling)]


def note_labels(labels: Sequence[tuple[str, str]]) -> None:
    """Remember the result of `list_labels` in another process."""
    _secrets.configured.update(labels)


def note_settings(settings: Mapping[str, object], *, from_file: bool = False) -> None:
    """Remember the secrets among environment variables or a server's settings.  In a file, every random word counts as one."""
    for name, value in settings.items():
        if not isinstance(value, str):
            continue
        found = [value[start:end] for start, end in find_in_text(value)]
        if is_secret_setting(name, value):
            found += [value[start:end] for start, end in find_in_value("secret", value)]
            found += filter(is_distinctive, value.replace(",", "\n").splitlines() if "," in value or "\n" in value else ())
        elif from_file:
            found += find_random_words(value)
        for secret in found:
            is_user_name = f"://{secret}:" in value
            if len(secret) >= _SHORTEST and secret not in _PLACEHOLDERS and not is_user_name:
                _remember(secret, _secrets.configured)


def note_arguments(arguments: Sequence[str]) -> None:
    """Remember the secrets on a command line."""
    for previous, argument in pairwise(["", *arguments]):
        if argument.startswith("--"):
            name, _, value = argument.partition("=")
            note_settings({name: value})
        else:
            note_settings({previous if previous.startswith("--") else "": argument})


def note_file(path: str, content: bytes) -> None:
    """Remember the content of a small file with the name of a secret, or in a folder of secrets."""
    if len(content) <= LONGEST_SECRET:
        name = "secret" if "/secrets/" in f"/{path}" else path.rpartition("/")[2].removesuffix(".txt")
        note_settings({name: _decode(content).strip()})


def note_hidden(value: object, is_wrapped: bool) -> None:
    """Remember a string that its owner's `repr` hides.  Inside a wrapper for secrets, even a plain word counts."""
    if not is_wrapped and len(_secrets.seen) > _MOST_SEEN // 2:  # `repr=False` also marks bulk data, which must not displace tokens
        return
    if type(value) is bytes and len(value) <= LONGEST_SECRET:
        value = _decode(value)
    if type(value) is str and len(value) <= LONGEST_SECRET and value not in _PLACEHOLDERS:
        _note_seen(value, is_certain=is_wrapped)


def note_variable(name: object, value: object) -> None:
    """Remember the value of a variable, attribute or dictionary entry if its name marks it as secret."""
    if type(value) is bytes:
        value = _decode(value)
    if type(name) is str and type(value) is str:
        for start, end in find_in_value(name, value):
            _note_seen(value[start:end])


def note_stored(names: Sequence[str], value: str | bytes) -> None:
    """Remember a string of the program if a name on the way to it marks it as secret, as in `("api_keys", "eu")`.

    A weak secret directly under such a name is masked only where it is a whole string, because it is also an ordinary word.
    """
    holder = find_holder(names)
    is_entry = len(names) > 1 and bool(names[-1]) and is_key_ring(names[-2])
    if not holder and not is_entry:
        return
    text = _decode(value) if isinstance(value, bytes) else value
    if not holder:
        if find_random_words(text) == [text]:
            note_variable("secret", text)
        return
    note_variable(holder, text)
    is_direct = is_secret_name(names[-1]) or is_collection_name(names[-2] if names[1:] else "")
    is_weak = len(text) >= _SHORTEST and not is_distinctive(text) and text not in _PLACEHOLDERS
    if is_direct and is_weak and find_in_value(holder, text) == [(0, len(text))]:
        _secrets.weak[text] = _choose_label(text)
        _forget_oldest(_secrets.weak)


def note_text(text: str) -> None:
    """Remember the secrets in text that may not be shown itself, such as the headers of a request."""
    for start, end in find_in_text(text):
        _note_seen(text[start:end])


def mask(text: str, name: str = "") -> str:
    """Replace each secret in `text` with its label.  `name` is the variable or field that holds the text.  Labels stay as they are."""
    if _secrets.are_shown:
        return text
    return _replace(text, _find_secrets(text, name))


def mask_for_storage(text: str) -> str:
    """Mask a text even if secrets are shown.  Omit the digits of labels, with which a reader could test guesses."""
    return _LABEL.sub(MASK, _replace(text, _find_secrets(text)))


def list_secrets(text: str, name: str = "") -> list[str]:
    """Return the parts of `text` that `mask` replaces, even if secrets are shown."""
    return [text[match.start : match.end] for match in _find_secrets(text, name)]


def mask_fragment(text: str) -> str:
    """Mask a part of a stream, which may begin or end inside a secret."""
    return mask(f"\u2026{mask(text)}\u2026").removeprefix("\u2026").removesuffix("\u2026")


def _find_secrets(text: str, name: str = "", layers: int = _LAYERS) -> list[_Match]:
    spans = list(find_in_text(text))
    if name:
        spans += find_in_value(name, text)
    matches = []
    for start, end in spans:
        _note_seen(text[start:end])
        matches.append(_Match(start, end, _choose_label(text[start:end])))
    matches += _skip_locations(text, list(_find_known(text)))
    if _secrets.weak:
        words = (found for found in _QUOTED_WORD.finditer(text) if found[2] in _secrets.weak)
        matches += [_Match(*found.span(2), _secrets.weak[found[2]]) for found in words]
    if layers:
        matches += _find_encoded(text, layers - 1)
    return matches


def _find_encoded(text: str, layers: int) -> Iterator[_Match]:
    """Yield the characters that encode a secret."""
    for decoded in list_decoded(text):
        content = _decode(decoded.data)
        if not _READABLE.search(content) and len(decoded.data) < _LONG_PART:  # a longer part may hold a binary key
            continue
        start, end = decoded.part.span()
        before = "\u2026" if text.endswith(_ELLIPSES, 0, start) else ""
        after = "\u2026" if _is_cut_at(text, end) else ""
        spans, labels = [], []
        for match in _find_secrets(before + content + after, layers=layers):
            first, last = (len(_encode(content[: max(place - len(before), 0)])) for place in (match.start, match.end))
            if first < last:
                spans.append((first, last))
                labels.append(match.label)
        if spans:
            for span, label in zip(decoded.locate(spans), labels, strict=True):
                yield _Match(*span, label)


def _replace(text: str, matches: list[_Match]) -> str:
    if not matches:
        return text
    parts = []
    position = 0
    for match in sorted(matches, key=lambda match: (match.start, -match.end)):
        if match.start >= position:
            parts += [text[position : match.start], match.label]
        position = max(position, match.end)
    return "".join(parts) + text[position:]


def mask_ends(text: str, kept: int) -> str:
    """Mask a text of which the caller shows at most `kept` characters at each end.  The middle of a large text is dropped unread."""
    reach = kept + LONGEST_SECRET
    return mask(text if len(text) <= 2 * reach else f"{text[:reach]} ... {text[-reach:]}")


def mask_bytes(data: bytes, name: str = "") -> bytes:
    """Replace each secret in `data` with its label, and keep all other bytes."""
    return mask(_decode(data), name).encode(errors="surrogateescape")


def mask_document(document: Any) -> Any:
    """Mask a whole output: a string, or lists, tuples and dictionaries of any values.  A secret may stand alone before it is named."""
    if _secrets.are_shown:
        return document
    note_settings(os.environ)  # the tested code may have loaded a file into it
    known = dict(_secrets.seen)
    masked = _mask_value(document)
    return masked if known == _secrets.seen else _mask_value(document)


def _mask_value(value: object, name: str = "") -> object:
    if isinstance(value, str):
        return mask(value, name)
    if isinstance(value, bytes):
        return mask_bytes(value, name)
    if isinstance(value, dict):
        return {_mask_value(key): _mask_value(item, key if isinstance(key, str) else "") for key, item in value.items()}
    if isinstance(value, list):
        return [_mask_value(item) for item in value]
    if isinstance(value, tuple):
        return tuple(map(_mask_value, value))
    return value


def _note_seen(secret: str, *, is_certain: bool = False) -> None:
    if secret in _secrets.seen or _ELLIPSIS.search(secret):
        return
    if not is_certain and not is_distinctive(secret):
        return
    _remember(secret, _secrets.seen)
    _forget_oldest(_secrets.seen)


def _forget_oldest(labels: dict[str, str]) -> None:
    for oldest in list(labels)[:-_MOST_SEEN]:
        labels.pop(oldest, None)


def _remember(secret: str, labels: dict[str, str]) -> None:
    if secret in labels or secret in _secrets.configured:
        return
    label = _choose_label(secret)
    for spelling in _list_spellings(secret) + split_lines(secret):
        if len(spelling) >= _SHORTEST:
            labels.setdefault(spelling, label)


def _list_spellings(secret: str) -> list[str]:
    """Return a secret as it appears in text, in Python, JSON and SQL literals, in XML, in URLs, in base64 and in hexadecimal."""
    data = _encode(secret)
    in_json = encode_basestring_ascii(secret)[1:-1]
    return [
        secret,
        repr(secret)[1:-1],
        repr(data)[2:-1],
        repr(secret + '"')[1:-2],  # beside a double quote, single ones are escaped
        repr(data + b'"')[2:-2],
        in_json,
        in_json.replace("/", "\\/"),
        repr(in_json + '"')[1:-2],
        encode_basestring_ascii(in_json)[1:-1],
        encode_basestring(secret)[1:-1],
        secret.replace("'", "''"),
        secret.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;"),
        secret.replace(" ", "+"),
        _decode(_RESERVED.sub(lambda found: b"%%%02X" % found[0][0], data)),
        _decode(unquote(data)),
        b2a_base64(data).decode().rstrip("=\n"),
        data.hex(),
    ]


def _choose_label(secret: str) -> str:
    """Return the label of a secret.  A secret that was cut gets the label of the whole, or no digits if that is unknown."""
    if known := _secrets.configured.get(secret) or _secrets.seen.get(secret):
        return known
    if _ELLIPSIS.search(secret):
        longest = max(_find_known(secret), key=lambda match: match.end - match.start, default=None)
        return longest.label if longest else MASK
    return MASK + sha256(b"killpoint label " + unquote(_encode(secret))).hexdigest()[:_LABEL_DIGITS]


def _find_known(text: str) -> Iterator[_Match]:
    """Yield the known secrets in `text`, and the parts that remain where other code, such as pytest, has cut one."""
    if len(text) < _SHORTEST:
        return
    is_cut = "..." in text or "\u2026" in text
    for secret, label in [*_secrets.configured.items(), *_secrets.seen.items()]:
        if secret[:_SHORTEST] in text:
            for start, end in _find_starts(secret, text):
                yield _Match(start, end, label)
        if is_cut and secret[-_SHORTEST:] in text:
            for start, end in _find_starts(secret[::-1], text[::-1]):
                yield _Match(len(text) - end, len(text) - start, label)


def _skip_locations(text: str, matches: list[_Match]) -> list[_Match]:
    """Drop the matches that are names in a command or a path.  A test database's password is often the name of its project."""
    locations = find_locations(text) if matches else []
    kept = []
    for match in matches:
        is_located = any(start <= match.start and match.end <= end for start, end in locations)
        if not is_located or match.end - match.start >= _LONG_PART or is_random(text[match.start : match.end]):
            kept.append(match)
    return kept


def _find_starts(secret: str, text: str) -> Iterator[tuple[int, int]]:
    """Yield the spans that hold a secret, or its start up to a cut."""
    start = text.find(secret[:_SHORTEST])
    while start >= 0:
        end = start
        while end - start < len(secret) and text.startswith(secret[end - start], end):
            end += 1
        is_secret = _is_cut_at(text, end) or end - start >= min(len(secret), _LONG_PART)
        if is_secret:
            yield start, end
        start = text.find(secret[:_SHORTEST], end if is_secret else start + 1)


def _is_cut_at(text: str, end: int) -> bool:
    return text.startswith(_ELLIPSES, end) or _LONG_LINE <= len(text) == end


def _decode(data: bytes) -> str:
    return data.decode(errors="surrogateescape")


def _encode(text: str) -> bytes:
    try:
        return text.encode(errors="surrogateescape")
    except UnicodeEncodeError:  # a surrogate that does not stand for a byte
        return text.encode(errors="surrogatepass")
