"""Declare the set-ups of a scenario, and collect them from its class.  `workload/set_ups.py` runs them."""

import inspect
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from types import MethodType
from typing import Any, overload

from .errors import ScenarioError

__all__ = ["SetUp", "collect_set_ups", "set_up"]


@dataclass(frozen=True)
class SetUp:
    """The declaration of one set-up.  As an attribute of a scenario, it behaves like its program."""

    program: Callable[..., object]
    timeout: float

    def __get__(self, instance: object, owner: type | None = None) -> Callable[..., Any]:
        if instance is not None and inspect.isfunction(self.program):
            return MethodType(self.program, instance)
        return self.program


_LONGEST_SET_UP = 86_400


@overload
def set_up(program: Callable[..., object], /, *, timeout: float = ...) -> SetUp: ...
@overload
def set_up(*, timeout: float = ...) -> Callable[[Callable[..., object]], SetUp]: ...
def set_up(program: Callable[..., object] | None = None, /, *, timeout: float = 2.0) -> object:
    """Mark a method of a scenario, or an `app` in one of its attributes, to run once before the first fault and the first call.

    A method takes `(self, client)`, like an operation, and can keep its results in `self`.  The run fails if a set-up fails or times out.

    Args:
        program: The method or the app.  Without it, the result is a decorator.
        timeout: The virtual seconds that each run reserves for the set-up, at most a day.

    Raises:
        ScenarioError: An argument has the wrong type or is out of range.
    """
    if type(timeout) not in (int, float) or not 0 < timeout <= _LONGEST_SET_UP:
        raise ScenarioError(f"the timeout of a set-up is above 0 and at most {_LONGEST_SET_UP:,} virtual seconds, and not {timeout!r}")
    if program is None:
        return partial(set_up, timeout=timeout)
    if not callable(program):
        raise ScenarioError(f"set_up takes a method or an app, and not {program!r}; write a time limit as set_up(timeout=...)")
    if inspect.isgeneratorfunction(program) or inspect.isasyncgenfunction(program):
        raise ScenarioError(f"the set-up {program.__name__} must return, and not yield")
    return SetUp(program, timeout)


def collect_set_ups(scenario: type) -> dict[str, SetUp]:
    """Return the set-ups in order of definition, base classes first.  A subclass can override one, or remove it with None."""
    found: dict[str, SetUp] = {}
    for base in reversed(scenario.__mro__):
        for name, member in vars(base).items():
            if isinstance(member, SetUp):
                found[name] = member
            elif member is None:
                found.pop(name, None)
            elif name in found:
                found[name] = set_up(member, timeout=found[name].timeout)
    return found
