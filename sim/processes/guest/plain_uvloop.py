"""The module that a host gets for `import uvloop`.  It has uvloop's interface and asyncio's loop, whose clock and sockets are simulated."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

__all__ = ["Loop", "install", "new_event_loop", "run"]
__version__ = "0.21.0"


def __getattr__(name: str) -> Any:
    """Return asyncio's classes as they are now, because the simulator may have replaced them since this module was loaded."""
    if name == "Loop":
        return asyncio.SelectorEventLoop
    if name == "EventLoopPolicy":
        return asyncio.DefaultEventLoopPolicy
    raise AttributeError(f"module 'uvloop' has no attribute {name!r} in a simulated host")


Loop: type[asyncio.AbstractEventLoop]


def new_event_loop() -> asyncio.AbstractEventLoop:
    """Return a new loop of asyncio."""
    return asyncio.new_event_loop()


def install() -> None:
    """Do nothing, because asyncio's loop is the default."""


def run(main: Coroutine[Any, Any, Any], *, loop_factory: Callable[[], Any] | None = None, debug: bool | None = None) -> Any:
    """Run a coroutine on asyncio's loop."""
    if loop_factory in (None, new_event_loop):
        return asyncio.run(main, debug=debug)
    with asyncio.Runner(debug=debug, loop_factory=loop_factory) as runner:
        return runner.run(main)
