"""The base class of workload checkers, which collect the operations of some functions and check them together.

During a simulation, the check runs each time the history doubles.  Only a permanent violation ends the run early.  A lost element, for
example, may still reappear.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from collections.abc import Set as AbstractSet
from copy import copy
from dataclasses import dataclass
from operator import attrgetter
from typing import ClassVar, Self, TypeGuard

from .._support.gc_control import gc_disabled
from ..batch_monitor import BatchMonitor
from ..history import FAIL, FINAL_READ, OK, Complete, Event, Incident, Invoke, Operation, Value
from ..models.revealing import RevealingOperations
from ..models.user_model import check_outcome_types
from ..specification import SpecificationError
from ..values.nan import NAN_ADVICE, contains_nan
from ..verdict import Monitor, Status, Verdict, require_unit

__all__ = ["NO_FINAL_READ", "Workload", "WorkloadMonitor", "events"]

NO_FINAL_READ = "no final read succeeded after faults ended, so the final state is unknown"


@dataclass(frozen=True)
class Workload(ABC):
    """The base class for a checker of one workload's operations.  Operations of other functions are ignored.

    Cost: all checks during a run together take about two more than the final check alone.

    Attributes:
        functions: The functions to check, or None for all.
        unfit: Functions that change the object in ways that the checker does not model.  A history with one is rejected.
        lasting: The evidence kinds that no later operation can repair.  They end a run early.
        judges_final_state: The evidence kinds that more time to recover could prevent.  See `Property`.
        measures_durations: Whether it compares times with a number of seconds.  See `Property`.
        revealing: The functions whose results can show a violation.  A search needs one of them to succeed.  Empty means any function.
    """

    functions: ClassVar[frozenset[str] | None] = None
    unfit: ClassVar[frozenset[str]] = frozenset()
    lasting: ClassVar[frozenset[str]] = frozenset()
    judges_final_state: ClassVar[frozenset[str]] = frozenset()
    measures_durations: ClassVar[bool] = False
    revealing: ClassVar[tuple[str, ...]] = ()
    _kp_needs_writes: ClassVar[bool] = True
    _kp_checker_kind = "workload"  # see `registry.Checker.kind`
    _kp_recovery_began = -1  # the index of that event, if the history has one
    _kp_last_fault = -1  # the index of the last incident before it that is not a repair
    _kp_marked_final: ClassVar[AbstractSet[Value]] = frozenset()  # the ids of the reads that a recorded history calls final
    _kp_is_in_run = False

    @property
    def name(self) -> str:
        """The name shown in verdicts, which is the class name."""
        return type(self).__name__

    def start(self) -> Monitor:
        """Return a new monitor that checks the history each time its length doubles."""
        return WorkloadMonitor(self, growth=2, for_good=self._kp_is_permanent, revealing=self._kp_find_revealing())

    def _kp_find_revealing(self) -> RevealingOperations:
        return RevealingOperations(self.revealing, needs_writes=bool(self.revealing) and self._kp_needs_writes)

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """Check a history against the workload.

        Args:
            operations: The operations of the history, in any order.

        Returns:
            The verdict, with evidence if it is invalid.

        Raises:
            SpecificationError: An operation is malformed, or its function is in `unfit`.  Or a NaN in an argument may explain a violation.
        """
        require_unit(self, operations)
        given = check_outcome_types(operations)
        self.refuse_unfit(given)
        chosen = [one for one in given if self.functions is None or one.function in self.functions]
        chosen.sort(key=attrgetter("invoked"))
        if not chosen:
            return Verdict(self.name, Status.VALID, "there are no operations to judge")
        with gc_disabled():
            verdict = self._check_operations(chosen)
        if verdict.status is Status.INVALID:
            _refuse_nan_arguments(chosen)
        return verdict

    def refuse_unfit(self, operations: Iterable[Operation]) -> None:
        """Reject a history that uses a function in `unfit`.

        Raises:
            SpecificationError: One of `operations` uses such a function.
        """
        unfit = next((one for one in operations if one.function in self.unfit), None) if self.unfit else None
        if unfit is not None:
            knows = " and ".join(sorted(self.functions or ()))
            raise SpecificationError(f"{self.name} supports only {knows}, but {unfit.function} also changes the state").about(unfit)

    @abstractmethod
    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        """Return the verdict on this workload's operations, which are non-empty and in invocation order."""

    def _kp_learn_recovery(self, history: Iterable[Event], *, in_run: bool = False) -> Self:
        """Return a copy that knows when the faults ended.  `judge` cannot take that as an argument, because users override it."""
        learned: dict[str, object] = {}
        last_fault, marked = -1, set(self._kp_marked_final)
        for event in history:
            if _marks_final_read(event):
                marked.add(event.detail.get("operation"))
                learned["_kp_marked_final"] = marked
            elif _begins_recovery(event):
                learned |= {"_kp_recovery_began": event.index, "_kp_last_fault": last_fault, "_kp_is_in_run": in_run}
                break
            elif _is_fault(event):
                last_fault = event.index
        informed = copy(self) if learned else self
        for name, value in learned.items():
            object.__setattr__(informed, name, value)
        return informed

    def _kp_lacks_final_read(self, operations: Iterable[Operation]) -> bool:
        """Return True if the recovery phase tried to read, and never succeeded.  An earlier read may be stale, so it is no substitute."""
        reads = self._kp_list_recovery_reads(operations)
        return bool(reads) and not any(read.ok for read in reads)

    def _kp_list_recovery_reads(self, operations: Iterable[Operation]) -> list[Operation]:
        if self._kp_recovery_began < 0:
            return []
        functions = self._kp_find_revealing().functions
        return [one for one in operations if one.invoked > self._kp_recovery_began and one.function in functions]

    def _kp_is_permanent(self, verdict: Verdict) -> bool:
        return verdict.evidence is not None and verdict.evidence.kind in self.lasting

    def _kp_valid_verdict(self, reason: str) -> Verdict:
        return Verdict(self.name, Status.VALID, reason)

    def _kp_unknown_verdict(self, reason: str) -> Verdict:
        return Verdict(self.name, Status.UNKNOWN, reason)

    def _kp_untested_verdict(self, reason: str) -> Verdict:
        """Return the verdict on a history that could not have shown a violation.  A search needs only some run to show one."""
        return Verdict(self.name, Status.VALID if self._kp_is_in_run else Status.UNKNOWN, f"{reason}, so nothing was tested")


class WorkloadMonitor(BatchMonitor):
    """A monitor that passes the start of the recovery phase to its workload, or to a `ByKey` around it."""

    kinds = (Incident, Invoke, Complete)
    _property: Workload
    _last_fault: tuple[Event, ...] = ()

    def feed(self, event: Event) -> Verdict | None:
        """Collect the event, and return the verdict if a check finds a permanent violation."""
        if _begins_recovery(event):
            self._property = self._property._kp_learn_recovery([*self._last_fault, event], in_run=True)
        elif _marks_final_read(event):
            self._property = self._property._kp_learn_recovery([event])
        elif _is_fault(event):
            self._last_fault = (event,)
        return super().feed(event)


def _refuse_nan_arguments(operations: Iterable[Operation]) -> None:
    """Raise `SpecificationError` if a call has sent a NaN, which would look lost.  A NaN that only the system returns is its own fault."""
    for operation in operations:
        if contains_nan(operation.argument):
            raise SpecificationError(f"the argument of {operation.describe()} holds NaN, {NAN_ADVICE}")


def _begins_recovery(event: Event) -> bool:
    return isinstance(event, Incident) and event.kind == "calm"


def _marks_final_read(event: Event) -> TypeGuard[Incident]:
    return isinstance(event, Incident) and event.kind == FINAL_READ


def _is_fault(event: Event) -> bool:
    return isinstance(event, Incident) and event.kind not in ("restart", "resume", "heal")


def events(operations: Sequence[Operation]) -> Iterator[tuple[bool, Operation]]:
    """Yield (True, operation) for each invocation that did not fail and (False, operation) for each `ok` completion, in event order.

    `operations` must be in invocation order.
    """
    endings = [one for one in operations if one.outcome is OK and one.completed is not None]
    endings.sort(key=attrgetter("completed"))
    ahead = iter(endings)
    ending = next(ahead, None)
    for one in operations:
        while ending is not None and (ending.completed or 0) < one.invoked:
            yield False, ending
            ending = next(ahead, None)
        if one.outcome is not FAIL:
            yield True, one
    while ending is not None:
        yield False, ending
        ending = next(ahead, None)
