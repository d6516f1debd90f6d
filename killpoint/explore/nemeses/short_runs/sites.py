"""Find the sites that are new in a run, and count them as points."""

from collections import Counter
from collections.abc import Collection, Hashable

from ....sim.noise import keyed_integer
from ...inspection.reactions import Point
from ..rehearsed.rehearsal import CLIENT, Site
from ..single_faults.call_sites import CallSite, find_call_site

__all__ = ["PointCounter", "SiteKeys"]

_MOST_MESSAGES = 12
"""The kinds of message that are distinguished at one call site.  Signed or growing messages would otherwise be new for ever."""


class SiteKeys:
    """Gives each site of a run a key, which is the same in every run.

    Attributes:
        code: For each host, the events and call stacks that it has reached.
    """

    def __init__(self) -> None:
        self.code: dict[str, set[Hashable]] = {}
        self._keys: dict[CallSite, dict[Hashable, int]] = {}

    def find_key(self, site: Site) -> int:
        """Return the key of the site that a host is reaching."""
        call_site = find_call_site(site)
        keys = self._keys.setdefault(call_site, {})
        content = site.content if site.content in keys or len(keys) < _MOST_MESSAGES else None
        if content not in keys:
            keys[content] = keyed_integer(0, repr((site.host, site.event, site.peer, sorted(call_site.lines), content))) >> 1
            self.code.setdefault(site.host, set()).add((site.event, call_site.lines or content))
        return keys[content]


class PointCounter:
    """Counts the sites that are not among the `usual` ones, each once."""

    def __init__(self, usual: Collection[int]) -> None:
        self.seen = set(usual)
        self._ordinals: Counter[str] = Counter()
        self._has_used_disk: set[str] = set()

    def count(self, site: Site, key: int) -> Point | None:
        """Return the point of a site, or None if the site is not new."""
        if key in self.seen:
            return None
        self.seen.add(key)
        self._ordinals[site.host] += 1
        sort = site.event.partition(":")[0]
        if site.peer == CLIENT:
            sort = "reply"
        elif sort == "send" and site.host in self._has_used_disk:
            sort = "acknowledgement"
        if sort == "disk":
            self._has_used_disk.add(site.host)
        else:
            self._has_used_disk.discard(site.host)
        return Point(site.host, self._ordinals[site.host], sort)
