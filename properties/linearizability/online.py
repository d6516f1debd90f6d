"""Online linearizability checking: maintain one linearization, the witness, as operations complete.

A run should stop at the first violating event, but a full search after every event is too slow.  One completion usually needs only a local
change to the witness:

1. The operation is appended.  A read may instead be inserted at any point in its interval where its result fits.  This covers most cases.
2. If the operation was already placed because another one observed its effect, its result is checked in that position.
3. Otherwise a search reorders the *window*: the suffix of the witness from the operation's earliest possible position.  If that fails, it
tries longer windows, and finally the whole history.
4. If the whole history has no linearization, this event is the first violation.

Both answers are sound.  An order is kept only if it is legal and respects real time.  Reordering a window preserves this, because the
operations before the window already preceded all of it, and the new operation completes last.  A violation is reported only after a search
of the whole history.  By locality each part has its own witness, and one refuted part refutes the history.

Cost: for each completion, one specification step per overlapping operation, and an occasional window search.  This is about the cost of a
full check each time the history grows by half, and a valid run needs no check at its end.

Prior art: the just-in-time linearization of Lowe 2017, as in Knossos's `linear`, keeps all configurations.  This keeps only one.
"""

from collections.abc import Hashable, Iterator, Sequence
from enum import Enum
from operator import attrgetter

from .._support.interruption import CheckScope, Interrupted
from ..history import INFO, OK, Complete, Invoke, Operation, operation_of
from ..models.plain.model import RUN_STEPS, PlainModel
from ..models.user_model import is_user_written, validate_call
from ..specification import Refusal, Specification, State, call_from_tuple, call_of, unknown_of
from .likely_orders import FEW_LOST, find_likely_order
from .search import LinearizationSearch
from .suffix_model import SuffixModel
lazy from .direct_orders import state_after

__all__ = ["ALIVE", "OnlineLinearization", "WitnessStatus"]

SHORT = 2_000
"""The step budget for searching one window."""

WINDOWS = (8, 32)
"""The numbers of extra operations by which a window is extended before the whole history is searched."""


class WitnessStatus(Enum):
    """The status of a witness: a linearization is known (`ALIVE`), none exists (`REFUTED`), or tracking was abandoned (`LOST`)."""

    ALIVE = "alive"
    REFUTED = "refuted"
    LOST = "lost"


ALIVE = WitnessStatus.ALIVE
"""An alias for hot loops, because a global is faster to look up than an enum member."""


class OnlineLinearization:
    """An incrementally maintained linearization of each part of an object.  Feed it operations only while `fate` is `ALIVE`.

    `longest` is the step budget for searching a part's whole history.  If it runs out, `fate` becomes `LOST`.

    Raises:
        SpecificationError: from any method, if an operation does not fit the specification.
    """

    def __init__(self, specification: Specification, longest: int) -> None:
        self.fate = WitnessStatus.ALIVE
        self._specification = specification
        self._longest = longest
        self._parts: dict[Hashable, _PartLinearization] = {}
        self._part_of: dict[int, Hashable] = {}

    def invoke(self, operation: Operation) -> None:
        """Register an open operation, which may take effect from now on."""
        part = self._specification.partition(operation)
        order = self._parts.get(part)
        if order is None:
            order = self._parts[part] = _PartLinearization(self._specification, self._longest)
        self._part_of[operation.id] = part
        order.open[operation.id] = operation

    @property
    def has_single_part(self) -> bool:
        """Whether the specification uses the default `partition`, so that there is only one part."""
        if isinstance(self._specification, PlainModel):
            return self._specification.per is None
        return getattr(type(self._specification), "partition", None) is Specification.partition

    def append(self, invoked: Invoke, completed: Complete) -> bool:
        """Try to place a completed operation without a search or a prior `invoke`.  Use this only if `has_single_part` is true.

        Return False if that fails.  The caller must then call `invoke` and `complete` for the operation.
        """
        if completed.outcome is not OK:
            return False
        order = self._parts.get(None)
        if order is None:
            order = self._parts[None] = _PartLinearization(self._specification, self._longest)
        # Most operations are appended and never examined again, so keep the events and build the `Operation` lazily.
        call = call_from_tuple((invoked.function, invoked.argument, completed.result, OK))
        following = self._specification.step(order.states[-1], call)
        if isinstance(following, Refusal):
            return order.try_place(operation_of(invoked, completed))
        order.latest.append((invoked, completed))
        order.states.append(following)
        return True

    def complete(self, operation: Operation) -> WitnessStatus:
        """Update the linearization for an operation that ended with any outcome, and return the new status."""
        part = self._part_of.pop(operation.id)
        if operation.outcome is not INFO:
            # If the partition depends on the result, the operation may have been placed in the wrong part.
            moved = self._specification.partition(operation) != part
            self.fate = WitnessStatus.LOST if moved else self._parts[part].complete(operation)
        return self.fate

    def list_orders(self) -> list[list[Operation]]:
        """Return the linearization of each part."""
        return [part.list_order() for part in self._parts.values()]

    def finish(self) -> WitnessStatus:
        """Validate the operations that are still open, which the specification may not have seen yet, and return the status."""
        for order in self._parts.values():
            for operation in order.open.values():
                validate_call(self._specification, unknown_of(operation))
        return self.fate


class _PartLinearization:
    """The linearization of one part.  `states[i]` is the state before the i-th operation.

    `latest` holds the most recent operations as event pairs.  Call `_flush_latest` before reading `_order`.
    """

    def __init__(self, specification: Specification, longest: int) -> None:
        self._is_plain = isinstance(specification, PlainModel)
        self._longest = longest
        self._short = min(SHORT * (RUN_STEPS if self._is_plain else 1), longest)
        self.open: dict[int, Operation] = {}
        self._specification = specification
        self._order: list[Operation] = []
        self.latest: list[tuple[Invoke, Complete]] = []
        self.states: list[State] = [specification.initial]
        self._placed_pending: set[int] = set()

    def _flush_latest(self) -> None:
        """Convert the event pairs in `latest` to operations and append them to the order."""
        self._order += [operation_of(*events) for events in self.latest]
        self.latest.clear()

    def complete(self, operation: Operation) -> WitnessStatus:
        """Update the order for an operation's completion, and return the new status."""
        self._flush_latest()
        counts = operation.outcome is OK or self._specification.evidence_of_failure(operation)
        if operation.id in self._placed_pending:
            self._placed_pending.discard(operation.id)
            return self._confirm_placed(operation, counts=counts)
        del self.open[operation.id]
        if not counts:
            # The operation is dropped, but still report a function that the specification lacks.
            validate_call(self._specification, unknown_of(operation))
            return WitnessStatus.ALIVE
        if self.try_place(operation):
            return WitnessStatus.ALIVE
        return self._reorder_suffix(self._earliest_position(operation), [operation])

    def list_order(self) -> list[Operation]:
        """Return the operations that are placed."""
        self._flush_latest()
        return self._order

    def try_place(self, operation: Operation) -> bool:
        """Append the operation, or insert a pure one at an earlier point where it fits.  Return False if neither works."""
        self._flush_latest()
        specification, states, call = self._specification, self.states, call_of(operation)
        following = specification.step(states[-1], call)
        if not isinstance(following, Refusal):
            self._order.append(operation)
            states.append(following)
            return True
        if self._is_plain or specification.pure(call):  # a plain class does not say which calls are reads
            for place in range(len(self._order) - 1, self._earliest_position(operation) - 1, -1):
                if specification.step(states[place], call) == states[place]:
                    self._order.insert(place, operation)
                    states.insert(place, states[place])
                    return True
        return False

    def _earliest_position(self, operation: Operation) -> int:
        """Return the operation's earliest possible position: after every operation that completed before it was invoked."""
        order, place = self._order, len(self._order)
        while place > 0:
            completed = order[place - 1].completed
            if completed is not None and completed < operation.invoked:
                break
            place -= 1
        return place

    def _confirm_placed(self, operation: Operation, *, counts: bool) -> WitnessStatus:
        """Check the real outcome of an operation that was placed while it was pending, and reorder if it does not fit."""
        place = next(place for place in range(len(self._order) - 1, -1, -1) if self._order[place].id == operation.id)
        if not counts:
            del self._order[place]
            return self._reorder_suffix(place, [])
        self._order[place] = operation
        if self._specification.step(self.states[place], call_of(operation)) == self.states[place + 1]:
            return WitnessStatus.ALIVE
        # The operation may have to move to an earlier position.
        return self._reorder_suffix(min(place, self._earliest_position(operation)), [])

    def _reorder_suffix(self, start: int, added: Sequence[Operation]) -> WitnessStatus:
        """Search for a new order of the suffix from `start` and the `added` operations.  Extend the window until one is found."""
        starts = sorted({max(start - more, 0) for more in WINDOWS}, reverse=True)
        cuts = [cut for cut in (start, *(other for other in starts if other < start)) if cut > 0]
        for cut, pending in self._list_windows(cuts):
            members = [*self._order[cut:], *added, *pending]
            suffix = SuffixModel(self._specification, self.states[cut], reduces=self._is_plain)
            if self._search(suffix, cut, members, added, self._short) is ALIVE:
                return WitnessStatus.ALIVE
        members = [*self._order, *added, *self.open.values()]
        try:
            with CheckScope(lambda: f"the first {len(members)} operations by {self._specification.name}"):
                return self._search(self._specification, 0, members, added, self._longest)
        except Interrupted as stop:
            stop.heard = True
            return WitnessStatus.LOST

    def _list_windows(self, cuts: Sequence[int]) -> Iterator[tuple[int, list[Operation]]]:
        """Yield the start of each window to search, and its open operations.  A user's model first does without old lost calls."""
        pending = list(self.open.values())
        if len(pending) > FEW_LOST and is_user_written(self._specification):
            recent = sorted(pending, key=attrgetter("invoked"))[-FEW_LOST:]
            yield from ((cut, recent) for cut in cuts)
        yield from ((cut, pending) for cut in cuts)

    def _search(
        self, start: Specification, cut: int, members: Sequence[Operation], added: Sequence[Operation], budget: int
    ) -> WitnessStatus:
        """Search for an order of the members, and put it in place of the order from position `cut` on."""
        found = find_likely_order(start, members, budget // 4)[0] if is_user_written(self._specification) else None
        if found is None:
            search = LinearizationSearch(start, members)
            outcome = search.run(budget)
            found = search.linearization()
            if found is None:
                return WitnessStatus.LOST if outcome is None else WitnessStatus.REFUTED
            if self._is_plain and isinstance(state_after(start, found), Refusal):  # the search has ignored the order of dicts
                return WitnessStatus.LOST
        self._replace_suffix(cut, found, added)
        return WitnessStatus.ALIVE

    def _replace_suffix(self, cut: int, found: Sequence[Operation], added: Sequence[Operation]) -> None:
        """Replace the order from position `cut` on."""
        for operation in (*self._order[cut:], *added):
            if operation.pending:
                self.open[operation.id] = operation
                self._placed_pending.discard(operation.id)
        del self._order[cut:], self.states[cut + 1 :]
        for operation in found:
            following = self._specification.step(self.states[-1], call_of(operation))
            assert not isinstance(following, Refusal), "the search and the specification contradict each other: please report this"
            self._order.append(operation)
            self.states.append(following)
            if operation.pending:
                del self.open[operation.id]
                self._placed_pending.add(operation.id)
