"""Some transactions of a history of lists by themselves, for who looks at those on cycles only.

Of lists whose order nobody contradicts, the dependencies know all that monotonic atomic view, read atomicity and causality ask
for (`weak.py`).  Say that C read `x` as A left it, although B, which wrote `x` too, was visible to it.  Either B's version came before
A's: then `ww` edges lead from B to A, and say what the level says.  Or it came after: then an `rw` edge and `ww` edges lead from C to B,
and since the path by which B is visible to C is one of dependencies as well, both are on a cycle.  So a history without cycles of
dependencies and sessions has these levels; one with cycles has them if and only if the transactions on these have, together with those
from which they read.  What a few of a hundred thousand did is then decided in no time.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from ..history import Value
from .anomalies import Why
from .arbitration import BEGINNING
from .dependencies import KIND, SHIFT, WW
from .transactions import Transactions

__all__ = ["Excerpt"]


class Excerpt(Transactions):
    """These transactions of a history, given by their numbers, and those from which they read, of whose own reads nothing is known."""

    def __init__(self, whole: Transactions, numbers: Iterable[int]) -> None:
        chosen = {number for number in numbers if whole.committed(number)}
        seen = {number: whole.observed(number) if whole.operations[number].ok else [] for number in chosen}
        self._numbers = sorted(chosen.union(writer for reads in seen.values() for _key, writer in reads if writer != BEGINNING))
        places = {number: place for place, number in enumerate(self._numbers)}
        super().__init__(whole.workload, whole.write, [whole.operations[number] for number in self._numbers])
        self.pending = {places[number] for number in self._numbers if number in whole.pending}
        self._whole = whole
        self._places = places
        self._chosen = chosen
        for number, place in places.items():
            for edge in whole.dependencies.successors[number]:
                if edge & KIND == WW and edge >> SHIFT in places:
                    self.dependencies.add(place, places[edge >> SHIFT], WW)

    def why(self, source: int, target: int, kind: int) -> Why:
        """What the whole history says."""
        return self._whole.why(self._numbers[source], self._numbers[target], kind)

    def layers(self) -> Mapping[Value, Sequence[int]]:
        """Those of the whole history that were chosen."""
        places = self._places
        return {key: [places[number] for number in row if number in places] for key, row in self._whole.layers().items()}

    def observed(self, number: int, *, early: bool = False) -> list[tuple[Value, int]]:
        """What a chosen transaction read of others."""
        if self._numbers[number] not in self._chosen:
            return []
        reads = self._whole.observed(self._numbers[number], early=early)
        return [(key, self._places.get(writer, BEGINNING)) for key, writer in reads]
