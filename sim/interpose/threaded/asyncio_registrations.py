"""Add and remove the readers and writers of an asyncio loop without the layers of `selectors`.

A connection does that eight times.  The usual descriptor has either a reader or a writer, and is handled here, in the selector's own table.
All other cases go to the stock methods, as in `asyncio_iterations.py`.
"""

import asyncio
from asyncio import events
from asyncio.selector_events import BaseSelectorEventLoop
from collections.abc import Callable
from select import POLLIN, POLLOUT
from selectors import EVENT_READ, EVENT_WRITE, DefaultSelector, SelectorKey
from typing import Any

from ...engines.patches import Patch
from .asyncio_iterations import find_stock
from .epoll import ThreadEpoll

__all__ = ["PATCHES"]

_Loop: Any = asyncio.SelectorEventLoop
_METHODS = vars(BaseSelectorEventLoop)
_register, _unregister = find_stock(DefaultSelector, "register"), find_stock(DefaultSelector, "unregister")


def _find_selector(loop: Any, descriptor: object) -> Any:
    """Return the loop's selector, or None if the call needs the stock method."""
    if type(loop) is not _Loop or loop._closed:
        return None
    if type(descriptor) is not int or descriptor < 0:
        return None
    selector: Any = loop._selector
    if type(selector) is not DefaultSelector:
        return None
    return selector if _is_plain(selector) else None


def _is_plain(selector: Any) -> bool:
    """Return True for an open, simulated selector with its stock methods."""
    try:
        is_stock = selector.register.__func__ is _register and selector.unregister.__func__ is _unregister
    except AttributeError:  # the replacement is not a method
        return False
    return is_stock and type(selector._selector) is ThreadEpoll and not selector._selector.closed


def _create_adder(name: str, direction: int, mask: int) -> Callable[..., Any]:
    stock = find_stock(BaseSelectorEventLoop, name)

    def add(loop: Any, fd: Any, callback: Any, *args: Any, **options: Any) -> Any:
        selector = _find_selector(loop, fd) if _METHODS[name] is stock else None
        if selector is None or loop._debug or fd in selector._fd_to_key:
            return getattr(super(_Loop, loop), name)(fd, callback, *args, **options)
        handle = events.Handle(callback, args, loop, **options)  # such as a context
        selector._selector.register(fd, mask)
        handles = (handle, None) if direction == EVENT_READ else (None, handle)
        selector._fd_to_key[fd] = SelectorKey(fd, fd, direction, handles)
        return handle

    return add


def _create_remover(name: str, direction: int) -> Callable[..., Any]:
    stock = find_stock(BaseSelectorEventLoop, name)
    position = 0 if direction == EVENT_READ else 1

    def remove(loop: Any, fd: Any) -> Any:
        selector = _find_selector(loop, fd) if _METHODS[name] is stock else None
        if selector is None:
            return getattr(super(_Loop, loop), name)(fd)
        key = selector._fd_to_key.get(fd)
        if key is None:
            return False
        if key.events != direction:
            return stock(loop, fd)
        del selector._fd_to_key[fd]
        try:  # noqa: SIM105  # `suppress` costs three calls
            selector._selector.unregister(fd)
        except OSError:  # the descriptor was closed first, which selectors allow
            pass
        key.data[position].cancel()
        return True

    return remove


# These go into a subclass, so that they do not replace a mock that a test has put into `BaseSelectorEventLoop`.
PATCHES = (
    Patch(_Loop, "_add_reader", _create_adder("_add_reader", EVENT_READ, POLLIN)),
    Patch(_Loop, "_add_writer", _create_adder("_add_writer", EVENT_WRITE, POLLOUT)),
    Patch(_Loop, "_remove_reader", _create_remover("_remove_reader", EVENT_READ)),
    Patch(_Loop, "_remove_writer", _create_remover("_remove_writer", EVENT_WRITE)),
)
