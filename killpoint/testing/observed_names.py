"""Notice a misspelt name in `Cluster.find`.  It matches no host, so an invariant such as "at most one leader" could never fail."""

from __future__ import annotations

from collections.abc import Collection

from ..report.formatting import clean
from ..sim.base.doubts import Doubt, Severity

__all__ = ["check_sought_names"]


def check_sought_names(sought: Collection[str], observed: Collection[str]) -> list[Doubt]:
    """Return a doubt for each name that `find` was asked for and that no host has observed."""
    doubts = []
    names = clean(", ".join(sorted(observed)), 200) or "nothing"
    for name in sorted(sought):
        if name not in observed:
            message = f"find({clean(name, 40)}=...) could match no host, because none ever observed that name."
            remedy = f"Correct the name, or pass it to host.observe().  Hosts observed: {names}."
            doubts.append(Doubt("name-never-reported", Severity.WARNING, message, remedy))
    return doubts
