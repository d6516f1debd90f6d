"""Let a tolerated exception end only its thread, as CPython does with every exception."""

import json
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from ...engines.error_log import read_message
from ...engines.host_errors import REFUSAL_MARK, is_among, unwrap_group
from ...engines.watchdog import watchdog
from ...recording.outcomes import Handling
from .logged_errors import mark_seen

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["run_thread"]


def run_thread(machine: Machine, public: threading.Thread, run: Callable[[], object]) -> None:
    """Call the function of a thread that the program has started.  Raise only the exceptions that crash the host."""
    world, handle = machine.world, machine.handle
    life = world.lifetimes.add_thread(machine, public)
    try:
        with suppress(SystemExit):
            run()
    except BaseException as error:
        if machine.handle is not handle or watchdog.has_interrupted(world):
            raise
        is_tolerated = not world.config.threads_must_return and is_among(error, world.errors.tolerated)
        if world.errors.is_closed and not isinstance(error, KeyboardInterrupt):
            if is_tolerated:
                return
            world.errors.reopen()
            names = json.dumps(list(dict.fromkeys(_list_names(error))), ensure_ascii=False)
            unwrap_group(error).add_note(f"This thread has outlived its test.  Join it, or give the marker `tolerated_errors={names}`.")
        if REFUSAL_MARK in vars(error) or not is_tolerated:
            raise
        mark_seen(error)  # the hook may log it
        world.errors.count(Handling.TOLERATED, error)
        if life is not None:  # before the hook, which may start a successor
            life.record_death(error)
        _call_hook(public, error)
    finally:
        if life is not None:
            world.lifetimes.remove_thread(life)


def _list_names(error: BaseException) -> list[str]:
    """Return the name of an exception's type, or those of a group's members."""
    if isinstance(error, BaseExceptionGroup):
        return [name for member in error.exceptions for name in _list_names(member)]
    return [type(error).__name__]


def _call_hook(public: threading.Thread, error: BaseException) -> None:
    """Call the program's `threading.excepthook`, or else print the exception.  pytest's hook would blame the test."""
    hook = threading.excepthook
    module = str(getattr(getattr(hook, "func", hook), "__module__", ""))
    if module in ("_thread", "_pytest.threadexception"):
        print(f"Exception in thread {public.name}: {type(error).__name__}: {read_message(error)}", file=sys.stderr)  # noqa: T201
        return
    with suppress(SystemExit):
        hook(threading.ExceptHookArgs((type(error), error, error.__traceback__, public)))
