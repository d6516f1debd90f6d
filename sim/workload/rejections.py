"""Copy the exception with which an operation has rejected a call, for the script or the rule that made the call.

The original must not outlive its operation.  Its traceback or an attribute could keep a connection open, and the replay would differ.
"""

import copy
from contextlib import suppress
from functools import lru_cache
from types import MemberDescriptorType
from typing import Any

from ...properties.values import CopyError, restore, take_snapshot
from ..scenario import Failed

__all__ = ["copy_rejection"]


def copy_rejection(error: Exception) -> Exception:
    """Return a copy that handlers of its class and of `Failed` both catch.  An attribute that cannot be copied is left out."""
    try:
        rejection = _allocate(error)
    except TypeError:  # a class of an extension module may allow no subclass
        return _copy_whole(error)
    arguments = []
    for argument in error.args:
        try:
            arguments.append(_copy(argument))
        except Exception:  # noqa: BLE001  # the user's `__deepcopy__` may raise anything
            arguments.append(f"<{type(argument).__name__}>")
    object.__setattr__(rejection, "args", tuple(arguments))
    for name, value in vars(error).items():
        with suppress(Exception):
            vars(rejection)[name] = _copy(value)
    for base in type(error).__mro__:
        for member in vars(base).values():
            if type(member) is MemberDescriptorType:  # a slot, such as `errno`
                with suppress(Exception):
                    _copy_slot(member, error, rejection)
    return rejection


def _allocate(error: Exception) -> Exception:
    """Return an empty instance.  The class's constructor may take other arguments than `args`."""
    original: Any = type(error)
    kind = _add_failed(original)
    base: Any = next(each for each in original.__mro__ if each.__module__ == "builtins")
    made: Exception = base.__new__(kind)
    return made


@lru_cache(maxsize=256)
def _add_failed(kind: type[Exception]) -> type[Exception]:
    if issubclass(kind, Failed):
        return kind
    members = {"__module__": kind.__module__, "__qualname__": kind.__qualname__}
    return type(kind.__name__, (kind, Failed), members)


def _copy_whole(error: Exception) -> Exception:
    with suppress(Exception):
        return copy.deepcopy(error)
    return Failed(f"{type(error).__name__}: {error}")


def _copy_slot(slot: Any, error: Exception, rejection: Exception) -> None:
    value = slot.__get__(error)
    if value is not None or slot.__objclass__.__module__ != "builtins":  # `OSError` prints a `filename` that is set to None
        slot.__set__(rejection, _copy(value))


def _copy(value: object) -> object:
    try:
        return restore(take_snapshot(value))
    except CopyError:  # an HTTP response, for example
        return copy.deepcopy(value)
