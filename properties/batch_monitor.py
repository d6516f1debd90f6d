"""A monitor for properties that check a whole list of operations at once.

The monitor collects operations and passes them to the property's `judge` method.  If a violation in a prefix of the history is permanent,
the monitor can also check early, each time the history has grown by a given factor.  All early checks together cost a small multiple of the
final one.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Protocol

from .history import OK, Complete, Event, Invoke, Operation, operation_of
from .judged import Judged, Need
from .models.revealing import ANY_OPERATION, RevealingOperations
from .specification import ArgumentError, SpecificationError, UnknownFunctionError
from .verdict import Status, Verdict

__all__ = ["MODEL_MISMATCH_ERRORS", "BatchMonitor", "BatchProperty", "add_scenario_advice"]


class BatchProperty(Protocol):
    """A property that checks a list of operations."""

    @property
    def functions(self) -> frozenset[str] | None:
        """The function names to check, or None for all."""
        ...

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """Return the verdict on these operations."""
        ...


class BatchMonitor:
    """A monitor that collects operations and checks them in batches.

    Args:
        prop: The property.
        growth: Check again whenever the number of completed operations has grown by this factor.  None checks only at the end.
        first: The number of completed operations at the first check.
        for_good: Returns True if an `invalid` verdict is permanent, whatever events follow.  By default all are.
        whole: Pass all operations to the property, not only those in its `functions`.
        revealing: The operations whose results can show a violation.  A search needs one of them to succeed.
    """

    kinds: tuple[type[Event], ...] = (Invoke, Complete)

    def __init__(
        self,
        prop: BatchProperty,
        growth: float | None = None,
        first: int = 16,
        for_good: Callable[[Verdict], bool] = lambda _verdict: True,
        *,
        whole: bool = False,
        revealing: RevealingOperations = ANY_OPERATION,
    ) -> None:
        self.was_undecided = False
        """Whether a check during the run has ended without a decision."""
        self._violation: Verdict | None = None
        self._revealing = revealing
        self._property = prop
        self._functions = None if whole else prop.functions
        self._growth = growth
        self._next_check = first
        self._is_permanent = for_good
        self._invoked: dict[int, Invoke] = {}
        self._completed: dict[int, Complete] = {}

    def feed(self, event: Event) -> Verdict | None:
        """Collect the event and run a check if one is due.  Return the verdict if that finds a permanent violation."""
        if isinstance(event, Invoke):
            functions = self._functions
            if functions is None or event.function in functions:
                self._invoked[event.operation] = event
        elif isinstance(event, Complete) and event.operation in self._invoked:
            self._completed[event.operation] = event
            if self._growth is not None and len(self._completed) >= self._next_check:
                self._next_check = int(self._next_check * self._growth)
                verdict = self.finish()
                if verdict.status is Status.INVALID and self._is_permanent(verdict):
                    self._violation = verdict
                    return verdict
                self.was_undecided |= verdict.status is Status.UNKNOWN
        return None

    def so_far(self) -> Verdict | None:
        """Check now, because the run is ending between two checks.  Return the verdict if it is a permanent violation."""
        if self._growth is None or not self._completed:
            return None
        try:
            verdict = self.finish()
        except SpecificationError:
            return None  # do not hide the violation that ended the run.  `finish` raises this error in runs that pass.
        return verdict if verdict.status is Status.INVALID and self._is_permanent(verdict) else None

    def finish(self) -> Verdict:
        """Return the verdict on all operations so far.  Open operations count as `info`."""
        pairs = ((invoke, self._completed.get(number)) for number, invoke in self._invoked.items())
        try:
            verdict = self._property.judge(operation_of(*pair) for pair in pairs)
        except MODEL_MISMATCH_ERRORS as error:
            raise add_scenario_advice(self._property, error) from None
        if verdict.status is Status.UNKNOWN and self._violation is not None:
            return self._violation
        return verdict

    def count_judged(self) -> Judged:
        """Count the successful operations, or none if none of them could reveal a violation.  A function must not always fail."""
        functions = self._property.functions
        called = [invoke for invoke in self._invoked.values() if functions is None or invoke.function in functions]
        succeeded = [invoke for invoke in called if self._has_succeeded(invoke)]
        decisive = self._revealing.build_need(operation_of(invoke, self._completed[invoke.operation]) for invoke in succeeded)
        names = {invoke.function for invoke in succeeded}
        needs = {}
        for name, calls in Counter(invoke.function for invoke in called).items():
            need = Need.for_operation(name, met=True) if name in names else Need.for_failures(name, calls)
            needs[need.what] = need
        needs[decisive.what] = decisive
        if self._revealing.list_further_needs is not None:
            operations = [operation_of(invoke, self._completed.get(invoke.operation)) for invoke in called]
            with suppress(SpecificationError):  # as in `so_far`
                needs |= {need.what: need for need in self._revealing.list_further_needs(operations)}
        count = len(succeeded) if decisive.met else 0
        return Judged(count, "operation", tuple(needs.values()), self._revealing.count_writes(called), self._revealing.is_preset)

    def _has_succeeded(self, invoke: Invoke) -> bool:
        complete = self._completed.get(invoke.operation)
        return complete is not None and complete.outcome is OK


MODEL_MISMATCH_ERRORS = (UnknownFunctionError, ArgumentError)
"""The errors that a specification raises for an unknown function or a wrongly shaped argument."""


def add_scenario_advice(prop: BatchProperty, error: SpecificationError) -> SpecificationError:
    """Return a new error whose message adds advice on how to fix the scenario."""
    if isinstance(error, UnknownFunctionError):
        known = ", ".join(f'"{function}"' for function in error.functions)
        leave_out = f"let the property judge only those, {type(prop).__name__}(..., functions=frozenset({{{known}}}))"
        return SpecificationError(f"{error}: rename your operation, {leave_out}, or give it another specification")
    advice = "the argument consists of all values that `@operation(...)` draws, so draw any others inside the method, with `client.random`"
    return SpecificationError(f"{error}: {advice}")
