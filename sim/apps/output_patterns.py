"""Turn an app's output into observations, so that faults can aim at the leader and properties can watch an unmodified app."""

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

from ...properties.history import Value
from ..scenario import ScenarioError

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["OutputPatterns", "compile_patterns"]

_Patterns = tuple[tuple[str, re.Pattern[str]], ...]

_EXAMPLES = {"roles": '{"leader": "became leader"}', "observations": r'{"decided": r"slot (\d+) is (.*)"}'}
_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,99}")
"""The texts that become integers.  `007` stays a string, or it would equal `7`."""


class OutputPatterns(NamedTuple):
    """The arguments `roles` and `observations` of `app`, as pairs of a name and a pattern."""

    roles: _Patterns = ()
    observations: _Patterns = ()

    def observe(self, machine: Machine, line: str) -> None:
        """Let a host observe all that a line of its output shows, as one event."""
        values = self._read_new_role(machine, line)
        for name, pattern in self.observations:
            if match := pattern.search(line):
                values[name] = _read_groups(match)
        if values and machine.handle is not None:
            machine.handle.observe(**values)

    def _read_new_role(self, machine: Machine, line: str) -> dict[str, Value]:
        """Return the first role whose pattern is in a line, with the group `term`, unless the host has observed both already."""
        for role, pattern in self.roles:
            match = pattern.search(line)
            if match is None:
                continue
            values: dict[str, Value] = {"role": role}
            if term := match.groupdict().get("term"):
                values["term"] = int(term) if term.isdecimal() else term
            return {} if values.items() <= machine.observed.items() else values
        return {}


def _read_groups(match: re.Match[str]) -> Value:
    """Return the only group of a match, a tuple of several, or True if the pattern has none."""
    values = [int(text) if text and _INTEGER.fullmatch(text) else text for text in match.groups()]
    if not values:
        return True
    return values[0] if len(values) == 1 else tuple(values)


def compile_patterns(roles: object, observations: object) -> OutputPatterns:
    """Return the patterns in two arguments of `app`.

    Raises:
        ScenarioError: An argument is malformed.
    """
    return OutputPatterns(_compile("roles", roles), _compile("observations", observations))


def _compile(argument: str, given: object) -> _Patterns:
    if given is None:
        return ()
    if not isinstance(given, Mapping) or not all(isinstance(each, str) and each for item in given.items() for each in item):
        raise ScenarioError(f"app(): `{argument}` must map names to patterns, such as {_EXAMPLES[argument]}, not be {given!r}")
    patterns = []
    for name, text in given.items():
        try:
            patterns.append((name, re.compile(text)))
        except re.error as error:
            subject = f"the {argument.removesuffix('s')} {name!r}"
            raise ScenarioError(f"app(): the pattern of {subject} is no regular expression: {error}; try re.escape") from None
    return tuple(patterns)
