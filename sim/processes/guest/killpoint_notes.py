"""Send notes to the simulator.  `notes.py` reads them."""

from __future__ import annotations

import linecache
import os
import re
import sys
import traceback
from contextlib import suppress

HIGH_MEMORY, LOW_MEMORY = 1616, 512
"""The two numbers that the descriptor of the host's shared memory can have.  These must match `library/lockstep.h`."""
MEMORY = LOW_MEMORY
with suppress(OSError):
    os.lseek(HIGH_MEMORY + 4, 0, os.SEEK_CUR)  # the library's file, which a zygote has too
    MEMORY = HIGH_MEMORY
NOTES = MEMORY + 2
QUESTION, QUESTION_BYTES = 0, 1 << 18
"""The offset of a question in that memory, and the room before the library's part."""
SIZE, CALLS, OBJECTS, OMITTED, IS_OPEN, FULL_LEVELS, WORDS = range(7)
"""The positions of the 64-bit words of a question.  `SIZE` bytes of JSON follow them."""
LAST_LEVEL = 62
"""The bit of `FULL_LEVELS` that also stands for all deeper levels of a call tree."""
LONGEST = 2000
"""The most characters of a message."""

_MOST_FRAMES = 100
_MOST_CAUSES = 4

_Frame = tuple[str, int, str, str]


def note(kind: str, text: str) -> None:
    """Send a note."""
    text = text.replace("\0", "\\0")
    data = f"{kind} {text}\0".encode(errors="replace")
    with suppress(OSError):
        while data:
            data = data[os.write(NOTES, data) :]


def note_error(origin: str, error: BaseException, key: str = "") -> None:
    """Send an exception as a `GuestError` of `failures.py`."""
    if sys.is_finalizing():
        return
    import json  # noqa: PLC0415  # most processes never need it

    members = list_members(error)
    if len(members) == 1:
        error = members[0]
    may_fail = origin != "logged" or is_assertion(error)
    fields = {
        "origin": origin,
        "key": key,
        "pid": os.getpid(),
        "parent": os.getppid(),
        "name": type(error).__name__,
        "message": format_message(error),
        "members": [_describe_type(member) for member in members],
        "attempts": [_describe_type(attempt) for attempt in _list_attempts(error)],
        "frames": _list_frames(error, has_source=may_fail),
        "cause_frames": _list_cause_frames(error),
        "has_assertion": _has_assertion(error),
    }
    note("error", json.dumps(fields, ensure_ascii=False))


def _list_attempts(error: BaseException) -> list[BaseException]:
    """Return the failed connection attempts that trio or anyio has merged into one `OSError`."""
    if type(error) is OSError and error.errno is None and isinstance(error.__cause__, ExceptionGroup):
        return list_members(error.__cause__)
    return []


def list_members(error: BaseException) -> list[BaseException]:
    """Return the exceptions in a group and in its nested groups, or else the exception itself."""
    if not isinstance(error, BaseExceptionGroup):
        return [error]
    return [member for each in error.exceptions for member in list_members(each)]


def is_assertion(error: BaseException) -> bool:
    """Return True for a failed assertion.  `pytest.fail` and `pytest.raises` count, as they do in `engines/host_errors.py`."""
    return isinstance(error, AssertionError) or type(error) is getattr(sys.modules.get("_pytest.outcomes"), "Failed", None)


def _has_assertion(error: BaseException) -> bool:
    """Return True if an exception is, contains or follows a failed assertion."""
    chain = list_members(error)
    for link in chain:
        for cause in (link.__cause__, link.__context__):
            if cause is not None:
                chain += [member for member in list_members(cause) if not any(member is seen for seen in chain)]
    return any(map(is_assertion, chain))


def format_message(error: BaseException, longest: int = LONGEST) -> str:
    """Return the start of an exception's text."""
    try:
        return str(error)[:longest]
    except Exception:  # noqa: BLE001  # `__str__` is the program's code
        return f"a {type(error).__name__} whose text cannot be made"


def _describe_type(error: BaseException) -> tuple[list[str], int, bool]:
    bases = [f"{base.__module__}.{base.__name__}" for base in type(error).__mro__]
    if isinstance(error, OSError) and isinstance(error.errno, int):
        return bases, error.errno, is_assertion(error)
    return bases, 0, is_assertion(error)


def _list_frames(error: BaseException, *, has_source: bool) -> list[_Frame]:
    stack = traceback.walk_tb(error.__traceback__)
    places = [(frame.f_code.co_filename, line or 0, frame.f_code.co_name) for frame, line in stack]
    if type(error.__cause__).__name__.endswith("RemoteTraceback"):  # a pool's worker sends its frames only as text
        remote = re.findall(r'File "(.*)", line (\d+), in (.*)', str(error.__cause__))
        places += [(file, int(line), function) for file, line, function in remote]
    frames = []
    for file, line, function in places[-_MOST_FRAMES:]:
        source = linecache.getline(file, line).strip() if has_source else ""
        frames.append((file, line, function, source))
    return frames


def _list_cause_frames(error: BaseException) -> list[_Frame]:
    frames: list[_Frame] = []
    for _ in range(_MOST_CAUSES):
        cause = error.__cause__ or error.__context__
        if cause is None:
            break
        frames = _list_frames(cause, has_source=False) + frames
        error = cause
    return frames[-_MOST_FRAMES:]
