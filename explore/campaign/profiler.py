"""Where real time goes: which function the main thread is found in, ten times a second.

This is what a sampling profiler does, with one question only: is it the system that is slow, judging it, or simulating it?
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from functools import cache
from pathlib import Path
from types import FrameType

from ...sim.frames import is_program

__all__ = ["Sampler", "why_slow"]

SLOW, LONG = 5.0, 5.0
"""Schedules per second and process below which people ask why, once it has taken so many seconds."""

MOST = 0.1
"""Shares of the time that are worth telling."""

SIMULATION = "the simulation itself"

_HERE = Path(__file__)
_ROOTS = tuple(top.as_posix() + "/" for top in (_HERE.parents[2], _HERE.resolve().parents[2]))
_PARTS = {
    "properties": "judging",
    "sim": SIMULATION,
    "model": "",
    **dict.fromkeys(("checking", "cli", "explore", "killpoint", "real", "report"), "exploring itself"),
}


class Sampler:
    """Counts where the main thread is; `each` is told every time."""

    def __init__(self, each: Callable[[str], None] = lambda _place: None) -> None:
        self.found: Counter[str] = Counter()
        self._each = each

    def look(self, frame: FrameType | None) -> None:
        """It is executing this frame."""
        place = _place(frame)
        self.found[place] += 1
        self._each(place)


def why_slow(schedules: int, seconds: float, found: Mapping[str, int]) -> str:
    """`0.1 schedules a second: 98 % of the time went to serve (store.py)`, if there were so few; `seconds` are those of all processes."""
    looks = sum(found.values())
    if not looks or seconds < LONG or schedules >= SLOW * seconds:
        return ""
    shares = sorted(((number / looks, place) for place, number in found.items()), reverse=True)
    told = [f"{100 * share:.0f} % to {place}" for share, place in shares[:3] if share >= MOST]
    where = ", ".join(told).replace(" % to ", " % of the time went to ", 1)
    return f"{schedules / seconds:.1f} schedules a second{f': {where}' if where else ''}."


def _place(frame: FrameType | None) -> str:
    """The function of a program that is being executed, if need be in a library that it calls; or what Killpoint does."""
    library = ""
    while frame is not None:
        code = frame.f_code
        part = _part(code.co_filename)
        if part is not None or is_program(code.co_filename):
            function = f"{code.co_qualname.partition('.<locals>.<')[0]} ({Path(code.co_filename).name})"
            if part == SIMULATION and library:  # a system that is installed as a package
                return library
            if part is not None or "-packages/" not in code.co_filename:
                return part or function
            library = function
        frame = frame.f_back
    return library or "Python itself"


@cache
def _part(filename: str) -> str | None:
    """What a part of Killpoint is there for; empty for the systems that come with it, None for what is none of its files."""
    name = filename.replace("\\", "/")
    for root in _ROOTS:
        if name.startswith(root):
            return _PARTS.get(name.removeprefix(root).partition("/")[0])
    return None
