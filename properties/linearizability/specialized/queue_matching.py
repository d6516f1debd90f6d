"""Check a FIFO queue with repeated values, by a search whose cost does not depend on the queue's length.

A search over queue states must guess the order of concurrent enqueues, and learns whether it was right only when the values come out,
perhaps thousands of operations later.  This search instead goes position by position: **which enqueue inserted the n-th value, and which
dequeue removed it?**  Both must have the same value, so a wrong guess shows within a few positions.

**Constraints.**  Let (e1, d1), (e2, d2), ... be the pairs in position order.  Then ei precedes di, and for i < j, ei precedes ej and di
precedes dj.  An empty dequeue z lies between two pairs, after all earlier pairs and before all later ones.  These constraints are
compatible with real time if and only if no operation returned before one that must precede it was called.  (A cycle with two real-time
edges, a to b and c to d, has a shorter one, because a returned before d was called or c before b.)  So at each position:

- The next enqueue was called before any remaining operation returned.
- The next dequeue was called before any remaining dequeue returned.
- A z placed here was called before any remaining operation returned, and every dequeue so far was called before any remaining enqueue
  returned.

Enqueues that remain at the end stay in the queue, in call order.  A pending enqueue may be left out.  A pending dequeue may be left out or
remove any value.

**Pruning.**  Of two possible enqueues of the same value, only the first to return is tried, because the two can be swapped.  The same holds
for two dequeues, if the first to return was also called first or no empty dequeue remains.  A z is placed as early as possible.  So the
search branches only on distinct values, and it caches failed configurations.

**Finding violations.**  With many clients, refuting a history would need long backtracking.  But a linearizable history stays so when
projected onto some of its values.  So if the search fails or is slow, each value that it was stuck on is checked together with each other
value.  `repeated_values.py` has already checked each value alone.

Cost: O(n log n) with few clients.  The algorithm is Killpoint's own.  `tests/properties/linearizability/test_queue_matching.py` compares it
with the general search.
"""

from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Sequence
from operator import attrgetter, itemgetter
from typing import NamedTuple

from ...history import Operation, Value
from ...models.queues import Container, FifoQueue
from ...models.unordered_queue import UnorderedQueue
from ..first_invalid_prefix import history_prefix
from ..search import LinearizationSearch, PartialLinearization
from .result import NEVER, NONE, Conflict, returned
from .value_projection import Values

__all__ = ["QueueMatcher", "conflict"]

PER_OPERATION, AT_LEAST = 16, 50_000
"""The search gives up after `AT_LEAST` configurations plus `PER_OPERATION` for each operation."""

FIRST = 2
"""The configurations per operation to try before checking pairs of values.  A valid history rarely needs backtracking."""

SOON = (1, 32)
"""How many returns from the stuck point to include in the prefixes that are checked before the whole history."""


def conflict(specification: FifoQueue, operations: Sequence[Operation]) -> Conflict | None:
    """Return a conflict that ends at the first unexplained return, `NONE` if the history is linearizable, or None if undecided.

    All operations must be well-formed enqueues or dequeues, and each value must be valid by itself.
    """
    pairs = QueueMatcher(specification, operations)
    if pairs.search(FIRST * len(operations) + 1):
        return NONE
    ends = sorted(one.completed for one in operations if one.completed is not None)
    stuck = bisect_left(ends, pairs.farthest)
    for count in (*SOON, len(ends)):
        known = history_prefix(operations, ends[min(stuck + count, len(ends)) - 1], inclusive=True)
        if wrong := _check_value_pairs(specification, Values(specification, known), pairs):
            return _shortest_conflict(specification, wrong)
    found = QueueMatcher(specification, operations).search()
    return None if found is None else NONE if found else _shortest_conflict(specification, operations)


def _check_value_pairs(specification: FifoQueue, values: Values, pairs: QueueMatcher) -> list[Operation]:
    """Return the operations of two values that conflict, one of which `pairs` was stuck on.  Return [] if none are found."""
    left = AT_LEAST
    for value in dict.fromkeys(map(values.operation_value, pairs.open_operations())):
        for other in [*values.members]:
            if value is not None and other != value and left > 0:
                both = values.project_onto(value, other)
                if QueueMatcher(specification, both).search() is False:
                    return both
                left -= len(both)
    return []


def _shortest_conflict(specification: FifoQueue, operations: Sequence[Operation]) -> Conflict:
    """Build a conflict from the shortest invalid prefix of these invalid operations."""
    ends = sorted(one.completed for one in operations if one.completed is not None)
    pairs = QueueMatcher(specification, operations)
    pairs.search(FIRST * len(operations))
    # The prefix before the stuck return is valid, and the violation is usually near, so gallop forward and then bisect.
    low, high, step = bisect_left(ends, pairs.farthest), len(ends) - 1, 1
    while low < high:
        middle = min(low + step, high) - 1 if step else (low + high) // 2
        if QueueMatcher(specification, history_prefix(operations, ends[middle], inclusive=True)).search() is not False:
            low, step = middle + 1, 2 * step
        else:
            high, step = middle, 0
    known = history_prefix(operations, ends[low], inclusive=True)
    return Conflict(tuple(known), deepest=_find_longest_linearization(specification, operations, known, ends[low]))


def _find_longest_linearization(
    specification: FifoQueue, operations: Sequence[Operation], known: Sequence[Operation], end: int
) -> PartialLinearization | None:
    """Return a linearization of the prefix before the event `end`, stuck on the return at `end`.  None leaves that to the general search."""
    pairs = QueueMatcher(specification, history_prefix(operations, end, inclusive=False))
    if not pairs.search():
        return None
    named = {one.id: one for one in known}
    results = {one.id: one.result for one in operations if one.completed is not None}
    misused = False
    stuck = next(one for one in known if one.completed == end)
    placed: list[Operation] = []
    inside: deque[Value] = deque()
    for one in pairs.linearization():
        if one.id == stuck.id:  # the prefix let it remove a value other than its real result
            break
        placed.append(named[one.id])
        if one.function in specification.puts:
            inside.append(one.argument)
        elif inside:
            taken = inside.popleft()
            misused |= results.get(one.id, taken) != taken
    done = {one.id for one in placed}
    others = [one for one in known if one.id not in done and one is not stuck]
    first = min(map(returned, others), default=NEVER)
    # The prefix lets an open dequeue take any value, so an earlier return may be at fault.  The general search is exact, if it finishes.
    if (misused or first < end) and LinearizationSearch(specification, known).run(AT_LEAST) is False:
        return None
    return PartialLinearization(placed, tuple(inside), stuck, [stuck, *(one for one in others if one.invoked < first)])


class Left(NamedTuple):
    """The remaining operations of a list in call order: those from index `low` on, except the bits set in `gone`."""

    low: int = 0
    gone: int = 0

    def without(self, place: int) -> Left:
        """Return this set without the operation at index `place`."""
        low, gone = self.low, self.gone | 1 << place - self.low
        while gone & 1:
            low, gone = low + 1, gone >> 1
        return Left(low, gone)


class Configuration(NamedTuple):
    """A search position: the remaining enqueues, dequeues and empty dequeues.

    `guesses` has a bit for each pending enqueue that was used.  `pending_takes` counts the pending dequeues used, in call order.  `latest`
    is the latest call among the placed dequeues.
    """

    puts: Left = Left()
    takes: Left = Left()
    empties: Left = Left()
    guesses: int = 0
    pending_takes: int = 0
    latest: int = -1


class _OperationsByCall:
    """Operations of one kind in call order, with parallel lists of their call and return events."""

    def __init__(self, operations: Sequence[Operation]) -> None:
        self.operations = operations
        self.calls = [one.invoked for one in operations]
        self.ends = [*map(returned, operations)]

    def earliest_return_and_candidates(self, left: Left) -> tuple[int, list[int]]:
        """Return the earliest return among the remaining operations, and the indices of those called before it."""
        calls, ends, (low, gone) = self.calls, self.ends, left
        least, found = NEVER, []
        for place in range(low, len(calls)):
            if calls[place] > least:
                break
            if not gone >> place - low & 1:
                found.append(place)
                if ends[place] < least:
                    least = ends[place]
        return least, found


type Step = tuple[Operation, ...]
"""An enqueue with its dequeue, or a single empty dequeue."""


class QueueMatcher:
    """The search for a matching of enqueues to dequeues.  `farthest` is the latest return at which it has been stuck."""

    def __init__(self, specification: Container | UnorderedQueue, operations: Sequence[Operation]) -> None:
        ordered = sorted(operations, key=attrgetter("invoked"))
        puts = [one for one in ordered if one.function in specification.puts]
        takes = [one for one in ordered if one.function in specification.takes]
        self._puts = _OperationsByCall([one for one in puts if one.completed is not None])
        self._takes = _OperationsByCall([one for one in takes if one.completed is not None and one.result is not None])
        self._empties = _OperationsByCall([one for one in takes if one.completed is not None and one.result is None])
        self._pending_puts = [one for one in puts if one.completed is None]
        self._pending_by_value: defaultdict[Value, int] = defaultdict(int)
        for place, one in enumerate(self._pending_puts):
            self._pending_by_value[one.argument] |= 1 << place
        self._pending_takes = [one for one in takes if one.completed is None]
        self._looks = AT_LEAST + PER_OPERATION * len(ordered)
        self._path: list[Step] = []
        self._end = Configuration()
        self.farthest = -1
        self._stuck = Configuration()

    def search(self, looks: int | None = None) -> bool | None:
        """Return whether a linearization exists, or None if that takes more than `looks` configurations."""
        failed: set[Configuration] = set()
        frames: list[tuple[Configuration, int, list[tuple[Step, Configuration]]]] = []
        at = Configuration()
        for _ in range(self._looks if looks is None else looks):
            if at not in failed:
                here = self._place_empty_dequeues(at)
                if here.takes.low == len(self._takes.calls) and here.empties.low == len(self._empties.calls):
                    self._end = here
                    return True
                frames.append((at, len(self._path), self._next_pairs(here)))
            while frames and not frames[-1][2]:
                failed.add(frames.pop()[0])
            if not frames:
                return False
            _at, depth, following = frames[-1]
            del self._path[depth:]
            step, at = following.pop()
            self._path.append(step)
        return None

    def _place_empty_dequeues(self, at: Configuration) -> Configuration:
        """Place every empty dequeue that can go here, and return the resulting configuration."""
        puts, _open = self._puts.earliest_return_and_candidates(at.puts)
        takes, _open = self._takes.earliest_return_and_candidates(at.takes)
        while True:
            empties, open_now = self._empties.earliest_return_and_candidates(at.empties)
            least = min(puts, takes, empties)
            found = next((place for place in open_now if self._empties.calls[place] <= least and at.latest <= puts), None)
            if found is None:
                if self.farthest < least < NEVER:
                    self.farthest, self._stuck = least, at
                return at
            self._path.append((self._empties.operations[found],))
            at = at._replace(empties=at.empties.without(found))

    def _next_pairs(self, at: Configuration) -> list[tuple[Step, Configuration]]:
        """Return each pair that can come next, with its resulting configuration.  The most promising is last."""
        first_put, open_puts = self._puts.earliest_return_and_candidates(at.puts)
        first_take, open_takes = self._takes.earliest_return_and_candidates(at.takes)
        first_empty, _open = self._empties.earliest_return_and_candidates(at.empties)
        taking = min(first_take, first_empty)
        least = min(first_put, taking)
        enqueue_by_value: dict[Value, int] = {}
        for place in sorted(open_puts, key=self._puts.ends.__getitem__):
            if self._puts.calls[place] <= least:
                enqueue_by_value.setdefault(self._puts.operations[place].argument, place)
        found: list[tuple[Step, Configuration]] = []
        # For each value, the earliest call among the dequeues offered so far.
        called: dict[Value, int] = {}
        for place in sorted(open_takes, key=self._takes.ends.__getitem__):
            take, call = self._takes.operations[place], self._takes.calls[place]
            known = called.get(take.result, NEVER)
            if call > taking or (known < NEVER and (first_empty == NEVER or known < call)):
                continue
            called[take.result] = min(call, known)
            left = at._replace(takes=at.takes.without(place), latest=max(at.latest, call))
            if take.result in enqueue_by_value:
                put = enqueue_by_value[take.result]
                found.append(((self._puts.operations[put], take), left._replace(puts=at.puts.without(put))))
            elif unused := self._pending_by_value.get(take.result, 0) & ~at.guesses:
                bit = unused & -unused
                guess = self._pending_puts[bit.bit_length() - 1]
                if guess.invoked <= least:
                    found.append(((guess, take), left._replace(guesses=at.guesses | bit)))
        if at.pending_takes < len(self._pending_takes):
            take = self._pending_takes[at.pending_takes]
            if take.invoked <= taking:
                left = at._replace(pending_takes=at.pending_takes + 1, latest=max(at.latest, take.invoked))
                for value, put in enqueue_by_value.items():
                    known = called.get(value, NEVER)
                    if known == NEVER or (first_empty < NEVER and take.invoked < known):
                        found.append(((self._puts.operations[put], take), left._replace(puts=at.puts.without(put))))
        return found[::-1]

    def open_operations(self) -> list[Operation]:
        """Return the operations that were open at the farthest point reached."""
        at = self._stuck
        columns = ((self._puts, at.puts), (self._takes, at.takes), (self._empties, at.empties))
        return [column.operations[place] for column, left in columns for place in column.earliest_return_and_candidates(left)[1]]

    def linearization(self) -> list[Operation]:
        """Return the linearization found, including the enqueues whose values stay in the queue."""
        found: list[tuple[int, int, Operation]] = []
        putting = taking = -1
        for put, *takes in self._path:
            if takes:
                putting = max(putting, put.invoked)
                taking = max(taking, putting, takes[0].invoked)
                found += [(putting, len(found), put), (taking, len(found) + 1, takes[0])]
            else:  # an empty dequeue
                putting = taking = max(putting, taking, put.invoked)
                found.append((putting, len(found), put))
        low, gone = self._end.puts
        for place in range(low, len(self._puts.calls)):
            if not gone >> place - low & 1:
                putting = max(putting, self._puts.calls[place])
                found.append((putting, len(found), self._puts.operations[place]))
        return [one for _moment, _number, one in sorted(found, key=itemgetter(0, 1))]
