"""Run a signal handler in the main thread of a threaded host."""

from __future__ import annotations

from collections.abc import Callable

from .engine import ThreadEngine

__all__ = ["interrupt_main_thread"]


def interrupt_main_thread(engine: ThreadEngine, handler: Callable[[], None]) -> None:
    """Call `handler` in the main thread when it next wakes, and wake it.

    A main thread that has returned still runs handlers while it waits for the other threads.  A new thread takes its place for that.
    """
    ended = engine.main
    if not ended.done:
        engine.interrupt_main(handler)
        return

    def call_handler() -> None:
        try:
            handler()
        except SystemExit:  # the interpreter stops waiting for the other threads
            engine.finished = engine.halted = True

    engine.main = engine.spawn(call_handler)
    engine.main.ident, engine.main.public = ended.ident, ended.public
