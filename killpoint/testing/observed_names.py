"""Notice a misspelt name in `Cluster.find`.  It matches no host, so an invariant such as "at most one leader" could never fail."""

from __future__ import annotations

from collections.abc import Collection

from ..explore.inspection.conditions import is_mentioned
from ..report.formatting import clean
from ..sim.base.doubts import Doubt, Severity
from ..sim.scenario import Scenario

__all__ = ["check_sought_names"]


def check_sought_names(sought: Collection[str], observed: Collection[str], scenario: type[Scenario]) -> list[Doubt]:
    """Return a doubt for each name that `find` was asked for and that no host has observed.

    A correct test may assert that a name never appears, so only a likely misspelling is more than advice.
    """
    doubts = []
    names = clean(", ".join(sorted(observed)), 200) or "nothing"
    for name in sorted(sought):
        if name not in observed:
            message = f"find({clean(name, 40)}=...) could match no host, because none ever observed that name."
            remedy = f"Correct the name, or pass it to host.observe().  Hosts observed: {names}."
            is_misspelt = any(_is_mistyped(name, other) for other in observed) and not is_mentioned(scenario, name)
            doubts.append(Doubt("name-never-reported", Severity.WARNING if is_misspelt else Severity.ADVICE, message, remedy))
    return doubts


def _is_mistyped(name: str, other: str) -> bool:
    """Return True if two names differ only in case, in the order of their letters, or by one additional letter.

    A replaced letter too often gives another word, as in `state` and `stale`.
    """
    shorter, longer = sorted((name.lower(), other.lower()), key=len)
    if sorted(shorter) == sorted(longer):
        return True
    return any(longer[:place] + longer[place + 1 :] == shorter for place in range(len(longer)))
