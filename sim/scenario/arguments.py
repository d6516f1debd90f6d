"""`unique` and `any_key`, which stand for arguments whose values depend on the other calls of a schedule."""

import re
from typing import Any

from ...properties.history import Value
from .errors import ScenarioError

__all__ = ["UNDRAWN", "KeyChoice", "Unique", "any_key", "unique"]


class Unique:
    """The type of `unique` and `unique.text()`.  Checkers are fastest when values never repeat within a run."""

    def __repr__(self) -> str:
        return "unique"

    def text(self, template: str = "v{}") -> Unique:
        """Return an argument generator that yields `template` with a new number in place of `{}`.

        Raises:
            ScenarioError: The template is not a string with exactly one `{}`.
        """
        if not isinstance(template, str) or template.count("{}") != 1:
            raise ScenarioError(f'unique.text takes a string with one {{}} for the number, such as "order-{{}}", and not {template!r}')
        return _UniqueText(*template.split("{}"))

    def make_value(self, number: int) -> Value:
        """Return the value with this number."""
        return number

    def parse_number(self, value: Value) -> int:
        """Return the number of a value, or 0 if `make_value` cannot have returned it."""
        return value if isinstance(value, int) else 0


class _UniqueText(Unique):
    def __init__(self, prefix: str, suffix: str) -> None:
        self._prefix = prefix
        self._suffix = suffix

    def __repr__(self) -> str:
        return f"unique.text({self._prefix + '{}' + self._suffix!r})"

    def make_value(self, number: int) -> Value:
        return f"{self._prefix}{number}{self._suffix}"

    def parse_number(self, value: Value) -> int:
        match = re.fullmatch(f"{re.escape(self._prefix)}([0-9]+){re.escape(self._suffix)}", str(value))
        return int(match[1]) if match else 0


unique = Unique()
"""An argument generator for `operation` that yields 1, 2, 3, ..., so that no two calls in a run get the same value.

`unique.text()` yields "v1", "v2", ... instead.
"""


UNDRAWN = sentinel("UNDRAWN")
"""The source of an argument that only rules and scripts pass."""


class KeyChoice(tuple[Any, ...]):
    """A placeholder inside a drawn value, which stands for one of these keys."""

    __slots__ = ()


class _AnyKey(KeyChoice):
    """The type of `any_key`.  It is also a pool of the first few keys, for all code that draws calls one at a time."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "any_key"


any_key: tuple[str, ...] = _AnyKey(("k1", "k2", "k3"))
"""An argument generator for `operation` that lets Killpoint choose among the keys "k1", "k2", ...

Some schedules contend for a few keys, and others write each key once.  The recovery phase reads all written keys back.
"""
