"""The base class of workload checkers, which collect the operations of some functions and check them together.

During a simulation, the check runs each time the history doubles.  Only a permanent violation ends the run early.  A lost element, for
example, may still reappear.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import ClassVar

from .._support.gc_control import gc_disabled
from ..batch_monitor import BatchMonitor
from ..history import FAIL, OK, Operation
from ..models.revealing import RevealingOperations
from ..models.user_model import check_outcome_types
from ..specification import SpecificationError
from ..verdict import Monitor, Status, Verdict

__all__ = ["Workload", "events"]


@dataclass(frozen=True)
class Workload(ABC):
    """The base class for a checker of one workload's operations.  Operations of other functions are ignored.

    Cost: all checks during a run together take about two more than the final check alone.

    Attributes:
        functions: The functions to check, or None for all.
        unfit: Functions that change the object in ways that the checker does not model.  A history with one is rejected.
        lasting: The evidence kinds that no later operation can repair.  They end a run early.
        judges_final_state: The evidence kinds that more time to recover could prevent.  See `Property`.
        revealing: The functions whose results can show a violation.  A search needs one of them to succeed.  Empty means any function.
    """

    functions: ClassVar[frozenset[str] | None] = None
    unfit: ClassVar[frozenset[str]] = frozenset()
    lasting: ClassVar[frozenset[str]] = frozenset()
    judges_final_state: ClassVar[frozenset[str]] = frozenset()
    revealing: ClassVar[tuple[str, ...]] = ()
    _needs_writes: ClassVar[bool] = True
    _checker_kind = "workload"  # see `registry.Checker.kind`

    @property
    def name(self) -> str:
        """The name shown in verdicts, which is the class name."""
        return type(self).__name__

    def start(self) -> Monitor:
        """Return a new monitor that checks the history each time its length doubles."""
        return BatchMonitor(self, growth=2, for_good=self._is_permanent, revealing=self._find_revealing())

    def _find_revealing(self) -> RevealingOperations:
        return RevealingOperations(self.revealing, needs_writes=bool(self.revealing) and self._needs_writes)

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """Check a history against the workload.

        Args:
            operations: The operations of the history, in any order.

        Returns:
            The verdict, with evidence if it is invalid.

        Raises:
            SpecificationError: An operation is malformed, or its function is in `unfit`.
        """
        given = check_outcome_types(operations)
        self.refuse_unfit(given)
        chosen = [one for one in given if self.functions is None or one.function in self.functions]
        chosen.sort(key=attrgetter("invoked"))
        if not chosen:
            return Verdict(self.name, Status.VALID, "there are no operations to judge")
        with gc_disabled():
            return self._check_operations(chosen)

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

    def _is_permanent(self, verdict: Verdict) -> bool:
        return verdict.evidence is not None and verdict.evidence.kind in self.lasting

    def _valid_verdict(self, reason: str) -> Verdict:
        return Verdict(self.name, Status.VALID, reason)

    def _unknown_verdict(self, reason: str) -> Verdict:
        return Verdict(self.name, Status.UNKNOWN, reason)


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
