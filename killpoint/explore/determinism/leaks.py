"""Find state that outlives a run: the changed objects of all modules, and the random generators that they hold."""

from collections.abc import Iterator
from itertools import count
from random import Random
from types import CellType, FunctionType, ModuleType

from ...properties._secrets.masking import mask
from ...sim.state import (
    MISSING,
    SCALARS,
    Attributes,
    Change,
    FunctionCache,
    Holder,
    Items,
    StateWatch,
    Value,
    is_lazy_import,
    is_library,
    is_user_module,
    list_standard_objects,
)
from ..inspection.import_values import ImportValues

__all__ = ["Leaks"]


def _is_watched(module: str) -> bool:
    return is_library(module) or module.startswith("killpoint.model.")


class Leaks:
    """A snapshot of the loaded modules, for comparison after some runs.

    Attributes:
        values: The data in the modules, as it was when they were added to the snapshot.
    """

    def __init__(self) -> None:
        seen = list_standard_objects()
        self._watch = StateWatch(_is_watched, seen)
        self._late_watch = StateWatch(_is_watched, seen)
        self._globals: dict[int, list[str]] = {}
        self._earlier: dict[str, str] = {}
        self.values = ImportValues({}, {})
        holders = self._watch.add_loaded(_is_watched)
        self._add_globals(holders)
        generators = dict(_find_generators(holders))
        self._generators = {name: (generator, Random.getstate(generator)) for name, generator in generators.items()}

    def list_used_generators(self) -> tuple[str, ...]:
        """Return the names of the random generators whose state has changed since the snapshot."""
        return tuple(name for name, (generator, state) in self._generators.items() if Random.getstate(generator) != state)

    def add_imported(self) -> None:
        """Add the modules that the last run has imported to the snapshot."""
        self._add_globals(self._late_watch.add_loaded(_is_watched))

    def begin_run(self) -> None:
        """Remember the changes so far, so that `find_changes` can distinguish those of the next run."""
        self._earlier = self._describe_changes()

    def find_changes(self) -> list[str]:
        """Describe each changed attribute or container.

        The user's come first, and among them those that the last run has changed again.  A cache that is full changes no further.
        """
        texts = self._describe_changes()
        names = sorted(texts, key=lambda name: (not is_user_module(name.partition(".")[0]), texts[name] == self._earlier.get(name)))
        return [texts[name] for name in names]

    def _describe_changes(self) -> dict[str, str]:
        texts: dict[str, str] = {}
        for watch, since in ((self._watch, "before the first run"), (self._late_watch, "after the run that imported it")):
            for change in watch.find_changes():
                if is_lazy_import(change, is_user_module):
                    continue
                old, new = _describe(change)
                for name in self._list_names(change):
                    texts.setdefault(name, f"{name}: {old} {since}, {new} after this one")
        return texts

    def _add_globals(self, holders: list[Holder]) -> None:
        self.values.add(holders)
        for holder in holders:
            if issubclass(type(holder.owner), ModuleType):
                for key, value in holder.saved:
                    self._globals.setdefault(id(value), []).append(holder.name(key))

    def _list_names(self, change: Change) -> list[str]:
        """Return the names to report a change under.  The watch knows only one, which may be in a module that merely imports the object."""
        holder = change.holder
        if type(holder) is FunctionCache and "__qualname__" in vars(holder.owner):
            return [f"{holder.owner.__module__}.{holder.owner.__qualname__}"]
        if change.path != holder.path:  # an attribute
            return [change.path]
        return self._globals.get(id(holder.owner), [change.path])


def _describe(change: Change) -> tuple[str, str]:
    """Describe what has changed, before and after the change."""
    holder, key, old, new = change
    if type(holder) is Value and type(holder.owner) is count:
        return old, new
    if type(holder) in (Attributes, Value) or change.path != holder.path or type(holder.owner) is CellType:
        return _show(old), _show(new)
    before, after = len(holder.saved), len(holder.read())
    if type(holder) is FunctionCache:
        return f"a cache of {before:,} results", f"{after:,}"
    if before != after:
        return f"{before:,} entries", f"{after:,}"
    if type(holder) is Items:
        return f"the entry {_show(key)} was {_show(old)}", _show(new)
    return f"{before:,} entries", "as many, but not the same,"


def _show(value: object) -> str:
    if value is MISSING:
        return "absent"
    return mask(repr(value))[:80] if type(value) in SCALARS else f"a {type(value).__name__}"


def _find_generators(holders: list[Holder]) -> Iterator[tuple[str, Random]]:
    """Yield the random generators in the holders, and in the default arguments of their functions."""
    for holder in holders:
        for key, value in holder.saved:
            held = [value]
            if type(value) is FunctionType:
                held = [*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values()]
            yield from ((holder.name(key), each) for each in held if issubclass(type(each), Random))
