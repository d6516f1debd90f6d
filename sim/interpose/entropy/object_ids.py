"""Make `id` repeatable for the callers that are known to use it only as a name or a tie-breaker.

Such a call returns a number that depends on the seed, the incarnation, the calling function and how many objects that function has numbered.
An object keeps its number, and no other object of the incarnation gets it.  All other callers get the address.

The replacement makes each call of `id` many times as slow.  It is therefore installed only if the scenario has `repeatable_ids`, or
once a module with a known caller is imported.  It replaces the built-in, because a new global in the callers' modules would look like a
change of shared state, and would miss scripts and other code outside `sys.modules`.
"""

import builtins
import copy
import pprint
import sys
import weakref
from collections import Counter
from collections.abc import Callable
from functools import cache, wraps
from typing import TYPE_CHECKING, Any

from ...base.frames import is_program
from ...engines.patches import Installer, Patch, Toggle
from ...engines.process_state import state_of
from ...noise import keyed_integer
from .. import current as running
from ..imported_names import Replacements

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "ObjectNumbers"]

_KNOWN = ("kombu.common.generate_oid", "kombu.asynchronous.timer.Entry.__lt__", "celery.beat.ScheduleEntry.__lt__")
"""The first hashes the result into the name of a queue.  The others order two entries with the same time."""

_KNOWN_MODULES = ("kombu.common", "kombu.asynchronous.timer", "celery.beat")

_FIRST_NUMBER, _NUMBERS, _ALIGNMENT = 1 << 44, 1 << 40, 16
"""The numbers look like addresses, in a range that Linux does not use."""

_address_of = id
_BOOTSTRAP = sys.modules["_frozen_importlib"]
_init_module = _BOOTSTRAP._init_module_attrs


class ObjectNumbers:
    """The numbers of one incarnation's objects.  `key` distinguishes the incarnation."""

    def __init__(self, seed: int, *key: object) -> None:
        self._seed, self._key = seed, key
        self._by_address: dict[int, tuple[int, Callable[[], object]]] = {}
        self._taken: set[int] = set()
        self._draws: Counter[str] = Counter()

    def assign(self, thing: object, caller: str) -> int:
        """Return the number of an object.  Each `caller` counts separately, so a call that only some runs make shifts no other numbers."""
        known = self._by_address.get(_address_of(thing))
        if known is not None and known[1]() is thing:
            return known[0]
        number = self._draw(caller)
        while number in self._taken:
            number = self._draw(caller)
        self._taken.add(number)
        self._by_address[_address_of(thing)] = number, _refer_to(thing)
        return number

    def _draw(self, caller: str) -> int:
        self._draws[caller] += 1
        return _FIRST_NUMBER + keyed_integer(self._seed, "id", *self._key, caller, self._draws[caller]) % _NUMBERS * _ALIGNMENT


def _refer_to(thing: object) -> Callable[[], object]:
    """Return a weak reference if the type allows it.  Otherwise keep the object, because the reuse of its address would go unnoticed."""
    try:
        return weakref.ref(thing)
    except TypeError:
        return lambda: thing


def _number_object(machine: Machine, thing: object, caller: str) -> int:
    state = state_of(machine)
    if state.object_numbers is None:
        state.object_numbers = ObjectNumbers(machine.world.seed, machine.name, machine.incarnation)
    numbers: ObjectNumbers = state.object_numbers
    return numbers.assign(thing, caller)


@cache
def _is_numbered(module: object, function: str, chosen: tuple[str, ...]) -> bool:
    return any(f"{module}.{function}.".startswith(f"{name}.") for name in (*_KNOWN, *chosen))


@wraps(id)
def _identify(thing: object, /) -> int:
    """Replace `id`."""
    frame = sys._getframe().f_back  # None if the caller is a thread of C code
    if frame is None or not is_program(frame.f_code.co_filename):
        return _address_of(thing)
    machine = running.machine()
    if machine is None or not machine.world.event_log.repeatable:
        return _address_of(thing)
    if not _is_numbered(frame.f_globals.get("__name__"), frame.f_code.co_qualname, machine.world.config.repeatable_ids):
        return _address_of(thing)
    return _number_object(machine, thing, frame.f_code.co_qualname)


class _Switch:
    """Installs the replacement of `id` if a run needs it, until the outermost world is no longer driven."""

    def __init__(self) -> None:
        builtin = Patch(builtins, "id", staticmethod(_identify))  # like the built-in function, it does not become a method in a class
        # The standard library always gets addresses, and these two modules ask for one for each object that they visit.
        self._installer = Installer([builtin, Patch(copy, "id", _address_of), Patch(pprint, "id", _address_of)])
        self._aliases = Replacements([(builtins, "id", builtin.replacement)])
        self._is_installed = False
        self._has_known_callers = False
        """Stays true, because an app's own modules are in `sys.modules` only while its host runs."""

    def begin(self) -> None:
        """Install the replacement if the world that is about to be driven needs it."""
        world = running.find_world()
        if world is not None and world.config.repeatable_ids:
            self._aliases.install()
            self._install()
        elif self._has_known_callers or not sys.modules.keys().isdisjoint(_KNOWN_MODULES):
            self._install()

    def init_module(self, spec: Any, *arguments: Any, **options: Any) -> Any:
        """Replace the step of an import that precedes the module's body."""
        if spec.name in _KNOWN_MODULES:
            self._has_known_callers = True
            self._install()
        return _init_module(spec, *arguments, **options)

    def _install(self) -> None:
        if not self._is_installed:
            self._is_installed = True
            self._installer.install()

    def end(self) -> None:
        """Restore the built-in."""
        if self._is_installed:
            self._is_installed = False
            self._installer.undo()


_switch = _Switch()

PATCHES = (Toggle(_switch.begin, _switch.end), Patch(_BOOTSTRAP, "_init_module_attrs", _switch.init_module))
