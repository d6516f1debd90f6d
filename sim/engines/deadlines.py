"""Describe the timers that a program sets, and decide which of them noise may make expire.

A short timeout is part of the program's logic, so it may expire at any `await`.  A long one only guards against hangs.  A sleep of the main
task is a test's margin for its other tasks.  Guards and margins keep some of their time, or every correct test would fail.
"""

from asyncio import wait_for
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections.abc import Container, Iterable, Sequence
from types import FrameType
from typing import Literal, NamedTuple

from ..base.frames import is_installed, is_program, strip_site_packages

__all__ = [
    "MAX_PENDING",
    "Deadline",
    "Kind",
    "Origin",
    "describe_deadline",
    "identify_origin",
    "list_forcible",
    "locate_caller",
    "locate_innermost",
]
__all__ += ["name_definition"]

Kind = Literal["timeout", "sleep", "timer"]

Origin = tuple[int, int]
"""The address of the frame that set a timeout, and its line.  A reference to the frame would keep the program's objects alive."""

MAX_PENDING = 256
"""How many entries of a loop's heap of timers a decision looks at.  The first entries are mostly the earliest."""

_RAISING = frozenset({"wait_for", "__aenter__", "fail_after", "fail_at", "result", "exception", "as_completed"})
"""The functions whose timeouts raise an exception.  Those of `asyncio.wait` and `move_on_after` do not."""
_MAX_FRAMES = 40
_TOLERANCE = 1e-6
_USABLE = 0.6
"""The share of a guard or a margin that a forced timeout may use up."""
_SILENT_SHARE = 0.9
"""A test asserts on the result of a timeout that does not raise, so such a timeout of the main task must be shorter to be forced."""


class Deadline(NamedTuple):
    """A pending timer of a program.  `start` and `end` are seconds by the clock of its event loop.

    Attributes:
        where: The line that set it, as `file:line`.
        in_main: Whether the main task or the main thread set it.
        raises: Whether its expiry raises an exception in the program.
        iteration: How many iterations the host's loops had made when it was set.
        origin: For a timeout, the frame through which its error will pass, if that is known.
        cancelled: For a timeout with the program's own callback, the address of the outermost frame of the asyncio task that it ends.
        setter: For such a timeout, the `name_definition` of the code that set it.
    """

    kind: Kind
    start: float
    end: float
    where: str
    in_main: bool
    raises: bool
    iteration: int
    origin: Origin | None = None
    cancelled: int | None = None
    setter: str = ""

    @property
    def line(self) -> int:
        """The line of its origin, or 0."""
        return 0 if self.origin is None else self.origin[1]

    def set_in(self, frames: Container[int]) -> bool:
        """Return True if its origin is one of the frames with these addresses."""
        return self.origin is not None and self.origin[0] in frames

    @property
    def length(self) -> float:
        """The seconds for which it was set."""
        return self.end - self.start


def describe_deadline(kind: Kind, start: float, end: float, frame: FrameType, *, in_main: bool, iteration: int) -> Deadline:
    """Return the description of a timer that the stack of `frame` sets."""
    if kind != "timeout":
        return Deadline(kind, start, end, locate_caller(frame), in_main, raises=False, iteration=iteration)
    return Deadline(kind, start, end, locate_caller(frame), in_main, _is_raising(frame), iteration, _find_origin(frame))


def identify_origin(frame: FrameType, line: int) -> Origin | None:
    """Return the origin for a frame of the user's own code, or for one of `asyncio.wait_for`, which can be a task by itself."""
    code = frame.f_code
    if code is wait_for.__code__:
        return id(frame), 0
    if is_program(code.co_filename) and not is_installed(code.co_filename):
        return id(frame), line
    return None


def name_definition(frame: FrameType | None) -> str:
    """Return the file and the top-level function or class of the program's innermost frame, or ""."""
    while frame is not None and not is_program(frame.f_code.co_filename):
        frame = frame.f_back
    if frame is None:
        return ""
    return f"{frame.f_code.co_filename}:{frame.f_code.co_qualname.partition('.')[0]}"


def _find_origin(frame: FrameType | None) -> Origin | None:
    for _ in range(_MAX_FRAMES):
        if frame is None or frame.f_globals.get("__name__") == "killpoint.sim.world":
            break
        if (origin := identify_origin(frame, frame.f_lineno)) is not None:
            return origin
        frame = frame.f_back
    return None


def locate_caller(frame: FrameType | None) -> str:
    """Return `file:line` for the innermost frame of the user's own code, or else of an installed package, or else ""."""
    installed = ""
    for _ in range(_MAX_FRAMES):
        if frame is None or frame.f_globals.get("__name__") == "killpoint.sim.world":
            break
        filename = frame.f_code.co_filename
        if is_program(filename):
            if not is_installed(filename):
                return f"{filename.rpartition('/')[2]}:{frame.f_lineno}"
            installed = installed or f"{strip_site_packages(filename)}:{frame.f_lineno}"
        frame = frame.f_back
    return installed


def locate_innermost(frames: Iterable[FrameType]) -> str:
    """Return the same as `locate_caller` for the frames of a suspended task, the innermost first."""
    programs = [frame for frame in frames if is_program(frame.f_code.co_filename)]
    own = [frame for frame in programs if not is_installed(frame.f_code.co_filename)]
    return locate_caller(next(iter(own or programs), None))


def _is_raising(frame: FrameType | None) -> bool:
    """Return True if the library function that the user's code called raises when its time has passed."""
    while frame is not None:
        code = frame.f_code
        if is_program(code.co_filename) and not is_installed(code.co_filename):
            break
        if code.co_name in _RAISING:
            return True
        frame = frame.f_back
    return False


def list_forcible(pending: Sequence[Deadline], now: float, longest: float) -> list[Deadline]:
    """Return the timeouts of at most `longest` seconds that can expire without using up a guard or a margin, the earliest first."""
    running = [deadline for deadline in pending if deadline.end > now]
    short = [deadline for deadline in running if _is_short_timeout(deadline, longest)]
    if not short:
        return []
    guards = [deadline for deadline in running if deadline.kind == "timeout" and not _is_short_timeout(deadline, longest)]
    margins = [deadline for deadline in running if deadline.kind == "sleep" and deadline.in_main]
    guard_limit, margin_limit = _find_limit(guards), _find_limit(margins)
    # A timeout of the main task cancels that task's sleep, so the sleep is no margin then.
    allowed = [each for each in short if each.end <= guard_limit and (each.in_main or each.end <= margin_limit)]
    return sorted(allowed, key=lambda deadline: deadline.end)


def _is_short_timeout(deadline: Deadline, longest: float) -> bool:
    if deadline.in_main and not deadline.raises:
        longest *= _SILENT_SHARE
    return deadline.kind == "timeout" and deadline.length <= longest + _TOLERANCE


def _find_limit(protected: Sequence[Deadline]) -> float:
    """Return the time up to which a stall leaves each of the timers its reserve."""
    return min((deadline.start + _USABLE * deadline.length for deadline in protected), default=float("inf"))
