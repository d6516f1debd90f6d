"""Count how far a search got in its list of single faults."""

from collections.abc import Sequence

import msgspec

from ...sim.record import SingleFault
lazy from ..formatting import clean

__all__ = ["SingleFaultCounts", "name_first"]

_MOST_NAMED = 5
"""The most single faults that a summary names for one reason.  A kind that never applies falls short at every injection point."""


_MOST_UNTRIED = 3
"""The most untried faults or steps that a summary names.  A short search of a small system leaves hundreds."""


def name_first(names: Sequence[str]) -> str:
    """Return the first few names and the number of the others."""
    named = [clean(name, 120) for name in names[:_MOST_UNTRIED]]
    if len(names) > len(named):
        named.append(f"and {len(names) - len(named):,} more")
    return "; ".join(named)


class SingleFaultCounts(msgspec.Struct, omit_defaults=True):
    """The single faults of a search.

    Attributes:
        tried: The names of those that were injected in full, sorted.
        shortfalls: The reason for each one that ran, but was not injected in full.
        names: The whole list.  Making it costs a run, so only a search that has passed fills it in.
        is_partial: Whether `names` lacks the points that only a load of writes reaches.
        in_rules: The names of the further ones that runs have found within a machine's rules, sorted.
        omissions: The numbers of things that the list does not cover, by their text.
    """

    tried: list[str] = []
    shortfalls: dict[str, str] = {}
    names: list[str] = []
    omissions: dict[str, int] = {}
    in_rules: list[str] = []
    is_partial: bool = False

    @property
    def reached(self) -> int:
        """The number of the scenario's single faults that ran."""
        return len({*self.tried, *self.shortfalls}.difference(self.in_rules))

    def add(self, run: SingleFault) -> None:
        """Count one run."""
        if run.shortfall:
            self.merge(SingleFaultCounts(shortfalls={run.name: run.shortfall}, in_rules=list(run.listed)))
        else:
            self.merge(SingleFaultCounts([run.name], in_rules=list(run.listed)))

    def merge(self, other: SingleFaultCounts) -> None:
        """Add the counts of other runs."""
        self.tried = sorted({*self.tried, *other.tried})
        self.in_rules = sorted({*self.in_rules, *other.in_rules})
        self.shortfalls = dict(sorted([*self.shortfalls.items(), *other.shortfalls.items()]))

    def __bool__(self) -> bool:
        return bool(self.tried or self.shortfalls)

    def describe(self) -> str:
        """Return `single faults: 14 of 20 tried` with the shortfalls, or an empty string if none ran."""
        if not self:
            return ""
        count = f"{len(self.tried):,}"
        if total := len(self.names) + len(self.in_rules):
            may_grow = self.is_partial or self.in_rules  # other sequences of rules can reach other points
            count = f"{total - len(self._list_rest()):,} of {'at least ' if may_grow else ''}{total:,}"
        parts = [f"single faults: {count} tried", *self._describe_shortfalls()]
        if self.omissions and self.reached >= len(self.names):  # until then, the count itself shows that some are missing
            parts.append("left out: " + ", ".join(f"{clean(text, 80)} ({number:,})" for text, number in self.omissions.items()))
        return "; ".join(parts)

    def describe_rest(self) -> str:
        """Return the first single faults that were not tried, or an empty string if none is known."""
        rest = self._list_rest()
        return f"not tried: {name_first(rest)}" if rest else ""

    def _describe_shortfalls(self) -> list[str]:
        groups: dict[str, list[str]] = {}
        for name, reason in self.shortfalls.items():
            if name not in self.tried:
                groups.setdefault(clean(reason, 80), []).append(clean(name, 120))
        parts = []
        for reason, names in groups.items():
            if len(names) > _MOST_NAMED:
                parts.append(f"{names[0]}: {reason}, like {len(names) - 1:,} others")
            else:
                parts += [f"{name}: {reason}" for name in names]
        return parts

    def _list_rest(self) -> list[str]:
        tried = set(self.tried)
        return [name for name in (*self.names, *self.in_rules) if name not in tried]
