"""Make the speed of a run independent of the depth of its caller's stack.

CPython keeps frames in chunks of 16 KiB.  3.11 and 3.12 unmap a chunk whenever its first frame returns.  If a hot call happens to begin a
chunk, each call maps and unmaps it, and the whole run takes up to three times as long.
"""

from __future__ import annotations

from collections.abc import Callable

__all__ = ["reserve_stack"]


_SLOTS = 33_000
"""Just over 256 KiB.  Chunks double in size, so a frame with this many slots gets one that is half free."""


def reserve_stack[F: Callable[..., object]](function: F) -> F:
    """Let a function and its callees share one large chunk.  Cost: mapping it once for each call."""
    function.__code__ = function.__code__.replace(co_stacksize=_SLOTS)
    return function
