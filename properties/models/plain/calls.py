"""Bind the calls of a history to the methods of a model, and tell rejections from other failures.

A history has no names for its arguments.  A scenario declares them, and the errors that are rejections.  In a recorded history, an argument
is a single value, a tuple in the method's order, or a mapping.  A failure there is a rejection if its error begins with the name of an
exception of the model (see `linearizability/plain_rejections.py`).
"""

import inspect
import re
from collections.abc import Collection, Iterable, Mapping
from pathlib import PurePath
from typing import NamedTuple

from msgspec.structs import replace

from ..._support.signatures import read_parameters
from ...history import FAIL, Complete, Operation, Value, render
from ...specification import SpecificationError, UnknownFunctionError
from ...values.snapshots import FrozenList

__all__ = ["ANY_REJECTION", "Declaration", "Methods", "list_rejection_names", "list_subclasses", "locate", "name_error", "read_error"]


ANY_REJECTION = "any-rejection"
"""The error of a failure that each rejection of the model fits.  No class can have this name."""

_ERROR_NAME = re.compile(r"\W*(?:class ')?(?:\w+[./])*([\w-]+)")
"""The leading name of `Full: no`, `Full 2 letters`, `mail.Full(2)` or `('Full', 2)`, which is EDN's `[:Full 2]`."""


class Declaration(NamedTuple):
    """The names of an operation's arguments in the history's order, and the exception classes of its rejections."""

    arguments: tuple[str, ...]
    raises: tuple[type[Exception], ...]


class _Parameters(NamedTuple):
    names: tuple[str, ...]
    required: tuple[str, ...]
    takes_any: bool


def locate(function: object, line: int | None = None) -> str:
    """Return ` (file:line)` for a line of a function, by default its first.  Return an empty string if it has no source."""
    code = getattr(inspect.unwrap(function), "__code__", None) if callable(function) else None
    return "" if code is None else f" ({PurePath(code.co_filename).name}:{line or code.co_firstlineno})"


def list_subclasses(kinds: Iterable[type]) -> list[type]:
    """Return the classes, and then their subclasses at any depth."""
    found = list(kinds)
    for kind in found:  # the list grows
        found += kind.__subclasses__()
    return found


def list_rejection_names(kind: type) -> list[str]:
    """Return the names that a recorded rejection with this exception may have.  A built-in one has unrelated subclasses, such as timeouts."""
    if kind in (Exception, BaseException):
        return []
    return [each.__name__ for each in ([kind] if kind.__module__ == "builtins" else list_subclasses([kind]))]


def read_error(ending: Operation | Complete) -> str:
    """Return the text of a recorded error, which a failure may have as its result."""
    return str(ending.error or (ending.result if ending.outcome is FAIL and isinstance(ending.result, str) else ""))


def name_error(ending: Operation | Complete) -> str | None:
    """Return the name with which a recorded error begins, or None."""
    found = _ERROR_NAME.match(read_error(ending))
    return found[1] if found else None


class Methods:
    """The methods of a model's instance.

    Args:
        instance: A new instance.
        declared: The scenario's operations, or None for a recorded history.
        errors: The names of the exception classes that are rejections in a recorded history.
    """

    def __init__(self, instance: object, declared: Mapping[str, Declaration] | None, errors: Collection[str]) -> None:
        self._instance = instance
        self._name = type(instance).__name__
        self._declared = declared
        self.errors = errors
        self._parameters: dict[str, _Parameters] = {}

    def inspect(self, function: str) -> _Parameters:
        """Return the parameters of an operation's method.

        Raises:
            SpecificationError: There is no such method, or it does not fit the declared operation.
        """
        if function in self._parameters:
            return self._parameters[function]
        kind = type(self._instance)
        method = None if isinstance(getattr(kind, function, None), property) else getattr(self._instance, function, None)
        if not callable(method) or function.startswith("__"):
            names = [name for name in dir(kind) if not name.startswith("_") and callable(getattr(kind, name, None))]
            raise UnknownFunctionError(self._name, function, *(names or ["no method"]))
        where = f"{self._name}.{function}{locate(method)}"
        if inspect.iscoroutinefunction(method) or inspect.isasyncgenfunction(method):
            raise SpecificationError(f"{where} is an `async def`, but a model never waits: write `def`")
        listed = read_parameters(method).values()
        named = [each for each in listed if each.kind in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY)]
        if any(each.kind in (each.POSITIONAL_ONLY, each.VAR_POSITIONAL) for each in listed):
            raise SpecificationError(f"{where} gets its arguments by name, so it can have neither / nor *args")
        required = tuple(each.name for each in named if each.default is each.empty)
        parameters = _Parameters(tuple(each.name for each in named), required, len(named) < len(listed))
        if self._declared is not None and function in self._declared:
            given = self._declared[function].arguments
            # A model may ignore an argument, such as a replica.  Beside an unused parameter, that is probably a typo.
            ignores_one = not set(given) <= set(parameters.names)
            for name in parameters.names if ignores_one else required:
                if name not in given:
                    raise SpecificationError(f"{where} takes {name!r}, but the operation has {', '.join(given) or 'no arguments'}")
        self._parameters[function] = parameters
        return parameters

    def name_arguments(self, function: str, argument: Value) -> dict[str, Value]:
        """Return all arguments of a call by name.  Raise `SpecificationError` if they do not fit the method."""
        names, required, takes_any = self.inspect(function)
        if self._declared is not None and function in self._declared:
            names = self._declared[function].arguments
            if len(names) < 2:
                return dict.fromkeys(names, argument)
        elif (named := _read_mapping(argument)) and named.keys() >= set(required) and not named.keys().isdisjoint(names):
            return named
        elif (argument is None and not required) or not (names or takes_any):  # a reader takes the result of `add` for its argument
            return {}
        elif len(names) == 1 or (names and len(required) < 2 and type(argument) not in (tuple, FrozenList)):
            return {names[0]: argument}
        if not isinstance(argument, tuple) or not len(required) <= len(argument) <= len(names):
            method = getattr(self._instance, function)
            takes = ", ".join(names) or "no arguments"
            raise SpecificationError(f"{self._name}.{function}{locate(method)} takes {takes}, but a call has {render(argument)}")
        return dict(zip(names, argument, strict=False))

    def bind(self, function: str, argument: Value) -> dict[str, Value]:
        """Return the keyword arguments of the method for a call."""
        named = self.name_arguments(function, argument)
        names, _, takes_any = self._parameters[function]
        return named if takes_any else {name: named[name] for name in names if name in named}

    def mark_rejection[Ending: (Operation, Complete)](self, ending: Ending) -> Ending:
        """Return a recorded failure with the name of its exception as its result, as in a simulated run, if it is a rejection."""
        if ending.outcome is not FAIL or self._declared is not None:
            return ending
        name = name_error(ending)
        return replace(ending, result=name if name in self.errors else None)

    def is_rejection(self, function: str, error: BaseException) -> bool:
        """Return True if the operation may reject with this exception of the model."""
        allowed = self.errors
        if self._declared is not None and function in self._declared:
            allowed = [kind.__name__ for kind in self._declared[function].raises]
        return any(kind.__name__ in allowed for kind in type(error).__mro__)

    def is_same_rejection(self, function: str, name: Value, error: BaseException) -> bool:
        """Return True if the system's exception has the class of the model's, or a subclass of it.  Classes of one name are the same."""
        declaration = (self._declared or {}).get(function)
        declared = list_subclasses(declaration.raises if declaration else ())
        same = [type(error), *(kind for kind in declared if kind.__name__ == type(error).__name__)]
        return name == ANY_REJECTION or any(kind.__name__ == name for kind in list_subclasses(same))


def _read_mapping(argument: Value) -> dict[str, Value] | None:
    """Return the mapping that a history has stored as a dict or as pairs, or None."""
    if isinstance(argument, dict):
        return dict(argument) if all(isinstance(key, str) for key in argument) else None
    if isinstance(argument, tuple) and all(isinstance(pair, tuple) and len(pair) == 2 and isinstance(pair[0], str) for pair in argument):
        return dict(argument)
    return None
