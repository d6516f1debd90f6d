"""Learn the role of an app from its output, so that faults can aim at the leader."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING

from ..scenario import ScenarioError

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["RolePatterns", "compile_roles", "observe_role"]

RolePatterns = tuple[tuple[str, re.Pattern[str]], ...]
"""The roles, each with the pattern of the lines that announce it."""


def compile_roles(given: object) -> RolePatterns:
    """Return the patterns in the argument `roles` of `app`.

    Raises:
        ScenarioError: It is malformed.
    """
    if not isinstance(given, Mapping) or not all(isinstance(each, str) and each for item in given.items() for each in item):
        raise ScenarioError(f'app(): `roles` must map names to patterns, such as {{"leader": "became leader"}}, not be {given!r}')
    patterns = []
    for role, text in given.items():
        try:
            patterns.append((role, re.compile(text)))
        except re.error as error:
            raise ScenarioError(f"app(): the pattern of the role {role!r} is no regular expression: {error}; try re.escape") from None
    return tuple(patterns)


def observe_role(machine: Machine, patterns: RolePatterns, line: str) -> None:
    """Let a host observe the first role whose pattern is in a line, with the group `term`, unless it has observed that already."""
    for role, pattern in patterns:
        match = pattern.search(line)
        if match is None:
            continue
        values: dict[str, str | int] = {"role": role}
        if term := match.groupdict().get("term"):
            values["term"] = int(term) if term.isdecimal() else term
        if machine.handle is not None and any(machine.observed.get(name) != value for name, value in values.items()):
            machine.handle.observe(**values)
        return
