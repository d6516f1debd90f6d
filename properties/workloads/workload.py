"""What the checkers of workloads have in common: they collect some functions' operations, and judge them as a whole.

While a simulation runs they look whenever the history has doubled, and end the run at a violation that nothing can repair.  Not
all are of that kind: what is lost so far may yet be found.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import ClassVar

from .._support.batch_monitor import Collecting
from .._support.gc_control import uncollected
from ..history import FAIL, OK, Operation
from ..models.user_model import with_outcomes
from ..specification import SpecificationError
from ..verdict import Monitor, Status, Verdict

__all__ = ["Workload", "events"]


@dataclass(frozen=True)
class Workload(ABC):
    """A property of the operations of certain functions, what a workload promises of them; others are not looked at.

    `unfit` are functions that change what it is about in ways that it does not know, so that nothing is promised.  `lasting` are the kinds
    of evidence that stay true whatever follows.  Cost: all looks together, about two more than one at the end.
    """

    functions: ClassVar[frozenset[str] | None] = None
    unfit: ClassVar[frozenset[str]] = frozenset()
    lasting: ClassVar[frozenset[str]] = frozenset()

    @property
    def name(self) -> str:
        """How verdicts call it: by its class."""
        return type(self).__name__

    def start(self) -> Monitor:
        """A fresh monitor, which looks whenever the history has doubled."""
        return Collecting(self, growth=2, for_good=self._for_good)

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """The verdict on these operations.

        Raises:
            SpecificationError: one of them is not of the shape that the workload has, or `unfit`.
        """
        given = with_outcomes(operations)
        self.refuse_unfit(given)
        chosen = [one for one in given if self.functions is None or one.function in self.functions]
        chosen.sort(key=attrgetter("invoked"))
        if not chosen:
            return Verdict(self.name, Status.VALID, "there are no operations to judge")
        with uncollected():
            return self._judged(chosen)

    def refuse_unfit(self, operations: Iterable[Operation]) -> None:
        """See that none of these operations is `unfit`.

        Raises:
            SpecificationError: one is.
        """
        unfit = next((one for one in operations if one.function in self.unfit), None) if self.unfit else None
        if unfit is not None:
            knows = " and ".join(sorted(self.functions or ()))
            raise SpecificationError(f"{self.name} knows {knows} only, and {unfit.function} changes what they find").about(unfit)

    @abstractmethod
    def _judged(self, operations: Sequence[Operation]) -> Verdict:
        """The verdict on operations of this workload in the order of their invocations, at least one."""

    def _for_good(self, verdict: Verdict) -> bool:
        return verdict.evidence is not None and verdict.evidence.kind in self.lasting

    def _valid(self, reason: str) -> Verdict:
        return Verdict(self.name, Status.VALID, reason)

    def _unknown(self, reason: str) -> Verdict:
        return Verdict(self.name, Status.UNKNOWN, reason)


def events(operations: Sequence[Operation]) -> Iterator[tuple[bool, Operation]]:
    """Beginnings (True) and ends of operations in the order of events: those of calls that may count, and all `ok` ends.

    The operations are in the order of their invocations.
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
