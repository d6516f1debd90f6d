"""Replace the secrets in a schedule's settings, arguments and faults by their sources, from which a replay fetches them."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from copy import copy

from msgspec.structs import asdict, force_setattr, replace

from ...properties._secrets.masking import list_secrets
from ...properties.history import Value
from ...properties.values import Decoder, RestoreError, StoreError, to_json
from ...sim.codec import SecretSource, escape_for_json, list_choices, name_slice
from ...sim.fault import Fault
from ...sim.scenario import OperationSpec, Scenario
from ...sim.scenario.schedule_validation import operations_of
from ...sim.schedule import Action, Call, Inject, Load, Schedule, Trigger
from .secret_check import find_needed_secret, find_secret, strip_secrets

__all__ = ["find_stored_secret", "list_secret_warnings", "withhold_secrets"]

_SHORTEST = 6
"""A shorter value of a variable would match by chance."""


def withhold_secrets(schedule: Schedule, scenario: type[Scenario]) -> Schedule:
    """Return a schedule for `codec.encode`, which cannot run.

    No setting keeps a secret.  An argument or a fault keeps one that is neither listed nor in the environment, because a strategy may have
    made it up, and the user could then not supply it.
    """
    schedule = strip_secrets(schedule)
    if not find_secret((schedule.settings, schedule.actions)):
        return schedule
    declared = scenario.mutant(schedule.mutant).settings
    settings = {name: _withhold_setting(name, value, declared.get(name)) for name, value in schedule.settings.items()}
    operations = operations_of(scenario, schedule.mutant)
    return schedule.replace(settings=settings, actions=tuple(_withhold_action(action, operations) for action in schedule.actions))


def find_stored_secret(schedule: Schedule, scenario: type[Scenario]) -> str:
    """Describe a secret that remains in the file of a run, or return ""."""
    return find_needed_secret(withhold_secrets(schedule, scenario))


def list_secret_warnings(scenario: type[Scenario], *schedules: Schedule) -> list[str]:
    """Return a warning if the file of one of the schedules holds a secret."""
    for schedule in schedules:
        if secret := find_stored_secret(schedule, scenario):
            return [f"Warning: a saved schedule holds {secret}, which its replay needs.  Do not share it if that secret is real."]
    return []


def _withhold_setting(name: str, value: Value, choices: object) -> Value:
    if not find_secret({name: value}):
        return value
    if source := _find_choice(value, choices):
        return source
    source = _cut_out_variables(value)
    if source and not _has_other_secret(name, source):
        return source
    variable = "KILLPOINT_SECRET_" + re.sub(r"\W", "_", name.upper(), flags=re.ASCII)
    return SecretSource(template=('"', variable, '"')) if type(value) is str else SecretSource(json_variable=variable)


def _withhold_action(action: Action, operations: Mapping[str, OperationSpec]) -> Action:
    if not isinstance(action, Inject):
        return _withhold_call(action, operations)
    action = replace(action, fault=_withhold_fault(action.fault))
    if not isinstance(action.boundary, Trigger):
        return action
    calls = tuple(_withhold_call(call, operations) for call in action.boundary.calls)
    return replace(action, boundary=replace(action.boundary, calls=calls))


def _withhold_fault(fault: Fault) -> Fault:
    withheld = copy(fault)  # `replace` would pass the sources to `__post_init__`
    for name, value in asdict(fault).items():
        if find_secret({name: value}):
            force_setattr(withheld, name, _cut_out_variables(value) or value)
    return withheld


def _withhold_call(call: Call, operations: Mapping[str, OperationSpec]) -> Call:
    declared = operations[call.operation].arguments if call.operation in operations else {}
    arguments = dict(call.arguments)
    for name, value in call.arguments.items():
        if find_secret({name: value}):
            arguments[name] = _find_choice(value, declared.get(name)) or _cut_out_variables(value) or value
    if isinstance(call, Load):
        return replace(call, arguments=arguments, others=tuple(_withhold_call(other, operations) for other in call.others))
    return replace(call, arguments=arguments)


def _find_choice(value: Value, choices: object) -> SecretSource | None:
    """Find a value in its declaration.  The stored forms are compared, because `==` may ignore the field with the secret."""
    text = _encode(value)
    for position, choice in enumerate(list_choices(choices)):
        if choice is value or (text and _encode(choice) == text):
            return SecretSource(choice=position)
    return None


def _cut_out_variables(value: Value) -> SecretSource | None:
    """Replace each secret from the environment that occurs in the value's strings.  Return None if there is none."""
    text = _encode(value)
    names: dict[str, str] = {}
    for name, content in sorted(os.environ.items(), key=lambda item: (len(item[1]), item[0])):
        if name == "PYTEST_CURRENT_TEST":  # it may quote a parameter, and differs in the replay
            continue
        secrets = list_secrets(content, name)
        for part in (content, *secrets) if secrets else ():
            if len(part) >= _SHORTEST and escape_for_json(part) in text:
                before, _, after = content.partition(part)
                names.setdefault(escape_for_json(part), name_slice(name, len(before), len(after)))
    if not names:
        return None
    pattern = "|".join(map(re.escape, sorted(names, key=len, reverse=True)))
    parts = re.split(f"({pattern})", text)
    parts[1::2] = [names[part] for part in parts[1::2]]
    return SecretSource(template=tuple(parts))


def _has_other_secret(name: str, source: SecretSource) -> bool:
    try:
        rest = Decoder(stand_ins=True).decode(json.loads("".join(source.template[::2])))
    except ValueError, RestoreError:
        return True
    return bool(find_secret({name: rest}))


def _encode(value: object) -> str:
    """Return the tagged JSON of a value, or "" if it has none."""
    with suppress(StoreError):
        return json.dumps(to_json(value))
    return ""
