"""Give each start of a host its own content of the objects that hosts share.

Objects keep their identity, and their content is swapped around each slice.  Between the slices they have the changes of all hosts, so
that invariants and scripts see what they would see in a usual run.

Cost: one comparison per slice, and a few reads of each holder that has changed.
"""

from collections import deque
from collections.abc import Callable, Hashable, Iterable
from typing import Any

from ..cpython.contents import create_spare_deque, exchange_deques
from .edits import Edit
from .holders import Content, Holder

__all__ = ["Separation"]

_OUTSIDE = object()


class Separation:
    """The contents that each start sees.

    Args:
        take_edits: Returns the changes since its last call.
        write: Gives a holder a content, which `take_edits` must not return as a change.
    """

    def __init__(self, take_edits: Callable[[], list[Edit]], write: Callable[[Holder, Content], None]) -> None:
        self._take_edits = take_edits
        self._write = write
        self._initial: dict[Holder, Content] = {}
        """What a new start sees of each holder that has changed."""
        self._contents: dict[Hashable, dict[Holder, Content]] = {_OUTSIDE: {}}
        self._spares: dict[tuple[Hashable, Holder], deque[Any]] = {}
        self._current: Hashable = _OUTSIDE

    def run(self, start: Hashable, run_slice: Callable[[], None]) -> None:
        """Run a slice with the contents of one start."""
        outer = self._current
        self._switch(start)
        try:
            run_slice()
        finally:
            self._switch(outer)

    def note(self, edits: Iterable[Edit]) -> None:
        """Attribute changes to the start that is running."""
        own, outside = self._contents[self._current], self._contents[_OUTSIDE]
        for edit in edits:
            initial = self._initial.setdefault(edit.holder, edit.old)
            outside[edit.holder] = edit.apply(outside.get(edit.holder, initial))
            own[edit.holder] = edit.new

    def share(self, edits: Iterable[Edit]) -> None:
        """Let every start see changes that have been made."""
        for edit in edits:
            for contents in (self._initial, *self._contents.values()):
                if edit.holder in contents:
                    contents[edit.holder] = edit.apply(contents[edit.holder])

    def _switch(self, start: Hashable) -> None:
        self.note(self._take_edits())
        contents = self._contents.setdefault(start, {})
        for holder, initial in self._initial.items():
            if holder.has_elements and issubclass(type(holder.owner), deque):  # a host may wait while it iterates
                exchange_deques(holder.owner, self._find_spare(self._current, holder))
                exchange_deques(holder.owner, self._find_spare(start, holder))
            self._write(holder, contents.get(holder, initial))
        self._current = start

    def _find_spare(self, start: Hashable, holder: Holder) -> deque[Any]:
        if (start, holder) not in self._spares:
            self._spares[start, holder] = create_spare_deque()
        return self._spares[start, holder]
