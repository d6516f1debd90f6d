"""Close the coroutines of a dead program, whose cleanup code may await, raise or never end."""

from ..base.frames import await_chain
from ..cpython.objects import keep_forever
from .watchdog import call_and_interrupt

__all__ = ["close_coroutine"]


def close_coroutine(coroutine: object) -> None:
    """Close a suspended coroutine chain from the innermost frame outwards, so that no frame sees another's exception.

    Exceptions from cleanup code are ignored.  Code that awaits or swallows GeneratorExit is closed again, and interrupted from the fourth
    try on.
    """
    for attempt in range(50):
        closed = True
        for frame in reversed(await_chain(coroutine)):
            try:
                if attempt > 2:
                    call_and_interrupt(frame.close)
                else:
                    frame.close()
            except RuntimeError as error:
                closed = closed and "ignored GeneratorExit" not in str(error)
            except BaseException:  # noqa: BLE001, S110  # the program is dead
                pass
        if closed:
            return
    # Leak a coroutine that refuses to close.  Freeing it would resume it when nothing can interrupt its loops.
    keep_forever(coroutine)
