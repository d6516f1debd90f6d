"""Find what an invariant may read, from the names in its code and in the functions that it names.

Names overestimate the inputs.  That errs towards an invariant that is not judged, with a doubt, instead of a false alarm.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from enum import Flag, auto
from inspect import getattr_static, unwrap
from types import FunctionType, ModuleType
from typing import Any

from hypothesis.stateful import RuleBasedStateMachine

from ...properties.values import is_value
from ...sim.cpython.names import list_names
from ..hypothesis_adapter.rules import Invariant, find_rule
from .members import is_users, list_user_rules

__all__ = ["Inputs", "find_inputs"]


class Inputs(Flag):
    """The inputs of an invariant, apart from the history."""

    MODEL = auto()
    """Data that the user's rules or `teardown` can change."""
    FAULTS = auto()
    """The hosts that are down or paused, or the cut links."""
    STATE = auto()
    """The hosts' observations, or the time."""
    PREDICTION = auto()
    """The hosts' observations, together with the history or with data from an earlier check."""


class _Code:
    """The names that some functions use, together with the methods, helpers and closures that they name.

    Attributes:
        mutable: The names of the mutable objects that the code reaches in a class, a module or a closure.
    """

    def __init__(self, kind: type, functions: Iterable[object]) -> None:
        self._kind = kind
        self._modules = {base.__module__ for base in kind.__mro__ if is_users(base)}
        self._seen: set[FunctionType] = set()
        self.used: set[str] = set()
        self.assigned: set[str] = set()
        self.mutable: set[str] = set()
        for function in functions:
            self._visit("", function)

    def _visit(self, name: str, member: Any) -> None:
        if isinstance(member, property):
            member = member.fget
        elif isinstance(member, staticmethod | classmethod):
            member = member.__func__
        if isinstance(member, FunctionType):
            self._visit_function(unwrap(member))
        elif not isinstance(member, type | ModuleType) and not is_value(member):
            self.mutable.add(name)

    def _visit_function(self, function: object) -> None:
        if not isinstance(function, FunctionType) or function in self._seen:
            return
        if function.__globals__.get("__name__", "").startswith("killpoint."):
            return
        self._seen.add(function)
        used, assigned = list_names(function.__code__)
        self.used |= used
        self.assigned |= assigned
        outer = _list_outer_variables(function, used)
        owners = [self._kind, *(each for each in outer.values() if isinstance(each, type | ModuleType))]
        for name, member in outer.items():
            self._visit(name, member)
        if function.__module__ not in self._modules:  # a library's code would lead to every name
            return
        for owner in owners:
            for name in used:
                self._visit(name, getattr_static(owner, name, None))


def _list_outer_variables(function: FunctionType, names: Iterable[str]) -> dict[str, object]:
    # pytest's rewritten assertions use modules whose names begin with "@".
    found = {name: function.__globals__[name] for name in names if name in function.__globals__ and name.isidentifier()}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # it is not assigned yet
            found[name] = cell.cell_contents
    return found


def find_inputs(machine: RuleBasedStateMachine, invariant: Invariant) -> Inputs:
    """Return what an invariant and its preconditions may read.  Cost: about a millisecond."""
    kind = type(machine)
    code = _Code(kind, [invariant.function, *invariant.preconditions])
    attributes = code.used & vars(machine).keys()
    inputs = Inputs(0)
    writers = [find_rule(machine, name).function for name in list_user_rules(kind)]
    if is_users(kind.teardown):
        writers.append(kind.teardown)
    if writers:
        rules = _Code(kind, writers)
        shared = (code.used & rules.assigned) | (code.mutable & rules.mutable)
        if attributes or shared:
            inputs |= Inputs.MODEL
    if code.used & {"down", "paused", "cuts"}:
        inputs |= Inputs.FAULTS
    if code.used & {"observed", "find", "now"}:
        inputs |= Inputs.STATE
        if attributes or code.used & {"history", "graph"}:
            inputs |= Inputs.PREDICTION
    return inputs
