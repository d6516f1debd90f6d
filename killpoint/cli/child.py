"""Run a check in a child process, so that it can be killed if user code hangs.

A signal cannot interrupt a C call that never checks for signals, such as `sum(range(10**12))`, and such a call blocks other threads too.
The child is forked, so it starts at once with all modules imported, and it returns its result through a pipe.  The work runs in the current
process if `fork` is unavailable (Windows) or other threads are running.
"""

from __future__ import annotations

import os
import select
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable
from typing import NoReturn

import msgspec

from ..errors import is_bad_input
from ..properties.verdict import Verdict
from .arguments import UsageError

__all__ = ["run_in_child"]


class _Answer(msgspec.Struct):
    """The child's result: a verdict, or an error message about the input."""

    verdict: Verdict | None = None
    complaint: str = ""


def run_in_child(work: Callable[[], Verdict], seconds: float) -> Verdict | None:
    """Run `work` in a child process and return its verdict.  Kill the child and return None after `seconds`.

    Raises:
        UsageError: `work` rejected the input, or the child exited without a result.
    """
    if not hasattr(os, "fork") or threading.active_count() > 1:
        return work()
    sys.stdout.flush()
    sys.stderr.flush()
    read_fd, write_fd = os.pipe()
    child = os.fork()
    if not child:
        os.close(read_fd)
        _run_child(work, write_fd)
    os.close(write_fd)
    try:
        data = _read_all(read_fd, time.monotonic() + seconds)
    except BaseException:
        _kill(child)
        raise
    finally:
        os.close(read_fd)
    if data is None:
        _kill(child)
        return None
    _child, status = os.waitpid(child, 0)
    if not data:
        code = os.waitstatus_to_exitcode(status)
        how = f"was ended by signal {-code}" if code < 0 else f"ended with exit code {code}"
        raise UsageError(f"the process that ran the specification {how}, without an answer")
    answer = msgspec.msgpack.decode(data, type=_Answer)
    if answer.verdict is None:
        raise UsageError(answer.complaint)
    return answer.verdict


def _run_child(work: Callable[[], Verdict], pipe: int) -> NoReturn:
    """Run `work` in the child, write the result to `pipe`, and exit without running the parent's cleanup handlers."""
    code = 1
    answer: _Answer | None = None
    try:
        answer = _Answer(work())
    except Exception as error:  # noqa: BLE001  # reported here, and the parent fails too
        if is_bad_input(error):
            answer = _Answer(complaint=str(error))
        else:
            traceback.print_exc()
    except BaseException:  # noqa: BLE001, S110  # Ctrl-C, which the parent receives too
        pass
    try:
        if answer is not None:
            with os.fdopen(pipe, "wb") as file:
                file.write(msgspec.msgpack.encode(answer))
            code = 0
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(code)


def _read_all(pipe: int, ends: float) -> bytes | None:
    """Read the pipe to its end.  Return None if the monotonic time `ends` passes first."""
    data = b""
    while (left := ends - time.monotonic()) > 0:
        ready, _, _ = select.select([pipe], [], [], min(left, 3600.0))
        if ready:
            block = os.read(pipe, 1 << 16)
            if not block:
                return data
            data += block
    return None


def _kill(child: int) -> None:
    os.kill(child, signal.SIGKILL)
    os.waitpid(child, 0)
