"""Number objects by their identity, without calling their methods."""

import weakref
from builtins import id  # noqa: A004  # the replacement for hosts is slower

__all__ = ["Identities"]


class Identities:
    """The numbers of objects, in the order of their first use.

    An address alone would confuse a freed object with its successor.  So each object gets a weak reference.  Dictionaries, lists and cells
    have none, and are kept alive.  That can delay a finalizer and so change a run.  Keep an instance until the run has been torn down,
    so that no finalizer of a program runs outside its host.
    """

    def __init__(self) -> None:
        self._weak: dict[int, tuple[weakref.ref[object], int]] = {}
        self._kept: dict[int, tuple[object, int]] = {}
        self._count = 0

    def number(self, thing: object) -> int:
        """Return the number of an object."""
        address = id(thing)
        if address in self._kept:
            return self._kept[address][1]
        known = self._weak.get(address)
        if known is not None and known[0]() is thing:
            return known[1]
        self._count += 1
        try:
            self._weak[address] = weakref.ref(thing), self._count
        except TypeError:
            self._kept[address] = thing, self._count
        return self._count
