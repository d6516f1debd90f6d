"""Find the strings that a value may store under a secret's name, without running the program's code.  Both tracers use this.

The names are matched loosely here.  The simulator decides with the exact patterns, which a process cannot import.
"""

from __future__ import annotations

import re
import sys
from collections import deque
from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import islice
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING or __package__:
    from .killpoint_values import list_fields
else:
    from killpoint_values import list_fields

__all__ = ["MAY_BE_SECRET", "list_code_keys", "list_code_names", "list_named_strings"]

MAY_BE_SECRET = re.compile(r"(?i)pass|pwd|secret|token|auth|cred|cookie|session|[a-z]_?key|-key|\b_*keys$")
_MOST_PARTS, _MOST_ITEMS = 200, 50
"""The parts that are read of a value, and of one container in it.  Both bound the cost."""
_MOST_NAMED = 200
"""The items that are read of a container with a suggestive name.  The simulator remembers only about 300 secrets."""
_LONGEST_NAME = 64
_GENERATED = re.compile(r"(?=.*\d[A-Za-z])[\w+/=.-]{16,}")
"""A key in a mapping from secrets to their owners."""
_SEQUENCES: tuple[Any, ...] = list, tuple, set, frozenset, deque
_NO_DATA = type, ModuleType, FunctionType, MethodType, int, float, str, bytes, type(None)
_RUNTIME = sys.stdlib_module_names - {"types", "argparse"} | {"trio", "anyio", "killpoint"}

Names = tuple[str, ...]


def list_code_names(code: CodeType) -> list[str]:
    """Return the variables, attributes and keys of a function."""
    return [*code.co_names, *code.co_varnames, *code.co_cellvars, *code.co_freevars, *list_code_keys(code)]


def list_code_keys(code: CodeType) -> list[str]:
    """Return the constants of a function that may be keys or keywords."""
    constants = [item for each in code.co_consts for item in (each if type(each) is tuple else (each,))]
    return [each for each in constants if type(each) is str and len(each) <= _LONGEST_NAME and " " not in each]


def list_named_strings(value: object, name: str, keys: Sequence[str] = ()) -> Iterator[tuple[Names, str | bytes]]:
    """Yield each string that has a suggestive name or is inside a value with one.  It comes with the names from that one down.

    `keys` are those that the running code mentions.  They are looked up in dicts of any size.
    """
    yield from _walk(_extend((), name), value)
    pending: deque[tuple[Names, Any]] = deque([(_extend((), name), value)])
    for _ in range(_MOST_PARTS):
        if not pending:
            return
        names, part = pending.popleft()
        if issubclass(type(part), dict):
            pending += [(_extend(names, key), dict.get(part, key)) for key in keys if dict.__contains__(part, key)]
        elif names and part is not value:
            yield from _walk(names, part)


def _walk(outer: Names, value: object) -> Iterator[tuple[Names, str | bytes]]:
    pending: deque[tuple[Names, Any]] = deque([(outer, value)])
    for _ in range(_MOST_PARTS + _MOST_NAMED):
        if not pending:
            return
        names, part = pending.popleft()
        if type(part) in (str, bytes):
            if names:
                yield names, part
        elif not issubclass(type(part), _NO_DATA):
            for inner in _list_parts(part, names, is_outermost=part is value):
                if inner[0]:
                    pending.appendleft(inner)  # before the bound is reached
                elif not issubclass(type(inner[1]), _NO_DATA):
                    pending.append(inner)


def _extend(names: Names, name: object) -> Names:
    if type(name) is not str or len(name) > _LONGEST_NAME:
        name = ""
    return (*names, name) if names or _is_suggestive(name) else ()


@lru_cache(maxsize=4096)
def _is_suggestive(name: str) -> bool:
    return MAY_BE_SECRET.search(name) is not None


def _list_parts(value: Any, names: Names, *, is_outermost: bool) -> Iterator[tuple[Names, object]]:
    kind, most = type(value), _MOST_NAMED if names else _MOST_ITEMS
    if issubclass(kind, dict):
        for key, item in list(islice(dict.items(value), most)):
            yield _extend(names, key), item
            if names and type(key) is str and _GENERATED.fullmatch(key):
                yield _extend(names, ""), key
        return
    for base in _SEQUENCES:
        if issubclass(kind, base):
            fields = vars(kind).get("_fields", ()) if base is tuple else ()
            for place, item in enumerate(list(islice(base.__iter__(value), most))):
                yield _extend(names, fields[place] if place < len(fields) else ""), item
            return
    if (names or is_outermost) and _is_data(kind):
        # An object may refer to the whole program, so its name covers only its own strings.
        for name, item in list_fields(value).items():
            yield _extend(names if type(item) in (str, bytes) else (), name), item


def _is_data(kind: type) -> bool:
    module = vars(kind).get("__module__", "types")
    return type(module) is str and (module.partition(".")[0] not in _RUNTIME or module.startswith("killpoint.model."))
