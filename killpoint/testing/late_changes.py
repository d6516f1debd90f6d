"""Find out whether a run has failed only because of a thread that outlived an earlier run.

Such threads get virtual time to finish, which passes at once.  So a watchdog can fire that plain pytest would have left asleep.  Its
**late changes** are those after its test has returned.  No rule tells them from a wanted sign-off, so an experiment decides: the run must
pass without them, and fail with them again.
"""

from collections.abc import Callable, Collection, Iterable

from ..explore.marked.leftovers import restore
from ..sim.state import Change, Holder

__all__ = ["LateChanges"]

_Content = list[tuple[object, object]]


class LateChanges:
    """The late changes of one session's tests, because a test can also fail by those of an earlier one."""

    def __init__(self) -> None:
        self._before: dict[tuple[str, int], tuple[Holder, _Content]] = {}

    def add(self, changes: Iterable[Change]) -> None:
        """Remember the content before these changes, unless an earlier test has changed the same object."""
        for change in changes:
            holder = change.isolate()
            self._before.setdefault((change.path, id(holder.owner)), (holder, holder.saved))

    def undo_if_fatal(self, fails: Callable[[], bool]) -> list[Holder]:
        """Undo the changes that a failure needs, and return their holders.

        `fails` repeats the run: at most twice, and then once for each change if the failure needs any.
        """
        current = {holder: holder.read() for holder, _ in self._before.values()}

        def undo_only(chosen: Collection[Holder]) -> None:
            for holder, content in self._before.values():
                restore(holder, content if holder in chosen else current[holder])

        def fails_without(chosen: Collection[Holder]) -> bool:
            undo_only(chosen)
            try:
                return fails()
            finally:
                undo_only(())

        needed = list(current)
        if not needed or fails_without(needed) or not fails():
            return []
        # Another test's thread may have signed off, and later tests rely on that change.
        for holder in current:
            others = [each for each in needed if each is not holder]
            if others and not fails_without(others):
                needed = others
        undo_only(needed)
        return needed
