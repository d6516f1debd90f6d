"""The origin of a value with a secret, which a schedule file holds in the value's place.

The writer chooses the source (`explore/storage/withholding.py`), and the reader of the file fetches the value from it.
"""

import json
import os
import re
from collections.abc import Callable, Sequence

import msgspec

from ...properties.history import Value

__all__ = ["SOURCE", "SecretSource", "escape_for_json", "name_slice"]

SOURCE = "$from"
"""The key of a stored `SecretSource`."""

_SLICE = re.compile(r"(.+)\[(\d{1,9}):(-\d{1,9})?\]")


class SecretSource(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """Where a replay finds a value.  One field is set.

    Attributes:
        choice: The position of the value among those that the scenario lists for the setting or the argument.
        template: The tagged JSON of the value, cut at its secrets.  Every second item names the environment variable that fills a gap,
            or a slice of one, as in `DATABASE_URL[16:-9]`.
        json_variable: The environment variable that holds the tagged JSON of the value.
    """

    choice: int | None = None
    template: tuple[str, ...] = ()
    json_variable: str = ""

    def fetch(self, place: str, choices: Sequence[Value], decode: Callable[[object], Value]) -> Value:
        """Return the value.  `choices` are those that the scenario lists, and `decode` restores tagged JSON.

        Raises:
            ValueError: The source lacks the value.  The message begins with `place`, and quotes no secret.
        """
        if self.choice is not None:
            if not 0 <= self.choice < len(choices):
                raise ValueError(
                    f"{place} holds a secret, so the file has only its position, {self.choice}; the scenario must list it there"
                )
            return choices[self.choice]
        if self.template:
            parts = list(self.template)
            parts[1::2] = [escape_for_json(_read_variable(place, gap)) for gap in parts[1::2]]
            text = "".join(parts)
        else:
            text = _read_variable(place, self.json_variable)
        try:
            return decode(json.loads(text))
        except ValueError:
            names = ", ".join(repr(name[:80]) for name in self.template[1::2] or (self.json_variable,))
            raise ValueError(f"{place} cannot be restored from {names}, which must give the value's JSON") from None


def name_slice(variable: str, before: int, after: int) -> str:
    """Name a variable without its first `before` and its last `after` characters.  The name does not reveal the length of the rest."""
    return f"{variable}[{before}:{-after or ''}]" if before or after else variable


def _read_variable(place: str, gap: str) -> str:
    name, start, stop = found.groups() if (found := _SLICE.fullmatch(gap)) else (gap, "0", "")
    if name not in os.environ:
        raise ValueError(f"{place} holds a secret, which the file leaves out; set the variable {name[:80]!r}")
    return os.environ[name][int(start) : int(stop) if stop else None]


def escape_for_json(text: str) -> str:
    """Return a text as it appears inside a JSON string."""
    return json.dumps(text)[1:-1]
