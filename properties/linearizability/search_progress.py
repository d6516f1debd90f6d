"""Describe the progress of an analysis, for progress lines and `unknown` verdicts.

This module never calls the specification, because the specification itself may be what is slow.
"""

from collections.abc import Hashable
from dataclasses import dataclass, field

from .._support.interruption import Interrupted
from ..history import Operation, render
from ..models.plain.model import PlainModel
from ..models.user_model import Guarded
from ..specification import Specification
from .search import LinearizationSearch
from .segments import SegmentChecker

__all__ = ["Interrupted", "SearchProgress", "suggest_search_hints"]


@dataclass
class SearchProgress:
    """The progress of an analysis over the parts of an object.

    Attributes:
        parts: The number of parts.
        monitored: The number of parts that a specialized checker decided.
        method: That checker's description, such as "by zones".
        likely: The orders of the parts that `find_likely_order` has decided.
        likely_steps: The steps that it has taken.
        searches: Each remaining part with its search.
        refuted: The part that was refuted, with its search.
        stretches: The segment checker, if it refuted that part before the search did.
        conflicting: An operation of the conflict that a specialized checker found.
    """

    parts: int = 0
    monitored: int = 0
    method: str = ""
    likely: list[list[Operation]] = field(default_factory=list)
    likely_steps: int = 0
    searches: list[tuple[Hashable, LinearizationSearch]] = field(default_factory=list)
    refuted: tuple[Hashable, LinearizationSearch] | None = None
    stretches: SegmentChecker | None = None
    conflicting: Operation | None = None

    @property
    def steps(self) -> int:
        """The total number of steps of all searches."""
        return self.likely_steps + sum(search.steps for _part, search in self.searches)

    def first_undecided_part(self) -> tuple[Hashable, LinearizationSearch] | None:
        """Return the first part whose search has not ended, with that search, or None."""
        return next((each for each in self.searches if each[1].outcome is None), None)

    def describe_progress(self) -> str:
        """Describe how many parts are decided, and how far the first undecided search has got."""
        searched = len(self.likely) + sum(search.outcome is not None for _part, search in self.searches)
        clauses = []
        if self.parts > 1:
            ways = [(self.monitored, self.method), (searched, "by search")]
            how = ", ".join(f"{number} {way}" for number, way in ways if number)
            clauses.append(f"{self.monitored + searched} of {self.parts} parts are decided{f' ({how})' if how else ''}")
        at = self.first_undecided_part()
        if at is not None:
            part, search = at
            of = f"of part {render(part)} " if self.parts > 1 else ""
            clauses.append(f"{of}{search.passed_returns} of {search.return_count} completed operations were placed in order")
            stuck = search.stuck_operation
            if stuck is not None:
                clauses.append(f"the next to return is {stuck_words(stuck)}")
        return "; ".join(clauses) or "no operation was placed yet"


def stuck_words(operation: Operation) -> str:
    """Describe an operation with the event index of its invocation."""
    return f"{operation.describe()} (invoked at event {operation.invoked})"


def suggest_search_hints(specification: Specification) -> str:
    """Suggest the optional methods that could speed up the search for this specification.  Return an empty string if it has them all."""
    if isinstance(specification, PlainModel):
        split = "" if specification.per else "check each key alone with per=, "
        built_in = "a built-in model is much faster if one fits, such as FifoQueue (fifo-queue), Stack or KeyValue"
        return f"; it may help to {split}read the whole state more often, use fewer clients, or lose fewer replies; {built_in}"
    kind = type(specification.inner if isinstance(specification, Guarded) else specification)
    hints = []
    if getattr(kind, "partition", None) is Specification.partition:
        hints.append("`partition` (if it has parts, such as keys)")
    if getattr(kind, "pure", None) is Specification.pure:
        hints.append("`pure` (for reads)")
    if getattr(kind, "may_enable", None) is Specification.may_enable:
        hints.append("`may_enable` (if reads reveal the order of writes)")
    if getattr(kind, "reducer", None) is Specification.reducer:
        hints.append("`reducer` (if states keep what no call reads, such as request ids or the order of calls)")
    return f"; it may help to give {kind.__name__} a method {', '.join(hints)}" if hints else ""
