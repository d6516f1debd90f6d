"""Make the default hash repeatable for instances of the classes that a host defines, so that sets of them have a repeatable order.

These are the classes of an app's modules and reloaded packages.  A class that was defined outside hosts keeps the hash of the address,
because its instances may be in sets and dictionaries already.

Only the C slot `tp_hash` of a new class is replaced.  An attribute `__hash__` would hide a later base class's method, and would keep
`dataclass` from generating one.  Python resets the slot if a program assigns `__hash__`.  An object keeps its first hash for life, so the
slot and the hook in `object.__init_subclass__` stay after the run.

Cost: about 1 microsecond for each hash of such an instance.
"""

import ctypes
import sys
import weakref
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from functools import cache, partial
from typing import Any

from ...cpython.objects import TypeMethods, find_hash_slot, keep_forever
from ...engines.process_state import state_of
from ...noise import keyed_integer
from .. import current as running
from ..escapes import raise_after_c_call

__all__ = ["watch_classes"]


_SHARED = frozenset({*sys.stdlib_module_names, "killpoint", "trio"})

_REAL_HOOK = vars(object)["__init_subclass__"]
if isinstance(_REAL_HOOK, classmethod):  # the hook of an earlier import of Killpoint
    _REAL_HOOK = _REAL_HOOK.__func__
_hash_address = object.__hash__

_hashes: dict[int, tuple[int, weakref.ref[Any]]] = {}
"""The hash of each live instance, by its address, with the weak reference that removes the entry."""


def _draw_hash(thing: object) -> int:
    """Return a new hash.  Each class counts separately, so an object that only some runs hash does not affect other classes."""
    machine = running.machine()
    if machine is None or not machine.world.event_log.repeatable:
        return _hash_address(thing)
    name, counts = type(thing).__qualname__, state_of(machine).hashed
    counts[name] += 1
    return keyed_integer(machine.world.seed, "hash", machine.name, machine.incarnation, name, counts[name]) >> 4


def _hash_object(thing: object, hashes: dict[int, tuple[int, weakref.ref[Any]]] = _hashes) -> int:
    # The slot outlives the globals of this module, which become None when the interpreter shuts down.
    if running is None:
        return 0
    try:
        address = id(thing)
        if address not in hashes:
            hashes[address] = _draw_hash(thing), weakref.ref(thing, partial(hashes.pop, address))
        return hashes[address][0]
    except BaseException as error:  # noqa: BLE001  # such as Ctrl-C: ctypes would drop it and return an arbitrary result
        raise_after_c_call(sys._getframe(1), error)
        return 0


_CALLBACK = ctypes.PYFUNCTYPE(ctypes.c_ssize_t, ctypes.py_object)(_hash_object)
keep_forever(_CALLBACK)  # classes point to it until the process ends
_OURS, _DEFAULT = ctypes.cast(_CALLBACK, ctypes.c_void_p).value or 0, find_hash_slot(object).value


def _has_default_hash(kind: type) -> bool:
    """Return True for a program's class whose instances are hashed by address and can be weakly referenced.  Metaclasses are left out."""
    package = str(vars(kind).get("__module__")).partition(".")[0]
    is_suitable = package not in _SHARED and kind.__weakrefoffset__ != 0 and not issubclass(kind, type)
    return is_suitable and find_hash_slot(kind).value == _DEFAULT


def _init_subclass(kind: type, real: Any = _REAL_HOOK, /, **options: Any) -> None:
    real(kind, **options)
    if running is None:  # the interpreter is shutting down
        return
    machine = running.machine()
    if machine is not None and machine.world.event_log.repeatable and _has_default_hash(kind):
        find_hash_slot(kind).value = _OURS


@cache
def watch_classes() -> None:
    """Install the hook, once per process.  Removing it after each advance would make Python discard its caches of all classes."""
    TypeMethods(object, {"__init_subclass__": classmethod(_init_subclass)}).replace()
