"""The monitor of properties that judge operations as a whole: it collects them, looks now and then, and says the last word.

A property that has `judge(operations)` needs no more than this to be used while a simulation runs.  Where what is wrong with a
prefix of a history stays wrong, whatever follows, the monitor may look before the end: whenever the history has grown by a
given factor since the last look, so all looks together cost about as much as a few more at the end.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Protocol

from ..history import Complete, Event, Invoke, Operation, operation_of
from ..specification import ArgumentError, SpecificationError, UnknownFunctionError
from ..verdict import Status, Verdict

__all__ = ["UNFIT", "Collecting", "Judging", "advised"]


class Judging(Protocol):
    """A property of operations.  `functions` restricts it to some of them; None takes them all."""

    @property
    def functions(self) -> frozenset[str] | None:
        """The functions that it looks at."""
        ...

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """The verdict on these operations."""
        ...


class Collecting:
    """A monitor for `prop`.

    It looks first after `first` completed operations, and again whenever they have grown by `growth` (None: only at the end).
    `for_good` says of an `invalid` verdict whether nothing that may follow can repair the history; by default nothing can.  With `whole`
    the property is given operations of other functions than its own, too.
    """

    kinds = (Invoke, Complete)

    def __init__(
        self,
        prop: Judging,
        growth: float | None = None,
        first: int = 16,
        for_good: Callable[[Verdict], bool] = lambda _verdict: True,
        *,
        whole: bool = False,
    ) -> None:
        self._property = prop
        self._functions = None if whole else prop.functions
        self._growth = growth
        self._next_look = first
        self._for_good = for_good
        self._invoked: dict[int, Invoke] = {}
        self._completed: dict[int, Complete] = {}

    def feed(self, event: Event) -> Verdict | None:
        """Take the next event; `invalid` if a look finds what nothing can repair."""
        if isinstance(event, Invoke):
            functions = self._functions
            if functions is None or event.function in functions:
                self._invoked[event.operation] = event
        elif isinstance(event, Complete) and event.operation in self._invoked:
            self._completed[event.operation] = event
            if self._growth is not None and len(self._completed) >= self._next_look:
                self._next_look = int(self._next_look * self._growth)
                verdict = self.finish()
                if verdict.status is Status.INVALID and self._for_good(verdict):
                    return verdict
        return None

    def so_far(self) -> Verdict | None:
        """`invalid` if what was seen so far is, and nothing that may follow can repair it: for whoever ends a run between two looks."""
        if self._growth is None or not self._completed:
            return None
        try:
            verdict = self.finish()
        except SpecificationError:
            return None  # which is for the end of a run that nothing else was wrong with
        return verdict if verdict.status is Status.INVALID and self._for_good(verdict) else None

    def finish(self) -> Verdict:
        """The verdict on all operations so far; those without a completion may have happened or not."""
        pairs = ((invoke, self._completed.get(number)) for number, invoke in self._invoked.items())
        try:
            return self._property.judge(operation_of(*pair) for pair in pairs)
        except UNFIT as error:
            raise advised(self._property, error) from None


UNFIT = (UnknownFunctionError, ArgumentError)
"""What a specification raises where a run has operations that it does not know, or with other arguments."""


def advised(prop: Judging, error: SpecificationError) -> SpecificationError:
    """The error with what its author can do about it."""
    if isinstance(error, UnknownFunctionError):
        known = ", ".join(f'"{function}"' for function in error.functions)
        leave_out = f"let the property judge only those, {type(prop).__name__}(..., functions=frozenset({{{known}}}))"
        return SpecificationError(f"{error}: {leave_out}, or give it another specification")
    drawn = "this is made of all that `@operation(...)` draws, so draw what is not part of it in the method, with `client.random`"
    return SpecificationError(f"{error}: {drawn}")
