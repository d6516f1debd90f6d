"""Describe the waits of a host: one sentence for each thread or task, followed by its stack."""

import linecache
from collections.abc import Iterator, Sequence
from pathlib import PurePath
from types import FrameType
from typing import Any, Literal

from ...properties.verdict import WaitFrame, type_line
from ..base.frame_lines import FrameLine
from ..base.frames import is_installed, is_program, is_standard, select_frames
from .stacks import StackEntry, list_program_entries
from .variable_names import list_variables
from .waits import FUTURES, IDLE, UNKNOWN, Wait, list_library_frames

__all__ = ["WaitText"]

_STACKS, _FRAMES, _NAMES = 12, 6, 4
"""The most stacks that are shown for a host, the most frames for a stack, and the most waiters that one sentence names."""
_SEARCHED = 100
"""The most waiters whose variables are searched for a resource."""


class WaitText:
    """The descriptions of all waits of one host."""

    def __init__(self, waits: Sequence[Wait]) -> None:
        self._waits = {wait.waiter: wait for wait in waits}
        self._variables: dict[FrameType, list[tuple[str, object]]] = {}

    def select_relevant(self) -> list[Wait]:
        """Return the waiters that run the program's code and those that they wait for, with the user's own code first."""
        shown = self._add_awaited([wait for wait in self._waits.values() if wait.is_users or _list_program_frames(wait)])
        # A framework can have many idle tasks.
        return sorted(shown, key=_is_in_packages)

    def select_call(self, function: str) -> list[Wait]:
        """Return the waiters inside `function`, the newest first, and those that they wait for or that could wake them."""
        newest_first = reversed(self._waits.values())
        calls = [wait for wait in newest_first if any(frame.f_code.co_name == function for frame in _list_program_frames(wait))]
        return self._add_awaited(calls, wakers=True)

    def select_awaited(self, waits: Sequence[Wait]) -> list[Wait]:
        """Return `waits` and the waiters that they wait for.  Return none if one of them waits for an unknown thread or task."""
        shown = self._add_awaited(waits, wakers=True)
        for wait in shown:
            is_local = bool(wait.goal.wakers) or wait.goal is FUTURES
            if is_local and not wait.blockers and not any(True for _ in self._find_wakers(wait)):
                return []
        return shown

    def _add_awaited(self, waits: Sequence[Wait], *, wakers: bool = False) -> list[Wait]:
        shown = list(waits)
        seen = {wait.waiter for wait in shown}
        for wait in shown:  # the list grows
            awaited = list(wait.blockers)
            if wakers and not awaited:
                awaited = list(self._find_wakers(wait))
            for waiter in awaited:
                if waiter not in seen and waiter in self._waits:
                    seen.add(waiter)
                    shown.append(self._waits[waiter])
        return shown

    def describe(self, waits: Sequence[Wait], host: str = "") -> list[str]:
        """Return the lines for some of the waits.  Waiters with the same stack and resource are shown once."""
        prefix = f"{host}: " if host else ""
        groups: dict[object, list[Wait]] = {}
        for wait in waits:
            places = tuple((frame.f_code, frame.f_lineno) for frame in wait.frames)
            # The identity only groups waits, so it affects neither the order nor the text.
            held = id(wait.resource) if wait.blockers else None
            groups.setdefault((places, wait.goal, held, *wait.blockers), []).append(wait)
        lines = []
        for group in list(groups.values())[:_STACKS]:
            lines.append(
                f"{prefix}{_name_group([wait.name for wait in group])} {self._describe_goal(group[0])}{_locate_in_python(group[0])}"
            )
            lines += _describe_stack(group[0], host)
        if len(groups) > _STACKS:
            lines.append(f"{prefix}{len(groups) - _STACKS} more stacks are not shown")
        return lines

    def summarize(self, waits: Sequence[Wait], prefix: str = "") -> list[str]:
        """Return one line for each wait, with a frame of each package.  Equal waits share a line."""
        names: dict[str, list[Wait]] = {}
        for wait in waits:
            places = " < ".join(map(str, _select_entries(wait)))
            if places:
                names.setdefault(f"{self._describe_goal(wait)} at {places}", []).append(wait)
        lines: list[str] = []
        for summary, group in list(names.items())[:_STACKS]:
            text = f"{prefix}{_name_group([wait.name for wait in group])} {summary}"
            if _classify(group[0]) == "resource":
                text = FrameLine.create(text, *_list_wait_frames(group[0], prefix.removesuffix(": ")), kind="text")
            elif prefix and (group[0].is_timed or group[0].goal is UNKNOWN):  # a task in the background of a stall
                text = type_line(text, "idle")
            lines.append(text)
        if len(names) > _STACKS:
            lines.append(f"{prefix}{len(names) - _STACKS} more waits are not shown")
        return lines

    def summarize_idle(self, wait: Wait) -> str:
        """Return one line for a waiter that sleeps or waits for work.  Return "" for any other, and for one that holds up another."""
        if wait.goal not in IDLE:
            return ""
        if any(wait.waiter in other.blockers and _list_program_frames(other) for other in self._list_searched()):
            return ""
        places = " < ".join(map(str, _select_entries(wait)))
        return f"{wait.goal.phrase} at {places}" if places else wait.goal.phrase

    def _describe_goal(self, wait: Wait) -> str:
        template = wait.goal.phrase + wait.note
        text = template.format(self._name_resource(wait), blockers=self._name_waiters(wait, wait.blockers))
        if wait.is_timed and wait.resource is not None:
            text += ", with a timeout"
        if wait.blockers:
            return text
        wakers = list(self._find_wakers(wait))
        return f"{text}; {self._name_waiters(wait, wakers)} could end this wait" if wakers else text

    def _name_waiters(self, wait: Wait, waiters: Sequence[Any]) -> str:
        names = ["itself" if waiter is wait.waiter else self._waits[waiter].name for waiter in waiters if waiter in self._waits]
        if len(names) > _NAMES:
            names[_NAMES - 1 :] = [f"{len(names) - _NAMES + 1} more"]
        if len(names) < 2:
            return "".join(names)
        return f"{', '.join(names[:-1])} and {names[-1]}"

    def _name_resource(self, wait: Wait) -> str:
        """Return the type of the awaited object, with the name under which the program's code knows it."""
        if wait.resource is None:
            return ""
        frames = _list_program_frames(wait)
        if not frames:  # as in `gather(event.wait())`
            frames = [frame for other in self._list_searched() for frame in _list_program_frames(other)]
        for frame in sorted(frames, key=lambda frame: is_installed(frame.f_code.co_filename)):
            for name, value in self._list_variables(frame):
                if value is wait.resource:
                    return f"{wait.goal.kind} `{name}`"
        return f"an unnamed {wait.goal.kind}"

    def _find_wakers(self, wait: Wait) -> Iterator[Any]:
        """Yield the other waiters that are in a function which refers to the resource and names a method that would end the wait."""
        if not wait.goal.wakers:
            return
        for other in self._list_searched():
            if other.resource is not wait.resource and any(self._can_wake(frame, wait) for frame in _list_program_frames(other)):
                yield other.waiter

    def _can_wake(self, frame: FrameType, wait: Wait) -> bool:
        wakers = wait.goal.wakers
        # A `with` statement releases a semaphore without naming a method.
        if "__exit__" not in wakers and not any(name in wakers for name in frame.f_code.co_names):
            return False
        resource = wait.resolve(wait.resource)
        return any(wait.resolve(value) is resource for _, value in self._list_variables(frame))

    def _list_searched(self) -> list[Wait]:
        return list(self._waits.values())[:_SEARCHED]

    def _list_variables(self, frame: FrameType) -> list[tuple[str, object]]:
        if frame not in self._variables:
            self._variables[frame] = list_variables(frame)
        return self._variables[frame]


def _name_group(names: Sequence[str]) -> str:
    return names[0] if len(names) == 1 else f"{names[0]} (and {len(names) - 1} more)"


def _list_program_frames(wait: Wait) -> list[FrameType]:
    """Return the program's frames, the innermost first."""
    return [frame for frame in reversed(wait.frames) if is_program(frame.f_code.co_filename)]


def _locate_in_python(wait: Wait) -> str:
    """Name the standard library's innermost frames of a wait without a known goal.  They distinguish a stuck server from an idle one."""
    if wait.goal is not UNKNOWN:
        return ""
    places: dict[str, str] = {}
    for frame in reversed(list_library_frames(wait.frames)):
        file = frame.f_code.co_filename
        if is_standard(file):
            places.setdefault(file, f"{frame.f_code.co_qualname} ({PurePath(file).name}:{frame.f_lineno})")
    return f" in {' < '.join(list(places.values())[:2])}" if places else ""


def _is_in_packages(wait: Wait) -> bool:
    return all(is_installed(frame.f_code.co_filename) for frame in _list_program_frames(wait))


def _select_entries(wait: Wait, most: int = 0) -> list[StackEntry]:
    entries = list_program_entries(reversed(wait.frames))
    return [entries[place] for place in select_frames([entry.frame.f_code.co_filename for entry in entries], most)]


def _classify(wait: Wait) -> Literal["task", "resource", "other"]:
    if any(blocker is not wait.waiter for blocker in wait.blockers):
        return "task"
    return "other" if wait.resource is None or not wait.goal.kind else "resource"


def _list_wait_frames(wait: Wait, host: str) -> list[WaitFrame]:
    codes = [(entry.frame.f_code, entry.line) for entry in _select_entries(wait, _FRAMES)]
    return [WaitFrame(code.co_filename, code.co_qualname, _classify(wait), host, line, depth) for depth, (code, line) in enumerate(codes)]


def _describe_stack(wait: Wait, host: str) -> list[str]:
    """Return the frames that `select_frames` keeps, each with its source line."""
    lines: list[str] = []
    for entry, frame in zip(_select_entries(wait, _FRAMES), _list_wait_frames(wait, host), strict=True):
        source = linecache.getline(frame.file, entry.line).strip()
        text = f"    at {entry}: {source}" if source else f"    at {entry}"
        lines.append(FrameLine.create(text, frame))
    return lines
