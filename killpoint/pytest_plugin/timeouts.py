"""Make the limits of pytest-timeout fit simulated tests.  PYTEST_DONT_REWRITE"""

from __future__ import annotations

import signal
from collections.abc import Callable, Generator
from traceback import walk_stack
from types import FrameType
from typing import Any

import pytest

from .marker import is_marked

__tracebackhide__ = True

ALLOWANCE = 90.0
"""The seconds that a marked test gets on top of its limit, which was meant for one run.  They cover a default search and shrinking."""

_RETRY, _MAX_RETRIES = 0.002, 1000
"""The seconds after which a postponed alarm comes again, and how often it is postponed."""

_EXTENDED = pytest.StashKey[object]()


@pytest.hookimpl(optionalhook=True, tryfirst=True, specname="pytest_timeout_set_timer")
def pytest_extend_timeout(item: pytest.Item, settings: Any) -> object:
    """Start the timer of a marked test with a longer limit."""
    if not is_marked(item) or settings is item.stash.get(_EXTENDED, None):
        return None
    item.stash[_EXTENDED] = settings._replace(timeout=settings.timeout + ALLOWANCE)
    return item.config.hook.pytest_timeout_set_timer(item=item, settings=item.stash[_EXTENDED])


@pytest.hookimpl(optionalhook=True, wrapper=True)
def pytest_timeout_set_timer(settings: Any) -> Generator[None, object, object]:
    """Let the alarm wait until the simulator is between two steps."""
    before = signal.getsignal(signal.SIGALRM) if settings.method == "signal" else None
    result = yield
    if before is not None:
        handler = signal.getsignal(signal.SIGALRM)
        if callable(handler) and handler is not before:
            signal.signal(signal.SIGALRM, _postpone_in_simulator(handler))
    return result


def _postpone_in_simulator(handler: Callable[[int, FrameType | None], object]) -> Callable[[int, FrameType | None], None]:
    """Wrap a handler that raises.  In the simulator its exception could be lost with a host, or leave the standard library half patched."""
    retries = iter(range(_MAX_RETRIES))

    def handle(number: int, frame: FrameType | None) -> None:
        modules = [str(each.f_globals.get("__name__")) for each, _ in walk_stack(frame)]
        if not any(name.startswith("killpoint.sim.") for name in modules):
            handler(number, frame)
            return
        if next(retries, None) is not None or _is_switching(frame):
            signal.setitimer(signal.ITIMER_REAL, _RETRY)
            return
        signal.setitimer(signal.ITIMER_REAL, _RETRY * _MAX_RETRIES)  # a step that does not end is interrupted until it does
        handler(number, frame)

    return handle


def _is_switching(frame: FrameType | None) -> bool:
    """Return True while the simulator installs or removes its patches."""
    return any(each.f_code.co_qualname in ("Drive.__enter__", "Drive.__exit__") for each, _ in walk_stack(frame))
