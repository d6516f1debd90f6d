"""Make `id` repeatable for a scenario's `repeatable_ids`, and where kombu and Celery use it as a name or a tie-breaker.

Addresses change with the environment variables and the caches of imports.  `object_ids.py` numbers the same objects in a simulated host.
"""

from __future__ import annotations

import builtins
import itertools
import os
import sys
import weakref
from functools import wraps
from types import ModuleType

CHOSEN = "KILLPOINT_REPEATABLE_IDS"
"""The environment variable that has the scenario's `repeatable_ids`, separated by spaces."""

_address_of = id
_counter = itertools.count(1)
_numbers: dict[int, tuple[int, object]] = {}


def _number_object(thing: object, offset: int = 0) -> int:
    """Return a number that no other object of this process gets."""
    address = _address_of(thing)
    if address not in _numbers:
        reference: object
        try:
            reference = weakref.ref(thing, lambda _: _numbers.pop(address))
        except TypeError:
            reference = thing  # keep it, because the reuse of its address would go unnoticed
        _numbers[address] = offset + next(_counter), reference
    return _numbers[address][0]


def install() -> None:
    """Replace the built-in `id` if the scenario has chosen any callers.  All other callers still get the address."""
    prefixes = tuple(f"{name}." for name in os.environ.get(CHOSEN, "").split())
    if not prefixes or not hasattr(sys, "exception"):  # the app may have executed a Python before 3.11
        return

    @wraps(_address_of)
    def identify(thing: object, /) -> int:
        frame = sys._getframe().f_back
        if frame is not None and f"{frame.f_globals.get('__name__')}.{frame.f_code.co_qualname}.".startswith(prefixes):
            return _number_object(thing, os.getpid() << 32)  # like addresses, the numbers differ between hosts and starts
        return _address_of(thing)

    vars(builtins)["id"] = staticmethod(identify)


def _replace_id(module: ModuleType) -> None:
    vars(module)["id"] = _number_object


HOOKS = dict.fromkeys(("kombu.common", "kombu.asynchronous.timer", "celery.beat"), _replace_id)
"""The function to call after the import of each module."""
