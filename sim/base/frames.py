"""Distinguish the stack frames of user code from those of the simulator, trio and Python.

Error messages point to the user's line.  For example, `host.send` to an unknown name raises in `sim/net/network.py`, but the useful
location is the call of `host.send`.
"""

import gc
import inspect
import os
import traceback
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import takewhile
from pathlib import Path
from types import AsyncGeneratorType, CodeType, FrameType
from typing import Any

from .origins import Owner, cache_per_project, find_origin, is_in_site_packages

__all__ = [
    "ADVICE",
    "FOREIGN",
    "CrashFrame",
    "await_chain",
    "awaited_object",
    "defined_at",
    "innermost_location",
    "innermost_user_frame",
    "list_crash_frames",
]
__all__ += ["is_checker", "is_installed", "is_program", "is_simulator", "list_frames", "locate_own_code", "locate_own_line"]
__all__ += [
    "is_module",
    "is_standard",
    "list_stack",
    "locate_program",
    "name_package",
    "name_source",
    "part_of_importlib",
    "select_frames",
    "strip_site_packages",
    "walk_frames",
    "walk_host_frames",
]

ADVICE = "_killpoint_advice"
"""The attribute of an exception that holds advice for the crash report."""

FOREIGN = "_killpoint_foreign"
"""The attribute that marks an exception of a real signal handler.  Such an exception is never the fault of a host."""


_RUNNERS = ("killpoint.sim", "killpoint.real", "killpoint.explore.crashes.script", "killpoint.explore.marked")
_SCHEDULER = ("trio", "outcome._impl", "outcome._util")
_AWAIT_WRAPPERS = ("async_generator_asend", "async_generator_athrow", "anext_awaitable", "coroutine_wrapper")
"""The built-in awaitables that have no attribute for the object that they run.  It is their first referent."""


@cache_per_project
def is_program(filename: str) -> bool:
    """Return True unless the file belongs to the simulator, the code for real runs and scripts, trio, `outcome` or Python itself."""
    origin = find_origin(filename)
    if origin.owner is Owner.KILLPOINT:
        return not origin.is_in(*_RUNNERS)
    if origin.owner is Owner.LIBRARY:
        return not origin.is_in(*_SCHEDULER)
    return origin.owner is Owner.USER


def is_standard(filename: str) -> bool:
    """Return True if the file belongs to the standard library."""
    origin = find_origin(filename)
    return origin.owner is Owner.PYTHON and bool(origin.module)


def is_module(filename: str, *names: str) -> bool:
    """Return True if the file is one of these modules of Python, Killpoint or a library, or is inside one of them."""
    origin = find_origin(filename)
    return origin.owner is not Owner.USER and origin.is_in(*names)


def part_of_importlib[Function: Callable[..., Any]](function: Function) -> Function:
    """Give an import hook the file name of importlib, whose frames Python leaves out of tracebacks and of a warning's `stacklevel`."""
    function.__code__ = function.__code__.replace(co_filename="<frozen importlib._bootstrap>")
    return function


@cache_per_project
def is_simulator(filename: str) -> bool:
    """Return True if the file belongs to the simulator."""
    return is_module(filename, "killpoint.sim")


def is_installed(filename: str) -> bool:
    """Return True if the file belongs to an installed package that is not part of the project under test."""
    return find_origin(filename).owner is Owner.LIBRARY


def strip_site_packages(filename: str) -> str:
    """Return the path of a file below its `site-packages` or `dist-packages`, and any other name unchanged."""
    if is_installed(filename) or is_in_site_packages(filename):
        return find_origin(filename).path
    return filename


def name_package(filename: str) -> str:
    """Return the top-level name of an installed package, or "" for any other file."""
    return find_origin(filename).package if is_installed(filename) else ""


@cache_per_project
def name_source(filename: str) -> str:
    """Return the short name of a source file.  An installed file has its whole path in its package, and any other only its own package."""
    origin = find_origin(filename)
    if origin.owner in (Owner.LIBRARY, Owner.KILLPOINT) and origin.path:
        return origin.path
    path = Path(filename)
    is_in_package = path.name == "__init__.py" or (path.is_absolute() and os.path.isfile(path.parent / "__init__.py"))  # noqa: PTH113
    return "/".join(path.parts[-2:]) if is_in_package else path.name


def select_frames(files: Sequence[str], most: int = 0) -> list[int]:
    """Return the positions of the frames to show, given the files of a stack from the innermost frame.

    The innermost frame of each package and of the user's code is always kept.  Up to `most` in all, the user's other frames
    follow, then the innermost frame of each file, and then the rest.  So a library's pool or retry loop shows beside its read.
    """
    packages = [name_package(file) for file in files]
    kept = {packages.index(package) for package in packages}
    own = [place for place, package in enumerate(packages) if not package]
    for place in (*own, *map(files.index, files), *range(len(files))):
        if len(kept) < most:
            kept.add(place)
    return sorted(kept)


def is_checker(filename: str) -> bool:
    """Return True if the file belongs to Killpoint's built-in properties and specifications."""
    return is_module(filename, "killpoint.properties")


def defined_at(function: object) -> str:
    """Return `file:line in name` for the definition of a function or coroutine, or "" if it has no Python source."""
    while callable(function) and not hasattr(function, "__code__") and hasattr(function, "func"):
        function = function.func  # unwrap functools.partial
    unwrapped = inspect.unwrap(function) if callable(function) else function
    code = getattr(unwrapped, "__code__", None) or getattr(unwrapped, "cr_code", None)
    return f"{code.co_filename}:{code.co_firstlineno} in {code.co_qualname}" if isinstance(code, CodeType) else ""


def walk_frames(frame: FrameType | None) -> Iterator[FrameType]:
    """Yield a frame and its callers.  Unlike `traceback.walk_stack`, this computes no line numbers and yields nothing for None."""
    while frame is not None:
        yield frame
        frame = frame.f_back


def walk_host_frames(frame: FrameType | None) -> Iterator[FrameType]:
    """Yield a frame of the running host and its callers, without those that drive the world."""
    return takewhile(lambda each: each.f_globals.get("__name__") != "killpoint.sim.world", walk_frames(frame))


def locate_program(frame: FrameType | None) -> str:
    """Return `file:line in function` for the innermost user frame, or "" if there is none."""
    while frame is not None:
        code = frame.f_code
        if is_program(code.co_filename):
            return f"{code.co_filename}:{frame.f_lineno} in {code.co_name}"
        frame = frame.f_back
    return ""


def locate_own_line(stack: Iterable[tuple[FrameType, int]]) -> str:
    """Return `file:line in function` for the first frame of the user's own code in a stack that begins with the innermost frame.

    Fall back to an installed package, then to any frame, and then to "".
    """
    places = [(frame.f_code, line) for frame, line in stack]
    programs = [place for place in places if is_program(place[0].co_filename)]
    own = [place for place in programs if not is_installed(place[0].co_filename)]
    candidates = own or programs or places
    if not candidates:
        return ""
    code, line = candidates[0]
    return f"{code.co_filename}:{line} in {code.co_name}"


def locate_own_code(frame: FrameType) -> str:
    """Return `locate_own_line` for the stack of the running host whose innermost frame is `frame`."""
    return locate_own_line((each, each.f_lineno) for each in walk_host_frames(frame))


CrashFrame = tuple[str, int, str, str]
"""The file, the line, the function and the source of a frame."""


def list_crash_frames(frames: Iterable[traceback.FrameSummary]) -> tuple[CrashFrame, ...]:
    """Return the frames of a traceback as the values of a crash event."""
    return tuple((frame.filename, frame.lineno or 0, frame.name, frame.line or "") for frame in frames)


def innermost_user_frame(error: BaseException) -> traceback.FrameSummary | None:
    """Return the innermost user frame of an exception.  Fall back to a frame of a checker or the generator, then to the innermost frame."""
    frames: list[traceback.FrameSummary] = list(traceback.extract_tb(error.__traceback__))
    programs = [frame for frame in frames if is_program(frame.filename)]
    own = [frame for frame in programs if not is_module(frame.filename, "killpoint.properties", "killpoint.explore")]
    return next((some[-1] for some in (own, programs, frames) if some), None)


def awaited_object(coroutine: object) -> object:
    """Return the object that a suspended coroutine or generator is awaiting, or None."""
    return getattr(coroutine, "cr_await", None) or getattr(coroutine, "gi_yieldfrom", None)


def await_chain(coroutine: Any) -> list[Any]:
    """Return a suspended coroutine and the chain of closable objects that it awaits, outermost first."""
    found = []
    while hasattr(coroutine, "close"):
        found.append(coroutine)
        coroutine = awaited_object(coroutine)
    return found


def list_frames(coroutine: object) -> list[FrameType]:
    """Return the frames of a suspended coroutine and of those that it awaits directly, the outermost first.

    Stored schedules count their cancellations by these frames.  Reports use `list_stack`.
    """
    frames = (getattr(part, "cr_frame", None) or getattr(part, "gi_frame", None) for part in await_chain(coroutine))
    return [frame for frame in frames if frame is not None]


def list_stack(coroutine: object) -> list[FrameType]:
    """Return the frames of `list_frames`, and continue through async generators and `__await__` methods."""
    frames: list[FrameType] = []
    while chain := await_chain(coroutine):
        frames += list_frames(coroutine)
        if type(chain[-1]).__name__ in _AWAIT_WRAPPERS:
            coroutine = gc.get_referents(chain[-1])[0]
        elif (frame := getattr(chain[-1], "gi_frame", None)) and is_simulator(frame.f_code.co_filename):
            coroutine = frame.f_locals.get("coroutine")  # a cancellable operation is resumed by hand
        else:
            break
        if isinstance(coroutine, AsyncGeneratorType):
            frames += filter(None, [coroutine.ag_frame])
            coroutine = coroutine.ag_await
    return frames


def innermost_location(coroutine: object) -> str:
    """Return `file:line in name` for the deepest user frame of a suspended coroutine."""
    for frame in reversed(list_stack(coroutine)):
        if is_program(frame.f_code.co_filename):
            return f"{frame.f_code.co_filename}:{frame.f_lineno} in {frame.f_code.co_name}"
    return "nowhere"
