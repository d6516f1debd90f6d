"""Find what an invariant may read, from the names in its code and in the functions that it names.

Names mostly overestimate the inputs, which leaves a failure unjudged, with a doubt.  They miss a model outside the program, such as a file.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping
from contextlib import suppress
from enum import Flag, auto
from inspect import unwrap
from types import FunctionType, MethodType, ModuleType
from typing import Any

from hypothesis.stateful import RuleBasedStateMachine

from ...properties.values import is_value
from ...sim.cpython.names import list_names
from ..hypothesis_adapter.rules import Invariant, find_rule
from .members import is_users, list_user_rules

__all__ = ["Inputs", "find_inputs", "is_stateless"]

_LIBRARIES = sys.stdlib_module_names | {"killpoint", "hypothesis", "pytest", "_pytest", "networkx"}
"""The packages whose code is not followed, because it would lead to every name."""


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
        mutable: The names of the mutable objects that the code reaches.
    """

    def __init__(self, machine: RuleBasedStateMachine, functions: Iterable[object]) -> None:
        self._machine = machine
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
        elif isinstance(member, MethodType):
            self._visit(name, member.__func__)
        if isinstance(member, FunctionType):
            self._visit_function(unwrap(member))
        elif not isinstance(member, type | ModuleType) and not is_value(member):
            self.mutable.add(name)

    def _visit_function(self, function: object) -> None:
        if not isinstance(function, FunctionType) or function in self._seen:
            return
        package = function.__globals__.get("__name__", "").partition(".")[0]
        if package in _LIBRARIES:
            return
        self._seen.add(function)
        used, assigned = list_names(function.__code__)
        self.used |= used
        self.assigned |= assigned
        outer = _list_outer_variables(function, used)
        outer |= {name: member for name, member in vars(self._machine).items() if name in used}
        for name, member in outer.items():
            self._visit(name, member)
        for owner in (self._machine, *outer.values()):
            for members in _list_namespaces(owner):
                for name in used & members.keys():
                    self._visit(name, members[name])


def _list_namespaces(owner: object) -> list[Mapping[str, object]]:
    """Return the namespaces with an object's methods.  All bases count, because of `super()`."""
    if isinstance(owner, ModuleType):
        return [] if owner.__name__.partition(".")[0] in _LIBRARIES else [vars(owner)]
    kind = owner if isinstance(owner, type) else type(owner)
    return [vars(base) for base in kind.__mro__ if base.__module__.partition(".")[0] not in _LIBRARIES]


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
    code = _Code(machine, [invariant.function, *invariant.preconditions])
    attributes = code.used & vars(machine).keys()
    inputs = Inputs(0)
    writers = [find_rule(machine, name).function for name in list_user_rules(kind)]
    if is_users(kind.teardown):
        writers.append(kind.teardown)
    if writers:
        rules = _Code(machine, writers)
        shared = (code.used & rules.assigned) | (code.mutable & rules.mutable)
        held = (attributes & code.mutable) | (code.used & {"bundle"})  # a rule may reach these under another name
        if is_users(kind.teardown):  # it may delete the file behind a constant path
            held |= attributes
        if held or shared:
            inputs |= Inputs.MODEL
    if code.used & {"down", "paused", "cuts"}:
        inputs |= Inputs.FAULTS
    if code.used & {"observed", "find", "now"}:
        inputs |= Inputs.STATE
        if attributes or code.used & {"history", "graph"}:
            inputs |= Inputs.PREDICTION
    return inputs


def is_stateless(machine: RuleBasedStateMachine, invariant: Invariant) -> bool:
    """Return True if an invariant assigns no attribute or outer variable, and reaches no mutable data."""
    code = _Code(machine, [invariant.function])
    return not code.assigned and not code.mutable
