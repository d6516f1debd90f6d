"""`resource.getrlimit`, `setrlimit` and `prlimit` for hosts.  Each process has its own limits, and the real ones never change."""

import resource
from collections.abc import Callable, Iterable
from errno import EPERM, ESRCH
from operator import index
from typing import Any

from ...engines.patches import for_hosts, patch_each
from ...kernel.errors import raise_errno, refuse
from ...kernel.stack import NetworkStack
from .credentials import is_own_process

__all__ = ["PATCHES"]

_UNLIMITED = resource.RLIM_INFINITY
_RESOURCES = 16
_MOST_OPEN_FILES = 1_048_576
"""Linux's `nr_open`, which binds the superuser too."""

_DEFAULTS = {resource.RLIMIT_CORE: (0, _UNLIMITED), resource.RLIMIT_STACK: (8 * 2**20, _UNLIMITED)}
_REFUSED = {resource.RLIMIT_AS: "RLIMIT_AS", resource.RLIMIT_DATA: "RLIMIT_DATA", resource.RLIMIT_FSIZE: "RLIMIT_FSIZE"}
"""The limits that a program could reach, and that the simulator cannot enforce."""


def _get_limits(stack: NetworkStack, which: int) -> tuple[int, int]:
    if not 0 <= index(which) < _RESOURCES:
        raise ValueError("invalid resource specified")
    if which == resource.RLIMIT_NOFILE:
        return stack.descriptors.limit
    return stack.limits.get(which) or _DEFAULTS.get(which, (_UNLIMITED, _UNLIMITED))


def _set_limits(stack: NetworkStack, which: int, limits: Iterable[int]) -> None:
    """Set the soft and hard limit.  The program runs as the superuser, so it may raise both."""
    _get_limits(stack, which)
    values = tuple(map(index, limits))
    if len(values) != 2:
        raise ValueError("expected a tuple of 2 integers")
    soft, hard = values
    if soft % 2**64 > hard % 2**64:  # they are unsigned in C
        raise ValueError("current limit exceeds maximum limit")
    if which in _REFUSED and soft != _UNLIMITED:
        refuse(f"the limit {_REFUSED[which]}", "leave it unlimited in the test")
    if which != resource.RLIMIT_NOFILE:
        stack.limits[which] = soft, hard
    elif 0 <= hard <= _MOST_OPEN_FILES:
        stack.descriptors.limit = soft, hard
    else:
        raise_errno(EPERM)


def _setrlimit(stack: NetworkStack, which: int, limits: Iterable[int]) -> None:
    try:
        _set_limits(stack, which, limits)
    except PermissionError:
        raise ValueError("not allowed to raise maximum limit") from None


def _prlimit(stack: NetworkStack, pid: int, which: int, limits: Iterable[int] | None = None) -> tuple[int, int]:
    before = _get_limits(stack, which)
    if not is_own_process(stack.machine, index(pid)):
        raise_errno(ESRCH)
    if limits is not None:
        _set_limits(stack, which, limits)
    return before


def _on_kernel(function: Callable[..., Any]) -> Callable[..., Any]:
    return lambda machine, *args: function(machine.kernel(), *args)


_FUNCTIONS: dict[str, Callable[..., Any]] = {"getrlimit": _get_limits, "setrlimit": _setrlimit, "prlimit": _prlimit}

PATCHES = patch_each(resource, for_hosts, {name: _on_kernel(function) for name, function in _FUNCTIONS.items()})
