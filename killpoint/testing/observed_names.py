"""Notice a `Cluster.find` that matches no host.  A script then skips its fault, and "at most one leader" can never fail."""

from collections.abc import Collection, Mapping

from ..explore.inspection.conditions import is_mentioned
from ..properties.history import History, Observe, Value, render
from ..report.formatting import clean
from ..sim.base.doubts import Doubt, Severity
from ..sim.scenario import Scenario

__all__ = ["Searches", "check_sought_names"]


class Searches:
    """The calls of `find` in one script."""

    def __init__(self) -> None:
        self._matched: set[str] = set()
        self._names: dict[str, list[str]] = {}

    def add(self, observed: Mapping[str, Value], *, has_matched: bool) -> None:
        """Note a call with these arguments."""
        names = sorted(observed)
        arguments = ", ".join(f"{name}={render(observed[name])}" for name in names)
        self._names[arguments] = names
        if has_matched:
            self._matched.add(arguments)

    def list_doubts(self, history: History) -> list[Doubt]:
        """Return a doubt for all arguments with which no call has found a host."""
        doubts = []
        for arguments, names in self._names.items():
            if arguments not in self._matched:
                message = f"find({clean(arguments, 120)}) never matched a host.  Hosts observed: {_list_observed(history, names)}."
                remedy = "Correct the arguments, or wait for a match with `run_until`."
                doubts.append(Doubt("name-never-reported", Severity.UNKNOWN, message, remedy, ",".join(names)))
        return doubts


def _list_observed(history: History, names: Collection[str]) -> str:
    """Describe the observations with these names, or else the names of all others."""
    pairs = [pair for event in history if isinstance(event, Observe) for pair in event.values.items()]
    texts = [f"{name}={render(value)}" for name, value in pairs if name in names] or [name for name, _ in pairs]
    return clean(", ".join(dict.fromkeys(texts)), 200) or "nothing"


def check_sought_names(sought: Collection[str], observed: Collection[str], scenario: type[Scenario]) -> list[Doubt]:
    """Return a doubt for each name that a machine has passed to `find`, and that no host has observed.

    A correct invariant may assert that a name never appears, so only a likely misspelling is more than advice.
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
