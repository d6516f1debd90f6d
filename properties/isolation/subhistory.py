"""Restrict a list-append history to the transactions that lie on cycles.

If the list orders are undisputed, the dependency graph contains everything that the levels in `weak.py` need.  Suppose that C read `x` from
A while B, another writer of `x`, was visible to C.  If B's version precedes A's, `ww` edges already lead from B to A, as the level
requires.  Otherwise an `rw` edge and `ww` edges lead from C to B.  The path that makes B visible to C closes a cycle.

A history without cycles of dependency and session edges therefore satisfies these levels.  Any other history satisfies them if and only if
the transactions on cycles do, together with the transactions that they read from.
"""

from collections.abc import Iterable, Mapping, Sequence

from ..history import Value
from .anomalies import EdgeExplanation
from .arbitration import INITIAL_WRITER
from .dependencies import KIND, SHIFT, WW
from .transactions import Transactions

__all__ = ["Subhistory"]


class Subhistory(Transactions):
    """A subhistory: the committed transactions in `numbers`, plus the transactions that they read from, without those writers' reads."""

    def __init__(self, whole: Transactions, numbers: Iterable[int]) -> None:
        chosen = {number for number in numbers if whole.is_committed(number)}
        seen = {number: whole.external_reads(number) if whole.operations[number].ok else [] for number in chosen}
        self._numbers = sorted(chosen.union(writer for reads in seen.values() for _key, writer in reads if writer != INITIAL_WRITER))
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

    def explain_edge(self, source: int, target: int, kind: int) -> EdgeExplanation:
        """Explain an edge using the whole history."""
        return self._whole.explain_edge(self._numbers[source], self._numbers[target], kind)

    def writers_in_append_order(self) -> Mapping[Value, Sequence[int]]:
        """Return the layers of the whole history, restricted to this subhistory."""
        places = self._places
        return {key: [places[number] for number in row if number in places] for key, row in self._whole.writers_in_append_order().items()}

    def external_reads(self, number: int, *, early: bool = False) -> list[tuple[Value, int]]:
        """Return the external reads of a chosen transaction, or [] for one that is included only as a writer."""
        if self._numbers[number] not in self._chosen:
            return []
        reads = self._whole.external_reads(self._numbers[number], early=early)
        return [(key, self._places.get(writer, INITIAL_WRITER)) for key, writer in reads]
