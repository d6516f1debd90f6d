"""Distinguish the user's members of a machine from Killpoint's."""

from collections.abc import Callable
from inspect import isasyncgen, isasyncgenfunction, iscoroutine, iscoroutinefunction, unwrap
from typing import Any

from hypothesis.stateful import RuleBasedStateMachine

from ....sim.scenario import ScenarioError
from ...hypothesis_adapter.rules import list_functions, list_rule_signatures

__all__ = [
    "GENERATED",
    "is_generated",
    "is_unawaited",
    "is_users",
    "keeps_rule",
    "list_member_names",
    "list_user_checks",
    "list_user_rules",
    "refuse_coroutine",
    "removable",
]

GENERATED = "killpoint_generated"
_PACKAGE = "killpoint.testing.machines."
_ANNOTATORS = ("__annotate__", "__annotate_func__")


def removable[F: Callable[..., object]](method: F) -> F | Any:
    """Return a standard rule's method unchanged.  Type checkers then let a subclass set it to None, and still check its calls."""
    return method


def is_users(member: Callable[..., Any]) -> bool:
    """Return False for a function or a class of this package."""
    return not (member.__module__ or "").startswith(_PACKAGE)


def is_unawaited(method: Callable[..., Any], result: object) -> bool:
    """Return True if a call of a user's method has only created its coroutine.  The result decides, because a decorator may run it."""
    return iscoroutine(result) and iscoroutinefunction(unwrap(method))


def refuse_coroutine[T](method: Callable[..., Any], result: T) -> T:
    """Return the result of a user's method.  Raise ScenarioError if the call has not run its body."""
    if isasyncgen(result) and isasyncgenfunction(unwrap(method)):
        raise ScenarioError(f"{method.__qualname__} is an async generator, so its body cannot run: remove its `yield`")
    if iscoroutine(result) and is_unawaited(method, result):
        result.close()
        problem = f"{method.__qualname__} is an async def, which only a rule may be"
        raise ScenarioError(f"{problem}.  Make it a plain method, and pass its async code to self.run_async()")
    return result


def is_generated(member: object) -> bool:
    """Return True if a member is a rule that Killpoint has installed."""
    return getattr(member, GENERATED, False)


def keeps_rule(kind: type, name: str) -> bool:
    """Return True if a machine has the standard rule of this name."""
    return is_generated(getattr(kind, name, None))


def list_member_names(kind: type) -> list[str]:
    """Return the names that a class itself defines.  Leave out the annotation functions, which look like methods."""
    return [name for name in vars(kind) if name not in _ANNOTATORS]


def list_user_checks(kind: type[RuleBasedStateMachine]) -> list[str]:
    """Return the names of the user's rules and invariants.  A test owes a call of each."""
    return [function.__name__ for function in list_functions(kind) if is_users(function)]


def list_user_rules(kind: type[RuleBasedStateMachine]) -> list[str]:
    """Return the names of the rules and `@initialize` rules that the user has added or replaced."""
    members = {name: getattr(kind, name, None) for name, _ in list_rule_signatures(kind)}
    return [name for name, member in members.items() if member is None or is_users(member)]
