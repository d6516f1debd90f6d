"""Recognize a send in later calls, although its message changes."""

from collections.abc import Iterable
from types import FrameType
from typing import NamedTuple

from ....sim.base.frames import is_program
from ....sim.engines.stacks import list_running_frames
from ..rehearsed.rehearsal import Site

__all__ = ["CallSite", "SendMatcher", "find_call_site"]

_SAME_MESSAGE, _NEW_MESSAGE, _ANY_MESSAGE = range(3)


class CallSite(NamedTuple):
    """A site with the program's running lines in place of its content.  A process shows no lines."""

    host: str
    event: str
    peer: str
    lines: frozenset[tuple[str, int]]


def find_call_site(site: Site) -> CallSite:
    """Return the call site of the present hit.  The depth of a recursion does not count."""
    frames = [frame for frame in list_running_frames() if _is_sender(frame)]
    return CallSite(site.host, site.event, site.peer, frozenset((frame.f_code.co_filename, frame.f_lineno) for frame in frames))


def _is_sender(frame: FrameType) -> bool:
    # The callbacks of the nemesis run on the same stack, and differ between the survey and a case.
    return is_program(frame.f_code.co_filename) and not frame.f_globals.get("__name__", "").startswith("killpoint.explore.")


class SendMatcher:
    """Matches the send that was hit number `ordinal` of its call site within a call.

    One line may also send other messages, such as the greeting of a new connection.  So the kind of message must agree until a call
    lacks it, and the `known` messages of earlier calls are accepted last.
    """

    def __init__(self, site: Site, call_site: CallSite, ordinal: int, known: Iterable[Site]) -> None:
        self._site, self._call_site, self._ordinal = site, call_site, ordinal
        self._known = set(known)
        self._tolerance = _SAME_MESSAGE
        self._hits = 0
        self._differences: set[int] = set()

    def matches(self, site: Site) -> bool:
        """Count a hit, and return True if it is the send."""
        if site == self._site:
            self._differences.add(_SAME_MESSAGE)
        elif find_call_site(site) == self._call_site:
            self._hits += 1
            if self._hits >= self._ordinal:
                self._differences.add(_ANY_MESSAGE if site in self._known else _NEW_MESSAGE)
        return any(difference <= self._tolerance for difference in self._differences)

    def end_call(self) -> bool:
        """Return True if the send was missed only because of its message, and accept such messages from now on."""
        least = min(self._differences, default=_SAME_MESSAGE)
        was_missed = least > self._tolerance
        self._tolerance = max(self._tolerance, least)
        self._hits = 0
        self._differences.clear()
        return was_missed
