"""Find the variables that have different values in two processes after their import, such as a random id, a key or a timestamp.

An import outside a host has the real clock and entropy.  Each process summarizes the data that its modules hold, and the summaries are
compared by name.  The report names a variable and its line, but never its value, which may be a secret.
"""

import ast
from binascii import crc32
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from importlib import import_module
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any

import msgspec

from ...sim.apps.entry import list_settings
from ...sim.base.frames import is_installed
from ...sim.state import SCALARS, Attributes, FunctionCache, Holder

__all__ = ["ImportValues", "describe_differences", "find_differences"]

_SHOWN = 6
_DEPTH = 3
_LONGEST = 64
"""The characters that are kept of a long value, besides its checksum."""
_SHORTEST = 6
"""A shorter value may be in an event by chance."""
_PRINTABLE = ("uuid", "datetime", "decimal", "pathlib", "ipaddress")
"""The packages whose objects are equal if their strings are."""


class ImportValues(msgspec.Struct):
    """The data in the modules of one process.  `texts` has the values under each name, and `files` the source file of each module."""

    texts: dict[str, set[str]]
    files: dict[str, str]

    def add(self, holders: Sequence[Holder]) -> None:
        """Add the content of holders."""
        for holder in holders:
            if type(holder) is FunctionCache:
                continue
            if type(holder) is Attributes and issubclass(type(holder.owner), ModuleType):
                self.files[holder.path] = str(holder.get("__file__"))
            for key, value in holder.saved:
                if not holder.is_hidden(key):
                    for text in _list_texts(value, _DEPTH):
                        self.texts.setdefault(holder.name(key), set()).add(_shorten(text))


def _shorten(text: str) -> str:
    return text if len(text) <= _LONGEST else f"{text[:_LONGEST]}\0{crc32(text.encode(errors='replace'))}"


def _list_texts(value: Any, depth: int) -> Iterator[str]:
    """Yield the forms in which a value may appear in an event.  An object with a holder of its own has none."""
    kind = type(value)
    package = str(kind.__module__).partition(".")[0]
    if kind is bytes:
        yield from (value.hex(), repr(value)[2:-1])
    elif kind in SCALARS or package in _PRINTABLE:
        with suppress(ValueError):  # an integer may be too long
            yield str(value)
    elif depth:
        for part in _list_parts(value, package):
            yield from _list_texts(part, depth - 1)


def _list_parts(value: Any, package: str) -> Sequence[object]:
    """Return the data in an object that no holder enters."""
    kind = type(value)
    if issubclass(kind, tuple):
        return list(tuple.__iter__(value))
    if kind is FunctionType:
        return [*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values()]
    if kind is partial:
        return [*value.args, *value.keywords.values()]
    if package == "cryptography":
        return _read_public_key(value)
    return list_settings(value)


def _read_public_key(value: Any) -> list[bytes]:
    """Return the end of the public half of a key or a certificate, whose content only OpenSSL has."""
    with suppress(AttributeError, TypeError, ValueError):  # it is something else
        key = value.public_key() if hasattr(value, "public_key") else value
        formats = import_module("cryptography.hazmat.primitives.serialization")
        return [key.public_bytes(formats.Encoding.DER, formats.PublicFormat.SubjectPublicKeyInfo)[-32:]]
    return []


def find_differences(left: ImportValues | None, right: ImportValues | None) -> list[str]:
    """Return the names that both processes have, with different values."""
    if left is None or right is None:
        return []
    return [name for name, texts in left.texts.items() if right.texts.get(name, texts) != texts]


def describe_differences(
    left: ImportValues | None, right: ImportValues | None, details: Sequence[str], stack: Sequence[str], innocent: Collection[str]
) -> tuple[tuple[str, ...], bool]:
    """Describe the variables that differ, the likeliest cause first.  Also return whether one is the user's or is tied to the event.

    Args:
        left: The values of one process.
        right: The values of the other.
        details: The details of the first differing event in each process.
        stack: The lines that produced that event.
        innocent: The names to leave out.
    """
    if left is None or right is None:
        return (), False
    is_likely = False
    ranked: dict[frozenset[str], tuple[tuple[bool, ...], str]] = {}
    for name in find_differences(left, right):
        if name in innocent:
            continue
        own = frozenset(left.texts[name] - right.texts[name])
        file, line = _locate(name, left.files)
        is_in_event = any(_is_in(text, details[0]) and not _is_in(text, details[1]) for text in own)
        is_on_stack = any(frame.startswith(f"{file}:") for frame in stack)
        is_likely |= is_in_event or is_on_stack or not is_installed(file)
        rank = not is_in_event, not line, is_installed(file), not is_on_stack
        place = f"{file}:{line}" if line else file
        text = f"{name} ({place}){', whose value is in the event' if is_in_event else ''}"
        ranked[own] = min(ranked.get(own, (rank, text)), (rank, text))  # other modules import the same value
    texts = [text for _, text in sorted(ranked.values())]
    if len(texts) > _SHOWN:
        texts[_SHOWN:] = [f"and {len(texts) - _SHOWN:,} more"]
    return tuple(texts), is_likely


def _is_in(text: str, detail: str) -> bool:
    start = text.partition("\0")[0].replace("-", "")  # a UUID is often sent without its hyphens
    return len(start) >= _SHORTEST and start in detail.replace("-", "")


def _locate(name: str, files: dict[str, str]) -> tuple[str, int]:
    """Return the file of a variable's module, and the line that creates the variable or the object that has it, or else 0."""
    module = name
    while module and (module == name or module not in files):
        module = module.rpartition(".")[0]
    file = files.get(module, "")
    try:
        tree = ast.parse(Path(file).read_bytes())
    except OSError, SyntaxError, ValueError:
        return file, 0
    return file, _find_line(tree, name.removeprefix(f"{module}.").split("."))


def _find_line(scope: ast.AST, names: Sequence[str]) -> int:
    """Return the last line of a module or class that binds the first of `names`.  Follow the others into a class."""
    line = 0
    for node in ast.iter_child_nodes(scope):
        if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            if node.name == names[0]:
                is_entered = isinstance(node, ast.ClassDef) and len(names) > 1
                line = (_find_line(node, names[1:]) if is_entered else 0) or node.lineno
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store) and node.id == names[0]:
            line = node.lineno
        else:
            line = _find_line(node, names) or line
    return line
