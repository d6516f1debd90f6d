"""Describe the stacks that `faulthandler` writes in a process host."""

import linecache
import re
from collections.abc import Callable, Iterable, Sequence
from pathlib import PurePath
from typing import NamedTuple

from ...properties.verdict import WaitFrame
from ..base.frame_lines import FrameLine, assign_host
from ..base.frames import is_installed, is_module, is_program, select_frames
from ..engines.spins import describe_loops

__all__ = ["Frame", "describe_current", "describe_threads", "describe_wait", "is_dump", "list_sites", "parse_dump"]

_THREAD = re.compile(r"(?m)^(?:Current thread|Thread|Stack) .*$")
_CURRENT = re.compile(r"(?m)^(?:Current thread|Stack) .*\n(?:  .*\n)*")
_FRAME = re.compile(r'File "(.*)", line (\d+) in (.*)')
_LOCKING = re.compile(r"\b(?:flock|lockf|fcntl|\w*acquire)\(")
_SHOWN_FRAMES = 6
_SPINNING_FRAMES, _SPINNING_THREADS = 4, 2
_SEMAPHORE = "waits for a multiprocessing.Lock or Semaphore"
"""Both classes share their code, and a dump has no variables."""
_IDLE = "is idle"
_GOALS = {
    ("multiprocessing.synchronize", "__enter__"): _SEMAPHORE,
    ("billiard.synchronize", "__enter__"): "waits for a billiard.Lock or Semaphore",
    ("multiprocessing.synchronize", "wait"): "waits for a multiprocessing.Event, Condition or Barrier",
    ("multiprocessing.popen_fork", "poll"): "waits for a child to exit",
    ("subprocess", "_try_wait"): "waits for a child to exit",
    ("socket", "accept"): _IDLE,
    ("concurrent.futures.thread", "_worker"): _IDLE,
}
"""The purpose of a wait, by the module and function of its innermost frame."""


class Frame(NamedTuple):
    """One frame of a dump."""

    file: str
    line: int
    function: str

    @property
    def source(self) -> str:
        """The text of the line, or "" if the file cannot be read."""
        return linecache.getline(self.file, self.line).strip()

    def __str__(self) -> str:
        place = f"{self.file}:{self.line} in {self.function}"
        return f"{place}: {self.source}" if self.source else place


def is_dump(text: str) -> bool:
    """Return True if `text` begins with the output of `faulthandler`."""
    return _THREAD.match(text) is not None


def parse_dump(dump: str, locate: Callable[[str], str]) -> list[list[Frame]]:
    """Return the stack of each thread, the main thread and the innermost frame first.  `locate` returns the real path of a file."""
    stacks = []
    for thread in reversed(_THREAD.split(dump)[1:]):
        frames = [Frame(locate(file), int(line), function) for file, line, function in _FRAME.findall(thread)]
        if frames:
            stacks.append(frames)
    return stacks


def describe_current(dumps: str, locate: Callable[[str], str]) -> str:
    """Return a line with the loops and the stack of the thread that has written each dump, or "" if there is none."""
    parts = []
    for frames in parse_dump("".join(_CURRENT.findall(dumps)[:_SPINNING_THREADS]), locate):
        program = [frame for frame in frames if is_program(frame.file)] or frames
        shown = select_frames([frame.file for frame in program], _SPINNING_FRAMES)
        parts += [describe_loops(program), "at " + " < ".join(list_sites([program[place]] for place in shown))]
    return "; ".join(filter(None, dict.fromkeys(parts)))


def list_sites(stacks: Iterable[Sequence[Frame]]) -> tuple[str, ...]:
    """Return the innermost line of the program in each stack, with its text."""
    sites = []
    for frames in stacks:
        frame = _select_frames(frames)[0]
        source = f" (`{frame.source}`)" if frame.source else ""
        sites.append(f"{PurePath(frame.file).name}:{frame.line} in {frame.function}{source}")
    return tuple(dict.fromkeys(sites))


def describe_wait(frames: Sequence[Frame], locked: str) -> tuple[str, ...]:
    """Return the predicate of a sentence about a thread, followed by the lines of its stack.  An idle thread has no stack.

    `locked` is the file or semaphore that the thread has asked to lock at its latest scheduling point, or "".
    """
    goal = _find_goal(frames[0], locked)
    selected = _select_frames(frames)
    program = [frame for frame in frames if is_program(frame.file)] or frames[:1]
    files = [frame.file for frame in program]
    if goal == _IDLE:
        return (f"is idle in {frames[0].function}, at {selected[0].file}:{selected[0].line} in {selected[0].function}",)
    if not goal:
        goal = f"waits in {frames[0].function}"
        if is_installed(selected[0].file):  # a framework that runs none of the user's code is usually idle
            places = " < ".join(f"{program[place].file}:{program[place].line}" for place in select_frames(files))
            return (f"{goal}, at {places}",)
    # The caller of a lock's method shows which object owns the lock, such as a queue.
    library = frames[: min(frames.index(selected[0]), 2)]
    callers = [program[place] for place in select_frames(files, _SHOWN_FRAMES) if program[place] not in library]
    return goal, *(
        FrameLine.create(f"    at {frame}", WaitFrame(frame.file, frame.function, line=int(frame.line), depth=depth))
        for depth, frame in enumerate([*library, *callers])
    )


def describe_threads(host: str, waits: Iterable[tuple[str, tuple[str, ...]]]) -> list[str]:
    """Return the lines for the names of threads and their results of `describe_wait`.  Equal waits are shown once, and idle ones last."""
    groups: dict[tuple[str, ...], list[str]] = {}
    for name, wait in waits:
        groups.setdefault(wait, []).append(name)
    lines = []
    for wait in sorted(groups, key=lambda wait: len(wait) == 1):
        first, *others = groups[wait]
        more = f" (and {len(others)} more)" if others else ""
        lines += [f"{host}: {first}{more} {wait[0]}", *assign_host(host, wait[1:])]
    return lines


def _find_goal(frame: Frame, locked: str) -> str:
    for (module, function), goal in _GOALS.items():
        if frame.function == function and is_module(frame.file, module):
            return goal
    # A function written in C has no frame, and the scheduling point alone does not show whether the call has returned.
    if locked and _LOCKING.search(frame.source):
        return _SEMAPHORE if locked == "a semaphore" else f"waits for the lock on {locked}"
    return ""


def _select_frames(frames: Sequence[Frame]) -> Sequence[Frame]:
    """Return the user's own frames, or else the frames of packages, or else the innermost frame."""
    program = [frame for frame in frames if is_program(frame.file)]
    own = [frame for frame in program if not is_installed(frame.file)]
    return own or program or frames[:1]
