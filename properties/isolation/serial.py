"""A fast, incomplete search for a strictly serializable order of register transactions.

Register reads reveal little about version order, so the levels would otherwise be decided one by one.  Most histories are strictly
serializable, and one such order satisfies every level.  If this search finds none, it concludes nothing and the slower `strong.py` decides.

The order is built from left to right, placing each transaction as late as possible.  When a transaction completes, it is placed after its
prerequisites, which are placed recursively.  Values are unique, so the prerequisites are mostly forced:

- the writer of each version that it read, unless that version is current,
- the readers of the current version of each key that it overwrites,
- if a reader of its own version is not invoked yet, the other writers of that key that complete before the invocation.

The recursion fails if it returns to a transaction in progress or reaches one that is not invoked yet.  Some version was then placed too
early, and its overwriter must instead precede its writer.  The search learns that constraint, backtracks and rebuilds.  It tries the latest
candidate constraint first.  Each constraint records the constraints that caused it, which allows conflict-directed backjumping (Prosser
1993).

Any order returned is valid, whatever was learned.  Each transaction is placed between its invocation and completion, each read sees the
current version, and no version is overwritten before all its readers.  A transaction of unknown outcome is placed only if another needs it.

Cost: with little backtracking, linear in the micro-operations times the concurrent writers of a key.  The search gives up after undoing
each transaction `UNDOS_PER_TRANSACTION` times on average.
"""

from collections.abc import Iterator, Sequence

from ..history import Value
from .dependencies import NEVER
from .rw_register import RegisterHistory

__all__ = ["serial_order"]

MAX_DEPTH = 200
"""The maximum recursion depth when placing prerequisites."""

UNDOS_PER_TRANSACTION = 5
"""The backtracking budget, as the average number of times that a transaction may be undone."""

NOBODY = NOTHING = -1

NOT_CALLED, CALLED, PLACED = range(3)

type Pair = tuple[int, int]
"""A transaction and another transaction that must precede it."""


def serial_order(history: RegisterHistory) -> list[int] | None:
    """Return the committed transactions in an order that explains every read and respects real time, or None if none was found.

    `history` must have no anomalies so far, such as internal, garbage, aborted or intermediate reads.  A transaction of unknown outcome is
    included only if another transaction needs it.
    """
    return _SerialSearch(history).find_order() if _sessions_follow_real_time(history) else None


def _sessions_follow_real_time(history: RegisterHistory) -> bool:
    """Return True if process order is part of real-time order.

    That holds if each process runs one transaction at a time and stops after an unknown outcome.
    """
    ended: dict[str, int] = {}
    for operation in history.operations:
        if ended.get(operation.process, -1) > operation.invoked:
            return False
        ended[operation.process] = NEVER if operation.completed is None else operation.completed
    return True


class _SerialSearch:
    """The state of the search.  Versions are numbered, with the initial versions first.  A *turn* handles one completion."""

    def __init__(self, history: RegisterHistory) -> None:
        count = len(history.operations)
        self.invoked: Sequence[int] = history.dependencies.invoked
        self.completed: Sequence[int] = history.dependencies.completed
        self.is_committed = [history.is_committed(number) for number in range(count)]
        self.reads: list[list[int]] = [[] for _ in range(count)]
        self.writes: list[list[int]] = [[] for _ in range(count)]
        keys = len(history.logs)
        self.current = [*range(keys)]  # per key: its current version
        self.keys = [*range(keys)]  # per version: its key, and below, its writer and readers
        self.writers = [NOBODY] * keys
        self.readers: list[list[int]] = [[] for _ in range(keys)]
        for key, log in enumerate(history.logs.values()):
            versions: dict[Value, int] = {None: key}
            for number, value in log.finals.items():
                if self.is_committed[number]:
                    versions[value] = len(self.keys)
                    self.writes[number].append(len(self.keys))
                    self.keys.append(key)
                    self.writers.append(number)
                    self.readers.append([])
            for number, value in log.reads:
                version = versions[value]
                self.reads[number].append(version)
                self.readers[version].append(number)
        self.left = [*map(len, self.readers)]  # per version: the number of unplaced readers
        self.until = [max((self.invoked[one] for one in row), default=-1) for row in self.readers]  # the last reader's invocation
        self.replaced = [NOTHING] * len(self.keys)  # per version: the version that it replaced
        self.in_flight: list[dict[int, int]] = [{} for _ in range(keys)]  # per key: invoked, unplaced writers and their versions
        ended = [number for number in range(count) if self.is_committed[number] and self.completed[number] != NEVER]
        self.ends = sorted(ended, key=self.completed.__getitem__)  # the transaction of each turn
        self.status = bytearray(count)
        self.turns = [0] * count  # per placed transaction: the turn in which it was placed
        self.found: list[int] = []
        self.earlier: dict[int, list[int]] = {}  # per transaction: its learned predecessors
        self.learned: list[tuple[Pair, list[Pair], set[Pair]]] = []  # learned pairs, with alternatives and causes
        self.known: dict[Pair, int] = {}  # the index of each pair in `learned`
        self.calls: list[tuple[int, int]] = []  # the recursion stack: (transaction, version that it overwrites, or `NOTHING`)
        self.callers: dict[int, tuple[int, int]] = {}  # per placed transaction: the stack entry that required it
        self.missing = NOBODY  # the prerequisite that could not be placed
        self.now = self.turn = 0

    def find_order(self) -> list[int] | None:
        """Run the search.  Return the order, or None on giving up."""
        invoked, completed, status, ends = self.invoked, self.completed, self.status, self.ends
        starts = [0] * len(ends)  # the length of the order before each turn
        begun = 0
        budget = UNDOS_PER_TRANSACTION * len(self.is_committed)
        while self.turn < len(ends):
            number = ends[self.turn]
            self.now = completed[number]
            starts[self.turn] = len(self.found)
            while begun < len(self.is_committed) and invoked[begun] < self.now:
                for version in self.writes[begun]:
                    self.in_flight[self.keys[version]][begun] = version
                begun += 1
            if status[number] != PLACED:
                self.callers[number] = NOBODY, NOTHING
                if not self._place_transaction(number):
                    turn = self._learn_constraint()
                    budget -= len(self.found) - starts[turn] + 1
                    if turn < 0 or budget < 0:
                        return None
                    self._undo_placements(starts[turn])
                    self.turn = turn
                    continue
            self.turn += 1
        return self.found

    def _place_transaction(self, number: int) -> bool:
        """Place a transaction after placing its prerequisites.  Return False on a conflict."""
        status, current, keys, left = self.status, self.current, self.keys, self.left
        reads, writes = self.reads[number], self.writes[number]
        status[number] = CALLED
        called = True
        while called:
            called = False
            for other, held in self._prerequisites(number):
                called = True
                if not self._place_prerequisite(number, other, held):
                    return False
        for version in reads:
            left[version] -= 1
        for version in writes:
            key = keys[version]
            self.replaced[version] = current[key]
            current[key] = version
            del self.in_flight[key][number]
        status[number] = PLACED
        self.turns[number] = self.turn
        self.found.append(number)
        return True

    def _prerequisites(self, number: int) -> Iterator[tuple[int, int]]:
        """Yield (prerequisite, version) for each unplaced transaction that must precede `number`.

        The version is the one that the prerequisite reads and `number` overwrites, or `NOTHING` if there is another reason.
        """
        status, current, keys, now = self.status, self.current, self.keys, self.now
        reads = self.reads[number]
        for other in self.earlier.get(number, ()):
            if status[other] != PLACED:
                yield other, NOTHING
        for version in reads:
            if current[keys[version]] != version:
                yield self.writers[version], NOTHING
        for version in self.writes[number]:
            key = keys[version]
            until = self.until[version]
            if until > now:
                for other in [*self.in_flight[key]]:
                    if other != number and self.completed[other] < until and self.invoked[other] < now and status[other] != PLACED:
                        yield other, NOTHING
            held = current[key]
            if self.left[held] > (held in reads):
                for reader in self.readers[held]:
                    if reader != number and status[reader] != PLACED:
                        yield reader, held

    def _place_prerequisite(self, number: int, other: int, held: int) -> bool:
        """Place `other` as a prerequisite of `number`.  Return False on a conflict."""
        self.calls.append((number, held))
        if other == NOBODY or self.status[other] or self.invoked[other] > self.now or len(self.calls) > MAX_DEPTH:
            self.missing = other
            return False
        self.callers[other] = number, held
        if not self._place_transaction(other):
            return False
        self.calls.pop()
        return True

    def _learn_constraint(self) -> int:
        """Learn an ordering constraint that avoids the last conflict.  Return the turn to backtrack to, or -1 to give up."""
        choices, because = self._candidate_constraints()
        known, back = self.known, self.turn
        while not choices:
            if not because:
                return -1
            last = max(known[pair] for pair in because)
            for pair, _choices, _because in self.learned[last:]:
                self.earlier[pair[0]].remove(pair[1])
                del known[pair]
                back = min(back, self._placement_turn(pair[0]))
            pair, choices, more = self.learned[last]
            del self.learned[last:]
            because.discard(pair)
            because |= more
        writer, number = choices.pop()
        known[writer, number] = len(self.learned)
        self.learned.append(((writer, number), choices, because))
        self.earlier.setdefault(writer, []).append(number)
        return min(back, self._placement_turn(writer))

    def _candidate_constraints(self) -> tuple[list[Pair], set[Pair]]:
        """Return the constraints that could resolve the conflict, latest last, and the learned constraints that exclude the others.

        The failed recursion leads from a transaction back to itself, or to one that is not invoked yet.
        """
        calls, self.calls = self.calls, []
        chain = calls
        for place, (number, _held) in enumerate(calls):
            self.status[number] = NOT_CALLED
            if number == self.missing:
                chain = calls[place:]
        others = [*(number for number, _held in chain[1:]), self.missing]
        links = {(number, held, other): None for (number, held), other in zip(chain, others, strict=True)}
        todo = [*links]
        choices: dict[Pair, None] = {}
        because: set[Pair] = set()
        for number, held, other in todo:
            if (number, other) in self.known:
                because.add((number, other))
            writer = NOBODY if held == NOTHING else self.writers[held]
            if writer == NOBODY:
                continue
            if self.invoked[number] > self.completed[self.ends[self.turns[writer]]]:
                # Real time forbids `number` before `writer`, so blame the transaction that required `writer` this early.
                while (caller := self.callers[writer])[0] != NOBODY and (link := (*caller, writer)) not in links:
                    links[link] = None
                    todo.append(link)
                    writer = caller[0]
            elif (writer, number) in self.known:
                because.add((writer, number))
            elif not self._is_read_after(number, held) and not self._must_follow(number, writer, because):
                choices[writer, number] = None
        return sorted(choices, key=lambda choice: self.turns[choice[0]]), because

    def _is_read_after(self, number: int, held: int) -> bool:
        """Return True if a version that `number` writes is read after the writer of `held` completed, so `held` came first."""
        end = self.completed[self.writers[held]]
        return any(self.until[version] > end for version in self.writes[number] if self.keys[version] == self.keys[held])

    def _placement_turn(self, number: int) -> int:
        """Return the turn in which the transaction was placed, or the current turn if it is unplaced."""
        return self.turns[number] if self.status[number] == PLACED else self.turn

    def _must_follow(self, number: int, other: int, because: set[Pair]) -> bool:
        """Return True if reads and learned constraints force `number` after `other`.  If so, add the constraints used to `because`."""
        since = self.turns[other]
        parents = {number: NOBODY}
        found = [number]
        for one in found:
            for before in (*(self.writers[version] for version in self.reads[one]), *self.earlier.get(one, ())):
                if before != NOBODY and before not in parents and (self.status[before] != PLACED or self.turns[before] >= since):
                    parents[before] = one
                    found.append(before)
        if other not in parents:
            return False
        while other != number:
            if (parents[other], other) in self.known:
                because.add((parents[other], other))
            other = parents[other]
        return True

    def _undo_placements(self, length: int) -> None:
        """Undo placements until the order has `length` transactions."""
        for number in reversed(self.found[length:]):
            self.status[number] = NOT_CALLED
            for version in self.reads[number]:
                self.left[version] += 1
            for version in self.writes[number]:
                key = self.keys[version]
                self.current[key] = self.replaced[version]
                self.in_flight[key][number] = version
        del self.found[length:]
