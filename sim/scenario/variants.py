"""Derive the variants of a scenario: with a planted bug, or with another number of hosts or clients.

A variant is a subclass and never a patch, so that several can run in one process.
"""

import importlib
import re
from collections.abc import Callable, Mapping
from functools import cache
from typing import TYPE_CHECKING, Any

from .errors import ScenarioError

if TYPE_CHECKING:
    from .declaration import Scenario

__all__ = ["CLIENTS", "HOSTS", "MOST", "load_mutant", "planted", "resize"]

HOSTS, CLIENTS = "cluster.hosts", "cluster.clients"
"""The names of the settings with which a schedule changes the number of system hosts or clients."""

MOST = 10_000
"""The largest number of hosts, or of clients, that a schedule may request."""


def planted(module: str, *classes: str) -> dict[str, str]:
    """Build a `mutants` mapping without importing the mutants.

    Args:
        module: The dotted name of the module that defines the mutants.
        *classes: Their class names.  Each mutant is named by its class name in kebab case.

    Example:
        >>> planted("bugs", "AckBeforeFsync")
        {'ack-before-fsync': 'bugs:AckBeforeFsync'}
    """
    return {re.sub(r"(?<!^)(?=[A-Z])", "-", name).lower(): f"{module}:{name}" for name in classes}


def load_mutant(scenario: type[Scenario], name: str) -> type[Scenario]:
    """Import a mutant, and return it as a subclass of `scenario`.  See `Scenario.mutant`."""
    if name not in scenario.mutants:
        raise ScenarioError(f"{scenario.label()} has no mutant {name!r}; it has {', '.join(scenario.mutants) or 'none'}")
    module, _, attribute = scenario.mutants[name].partition(":")
    try:
        found = getattr(importlib.import_module(module), attribute)
    except ImportError as error:
        raise ScenarioError(f"the planted bugs of {scenario.label()} cannot be loaded: {error}") from error
    return found if issubclass(found, scenario) else _with_bug(scenario, found)  # type: ignore[arg-type]  # classes are hashable


@cache
def _with_bug(scenario: type[Scenario], mutant: type[Scenario]) -> type[Scenario]:
    """Combine `scenario` with a mutant that was written for one of its base classes."""
    members = {"__doc__": mutant.__doc__, "__module__": scenario.__module__, "__qualname__": scenario.__qualname__}
    return type(scenario.__name__, (scenario, mutant), members)


def resize(scenario: type[Scenario], hosts: int | None, clients: int | None) -> type[Scenario]:
    """Create a subclass with these numbers of hosts and clients, whose mutants have them too.  See `Scenario.sized`."""

    def mutant(kind: type[Scenario], name: str | None) -> type[Scenario]:
        return kind if name is None else scenario.mutant(name).sized(hosts, clients)

    asked = {name: (number,) for name, number in ((HOSTS, hosts), (CLIENTS, clients)) if number is not None}
    members: dict[str, object] = {"__doc__": scenario.__doc__, "__module__": scenario.__module__, "__qualname__": scenario.__qualname__}
    members |= {"mutant": classmethod(mutant), "settings": {**scenario.settings, **asked}}
    members |= {"clients": clients} if clients is not None else {}
    made: type[Scenario] = type(scenario.__name__, (scenario,), members)
    if hosts is not None:
        made.hosts, made.spares = _resize_hosts(scenario, hosts)  # set last, because `__init_subclass__` may rebuild them
    return made


_Programs = Mapping[str, Callable[[Any], object]]


def _resize_hosts(scenario: type[Scenario], number: int) -> tuple[_Programs, _Programs]:
    """Return the hosts and the spares of a scenario resized to `number` hosts."""
    if number <= len(scenario.hosts):
        return dict([*scenario.hosts.items()][:number]), scenario.spares
    # A spare keeps its own program, but its name moves past those of the new hosts.
    programs = [*scenario.hosts.values()]
    programs += [programs[-1]] * (number - len(programs)) + [*scenario.spares.values()]
    names = [*scenario.hosts, *scenario.spares]
    others = {*scenario.client_names(), *scenario.outsiders}
    while len(names) < len(programs):
        numbered = re.fullmatch(r"(.*?)(\d+)", names[-1])
        if numbered is None:
            raise ScenarioError(f"{scenario.label()} cannot have {number} hosts: {names[-1]!r} does not end in a number; override `sized`")
        following = f"{numbered[1]}{int(numbered[2]) + 1:0{len(numbered[2])}d}"
        if following in others or following in names:
            raise ScenarioError(f"{scenario.label()} cannot have {number} hosts: {following!r} is already in use; override `sized`")
        names.append(following)
    row = [*zip(names, programs, strict=True)]
    return dict(row[:number]), dict(row[number:])
