"""Find the hosts of a scenario that run the same program."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial
from types import FunctionType, MethodType
from typing import Any

from .declaration import Scenario

__all__ = ["group_replicas"]

_DEEPEST = 4
"""The most levels of wrappers that are compared.  A function may refer to itself."""


def group_replicas(scenario: Scenario | type[Scenario]) -> tuple[list[list[str]], list[str]]:
    """Return the hosts and spares in groups with one program, and the spares.  Replicas may differ in their data, such as an id."""
    hosts, spares = (each if isinstance(each, Mapping) else {} for each in (scenario.hosts, scenario.spares))
    identities: list[object] = []
    groups: list[list[str]] = []
    for name, program in {**hosts, **spares}.items():
        identity = _identify(program, _DEEPEST)
        if identity not in identities:
            identities.append(identity)
            groups.append([])
        groups[identities.index(identity)].append(name)
    return groups, list(spares)


def _identify(program: object, depth: int) -> object:
    """Return a value that is equal for callables with the same code, which wrap the same callables."""
    code: object
    if isinstance(program, partial):
        code, parts = None, [program.func, *program.args, *program.keywords.values()]
    elif isinstance(program, MethodType):
        code, parts = None, [program.__func__, program.__self__]
    elif isinstance(program, FunctionType):
        code, parts = program.__code__, [*_list_captured(program)]
    elif isinstance(program, type):
        return program
    elif type(program).__module__.startswith("killpoint."):
        return _identify_adapter(program)
    else:
        code, parts = type(program), [*getattr(program, "__dict__", {}).values()]
    return code, [_identify(part, depth - 1) for part in parts if depth and callable(part)]


def _identify_adapter(program: Any) -> object:
    """Return the command line of an app, whose environment and files are data.  Any other adapter is the same only as itself."""
    if not getattr(program, "is_app", False):
        return program
    command = program.command if hasattr(program, "command") else program.to_command()
    return command.target, command.args


def _list_captured(function: FunctionType) -> Iterator[object]:
    yield from function.__defaults__ or ()
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # the variable is not assigned
            yield cell.cell_contents
