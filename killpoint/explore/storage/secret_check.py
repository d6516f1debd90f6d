"""Keep secrets out of files.  A secret is whatever a report would mask or leave out, even if the user has asked to see secrets.

- Text for readers is masked.
- The schedule of a failure names the source of a secret instead (`withholding.py`), or a label if it has none.
- The schedule of any other run is not saved unasked if its replay needs a secret.
- A file that the user has asked for stays exact, with a warning (`write_unmasked`).
- A result with a secret is not cached.
"""

import os
from collections.abc import Callable
from copy import copy
from decimal import Decimal
from functools import cache
from pathlib import PurePath
from typing import Any, cast
from uuid import UUID

import msgspec
from msgspec.structs import force_setattr, replace

from ...properties._secrets.content import describe_secret
from ...properties._secrets.masking import list_secrets, mask_for_storage, note_settings
from ...properties._secrets.secret_patterns import is_distinctive
from ...properties.rendering import render
from ...properties.values import Decoder, RestoreError
from ...report.run_secrets import note_run_secrets
from ...report.value_secrets import Part, list_parts
from ...sim.record import Record
from ...sim.schedule import Drawn, Schedule, is_rule_action

__all__ = ["SecretError", "find_needed_secret", "find_secret", "mask_results", "refuse_secrets", "strip_secrets"]


class SecretError(ValueError):
    """A run is not saved, because its replay needs a secret."""


def find_secret(value: object) -> str:
    """Describe a secret anywhere in a value without revealing it, as in `the value of $API_KEY`.  Return "" if there is none."""
    note_settings(os.environ)
    return _find_secret(value)


def strip_secrets(schedule: Schedule) -> Schedule:
    """Return a schedule with the same run, without the secrets that a machine's strategies and rules supply again."""
    if schedule.machine is None:
        return schedule
    note_settings(os.environ)
    for step in schedule.steps:  # a secret may stand alone before a later step names it
        for drawn in step.values:
            _strip_drawn(drawn)
    actions = tuple(action for action in schedule.actions if not is_rule_action(action) or not _find_secret(action))
    steps = [replace(step, values=tuple(map(_strip_drawn, step.values))) for step in schedule.steps]
    return schedule.replace(actions=actions).with_steps(steps)


def find_needed_secret(schedule: Schedule) -> str:
    """Describe a secret that the replay of a schedule needs, or return ""."""
    stripped = strip_secrets(schedule)
    return find_secret((stripped.settings, stripped.actions, stripped.steps))


def refuse_secrets(record: Record) -> None:
    """Check a run that has not failed before it is saved.  Users do not expect a passing test to store a secret.

    Raises:
        SecretError: Its file would hold a secret.
    """
    note_run_secrets(record)
    if secret := find_needed_secret(record.schedule):
        raise SecretError(f"its schedule holds {secret}")


def mask_results[Results](results: Results) -> Results:
    """Copy nested structs and containers with their text masked.  A field named `schedule` has had its own check, and must replay."""
    note_settings(os.environ)
    return cast("Results", _map_strings(results, cache(_mask_result)))


def _find_secret(value: object) -> str:
    checked = set()
    for part in list_parts(value):
        if part.is_hidden and part.value is not None:
            return "a value that its `repr` hides"
        text, name = _read_text(part)
        if (text, name) in checked:
            continue
        checked.add((text, name))
        if secrets := list_secrets(text, name):
            return describe_secret(secrets[0], part.name)
    return ""


def _read_text(part: Part) -> tuple[str, str]:
    """Return a part as text, with the name that may mark it as secret.  A name never marks a number."""
    value = part.value
    if isinstance(value, str):
        return str.__str__(value), part.name
    if isinstance(value, bytes | bytearray):
        return value.decode(errors="surrogateescape"), part.name
    if isinstance(value, UUID | PurePath):
        return str(value), part.name
    return (render(value) if isinstance(value, int | Decimal) else ""), ""


def _strip_drawn(drawn: Drawn) -> Drawn:
    """Keep only the masked text and the choices of a value with a secret.  A replay then gets the value from its strategy."""
    if drawn.source in ("bundle", "data"):
        return drawn
    text = mask_for_storage(f"{drawn.name}={drawn.text}").partition("=")[2]  # the name may be the only sign of a secret
    if text == drawn.text and not _may_store_secret(drawn):
        return drawn
    return Drawn(drawn.name, text, "choices", drawn.choices)


def _may_store_secret(drawn: Drawn) -> bool:
    """Check the fields of a drawn value that hold JSON.  Only the restored value shows what its `repr` hides."""
    stored = [getattr(drawn, name) for name in drawn.__struct_fields__ if name not in ("name", "text", "source", "choices")]
    try:
        return any(_find_secret({drawn.name: Decoder(stand_ins=True).decode(data)}) for data in stored if data is not None)
    except RestoreError:
        return True


def _mask_result(text: str) -> str:
    # A plain word is the name of a host, an operation or a status, even if it is also a weak password.
    return mask_for_storage(text) if is_distinctive(text) else text


def _map_strings(value: Any, change: Callable[[str], str]) -> Any:
    if type(value) is str:
        return change(value)
    if type(value) in (list, tuple, set, frozenset):
        return type(value)(_map_strings(item, change) for item in value)
    if isinstance(value, dict):
        entries = {}
        for key, item in value.items():
            changed = _map_strings(key, change)
            while changed in entries:  # two messages differ only in their secrets, and both must count
                changed += "*"
            entries[changed] = _map_strings(item, change)
        return entries
    if issubclass(type(value), msgspec.Struct):
        value = copy(value)
        for name in value.__struct_fields__:
            if name != "schedule":
                force_setattr(value, name, _map_strings(getattr(value, name), change))
    return value
