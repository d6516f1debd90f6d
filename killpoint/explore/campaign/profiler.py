"""A small sampling profiler that explains a slow campaign.

Ten times a second, it attributes the main thread to a function of the system under test, to process hosts, to a property, to the simulator or
to exploration.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path
from types import FrameType

from ...sim.base.frames import is_installed, is_module, is_program
from ...sim.base.origins import find_origin
from ...sim.processes import find_work
from ...sim.recording import Chronicle, finish_monitor, property_name
from .busiest_events import describe_busiest_events

__all__ = ["SIMULATION", "Sampler", "advise", "strip_events", "why_slow"]

SLOW, LONG = 5.0, 5.0
"""A campaign is slow if it runs fewer than `SLOW` schedules per second and process, measured over at least `LONG` seconds."""

MOST = 0.1
"""The smallest share of the time that is reported."""

_WORTH_ADVICE = 0.2
"""The share of the time above which frequent events are named."""

SIMULATION = "Killpoint's simulator"
_BUSY_WITH = f"{SIMULATION}, busy with "
"""The start of a location in the simulator that also names the most frequent events."""

_PARTS = {
    "properties": "the checkers",
    "sim": SIMULATION,
    "model": "",
    **dict.fromkeys(("checking", "cli", "explore", "killpoint", "real", "report"), "Killpoint's search"),
}


class Sampler:
    """A counter of profiler samples by location.  `each` is called with the location of every sample."""

    def __init__(self, each: Callable[[str], None] = lambda _locate_sample: None) -> None:
        self.found: Counter[str] = Counter()
        self._each = each

    def record_sample(self, frame: FrameType | None) -> None:
        """Record one sample of the frame that is being executed."""
        place = _locate_sample(frame)
        if place == SIMULATION:
            with suppress(AttributeError, LookupError, ValueError):  # the signal may come while a host is half built or torn down
                if events := describe_busiest_events():
                    place = _BUSY_WITH + events
        self.found[place] += 1
        self._each(place)


def why_slow(schedules: int, seconds: float, found: Mapping[str, int]) -> str:
    """Return a sentence that shows where a slow campaign spent its time, or an empty string if it was not slow.

    `seconds` is the total over all processes, and `found` holds the samples by location.
    """
    samples = sum(found.values())
    if not samples or seconds < LONG or schedules >= SLOW * seconds:
        return ""
    places: Counter[str] = Counter()
    for place, number in found.items():
        places[strip_events(place)] += number
    shares = sorted(((number / samples, place) for place, number in places.items()), reverse=True)
    parts: list[str] = []
    for share, place in shares[:4]:
        if share >= MOST:
            link = "to" if parts else "of the time went to"
            parts.append(f"{100 * share:.0f} % {link} {place}")
    where = ", ".join(parts)
    return f"{seconds / max(schedules, 1):.2f} seconds per schedule{f': {where}' if where else ''}.  {advise(found)}".rstrip()


def strip_events(place: str) -> str:
    """Return the location of a sample without the events that kept the simulator busy."""
    return SIMULATION if place.startswith(_BUSY_WITH) else place


def advise(found: Mapping[str, int]) -> str:
    """Return a sentence that names the messages or timers behind these samples, or "" if they took little of the time."""
    events = Counter({place.removeprefix(_BUSY_WITH): number for place, number in found.items() if place.startswith(_BUSY_WITH)})
    if events.total() <= _WORTH_ADVICE * sum(found.values()):
        return ""
    names = " and ".join(name for name, _ in events.most_common(2))
    return f"The simulator's cost grows with the number of events.  Frequent ones are {names}."


def _locate_sample(frame: FrameType | None) -> str:
    """Return the location to charge for a sample: the innermost function of the user's code, or a part of Killpoint."""
    if name := _find_property(frame):
        return f"the property {name}"
    if work := find_work(frame):
        return work
    library, in_call = "", False
    while frame is not None:
        code = frame.f_code
        part = _part(code.co_filename)
        if part == SIMULATION and not library and _is_simulated_call(code.co_filename):
            in_call = True
        elif in_call and part is None and is_program(code.co_filename):
            return f"the system calls of {code.co_qualname} ({Path(code.co_filename).name})"
        elif part is not None or is_program(code.co_filename):
            function = f"{code.co_qualname.partition('.<locals>.<')[0]} ({Path(code.co_filename).name})"
            if part == SIMULATION and library:  # a system that is installed as a package
                return library
            if part is not None or not is_installed(code.co_filename):
                return part or function
            library = function
        frame = frame.f_back
    return SIMULATION if in_call else library or "Python itself"


def _find_property(frame: FrameType | None) -> str:
    """Return the name of the property that is checking a run in this frame, or ""."""
    while frame is not None and frame.f_back is not None:
        caller = frame.f_back
        if caller.f_code is finish_monitor.__code__:
            return property_name(caller.f_locals["prop"])
        if caller.f_code is Chronicle.record.__code__ and frame.f_code.co_name == "feed":
            prop = caller.f_locals["self"]._property_at(caller.f_locals["place"])
            return "" if prop is None else property_name(prop)
        frame = caller
    return ""


def _is_simulated_call(filename: str) -> bool:
    return is_module(filename, *(f"killpoint.sim.{name}" for name in ("interpose", "kernel", "sqlite", "fs", "disk")))


@cache
def _part(filename: str) -> str | None:
    """Return the label of a Killpoint source file: an empty string for a bundled system, and None for a file outside Killpoint."""
    package, _, rest = find_origin(filename).path.partition("/")
    if package == "killpoint":
        return _PARTS.get(rest.partition("/")[0])
    return None
