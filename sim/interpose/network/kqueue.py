"""Simulate `selectors.KqueueSelector`, which is the default selector of macOS, and so serves asyncio there.

Only the selector's use of a kqueue is simulated: level-triggered events for reading and writing.  `select.kqueue` itself is refused.
"""

import select
import selectors
from collections.abc import Iterable
from errno import ENOENT
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

from ...engines.patches import Patch, for_hosts, patch_each
from ...engines.refused_calls import note_refusal
from ...kernel.errors import raise_errno
from .polling import ALWAYS, Epoll

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "SELECTOR", "set_up_selector"]

SELECTOR: Any = getattr(selectors, "KqueueSelector", None)
"""The class, or None on a platform without it."""

_KQ_FILTER_READ, _KQ_FILTER_WRITE, _KQ_EV_DELETE = -1, -2, 2
_POLLED = {_KQ_FILTER_READ: select.POLLIN, _KQ_FILTER_WRITE: select.POLLOUT}


class _Event(NamedTuple):
    """The fields of a `select.kevent` that the selector reads."""

    ident: int
    filter: int


class _Kqueue:
    """The kqueue of a selector.  It keeps its descriptors in a simulated epoll object."""

    def __init__(self, epoll: Epoll) -> None:
        self._epoll = epoll
        self._masks: dict[int, int] = {}
        self.close = epoll.close
        self.fileno = epoll.fileno

    def control(self, changes: Iterable[Any] | None, most: int, timeout: float | None) -> list[_Event]:
        """Apply the changes, and return the events of up to `most` descriptors.  `timeout` is in seconds, and None means no limit."""
        for change in changes or ():
            if change.flags & _KQ_EV_DELETE:
                self._delete(change.ident, _POLLED[change.filter])
            else:
                self._add(change.ident, _POLLED[change.filter])
        if most == 0:
            return []
        events = []
        for number, ready in self._epoll.poll(timeout, most):
            mask = self._masks[number] if ready & ALWAYS else ready  # an error or a hang-up triggers both filters
            events += [_Event(number, kind) for kind, polled in _POLLED.items() if mask & polled]
        return events

    def _add(self, number: int, polled: int) -> None:
        try:
            self._epoll.register(number, polled)
        except FileExistsError:
            polled |= self._masks[number]
            self._epoll.modify(number, polled)
        self._masks[number] = polled

    def _delete(self, number: int, polled: int) -> None:
        if number not in self._masks:
            raise_errno(ENOENT)
        self._masks[number] &= ~polled
        if self._masks[number]:
            self._epoll.modify(number, self._masks[number])
        else:
            del self._masks[number]
            self._epoll.unregister(number)


def set_up_selector(selector: Any, epoll: Epoll) -> None:
    """Initialize a `KqueueSelector` with a simulated kqueue."""
    super(SELECTOR, selector).__init__()
    selector._selector = _Kqueue(epoll)
    selector._max_events = 0


def _refuse_kqueue(_machine: Machine) -> NoReturn:
    advice = "use selectors.DefaultSelector, select.poll or select.select"
    raise note_refusal(RuntimeError(f"a simulated host has no kqueue: {advice}"), "select.kqueue")


PATCHES = patch_each(select, for_hosts, {"kqueue": _refuse_kqueue})
if SELECTOR is not None:
    PATCHES += (Patch(SELECTOR, "__init__", lambda machine, selector: set_up_selector(selector, Epoll(machine)), for_hosts),)
