"""Give each incarnation its own sequence from a `random.Random()` that was created at import, without a seed.

Such a generator is shared by all hosts and runs, and the operating system has seeded it.  It gets instance attributes that pass a host's
calls to a generator of that incarnation.  They stay after the run, and leave other callers' results unchanged.

The module may have been imported before Killpoint, so a generator without a seed is recognized by its state.  That works only until its
first draw.
"""

import _random
import gc
from functools import cache, partial
from random import Random
from types import BuiltinMethodType
from typing import TYPE_CHECKING, Any

from ...base.subclasses import list_subclasses
from ...engines.patches import Toggle
from ...engines.process_state import state_of
from ...noise import keyed_integer
from .. import current as running
from ..native import Native

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "is_plain", "redirect", "redirect_unseeded"]

_WORDS, _MASK = 624, 0xFFFF_FFFF
_METHODS = ("random", "getrandbits", "gauss", "seed", "getstate", "setstate")
"""The methods that touch the state.  All others draw through these."""


@cache
def _list_initial_words() -> list[int]:
    """Return the state into which the Mersenne Twister mixes its seed."""
    words = [19650218]
    for place in range(1, _WORDS):
        words.append((_scramble(words[-1], 1812433253) + place) & _MASK)
    return words


def _scramble(word: int, factor: int) -> int:
    return (word ^ word >> 30) * factor & _MASK


def _is_unseeded(generator: Random) -> bool:
    """Return True for a generator that the operating system has seeded, and that has not been used.

    This undoes the two passes of `init_by_array` in Matsumoto and Nishimura's MT19937.  The result repeats the 32-bit words of the seed.
    The operating system gives 624 words, and a program gives a few.
    """
    *words, position = _random.Random.getstate(generator)
    if position != _WORDS or words[0] != 1 << 31:
        return False
    initial = _list_initial_words()
    mixed = {place: ((words[place] + place) & _MASK) ^ _scramble(words[place - 1], 1566083941) for place in range(3, _WORDS)}
    key = [(mixed[place] - (initial[place] ^ _scramble(mixed[place - 1], 1664525))) & _MASK for place in range(4, _WORDS)]
    return len(set(key)) > 0.9 * len(key)


def _find_own(machine: Machine, shared: Random) -> Random:
    """Return the incarnation's replacement for a generator."""
    own = state_of(machine).own_generators
    if shared not in own:
        own[shared] = Random(keyed_integer(machine.world.seed, "generator", machine.name, machine.incarnation, len(own)))
    return own[shared]


def _call(shared: Random, name: str, /, *args: Any, **kwargs: Any) -> Any:
    machine = running.machine()
    if machine is not None and machine.world.event_log.repeatable:
        return getattr(_find_own(machine, shared), name)(*args, **kwargs)
    has_seed = any(value is not None for value in (*args[:1], kwargs.get("a"), kwargs.get("state")))
    if name in ("seed", "setstate") and has_seed:  # as a test may do, whose hosts must then get that sequence
        for method in _METHODS:
            vars(shared).pop(method, None)
    return getattr(Random, name)(shared, *args, **kwargs)


def _call_stored(shared: Random, name: str, _machine: Machine, _real: object, *args: Any) -> Any:
    return getattr(shared, name)(*args)


def is_plain(generator: Random) -> bool:
    """Return True if neither a subclass nor an instance attribute has replaced a method that touches the state."""
    kind = type(generator)
    is_inherited = all(getattr(kind, name) is getattr(Random, name) for name in _METHODS)
    return is_inherited and kind.__hash__ is object.__hash__ and vars(generator).keys().isdisjoint(_METHODS)


def redirect(generator: Random) -> None:
    """Pass the hosts' calls of a generator to generators of their own."""
    if is_plain(generator):
        vars(generator).update({name: partial(_call, generator, name) for name in _METHODS})


_stored: list[Native] = []
"""The patches of C methods that were stored before their generator was redirected."""


def _replace_stored() -> None:
    for native in _stored:
        native.replace()


def _restore_stored() -> None:
    for native in _stored:
        native.restore()


PATCHES = (Toggle(_replace_stored, _restore_stored),)


def redirect_unseeded() -> None:
    """Find and redirect the generators without a seed.  Cost: one or two passes over all objects, of a few milliseconds each."""
    instances = [thing for thing in gc.get_referrers(*list_subclasses(Random)) if issubclass(type(thing), Random)]
    found = [generator for generator in instances if is_plain(generator) and _is_unseeded(generator)]
    if not found:
        return
    methods = [thing for thing in gc.get_referrers(*found) if issubclass(type(thing), BuiltinMethodType)]
    drawing = [method for method in methods if method.__name__ in ("random", "getrandbits")]
    _stored.extend(Native(method, partial(_call_stored, method.__self__, method.__name__)) for method in drawing)
    for generator in found:
        redirect(generator)
