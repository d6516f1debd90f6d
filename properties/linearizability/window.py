"""Index a history by its returns, listing the operations that are open at each.

Each completed operation holds a bit while it is open, and the bit is reused afterwards.  So a set of open operations is a small integer,
however long the history is.  The lists for a return are built when a search first reaches it.
"""

from collections.abc import Collection, Sequence

from ..history import Operation

__all__ = ["Candidate", "Pending", "Read", "Window"]

type Candidate = tuple[int, int, int, int, int]
"""An open operation as (bit, both, earlier, call, number).

`earlier` is the mask of the equal calls that return sooner and must be placed first.  `both` is `bit | earlier`.
"""

type Pending = Candidate
"""A `Candidate` for a pending operation.  Pending operations have separate bits, and equal calls are placed in invocation order."""

type Read = tuple[int, int, int]
"""An open pure operation as (bit, call, number)."""


class Window:
    """The open operations at each return of a history.  An operation's number is its index in invocation order.

    `classes` and `pure` come from `TransitionTable`.  Operations with ids in `optional` may be left out, so each gets a no-op candidate,
    the call `skip`, at its return.  An optional operation is never treated as equal to a mandatory one.

    Attributes:
        returning: The operation that returns at each rank.  `return_bits` has its bit.
        called: The completed operations that were invoked since the previous return.
        pending_called: The number of `pending` operations that were invoked before each return.
        reads: The open pure operations at each return, filled in by `build_open_lists`.
        mutators: The other open operations at each return, filled in by `build_open_lists`.
    """

    def __init__(
        self,
        operations: Sequence[Operation],
        classes: Sequence[int],
        pure: Sequence[bool],
        optional: Collection[int] = (),
        skip: int = -1,
    ) -> None:
        self.operations = operations
        self.classes = classes
        self.return_bits: list[int] = []
        self.returning: list[int] = []
        self.called: list[list[int]] = []
        self.bits: list[int] = [0] * len(operations)
        self.width = 0
        self.pending: list[Pending] = []
        self.pending_called: list[int] = []
        self.reads: list[list[Read]] = []
        self.mutators: list[list[Candidate]] = []
        self.optional = [one.id in optional for one in operations]
        self._skip = skip
        self._pure = pure
        self._rank: list[int] = [0] * len(operations)
        self._assign_bits()
        self._index_pending_operations()

    def _assign_bits(self) -> None:
        """Assign a bit to every completed operation, and list the invocations before each return."""
        returns = sorted(
            (operation.completed, number) for number, operation in enumerate(self.operations) if operation.completed is not None
        )
        free: list[int] = []
        width = 0
        calls = (number for number, operation in enumerate(self.operations) if operation.completed is not None)
        upcoming = next(calls, None)
        for rank, (returned, number) in enumerate(returns):
            called = []
            while upcoming is not None and self.operations[upcoming].invoked < returned:
                if free:
                    self.bits[upcoming] = free.pop()
                else:
                    self.bits[upcoming] = 1 << width
                    width += 1
                called.append(upcoming)
                upcoming = next(calls, None)
            self.called.append(called)
            self._rank[number] = rank
            self.returning.append(number)
            self.return_bits.append(self.bits[number])
            free.append(self.bits[number])
        self.width = width

    def _index_pending_operations(self) -> None:
        """List the pending operations that are not pure, and count how many are invoked before each return."""
        available: dict[int, int] = {}
        for number, operation in enumerate(self.operations):
            call = self.classes[number]
            if operation.completed is None and not self._pure[call]:
                bit = 1 << len(self.pending)
                earlier = available.get(call, 0)
                available[call] = earlier | bit
                self.pending.append((bit, bit | earlier, earlier, call, number))
        count = 0
        for number in self.returning:
            returned = self.operations[number].completed
            assert returned is not None
            while count < len(self.pending) and self.operations[self.pending[count][4]].invoked < returned:
                count += 1
            self.pending_called.append(count)

    def build_open_lists(self, rank: int) -> None:
        """Build the lists of open operations for every return up to and including `rank`."""
        while len(self.mutators) <= rank:
            at = len(self.mutators)
            gone, reads, mutators = -1, [], []
            if at:
                gone, reads, mutators = self.returning[at - 1], self.reads[at - 1], self.mutators[at - 1]
            new_reads, new_mutators = [], []
            for number in self.called[at]:
                if self._pure[self.classes[number]]:
                    new_reads.append(number)
                else:
                    new_mutators.append(number)
            if new_reads or (at and self._pure[self.classes[gone]]):
                reads = [read for read in reads if read[2] != gone]
                reads += [(self.bits[number], self.classes[number], number) for number in new_reads]
            if new_mutators or (at and not self._pure[self.classes[gone]]):
                mutators = self._list_candidates(
                    [entry[4] for entry in mutators if entry[4] != gone and entry[3] != self._skip] + new_mutators
                )
            due = self.returning[at]
            if self.optional[due]:
                mutators = [*mutators, (self.bits[due], self.bits[due], 0, self._skip, due)]
            self.reads.append(reads)
            self.mutators.append(mutators)

    def _list_candidates(self, numbers: list[int]) -> list[Candidate]:
        rank, bits, classes = self._rank, self.bits, self.classes
        numbers.sort(key=rank.__getitem__)
        seen: dict[tuple[int, bool], int] = {}
        candidates = []
        for number in numbers:
            bit, call = bits[number], classes[number]
            kind = call, self.optional[number]
            earlier = seen.get(kind, 0)
            seen[kind] = both = earlier | bit
            candidates.append((bit, both, earlier, call, number))
        return candidates
