"""Make `id` repeatable in the modules of kombu and Celery that use it as a name or a tie-breaker.

Addresses change with the environment variables and the caches of imports.  `object_ids.py` numbers the same objects in a simulated host.
"""

from __future__ import annotations

import itertools
import weakref
from types import ModuleType

_counter = itertools.count(1)
_numbers: dict[int, tuple[int, object]] = {}


def _number_object(thing: object) -> int:
    """Return a number that no other object of this process gets."""
    address = id(thing)
    if address not in _numbers:
        reference: object
        try:
            reference = weakref.ref(thing, lambda _: _numbers.pop(address))
        except TypeError:
            reference = thing  # keep it, because the reuse of its address would go unnoticed
        _numbers[address] = next(_counter), reference
    return _numbers[address][0]


def _replace_id(module: ModuleType) -> None:
    vars(module)["id"] = _number_object


HOOKS = dict.fromkeys(("kombu.common", "kombu.asynchronous.timer", "celery.beat"), _replace_id)
"""The function to call after the import of each module."""
