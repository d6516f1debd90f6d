"""Pass a question to the Python processes of a run, and receive their events.  `guest/killpoint_tracer.py` is the other side.

The question is at the start of the memory that a host's processes share.  So it follows each fork and exec, and needs no zygote of its own.
"""

import mmap
import os
from collections.abc import Callable, Mapping
from functools import cache
from typing import TYPE_CHECKING

import msgspec

from ..base.user_errors import AuthorError
from .guest.killpoint_notes import (
    CALLS,
    FULL_LEVELS,
    HIGH_MEMORY,
    IS_OPEN,
    LAST_LEVEL,
    LOW_MEMORY,
    OMITTED,
    QUESTION,
    QUESTION_BYTES,
    SIZE,
    WORDS,
)

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["TracedHost", "list_call_numbers"]

_CALLS_PER_HOST = 1_000_000_000
_ROUNDING = 1000


def list_call_numbers(machine: Machine) -> range:
    """Return the numbers that the calls in a host's processes can have.  Lower ones than any host's belong to in-process calls."""
    return range((machine.index + 1) * _CALLS_PER_HOST, (machine.index + 2) * _CALLS_PER_HOST)


class TracedHost:
    """A process host that answers a question.  `World.trace_processes` returns it.  Its counts continue across restarts.

    Args:
        machine: The host.
        question: The fields of the question that the processes need.
        is_open: Returns True if the question asks about the present time.
        receive: Handles an event and its fields.

    Attributes:
        locate: Returns the real path of a file.
    """

    locate: Callable[[str], str]

    def __init__(self, machine: Machine, question: Mapping[str, object], is_open: Callable[[], bool], receive: Callable[..., None]) -> None:
        self._question = msgspec.json.encode({**question, "host": machine.name})
        self._abort = machine.world.drive.abort
        self._is_open = is_open
        self._receive = receive
        self._words = memoryview(bytearray(8 * WORDS)).cast("q")
        self._words[SIZE] = len(self._question)
        self._words[CALLS] = list_call_numbers(machine).start

    @property
    def omitted(self) -> int:
        """The number of outermost calls that were not sent, because their level was closed."""
        return self._words[OMITTED]

    @property
    def has_calls(self) -> bool:
        """True if a process has run Python code that is traced."""
        return self._words[CALLS] % _CALLS_PER_HOST > 0

    def close_level(self, level: int) -> None:
        """Let the processes only count the further calls on a level of the call tree."""
        self._words[FULL_LEVELS] |= 1 << min(level, LAST_LEVEL)

    def connect(self, pid: int, locate: Callable[[str], str]) -> None:
        """Write the question for a new first process, before its first turn."""
        self.locate = cache(locate)
        if self._words.nbytes + len(self._question) > QUESTION_BYTES:
            raise AuthorError(f"a question to a process host can have at most {QUESTION_BYTES:,} bytes: give it fewer or shorter names")
        memory = HIGH_MEMORY if os.path.lexists(f"/proc/{pid}/fd/{HIGH_MEMORY}") else LOW_MEMORY
        descriptor = os.open(f"/proc/{pid}/fd/{memory}", os.O_RDWR)
        try:
            os.pwrite(descriptor, bytes(self._words) + self._question, QUESTION)
            self._words = memoryview(mmap.mmap(descriptor, 8 * WORDS, offset=QUESTION)).cast("q")
        finally:
            os.close(descriptor)

    def begin_slice(self) -> None:
        """Publish whether the period has begun.  To read a clock in the process would advance it."""
        self._words[IS_OPEN] = self._is_open()
        # A few calls may depend on addresses.  Rounding up keeps those from shifting the numbers of all later slices.
        self._words[CALLS] += -self._words[CALLS] % _ROUNDING

    def receive(self, text: str) -> None:
        """Decode and handle a note."""
        try:
            event, *fields = msgspec.json.decode(text)
        except msgspec.DecodeError:  # the reader has split a huge note
            event, fields = "untraced", []
        try:
            self._receive(event, *fields)
        except Exception as error:  # noqa: BLE001  # raised here, it would be a crash of the host
            self._abort(error)
