"""Find out whether a run has failed only because of a thread that outlived an earlier run.

Such threads get virtual time to finish, which passes at once.  So a watchdog can fire that plain pytest would have left asleep.  Its
**late changes** are those after its test has returned.  No rule tells them from a wanted sign-off, so an experiment decides: the run must
pass without them, and fail with them again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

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
        """Undo the changes and return their holders, if a failure needs them.  `fails` repeats the run, at most twice."""
        before = list(self._before.values())
        if not before:
            return []
        current = [(holder, holder.read()) for holder, _ in before]
        _restore_all(before)
        try:
            fails_anyway = fails()
        finally:
            _restore_all(current)
        if fails_anyway or not fails():
            return []
        _restore_all(before)
        return [holder for holder, _ in before]


def _restore_all(contents: Iterable[tuple[Holder, _Content]]) -> None:
    for holder, content in contents:
        restore(holder, content)
