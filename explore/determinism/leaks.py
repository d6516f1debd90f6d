"""Find state that outlives a run: the changed objects of all modules, and the random generators that they hold."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from types import FunctionType

from ...sim.state.caches import is_lazy_import
from ...sim.state.holders import MISSING, SCALARS, Attributes, Holder, Value
from ...sim.state.packages import is_library, is_user_module
from ...sim.state.watch import Change, StateWatch, list_standard_objects

__all__ = ["Leaks"]


def _is_watched(module: str) -> bool:
    return is_library(module) or module.startswith("killpoint.model.")


class Leaks:
    """A snapshot of the loaded modules, for comparison after some runs."""

    def __init__(self) -> None:
        self._watch = StateWatch(_is_watched, list_standard_objects())
        generators = dict(_find_generators(self._watch.add_loaded(_is_watched)))
        self._generators = {name: (generator, Random.getstate(generator)) for name, generator in generators.items()}

    def list_used_generators(self) -> tuple[str, ...]:
        """Return the names of the random generators whose state has changed since the snapshot."""
        return tuple(name for name, (generator, state) in self._generators.items() if Random.getstate(generator) != state)

    def find_changes(self) -> list[str]:
        """Describe each changed attribute or container, the user's first."""
        texts: dict[str, str] = {}
        for change in self._watch.find_changes():
            if not is_lazy_import(change, is_user_module):
                texts.setdefault(change.path, f"{change.path}: {_describe(change)}")
        return list(texts.values())


def _describe(change: Change) -> str:
    holder = change.holder
    if type(holder) in (Attributes, Value):
        return f"{_show(change.old)} before the first run, {_show(change.new)} after this one"
    return f"{len(holder.saved):,} entries before the first run, {len(holder.read()):,} after this one"


def _show(value: object) -> str:
    if value is MISSING:
        return "absent"
    return repr(value)[:80] if type(value) in SCALARS else f"a {type(value).__name__}"


def _find_generators(holders: list[Holder]) -> Iterator[tuple[str, Random]]:
    """Yield the random generators in the holders, and in the default arguments of their functions."""
    for holder in holders:
        for key, value in holder.saved:
            held = [value]
            if type(value) is FunctionType:
                held = [*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values()]
            yield from ((holder.name(key), each) for each in held if issubclass(type(each), Random))
