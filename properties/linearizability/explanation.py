"""Explain in words why a history is not linearizable.

The search provides the longest partial linearization, its final state, and the operation that could not be placed.  The explanation shows
the end of that order, the stuck operation, and every other candidate, each with the specification's refusal.  If the operation that caused
the refusal returned before the stuck one began, the explanation states that, because it rules out every other order.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from .._support.time_format import Places, format_intervals, in_history
from ..evidence_rows import type_line, type_refusal, type_unwritten
from ..history import Operation, Outcome, call_text, is_rejection, render
from ..models.counter import Counter
from ..models.queues import Container, FifoQueue, PriorityQueue, Stack
from ..models.unordered_queue import UnorderedQueue
from ..rejections import REJECTED
from ..specification import Impossible, NotEmpty, Refusal, Specification, SpecificationError, call_of, unknown_of
from .search import PartialLinearization
from .specialized.result import Note, returned

__all__ = ["ViolationExplanation", "align_columns", "explain", "explain_candidates"]

SHOWN = 6
"""The number of placed operations to show, and the number of other candidates."""


class _Cause(NamedTuple):
    """The reason why the stuck operation is refused.  `is_final` means that real-time order rules out every other order."""

    text: str
    is_final: bool = False
    named: tuple[Operation, ...] = ()
    """The other operations that the text mentions."""


class ViolationExplanation(NamedTuple):
    """A one-sentence reason, the evidence lines, and the operation ids and event indices involved, the decisive one last."""

    reason: str
    lines: tuple[str, ...]
    operations: tuple[int, ...]
    events: tuple[int, ...]


def explain(
    specification: Specification,
    deepest: PartialLinearization,
    note: str = "",
    places: Places | None = None,
    *,
    given: Specification | None = None,
    whole: Iterable[Operation] = (),
) -> ViolationExplanation:
    """Explain a violation from the search's deepest configuration.

    Args:
        specification: The specification that refuses the stuck operation.
        deepest: The longest partial linearization.
        note: A specialized checker's reason.  It is appended if it adds information.
        places: A function that gives the operations' locations in their file.
        given: The history's own specification, if `specification` is a substitute (see `Conflict`).
        whole: The full history, if only a prefix was checked.  The table then shows each operation's final outcome.
    """
    stuck = deepest.stuck
    placed = deepest.placed[-SHOWN:]
    hidden = len(deepest.placed) - len(placed)
    others = [operation for operation in deepest.candidates if operation is not stuck]
    rows = [(operation, "") for operation in placed]
    why, is_final, named = _explain_refusal(specification, deepest, given)
    rows.append((stuck, f"cannot be placed: {why}"))
    rows += [(operation, _explain_candidate(specification, deepest, operation)) for operation in others[:SHOWN]]
    result_filter = _ResultFilter(specification, [operation for operation, _note in rows], deepest)
    ids = {operation.id for operation, _note in rows}
    ended = {operation.id: operation for operation in whole if operation.id in ids}
    lines = _format_table([(ended.get(operation.id, operation), remark) for operation, remark in rows], result_filter, places)
    lines = [type_line(line, "call", one.id) for line, (one, _) in zip(lines, rows, strict=True)]
    lines[len(placed)] = type_refusal(str(lines[len(placed)]), stuck.id, rows[len(placed)][1], (one.id for one in named))
    if hidden:
        lines.insert(0, type_line(f"(an order of {hidden} earlier operations, then)", "omission"))
    if len(others) > SHOWN:
        lines.append(type_line(f"(and {len(others) - SHOWN} more that could come next, none of which helps)", "omission"))
    counted = isinstance(specification, Counter) and specification != given  # its initial value sums up operations that are not shown
    if isinstance(note, Note) and note.unwritten:
        lines.append(type_unwritten(f"({note})", note.unwritten))
    elif note and (others or not is_final or counted or isinstance(note, Note)):
        lines.append(f"({note})")
    placed = [*(one for one in named if one.id not in ids), *placed]
    shown = [*placed, *others[:SHOWN], stuck]
    events = [event for operation in (*placed, stuck) for event in (operation.invoked, operation.completed) if event is not None]
    return ViolationExplanation(
        _format_reason(stuck, result_filter), tuple(lines), tuple(operation.id for operation in shown), tuple(events)
    )


def explain_candidates(specification: Specification, deepest: PartialLinearization) -> list[tuple[Operation, str]]:
    """Return the stuck operation and then each other candidate, each with the reason why it cannot extend the order."""
    others = [operation for operation in deepest.candidates if operation is not deepest.stuck]
    stuck = (deepest.stuck, _explain_refusal(specification, deepest).text)
    return [stuck, *((operation, _explain_candidate(specification, deepest, operation)) for operation in others)]


class _ResultFilter:
    """A filter that shows only the results of reads, of functions that return a value, and of a function whose result is refused.

    For those operations even None is informative, as in a read of an unwritten register.  For a write it is not.
    """

    def __init__(self, specification: Specification, operations: Sequence[Operation], deepest: PartialLinearization) -> None:
        self._specification = specification
        self._functions_with_results = {operation.function for operation in operations if operation.ok and _has_result(operation)}
        if _is_result_refused(specification, deepest):
            self._functions_with_results.add(deepest.stuck.function)

    def should_show(self, operation: Operation) -> bool:
        """Return True if this operation's result should be shown."""
        finds = operation.function in self._functions_with_results or self._specification.pure(call_of(operation))
        return operation.ok and (finds or _has_result(operation))


def _is_result_refused(specification: Specification, deepest: PartialLinearization) -> bool:
    """Return True if the specification refuses the stuck operation, but would accept it without its result."""
    if not deepest.stuck.ok or not isinstance(specification.step(deepest.state, call_of(deepest.stuck)), Refusal):
        return False
    try:
        return not isinstance(specification.step(deepest.state, unknown_of(deepest.stuck)), Refusal)
    except SpecificationError:  # a model need not handle an outcome that its history lacks
        return False


def _has_result(operation: Operation) -> bool:
    return operation.result is not None and operation.result != operation.argument


def _format_reason(stuck: Operation, result_filter: _ResultFilter) -> str:
    if is_rejection(stuck):
        return f"{_with_article(stuck.function)} was rejected with {stuck.result}, and no order of the operations explains it"
    if stuck.error == REJECTED:
        return f"{_with_article(stuck.function)} was rejected ({render(stuck.result)}), and no order of the operations explains it"
    if stuck.outcome is Outcome.FAIL:
        return f"{_with_article(stuck.function)} failed, and no order of the operations explains it"
    if not result_filter.should_show(stuck):
        return f"{_format_call(stuck)} of {stuck.who} returned, and no order of the operations explains it"
    return f"{_with_article(stuck.function)} returned {render(stuck.result)}, and no order of the operations explains it"


def _with_article(function: str) -> str:
    return f"{'an' if function[:1].lower() in tuple('aeiou') else 'a'} {function}"


def _explain_refusal(specification: Specification, deepest: PartialLinearization, given: Specification | None = None) -> _Cause:
    """Explain why the stuck operation is refused, and name the operation that caused the refusal."""
    stuck = deepest.stuck
    following = specification.step(deepest.state, call_of(stuck))
    if not isinstance(following, Refusal):
        return _Cause("after it, nothing explains the operations that follow")
    why = str(following)
    if isinstance(following, Impossible):
        return _Cause(why)
    if isinstance(specification, Container) and (first := _describe_blocker(specification, deepest)):
        return first._replace(text=f"{why}; {first.text}")
    state = specification.initial
    blamed, refused = None, ""
    for operation in deepest.placed:
        after = specification.step(state, call_of(operation))
        if isinstance(after, Refusal):
            return _Cause(why)
        if after != state:
            # Blame the operation that caused this particular refusal, not a later unrelated change.
            met = specification.step(after, call_of(stuck))
            before, refused = refused, str(met) if isinstance(met, Refusal) else ""
            blamed = operation if refused != before or blamed is None else blamed
        state = after
    if blamed is None:
        # A substitute specification may start from a state in the middle of the history.
        later = type(given) is type(specification) and given.initial != specification.initial
        return _Cause(why if later else f"{why}; no call has changed the initial state")
    blamed = _find_insert(specification, deepest, following) or blamed
    if blamed.completed is not None and blamed.completed < stuck.invoked:
        return _Cause(f"{why}; {_describe_earlier(blamed)}", is_final=True, named=(blamed,))
    return _Cause(f"{why}, after {_format_call(blamed)} of {blamed.who}", named=(blamed,))


def _describe_earlier(operation: Operation) -> str:
    return f"{_format_call(operation)} of {operation.who} had returned before it began"


def _find_insert(specification: Specification, deepest: PartialLinearization, refusal: Refusal) -> Operation | None:
    """If the stuck operation found a container empty, return the insert of the value that was still in it.

    If several inserts match, return the last one to complete, so that a statement about real-time order holds for all.
    """
    if not isinstance(specification, Container | UnorderedQueue) or not isinstance(refusal, NotEmpty):
        return None
    put = [one for one in deepest.placed if one.function in specification.puts and one.argument == refusal.value]
    return max(put, key=returned, default=None)


def _describe_blocker(container: Container, deepest: PartialLinearization) -> _Cause | None:
    """Describe the insert whose value had to be removed first.  Return None if that is not the cause, or if values repeat."""
    if type(container) not in (FifoQueue, PriorityQueue, Stack):  # a subclass may transform the inserted values
        return None
    state, stuck = deepest.state, deepest.stuck
    assert isinstance(state, tuple)
    put = [operation for operation in deepest.placed if operation.function in container.puts]
    puts = {operation.argument: operation for operation in put}
    if len(puts) < len(put) or not state or stuck.function not in container.takes:
        return None
    first, wanted = puts[container.next(state)], puts.get(stuck.result)
    if first.completed is None:
        return None
    if isinstance(container, FifoQueue) and wanted is not None and first.completed < wanted.invoked:
        text = f"{_format_call(first)} of {first.who} had returned before {_format_call(wanted)} of {wanted.who} began"
        return _Cause(text, named=(first, wanted))
    return _Cause(_describe_earlier(first), is_final=True, named=(first,)) if first.completed < stuck.invoked else None


def _explain_candidate(specification: Specification, deepest: PartialLinearization, operation: Operation) -> str:
    """Explain why placing this candidate next does not help."""
    following = specification.step(deepest.state, call_of(operation))
    if isinstance(following, Refusal):
        return f"cannot come next: {following}"
    after = specification.step(following, call_of(deepest.stuck))
    if isinstance(after, Refusal):
        return f"could come next, but then {after}"
    return "could come next, but leads no further"


def _format_call(operation: Operation) -> str:
    return call_text(operation.function, operation.argument)


def _format_table(rows: list[tuple[Operation, str]], result_filter: _ResultFilter, places: Places | None) -> list[str]:
    """Format rows as aligned columns, as in `c1 write(3)   0.100 s .. 0.141 s   line 12   ok   note`."""
    operations = [operation for operation, _note in rows]
    cells = [
        (f"{operation.process} {_format_call(operation)}", when, *place, _format_outcome(operation, result_filter), note)
        for (operation, note), when, place in zip(rows, format_intervals(operations), _format_locations(operations, places), strict=True)
    ]
    return align_columns(cells)


def align_columns(rows: Sequence[Sequence[str]]) -> list[str]:
    """Format rows of strings as lines with aligned columns.  All rows must have the same length."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["   ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in rows]


def _format_locations(operations: Sequence[Operation], places: Places | None) -> Sequence[tuple[str, ...]]:
    """Return the location cell of each operation.  Omit the column if the locations are only event numbers."""
    if places is None or (locations := [*places(operations)]) == in_history(operations):
        return [()] * len(operations)
    return [(place,) for place in locations]


def _format_outcome(operation: Operation, result_filter: _ResultFilter) -> str:
    if is_rejection(operation):
        return f"raises {operation.result}"
    if operation.error == REJECTED:
        return f"-> {render(operation.result)}"
    if operation.outcome is not Outcome.OK:
        return "unknown" if operation.outcome is Outcome.INFO else "fail"
    return f"-> {render(operation.result)}" if result_filter.should_show(operation) else "ok"
