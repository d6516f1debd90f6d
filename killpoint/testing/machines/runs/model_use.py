"""Find how an invariant uses a machine's model, from the names in its code and in the functions that it names.

The answers only choose the invariants that can run during recovery, or in the replay of a file without steps.  They excuse no failure.
"""

from collections.abc import Iterable, Iterator, Mapping
from inspect import unwrap
from types import FunctionType, MethodType, ModuleType
from typing import Any

from hypothesis.stateful import RuleBasedStateMachine

from ....properties.values import is_value
from ....sim.cpython.names import list_names
from ....sim.state import is_library
from ....sim.state.references import find_closure, find_globals, is_user_code, walk
from ...hypothesis_adapter.rules import Invariant, find_rule
from .members import is_users, list_user_rules

__all__ = ["is_stateless", "reads_model"]


class _Code:
    """The names that some functions use, together with the methods, helpers and closures that they name.

    Attributes:
        mutable: The names of the mutable objects that the code reaches.
    """

    def __init__(self, machine: RuleBasedStateMachine, functions: Iterable[object]) -> None:
        self._machine = machine
        self.used: set[str] = set()
        self.assigned: set[str] = set()
        self.mutable: set[str] = set()
        roots = [function for member in functions for function in self._note_member("", member)]
        for _ in walk(roots, self._note_function):
            pass

    def _note_member(self, name: str, member: Any) -> Iterator[object]:
        """Note a mutable object, and yield the function that a member calls."""
        if isinstance(member, property):
            member = member.fget
        elif isinstance(member, staticmethod | classmethod):
            member = member.__func__
        elif isinstance(member, MethodType):
            yield from self._note_member(name, member.__func__)
        if isinstance(member, FunctionType):
            yield unwrap(member)
        elif not isinstance(member, type | ModuleType) and not is_value(member):
            self.mutable.add(name)

    def _note_function(self, function: object) -> Iterator[object]:
        """Note the names in a function, and yield the functions that it names."""
        if not isinstance(function, FunctionType) or not _is_followed(function.__globals__.get("__name__", "")):
            return
        used, assigned = list_names(function.__code__)
        self.used |= used
        self.assigned |= assigned
        outer = find_globals(function, used) | find_closure(function)
        outer |= {name: member for name, member in vars(self._machine).items() if name in used}
        for name, member in outer.items():
            yield from self._note_member(name, member)
        for owner in (self._machine, *outer.values()):
            for members in _list_namespaces(owner):
                for name in used & members.keys():
                    yield from self._note_member(name, members[name])


def _is_followed(module: str) -> bool:
    """Return True for the user's code, and for an installed package, whose helper may read the model too.

    The history's graph comes from networkx, whose code would lead to every name.
    """
    return is_user_code(module) or (is_library(module) and module.partition(".")[0] != "networkx")


def _list_namespaces(owner: object) -> list[Mapping[str, object]]:
    """Return the namespaces with an object's methods.  All bases count, because of `super()`."""
    if isinstance(owner, ModuleType):
        return [vars(owner)] if _is_followed(owner.__name__) else []
    kind = owner if isinstance(owner, type) else type(owner)
    return [vars(base) for base in kind.__mro__ if _is_followed(base.__module__)]


def reads_model(machine: RuleBasedStateMachine, invariant: Invariant) -> bool:
    """Return True if an invariant or its preconditions may read data that the user's rules can change.  Cost: about a millisecond."""
    kind = type(machine)
    code = _Code(machine, [invariant.function, *invariant.preconditions])
    attributes = code.used & vars(machine).keys()
    writers = [find_rule(machine, name).function for name in list_user_rules(kind)]
    if is_users(kind.teardown):
        writers.append(kind.teardown)
    rules = _Code(machine, writers)
    shared = (code.used & rules.assigned) | (code.mutable & rules.mutable)
    held = (attributes & code.mutable) | (code.used & {"bundle"})  # a rule may reach these under another name
    if is_users(kind.teardown):  # it may delete the file behind a constant path
        held |= attributes
    return bool(held or shared)


def is_stateless(machine: RuleBasedStateMachine, invariant: Invariant) -> bool:
    """Return True if an invariant assigns no attribute or outer variable, and reaches no mutable data."""
    code = _Code(machine, [invariant.function])
    return not code.assigned and not code.mutable
