"""Replace the secrets in a schedule's settings, arguments and faults by their sources, from which a replay fetches them."""

import json
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from copy import copy
from itertools import chain, count

from msgspec.structs import asdict, force_setattr, replace

from ...properties._secrets.masking import list_secrets
from ...properties._secrets.secret_patterns import find_in_text
from ...properties.history import Value
from ...properties.values import Decoder, RestoreError, StoreError, to_json
from ...report.value_secrets import list_parts
from ...sim.codec import SecretSource, escape_for_json, list_choices, name_slice
from ...sim.fault import Fault
from ...sim.scenario import OperationSpec, Scenario, Unique
from ...sim.scenario.placeholders import find_layout, matches
from ...sim.scenario.schedule_validation import operations_of
from ...sim.schedule import Action, Call, Inject, Load, Schedule, Trigger
from .secret_check import find_needed_secret, find_secret, strip_secrets

__all__ = ["find_stored_secret", "list_secret_warnings", "withhold_secrets"]

_PLAIN_TEXT = re.compile(r"text\((?!.*\)\.(flat)?map\()", re.DOTALL)
"""Matches the `repr` of `st.text` without a transformation."""

_SHORTEST = 6
"""A shorter value of a variable would match by chance."""


def withhold_secrets(schedule: Schedule, scenario: type[Scenario]) -> Schedule:
    """Return a schedule for `codec.encode`, which cannot run.

    A secret that is neither listed nor in the environment gets a label: the name of a variable that a replay asks for.
    """
    schedule = strip_secrets(schedule)
    if not find_secret((schedule.settings, schedule.actions)):
        return schedule
    declared = scenario.mutant(schedule.mutant).settings
    labels = _Labels()
    settings = {name: _withhold_setting(name, value, declared.get(name), labels) for name, value in schedule.settings.items()}
    operations = operations_of(scenario, schedule.mutant)
    return schedule.replace(settings=settings, actions=tuple(_withhold_action(action, operations, labels) for action in schedule.actions))


def find_stored_secret(schedule: Schedule, scenario: type[Scenario]) -> str:
    """Describe a secret that remains in the file of a run, or return ""."""
    return find_needed_secret(withhold_secrets(schedule, scenario))


def list_secret_warnings(scenario: type[Scenario], *schedules: Schedule) -> list[str]:
    """Return a warning if the file of one of the schedules holds a secret."""
    for schedule in schedules:
        if secret := find_stored_secret(schedule, scenario):
            return [f"Warning: a saved schedule holds {secret}, which its replay needs.  Do not share it if that secret is real."]
    return []


class _Labels:
    """The variables that stand for the secrets of one schedule.  Equal secrets share one, and a number tells namesakes apart."""

    def __init__(self) -> None:
        self._variables: dict[str, str] = {}

    def name_variable(self, name: str, secret: str) -> str:
        """Return the variable for a secret in the setting, argument or field `name`."""
        if secret not in self._variables:
            stem = "KILLPOINT_SECRET_" + re.sub(r"\W", "_", name.upper(), flags=re.ASCII)
            candidates = chain([stem], (f"{stem}_{number}" for number in count(2)))
            self._variables[secret] = next(each for each in candidates if each not in self._variables.values())
        return self._variables[secret]

    def label_whole(self, name: str, value: Value) -> SecretSource:
        """Return a source that keeps nothing of the value."""
        if type(value) is str:
            return SecretSource(template=('"', self.name_variable(name, value), '"'))
        return SecretSource(json_variable=self.name_variable(name, _encode(value)))

    def label_parts(self, name: str, value: Value) -> SecretSource:
        """Return a source that keeps all but the strings with secrets, so that the user need not know what a strategy has drawn."""
        text, names = _encode(value), _find_variables(value)
        for part in list_parts(value, name):
            if type(part.value) is str and part.value and (part.is_hidden or list_secrets(part.value, part.name)):
                escaped = escape_for_json(part.value)
                if re.escape(escaped) not in names and f'"{escaped}"' in text:
                    field = part.name if part.name and not list_secrets(part.name) else name
                    names[f'(?<="){re.escape(escaped)}(?=")'] = self.name_variable(field, part.value)
        source = _cut_out(text, names)
        return source if source and not _has_other_secret(name, source) else self.label_whole(name, value)


def _withhold_setting(name: str, value: Value, choices: object, labels: _Labels) -> Value:
    if not find_secret({name: value}):
        return value
    return _find_choice(value, choices) or _cut_out_variables(name, value) or labels.label_whole(name, value)


def _withhold_action(action: Action, operations: Mapping[str, OperationSpec], labels: _Labels) -> Action:
    if not isinstance(action, Inject):
        return _withhold_call(action, operations, labels)
    action = replace(action, fault=_withhold_fault(action.fault, labels))
    if not isinstance(action.boundary, Trigger):
        return action
    calls = tuple(_withhold_call(call, operations, labels) for call in action.boundary.calls)
    return replace(action, boundary=replace(action.boundary, calls=calls))


def _withhold_fault(fault: Fault, labels: _Labels) -> Fault:
    withheld = copy(fault)  # `replace` would pass the sources to `__post_init__`
    for name, value in asdict(fault).items():
        if find_secret({name: value}):
            force_setattr(withheld, name, _cut_out_variables(name, value) or labels.label_parts(name, value))
    return withheld


def _withhold_call(call: Call, operations: Mapping[str, OperationSpec], labels: _Labels) -> Call:
    declared = operations[call.operation].arguments if call.operation in operations else {}
    arguments = dict(call.arguments)
    for name, value in call.arguments.items():
        if find_secret({name: value}) and not _is_made_up(name, value, declared.get(name)):
            arguments[name] = _find_choice(value, declared.get(name)) or _cut_out_variables(name, value) or labels.label_parts(name, value)
    if isinstance(call, Load):
        return replace(call, arguments=arguments, others=tuple(_withhold_call(other, operations, labels) for other in call.others))
    return replace(call, arguments=arguments)


def _is_made_up(name: str, value: Value, source: object) -> bool:
    """Return True if only Killpoint's own values look secret, as with `password=unique.text()` or `password=st.text()`."""
    if source is None:
        return False
    if type(source).__module__.startswith("hypothesis.") and _PLAIN_TEXT.match(repr(source)):  # others may return a constant of the user's
        return not any(find_in_text(str(value)))  # Hypothesis also draws the literals of the source
    if isinstance(source, Unique):
        return matches(source, value) and _is_plain(source)
    rest = find_layout(source).replace(value, lambda placeholder, leaf: None if _is_plain(placeholder) else leaf)
    return not find_secret({name: rest})


def _is_plain(placeholder: object) -> bool:
    """Return False if the text around a placeholder's number is a secret by itself."""
    return not isinstance(placeholder, Unique) or not find_secret(placeholder.make_value(1))


def _find_choice(value: Value, choices: object) -> SecretSource | None:
    """Find a value in its declaration.  The stored forms are compared, because `==` may ignore the field with the secret."""
    text = _encode(value)
    for position, choice in enumerate(list_choices(choices)):
        if choice is value or (text and _encode(choice) == text):
            return SecretSource(choice=position)
    return None


def _cut_out_variables(name: str, value: Value) -> SecretSource | None:
    """Replace each secret in the value's strings by its environment variable.  Return None unless all secrets have one."""
    source = _cut_out(_encode(value), _find_variables(value))
    return source if source and not _has_other_secret(name, source) else None


def _find_variables(value: Value) -> dict[str, str]:
    """Return the variable of each secret from the environment that occurs in the value, by its pattern in the value's JSON."""
    text = _encode(value)
    names: dict[str, str] = {}
    for name, content in sorted(os.environ.items(), key=lambda item: (len(item[1]), item[0])):
        if name == "PYTEST_CURRENT_TEST":  # it may quote a parameter, and differs in the replay
            continue
        secrets = list_secrets(content, name)
        for part in (content, *secrets) if secrets else ():
            if len(part) >= _SHORTEST and escape_for_json(part) in text:
                before, _, after = content.partition(part)
                names.setdefault(re.escape(escape_for_json(part)), name_slice(name, len(before), len(after)))
    return names


def _cut_out(text: str, names: Mapping[str, str]) -> SecretSource | None:
    """Replace the matches of some patterns by the names of their variables.  Return None if there is no pattern."""
    if not names:
        return None
    patterns = sorted(names, key=len, reverse=True)
    parts, end = [], 0
    for match in re.finditer("|".join(f"({pattern})" for pattern in patterns), text):
        parts += [text[end : match.start()], names[patterns[(match.lastindex or 1) - 1]]]
        end = match.end()
    return SecretSource(template=(*parts, text[end:]))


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
