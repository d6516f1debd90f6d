"""The general linearizability search: Wing & Gong's algorithm with Lowe's cache, which Knossos calls `wgl`.

**Configurations.**  The completed operations are sorted by return.  A configuration consists of:

- `rank`: the first return whose operation is not placed yet
- `mask`: the open operations that are placed
- `pending`: the pending operations that are placed
- `state`: the model's state

All operations that returned earlier are placed, and none that are called later.  So the mask needs only one bit per concurrent operation,
and a bit is reused once its operation returns.  Porcupine's bit set needs n bits per cached configuration instead.

**Pruning.**  Each rule is sound by an exchange argument on a linearization that extends the configuration.

- A pure call (a read) that fits the state is placed at once.  Moving it earlier affects no other operation.
- Of two open operations with equal calls, only the one that returns first is tried.  Likewise, a completed operation is preferred to a
  pending one with the same function, argument and next state.
- A pending operation is placed only if it changes the behavior of some enabled call.  In a linearization with the fewest pending
  operations, the next call needs it.  So a crashed write costs nothing until a read may have seen it.
- A configuration is skipped if it has already failed with the same pending operations placed, or with a subset of them.
- States that no call can distinguish are merged (`Specification.reducer`).
- Steps that the whole history rules out are refused (`Specification.in_hindsight`).
- Lookahead: the search backtracks if an upcoming read does not fit the state and no remaining operation may enable it
  (`Specification.may_enable`).
- The search ends once every completed operation is placed.  Pending ones may be left out.

The search is **depth-first and resumable**, so the parts of a history can take turns.  Budgets count steps, which makes verdicts
reproducible.  A step is placing one operation, passing one return, or an equal amount of cache work.  Each run of a plain class's method
costs `RUN_STEPS`.  `transitions.py` memoizes the model, and `window.py` lists the open operations at each return.

Cost: linear for sequential histories, and exponential in the concurrency at worst.  The problem is NP-complete (Gibbons & Korach 1997).

Sources: Wing & Gong 1993, Lowe's "Testing for linearizability" (2017), Knossos and Porcupine.
"""

from collections.abc import Collection, Sequence
from operator import attrgetter

from ..history import Operation
from ..specification import Refusal, Specification, State, call_of
from .transitions import TransitionTable
from .window import Candidate, Window
lazy from .compiled.loader import LONG, Compiled, start_compiled_search

__all__ = ["CacheLimit", "LinearizationSearch", "PartialLinearization", "ReplayError"]

type Path = "tuple[Path, int] | None"
"""The chosen operations as a linked list, newest first, so that branches share their prefix.  Reads placed automatically are omitted."""

type Lookahead = tuple[int, int]
"""A lookahead condition (care, helpers) for one refused operation.

It holds for a mask if `care & (mask ^ helpers)` is nonzero: either the operation is already placed, or one that may enable it is not.
"""

COMPARED = 64
"""The number of cache comparisons that count as one step.  Many pending operations cause many comparisons."""

FARTHEST, WITNESSES = 32, 4
"""The lookahead limits: how many returns ahead to scan, and how many demanding operations to examine."""


class ReplayError(AssertionError):
    """The specification refuses an order that the search has found, so its reducer has merged states that differ."""


class CacheLimit:
    """A cache size limit that several searches share.  `left` is the number of failed configurations that may still be stored.

    Each takes about 150 bytes.  When the limit is reached, the searches continue but may repeat work.
    """

    __slots__ = ("left",)

    def __init__(self, left: int = 4_000_000) -> None:
        self.left = left


class PartialLinearization:
    """The longest partial linearization that a search found.

    Attributes:
        placed: The operations in linearization order.
        state: The model's state after them.
        stuck: The operation whose return could not be passed.
        candidates: The operations that real time allows next, starting with `stuck`.
    """

    __slots__ = ("candidates", "placed", "state", "stuck")

    def __init__(self, placed: list[Operation], state: State, stuck: Operation, candidates: list[Operation]) -> None:
        self.placed = placed
        self.state = state
        self.stuck = stuck
        self.candidates = candidates


class LinearizationSearch:
    """A resumable search for a linearization of one part of a history.

    Args:
        specification: The sequential model.
        operations: The part's operations, without the failed ones that observed nothing.
        memory: A cache limit to share with other searches.
        goal: Succeed after passing this many returns, instead of all.
        fast: Continue a long search in compiled code (see `compiled/loader.py`).
        optional: The ids of completed operations that may be left out (see `segments.py`).
        burst: The most pending operations to place between two returns.  With a limit, a failure proves nothing.
        approaches: Place only the pending operations that bring a plain class's result closer to that of the next return.  A failure then
            proves nothing either.

    Attributes:
        steps: The number of steps taken so far.
        outcome: Whether a linearization exists, or None while that is undecided.
        continued: The compiled search that has taken over, or None.

    Raises:
        SpecificationError: an operation does not fit the specification.
    """

    def __init__(
        self,
        specification: Specification,
        operations: Sequence[Operation],
        memory: CacheLimit | None = None,
        goal: int | None = None,
        *,
        fast: bool = False,
        optional: Collection[int] = (),
        burst: int | None = None,
        approaches: bool = False,
    ) -> None:
        self.steps = 0
        self._compared = 0
        """The number of cache comparisons not yet counted as steps."""
        self.outcome: bool | None = None
        self.fast = fast
        self._burst, self._approaches = burst, approaches
        self.continued: Compiled | None = None
        self._specification = specification
        self._memory = memory or CacheLimit()
        self._cache_limit = self._memory.left
        self._operations = sorted(operations, key=attrgetter("invoked"))
        # Hindsight refuses steps that fail later in the history, which is wrong if only a prefix must be passed.
        guide = specification.in_hindsight(self._operations) if goal is None else specification
        self._guide = guide
        self._table = TransitionTable(guide, self._operations)
        self._may_compile = fast and self._table.plain is None
        skip = self._table.add_skip() if optional else -1
        self._window = Window(self._operations, self._table.classes, self._table.pure, optional, skip)
        returns = len(self._window.returning)
        self._goal = returns if goal is None else min(goal, returns)
        # Caches per return: the pure calls that fit each state, the lookahead conditions, and the failed configurations.
        self._fitting: list[dict[int, int] | None] = [None] * returns
        self._lookaheads: list[dict[int, tuple[Lookahead, ...]] | None] = [None] * returns
        self._failed: list[set[int] | dict[int, list[int]] | None] = [None] * returns
        self._state_changing_reads: dict[tuple[int, int], list[Candidate]] = {}
        # The backtracking stack and the current frame.  A frame is (rank, mask, state, pending, path, next candidate).
        self._stack: list[tuple[int, int, int, int, Path, int]] = []
        self._frame: tuple[int, int, int, int, Path, int] = (0, 0, 0, 0, None, 0)
        self._best: tuple[int, int, int, Path] = (-1, 0, 0, None)

    def run(self, budget: int) -> bool | None:
        """Continue for about `budget` steps.  Return whether a linearization exists, or None if that is still undecided."""
        if self.outcome is not None:
            return self.outcome
        if self._may_compile and self.steps >= LONG:
            self._switch_to_compiled()
        if self.continued is not None:
            self.outcome = self.continued.run(budget)
            self.steps = self.continued.steps
            return self.outcome
        window, transitions, stack, fittings = self._window, self._table.next, self._stack, self._fitting
        bits, mutators, total, has_pending = window.return_bits, window.mutators, self._goal, bool(window.pending)
        rank, mask, state, pending, path, at = self._frame
        best_rank = self._best[0]
        plain = self._table.plain
        charged = 0 if plain is None else plain.count_steps()
        steps = 0
        try:
            while rank < total:
                alive = True
                if at == 0:
                    if plain is not None:
                        steps += plain.count_steps() - charged
                        charged = plain.count_steps()
                    if steps >= budget:
                        self._frame = (rank, mask, state, pending, path, 0)
                        return None
                    # A new configuration: place the pure calls that fit, and pass every return that is then placed.
                    while rank < total:
                        known = fittings[rank]
                        fitting = known.get(state) if known is not None else None
                        mask |= self._mask_matching_pure_calls(rank, state) if fitting is None else fitting
                        bit = bits[rank]
                        steps += 1 + self._compared // COMPARED
                        self._compared %= COMPARED
                        if not mask & bit:
                            break
                        mask ^= bit
                        rank += 1
                    if rank > best_rank:
                        best_rank = rank
                        self._best = (rank, mask, pending, path)
                    if rank == total:
                        break
                    alive = not self._is_dead(rank, mask, state, pending)
                if alive:
                    candidates = mutators[rank]
                    if self._state_changing_reads and (rank, state) in self._state_changing_reads:
                        candidates = candidates + self._state_changing_reads[rank, state]
                    following = -1
                    while at < len(candidates):
                        bit, both, earlier, call, number = candidates[at]
                        at += 1
                        if mask & both == earlier:
                            next_state = transitions[call].get(state)
                            following = self._table.step(call, state) if next_state is None else next_state
                            if following >= 0:
                                stack.append((rank, mask, state, pending, path, at))
                                mask |= bit
                                break
                    if following < 0 and has_pending:
                        index, following = self._next_pending(rank, mask, state, pending, at - len(candidates))
                        if following >= 0:
                            stack.append((rank, mask, state, pending, path, len(candidates) + index + 1))
                            pending |= 1 << index
                            number = window.pending[index][4]
                    if following >= 0:
                        state, path, at = following, (path, number), 0
                        continue
                    self._cache_failure(rank, mask, state, pending)
                if not stack:
                    break
                rank, mask, state, pending, path, at = stack.pop()
        finally:  # count the steps even if the search is interrupted
            self.steps += steps
        self.outcome = rank == total
        return self.outcome

    def _switch_to_compiled(self) -> None:
        """Switch to the compiled search if possible.  This is attempted only once."""
        self._may_compile = False
        limits = (FARTHEST, WITNESSES)
        self.continued = start_compiled_search(self._guide, self._operations, self._window, self._goal, self._cache_limit, limits)
        if self.continued is not None:
            self.continued.run(self.steps)
            # The compiled search has rebuilt the stack and the cache, so free them here.
            self._stack, self._failed = [], []

    def _mask_matching_pure_calls(self, rank: int, state: int) -> int:
        """Return the mask of the open pure calls that leave this state unchanged.  Record those that change it as candidates."""
        known = self._fitting[rank]
        if known is None:
            self._window.build_open_lists(rank)
            known = self._fitting[rank] = {}
        mask = 0
        for bit, call, number in self._window.reads[rank]:
            following = self._table.step(call, state)
            if following == state:
                mask |= bit
            elif following >= 0:
                self._state_changing_reads.setdefault((rank, state), []).append((bit, bit, 0, call, number))
        known[state] = mask
        return mask

    def _next_pending(self, rank: int, mask: int, state: int, pending: int, start: int) -> tuple[int, int]:
        """Return the index of the next useful pending operation from `start`, and the state after it.  Return (-1, -1) if there is none."""
        if self._burst is not None and self._count_pending_at(rank, pending) >= self._burst:
            return -1, -1
        requests, step = self._table.requests, self._table.step
        twins: set[tuple[int, int]] | None = None
        for index in range(start, self._window.pending_called[rank]):
            _bit, both, earlier, call, _number = self._window.pending[index]
            if pending & both != earlier:
                continue
            following = step(call, state)
            if following < 0 or following == state:
                continue
            if self._approaches:
                due = self._table.classes[self._window.returning[rank]]
                if self._table.measure(due, following) < self._table.measure(due, state):
                    return index, following
                continue
            if twins is None:
                open_calls = [entry[3] for entry in self._window.mutators[rank] if not mask & entry[0]]
                twins = {(requests[twin], step(twin, state)) for twin in open_calls}
            if (requests[call], following) not in twins and self._affects_enabled_call(rank, mask, state, following, pending | 1 << index):
                return index, following
        return -1, -1

    def _count_pending_at(self, rank: int, pending: int) -> int:
        """Count the pending operations that the current path has placed since it reached this return."""
        before = pending
        for frame in reversed(self._stack):
            if frame[0] != rank:
                break
            before = frame[3]
        return (pending ^ before).bit_count()

    def _affects_enabled_call(self, rank: int, mask: int, before: int, after: int, pending: int) -> bool:
        """Return True if some enabled call behaves differently in state `after` than in state `before`."""
        if self._table.plain is not None:  # finding out would cost more runs than it saves
            return True
        window, step = self._window, self._table.step
        known = self._fitting[rank]
        fitting = known.get(after) if known is not None else None
        if (self._mask_matching_pure_calls(rank, after) if fitting is None else fitting) & ~mask or (
            rank,
            after,
        ) in self._state_changing_reads:
            return True
        enabled = [entry[3] for entry in window.mutators[rank] if not mask & entry[0]]
        enabled += [entry[3] for entry in window.pending[: window.pending_called[rank]] if not pending & entry[0]]
        return any(step(call, after) >= 0 and step(call, after) != step(call, before) for call in enabled)

    # Pruning

    def _is_dead(self, rank: int, mask: int, state: int, pending: int) -> bool:
        """Return True if this configuration has already failed, or the lookahead shows that it must fail."""
        failed = self._failed[rank]
        if failed is not None:
            key = state << self._window.width | mask
            if key in failed:
                if isinstance(failed, set):
                    return True
                tried = failed[key]
                self._compared += len(tried)
                for used in tried:
                    if used & pending == used:
                        return True
        if self._table.plain is not None:  # any call may enable any other
            return False
        lookaheads = self._lookaheads[rank]
        conditions = (
            lookaheads[state] if lookaheads is not None and state in lookaheads else self._compute_lookahead_conditions(rank, state)
        )
        return any(not care & (mask ^ helpers) for care, helpers in conditions)

    def _cache_failure(self, rank: int, mask: int, state: int, pending: int) -> None:
        if self._memory.left <= 0:
            return
        self._memory.left -= 1
        key = state << self._window.width | mask
        failed = self._failed[rank]
        if failed is None:
            failed = self._failed[rank] = {} if self._window.pending else set()
        if isinstance(failed, set):
            failed.add(key)
        else:
            failed.setdefault(key, []).append(pending)

    def _compute_lookahead_conditions(self, rank: int, state: int) -> tuple[Lookahead, ...]:
        """Compute and cache a lookahead condition for each upcoming operation that this state refuses.

        Only demanding calls are examined: completed reads, and calls that some state has refused.
        """
        lookaheads = self._lookaheads[rank]
        if lookaheads is None:
            lookaheads = self._lookaheads[rank] = {}
        window, table = self._window, self._table
        found: list[Lookahead] = []
        later: list[int] = []
        looked_at = 0
        for at in range(rank, min(rank + FARTHEST, self._goal)):
            if at > rank:
                later += window.called[at]
            number = window.returning[at]
            if table.demanding[table.classes[number]] and not window.optional[number]:
                looked_at += 1
                if table.step(table.classes[number], state) < 0:
                    condition = self._build_lookahead(rank, at, number, state, later)
                    if condition is not None:
                        found.append(condition)
                if looked_at == WITNESSES:
                    break
        lookaheads[state] = result = tuple(found)
        return result

    def _build_lookahead(self, rank: int, at: int, number: int, state: int, later: list[int]) -> Lookahead | None:
        """Return the lookahead condition for operation `number`, which returns at rank `at`.

        Return None if an operation that is pending or not yet open at `rank` may enable it.
        """
        window, classes, calls, may = self._window, self._table.classes, self._table.calls, self._table.specification.may_enable
        wanted, value = calls[classes[number]], self._table.states[state]
        for other in later:
            if other != number and may(value, wanted, calls[classes[other]]):
                return None
        for entry in window.pending[: window.pending_called[at]]:
            if may(value, wanted, calls[entry[3]]):
                return None
        helpers = own = 0
        for other in [entry[4] for entry in window.mutators[rank]] + [read[2] for read in window.reads[rank]]:
            if other == number:
                own = window.bits[number]
            elif may(value, wanted, calls[classes[other]]):
                helpers |= window.bits[other]
        return helpers | own, helpers

    # Results

    @property
    def passed_returns(self) -> int:
        """How far the search got: the number of completions, in order of time, before the first whose operation it could not place."""
        return max(self._best_choices()[0], 0)

    @property
    def stuck_operation(self) -> Operation | None:
        """The operation of the first return that the best order does not pass, or None if it passes all."""
        window = self._window
        return self._operations[window.returning[self.passed_returns]] if self.passed_returns < len(window.returning) else None

    @property
    def return_count(self) -> int:
        """The number of completed operations."""
        return len(self._window.returning)

    def longest_partial_linearization(self) -> PartialLinearization | None:
        """Return the longest partial linearization found, or None if the search placed everything or has not started.

        Lookahead makes the search backtrack early, so `longest_prefix.py` may find a longer one.
        """
        window, operations = self._window, self._operations
        if self._best_choices()[0] < 0:
            return None
        rank, done = self._replay_best_path()
        if rank == len(window.returning):
            return None
        stuck = window.returning[rank]
        open_now = [read[2] for read in window.reads[rank]] + [entry[4] for entry in window.mutators[rank]]
        open_now += [entry[4] for entry in window.pending[: window.pending_called[rank]]]
        rest = [number for number in open_now if number not in set(done) and number != stuck]
        placed = [operations[number] for number in done]
        # Recompute the state, because the search's own may be reduced and meaningless to the user.
        state = self._specification.initial
        for operation in placed:
            following = self._specification.step(state, call_of(operation))
            if isinstance(following, Refusal):
                raise ReplayError(str(following))
            state = following
        return PartialLinearization(placed, state, operations[stuck], [operations[number] for number in [stuck, *sorted(rest)]])

    def linearization(self) -> list[Operation] | None:
        """Return the linearization, or None if none was found.  It contains only the pending operations that it needs."""
        if not self.outcome:
            return None
        return [self._operations[number] for number in self._replay_best_path()[1]]

    def _replay_best_path(self) -> tuple[int, list[int]]:
        """Replay the best path.  Return the rank that it reaches, and its operation numbers including the reads placed automatically."""
        best, choices = self._best_choices()
        window, table = self._window, self._table
        placed: list[int] = []
        rank = mask = state = position = 0
        while rank < len(window.returning):
            fitting = self._fitting[rank]
            fresh = (fitting[state] if fitting is not None and state in fitting else self._mask_matching_pure_calls(rank, state)) & ~mask
            placed += [number for bit, _call, number in window.reads[rank] if bit & fresh]
            mask |= fresh
            if mask & window.return_bits[rank]:
                mask ^= window.return_bits[rank]
                rank += 1
            elif position == len(choices):
                break
            else:
                number = choices[position]
                position += 1
                placed.append(number)
                mask |= window.bits[number]
                state = table.step(table.classes[number], state)
        assert rank >= best
        assert position == len(choices)
        return rank, placed

    def _best_choices(self) -> tuple[int, list[int]]:
        """Return how many completions the furthest partial order gets past, and the operations that it chose."""
        if self.continued is not None:
            return self.continued.best_choices()
        rank, _mask, _pending, path = self._best
        choices = []
        while path is not None:
            path, number = path
            choices.append(number)
        return rank, choices[::-1]
