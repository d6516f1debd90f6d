"""Keep the released names of renamed methods working, for callers and for overrides."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, TypeVar

__all__ = ["keep_old_names"]

_Class = TypeVar("_Class", bound=type)


def keep_old_names(**new_names: str) -> Callable[[_Class], _Class]:
    """Return a class decorator that gives each member its old name too.  The keywords are the old names.

    Every base, subclass and mixin that defines one of the two names gets the other as well.  An override under either name therefore
    replaces both, and `super()` reaches the next implementation under either name.  An old method that only called the new one would
    recurse there.
    """

    def decorate(cls: _Class) -> _Class:
        def init_subclass(subclass: type, /, **options: Any) -> None:
            super(cls, subclass).__init_subclass__(**options)  # type: ignore[arg-type]
            _mirror(subclass, new_names)

        assert "__init_subclass__" not in vars(cls)
        cls.__init_subclass__ = classmethod(init_subclass)  # type: ignore[assignment, method-assign]
        _mirror(cls, new_names)
        return cls

    return decorate


def _mirror(cls: type, new_names: Mapping[str, str]) -> None:
    for old, new in new_names.items():
        for kind in cls.__mro__:
            members = vars(kind)
            if old in members and new not in members:
                setattr(kind, new, members[old])
            elif new in members and old not in members:
                setattr(kind, old, members[new])
