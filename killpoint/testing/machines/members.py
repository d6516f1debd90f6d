"""Distinguish the user's members of a machine from Killpoint's."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from hypothesis.stateful import RuleBasedStateMachine

from ..hypothesis_adapter.rules import list_functions, list_rule_signatures

__all__ = ["GENERATED", "is_generated", "is_users", "keeps_rule", "list_member_names", "list_user_checks", "list_user_rules", "removable"]

GENERATED = "killpoint_generated"
_ANNOTATORS = ("__annotate__", "__annotate_func__")

F = TypeVar("F", bound=Callable[..., object])


def removable(method: F) -> F | Any:
    """Return a standard rule's method unchanged.  Type checkers then let a subclass set it to None, and still check its calls."""
    return method


def is_users(member: Callable[..., Any]) -> bool:
    """Return False for a function or a class of this package."""
    return not (member.__module__ or "").startswith(f"{__package__}.")


def is_generated(member: object) -> bool:
    """Return True if a member is a rule that Killpoint has installed."""
    return getattr(member, GENERATED, False)


def keeps_rule(kind: type, name: str) -> bool:
    """Return True if a machine has the standard rule of this name."""
    return is_generated(getattr(kind, name, None))


def list_member_names(kind: type) -> list[str]:
    """Return the names that a class itself defines.  Leave out those of its annotations, which look like methods since Python 3.14."""
    return [name for name in vars(kind) if name not in _ANNOTATORS]


def list_user_checks(kind: type[RuleBasedStateMachine]) -> list[str]:
    """Return the names of the user's rules and invariants.  A test owes a call of each."""
    return [function.__name__ for function in list_functions(kind) if is_users(function)]


def list_user_rules(kind: type[RuleBasedStateMachine]) -> list[str]:
    """Return the names of the rules and `@initialize` rules that the user has added or replaced."""
    members = {name: getattr(kind, name, None) for name, _ in list_rule_signatures(kind)}
    return [name for name, member in members.items() if member is None or is_users(member)]
