"""Search for a legal order of operations that respects process order but not real time.

Such an order is an interleaving of the processes.  A search configuration holds each process's position and each partition's state.
Sequential consistency is not local (Lamport 1979), so keys cannot be searched one at a time.  Only groups of processes that share no key
can be separated.

These rules prune the search without losing solutions:

- A read that fits the current state is placed immediately.  Any valid continuation could move it there.
- A configuration that failed before is skipped.
- In small histories, a configuration is skipped if no remaining operation can enable a blocked one (`Specification.may_enable`).
- An operation waits for its known predecessors (`required`, from `saturation.py`).
- With unique values, a value is not overwritten while it has unplaced readers (`awaiting`).

A pending operation is the last of its process and is optional.  The candidate that returned first is tried first, because the true order is
usually close to real time.

Cost: exponential in the number of processes at worst, so the search has a step budget.  The problem is NP-complete even for registers with
unique values (Gibbons & Korach 1997).
"""

from collections.abc import Callable, Hashable, Mapping, Sequence

from ..history import Operation, Value
from ..linearizability.transitions import TransitionTable
from ..specification import Refusal, Specification, State, call_of

__all__ = ["Awaiting", "Interleavings", "Required"]

type Required = Mapping[int, Sequence[tuple[str, int]]]
"""Maps an operation id to pairs (process, n).  The first n operations of that process must precede the operation."""

type Awaiting = Mapping[tuple[Hashable, Value], Sequence[tuple[str, int]]]
"""Maps (partition, state) to pairs (process, n).  The first n operations of that process must be placed before the state changes."""

MAX_CACHED = 500_000
"""The maximum number of cached failed configurations, at about 300 bytes each.  Beyond it the search may repeat work."""

SMALL = 400
"""The maximum history length for which `may_enable` pruning is used."""

type Frame = tuple[tuple[int, ...], tuple[int, ...], int]
"""A stack frame: the position of each process, the state of each partition, and the index of the next candidate."""


class Interleavings:
    """A depth-first search over the interleavings of processes.

    `operations` must exclude failed operations, except those that the specification uses as evidence.  `stubborn` disables `may_enable`
    pruning, which gives a longer partial order for explanations.  `steps` counts attempted placements, and `outcome` is None until the
    search ends.

    Raises:
        SpecificationError: The specification does not define an operation.
    """

    def __init__(
        self,
        specification: Specification,
        operations: Sequence[Operation],
        required: Required | None = None,
        awaiting: Awaiting | None = None,
        *,
        stubborn: bool = False,
    ) -> None:
        self.steps = 0
        self.outcome: bool | None = None
        self._specification = specification
        rows: dict[str, list[Operation]] = {}
        parts: dict[Hashable, list[Operation]] = {}
        for one in sorted(operations, key=lambda one: one.invoked):
            rows.setdefault(one.process, []).append(one)
            parts.setdefault(specification.partition(one), []).append(one)
        self.rows = [*rows.values()]
        self._tables = [TransitionTable(specification, members) for members in parts.values()]
        where: dict[int, tuple[int, int]] = {}
        for place, (members, table) in enumerate(zip(parts.values(), self._tables, strict=True)):
            where.update((one.id, (place, call)) for one, call in zip(members, table.classes, strict=True))
        self._calls = [[where[one.id] for one in row] for row in self.rows]
        self._due = tuple(sum(one.completed is not None for one in row) for row in self.rows)
        numbers = {process: number for number, process in enumerate(rows)}
        needs = required or {}
        self._needs = [[[(numbers[p], n) for p, n in needs.get(one.id, ()) if p in numbers] for one in row] for row in self.rows]
        self._parts = [*parts]
        self._awaiting = awaiting or {}
        self._numbers = numbers
        self._awaited: dict[tuple[int, int], list[tuple[int, int]]] = {}
        self._helpers: dict[tuple[int, int, int], list[int]] = {}
        self._small = len(operations) <= SMALL and not stubborn
        self._failed: set[tuple[tuple[int, ...], tuple[int, ...]]] = set()
        start = tuple(0 for _ in self.rows)
        self._stack: list[Frame] = [self._place_reads(start, tuple(0 for _ in self._tables))]
        self._best: list[Frame] = []
        self._kept = 0  # the number of frames that `_best` shares with the stack
        self._save_longest_order()

    def run(self, budget: int, expired: Callable[[], bool] | None = None) -> bool | None:
        """Search for about `budget` more steps.  Return whether an order exists, or None if that is not decided yet."""
        limit = self.steps + budget
        looked = self.steps
        while self.outcome is None:
            if not self._stack:
                self.outcome = False
            elif self._is_complete(self._stack[-1][0]):
                self._save_longest_order()
                self.outcome = True
            elif self.steps >= limit or (expired is not None and self.steps - looked > 4096 and expired()):
                return None
            else:
                if self.steps - looked > 4096:
                    looked = self.steps
                self._step()
        return self.outcome

    def _step(self) -> None:
        """Place the next candidate of the top configuration, or backtrack if it has none."""
        positions, states, at = self._stack.pop()
        self._kept = min(self._kept, len(self._stack))
        candidates = self._candidate_processes(positions)
        while at < len(candidates):
            process = candidates[at]
            at += 1
            part, call = self._calls[process][positions[process]]
            following = self._tables[part].step(call, states[part])
            self.steps += 1
            if following < 0 or not self._may_advance(process, positions):
                continue
            if following != states[part] and self._is_awaited(part, states[part], positions):
                continue
            frame = self._place_reads(_replace_at(positions, process, positions[process] + 1), _replace_at(states, part, following))
            if (frame[0], frame[1]) in self._failed or self._is_dead_end(frame[0], frame[1]):
                continue
            self._stack.append((positions, states, at))
            self._stack.append(frame)
            if sum(frame[0]) > sum(self._best[-1][0]):
                self._save_longest_order()
            return
        if len(self._failed) < MAX_CACHED:
            self._failed.add((positions, states))

    def _place_reads(self, positions: tuple[int, ...], states: tuple[int, ...]) -> Frame:
        """Return the configuration after placing every pure operation that fits."""
        places = [*positions]
        moved = True
        while moved:
            moved = False
            for process, row in enumerate(self._calls):
                while places[process] < len(row):
                    part, call = row[places[process]]
                    table = self._tables[part]
                    if not table.pure[call] or table.step(call, states[part]) != states[part]:
                        break
                    if not self._may_advance(process, places):
                        break
                    places[process] += 1
                    self.steps += 1
                    moved = True
        return tuple(places), states, 0

    def _may_advance(self, process: int, positions: Sequence[int]) -> bool:
        return all(positions[other] >= count for other, count in self._needs[process][positions[process]])

    def _is_awaited(self, part: int, state: int, positions: Sequence[int]) -> bool:
        """Return True if an unplaced read still needs this state."""
        known = self._awaited.get((part, state))
        if known is None:
            pairs = self._awaiting.get((self._parts[part], self._tables[part].states[state]), ())
            known = self._awaited[part, state] = [(self._numbers[process], count) for process, count in pairs]
        return any(positions[process] < count for process, count in known)

    def _candidate_processes(self, positions: tuple[int, ...]) -> list[int]:
        """Return the unfinished processes, ordered by the completion of their next operation.  Pending operations come last."""
        left = [process for process, place in enumerate(positions) if place < len(self.rows[process])]
        following = [self.rows[process][positions[process]] for process in left]
        order = sorted(range(len(left)), key=lambda place: (following[place].completed is None, following[place].completed or 0))
        return [left[place] for place in order]

    def _is_complete(self, positions: tuple[int, ...]) -> bool:
        return all(place >= due for place, due in zip(positions, self._due, strict=True))

    def _is_dead_end(self, positions: tuple[int, ...], states: tuple[int, ...]) -> bool:
        """Return True if some process is blocked and no remaining operation can enable it."""
        if not self._small:
            return False
        for process, place in enumerate(positions):
            if place < self._due[process]:
                part, call = self._calls[process][place]
                if self._tables[part].step(call, states[part]) < 0:
                    last = self._find_last_enablers(part, call, states[part])
                    if all(at >= until for at, until in zip(positions, last, strict=True)):
                        return True
        return False

    def _find_last_enablers(self, part: int, call: int, state: int) -> list[int]:
        """Return, for each process, the position just after its last operation that could enable `call`."""
        known = self._helpers.get((part, call, state))
        if known is None:
            table = self._tables[part]
            value, wanted, may = table.states[state], table.calls[call], table.specification.may_enable
            known = []
            for row in self._calls:
                helping = (at + 1 for at, (where, other) in enumerate(row) if where == part and may(value, wanted, table.calls[other]))
                known.append(max(helping, default=0))
            self._helpers[part, call, state] = known
        return known

    def _save_longest_order(self) -> None:
        """Save the stack as the longest order so far, copying only the frames that changed."""
        self._best[self._kept :] = self._stack[self._kept :]
        self._kept = len(self._best)

    def longest_order(self) -> list[Operation]:
        """Return the longest order found.  It is complete if the search succeeded."""
        found: list[Operation] = []
        before = tuple(0 for _ in self.rows)
        chosen = -1
        for positions, _states, at in self._best:
            if chosen >= 0:
                found.append(self.rows[chosen][before[chosen]])
            for process, (begin, end) in enumerate(zip(before, positions, strict=True)):
                found += self.rows[process][begin + (process == chosen) : end]
            before = positions
            chosen = self._candidate_processes(positions)[at - 1] if at else -1
        return found

    def blocked_operations(self) -> list[tuple[Operation, State]]:
        """Return each process's next operation after the longest order, with the state in which it would run."""
        specification = self._specification
        # Replay the order, because the search may use reduced states that mean nothing to users.
        states: dict[Hashable, State] = {}
        for one in self.longest_order():
            part = specification.partition(one)
            following = specification.step(states.get(part, specification.initial), call_of(one))
            assert not isinstance(following, Refusal)
            states[part] = following
        rest = [row[place] for row, place in zip(self.rows, self._best[-1][0], strict=True) if place < len(row)]
        return [(one, states.get(specification.partition(one), specification.initial)) for one in rest]


def _replace_at(row: tuple[int, ...], place: int, value: int) -> tuple[int, ...]:
    return (*row[:place], value, *row[place + 1 :])
