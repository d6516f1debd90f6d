"""Why a history is not linearizable, in words that a person at 3 am understands.

The search leaves the longest order that it could build, the state after it, and the operation that could not be placed.  The
explanation shows the end of that order, then that operation, then everything else that could have come next, each with the
specification's own reason.  Where the last operation that changed the state had returned before the stuck one began, it says so,
because that is what rules out every other order.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from .._support.time_format import Places, spans
from ..history import Operation, Outcome, render
from ..models.counter import Counter
from ..models.queues import Container, FifoQueue, PriorityQueue, Stack
from ..models.unordered_queue import UnorderedQueue
from ..specification import Impossible, Refusal, Specification, call_of
from .search import Deepest
from .specialized.register import INVOKED_LATER, NEVER_WRITTEN
from .specialized.result import returned

__all__ = ["Explanation", "aligned", "explain", "reasons"]

SHOWN = 6
"""How many operations of the order, and how many candidates, are shown."""


TOO_LATE = "had returned before it began"
"""What rules out every other order, where nothing else could come next: no more need be said."""


class Explanation(NamedTuple):
    """A sentence, lines for a person, and the operations and events that they speak of, the decisive one last."""

    reason: str
    lines: tuple[str, ...]
    operations: tuple[int, ...]
    events: tuple[int, ...]


def explain(
    specification: Specification,
    deepest: Deepest,
    note: str = "",
    places: Places | None = None,
    *,
    given: Specification | None = None,
    whole: Iterable[Operation] = (),
) -> Explanation:
    """The explanation of an unlinearizable history from the configuration that got furthest; `note` is added where that helps.

    `places` says where each operation stands, if there is somewhere to look.  `given` is the specification of the history, where another
    one refuses a part of it.  Of the beginning of a `whole` history people are told how operations ended there.
    """
    stuck = deepest.stuck
    placed = deepest.placed[-SHOWN:]
    hidden = len(deepest.placed) - len(placed)
    others = [operation for operation in deepest.candidates if operation is not stuck]
    rows = [(operation, "") for operation in placed]
    why = _why(specification, deepest, given)
    rows.append((stuck, f"cannot be placed: {why}"))
    rows += [(operation, _alternative(specification, deepest, operation)) for operation in others[:SHOWN]]
    answers = _Answers(specification, [operation for operation, _note in rows])
    ids = {operation.id for operation, _note in rows}
    ended = {operation.id: operation for operation in whole if operation.id in ids}
    lines = _table([(ended.get(operation.id, operation), said) for operation, said in rows], answers, places)
    if hidden:
        lines.insert(0, f"(an order of {hidden} earlier operations, then)")
    if len(others) > SHOWN:
        lines.append(f"(and {len(others) - SHOWN} more that could come next, none of which leads on)")
    counted = isinstance(specification, Counter) and specification != given  # it begins with what is not shown
    telling = note.startswith(NEVER_WRITTEN) or note.endswith(INVOKED_LATER) or counted
    if note and (others or not why.endswith(TOO_LATE) or telling):
        lines.append(f"({note})")
    shown = [*placed, *others[:SHOWN], stuck]
    events = [event for operation in (*placed, stuck) for event in (operation.invoked, operation.completed) if event is not None]
    return Explanation(_reason(stuck, answers), tuple(lines), tuple(operation.id for operation in shown), tuple(events))


def reasons(specification: Specification, deepest: Deepest) -> list[tuple[Operation, str]]:
    """The operation that cannot be placed, and then every other candidate, each with what stands against it."""
    others = [operation for operation in deepest.candidates if operation is not deepest.stuck]
    stuck = (deepest.stuck, f"cannot be placed: {_why(specification, deepest)}")
    return [stuck, *((operation, _alternative(specification, deepest, operation)) for operation in others)]


class _Answers:
    """Which operations are there for what they return: reads, and whatever else was answered with more than None.

    Of these None is what they found, for example a register that nobody has written; of a write it is no news.
    """

    def __init__(self, specification: Specification, operations: Sequence[Operation]) -> None:
        self._specification = specification
        self._finding = {operation.function for operation in operations if operation.ok and _tells(operation)}

    def tells(self, operation: Operation) -> bool:
        """True if what this operation returned is worth showing."""
        finds = operation.function in self._finding or self._specification.pure(call_of(operation))
        return operation.ok and (finds or _tells(operation))


def _tells(operation: Operation) -> bool:
    return operation.result is not None and operation.result != operation.argument


def _reason(stuck: Operation, answers: _Answers) -> str:
    if stuck.outcome is Outcome.FAIL:
        return f"{_a(stuck.function)} failed, and no order of the operations explains it"
    if not answers.tells(stuck):
        return f"{_called(stuck)} of {stuck.who} returned, and no order of the operations explains it"
    return f"{_a(stuck.function)} returned {render(stuck.result)}, and no order of the operations explains it"


def _a(function: str) -> str:
    return f"{'an' if function[:1].lower() in tuple('aeiou') else 'a'} {function}"


def _why(specification: Specification, deepest: Deepest, given: Specification | None = None) -> str:
    """Why the stuck operation does not fit, and who is to blame for the state that it met."""
    stuck = deepest.stuck
    following = specification.step(deepest.state, call_of(stuck))
    if not isinstance(following, Refusal):
        return "after it, nothing explains the operations that follow"
    why = str(following)
    if isinstance(following, Impossible):
        return why
    if isinstance(specification, Container) and (first := _in_the_way(specification, deepest)):
        return f"{why}; {first}"
    state = specification.initial
    blamed, refused = None, ""
    for operation in deepest.placed:
        after = specification.step(state, call_of(operation))
        if isinstance(after, Refusal):
            return why
        if after != state:
            # Who brought this very refusal about, not who changed something else since.
            met = specification.step(after, call_of(stuck))
            before, refused = refused, str(met) if isinstance(met, Refusal) else ""
            blamed = operation if refused != before or blamed is None else blamed
        state = after
    if blamed is None:
        # A register that begins with what it held in the middle of the history is one that was put in place of the given one.
        later = type(given) is type(specification) and given.initial != specification.initial
        return why if later else f"{why}, as at the beginning"
    blamed = _who_put(specification, deepest, why) or blamed
    if blamed.completed is not None and blamed.completed < stuck.invoked:
        return f"{why}; {_called(blamed)} of {blamed.who} {TOO_LATE}"
    return f"{why}, after {_called(blamed)} of {blamed.who}"


def _who_put(specification: Specification, deepest: Deepest, why: str) -> Operation | None:
    """Where somebody found a queue empty that was not: who put in what is there.  Whoever took another value is not to blame for that.

    Of several who put in the same the last to return, so that what is said of him holds of all.
    """
    stuck = deepest.stuck
    if not isinstance(specification, Container | UnorderedQueue) or stuck.function not in specification.takes or stuck.result is not None:
        return None
    puts = (one for one in deepest.placed if one.function in specification.puts)
    put = [one for one in puts if why.startswith(f"{render(one.argument)} is in it")]
    return max(put, key=returned, default=None)


def _in_the_way(container: Container, deepest: Deepest) -> str:
    """Who put in what would have to be taken first, if that is why nothing else can be; empty if it is not, or if values repeat."""
    if type(container) not in (FifoQueue, PriorityQueue, Stack):  # it may change what is put in
        return ""
    state, stuck = deepest.state, deepest.stuck
    assert isinstance(state, tuple)
    put = [operation for operation in deepest.placed if operation.function in container.puts]
    puts = {operation.argument: operation for operation in put}
    if len(puts) < len(put) or not state or stuck.function not in container.takes:
        return ""
    first, wanted = puts[container.next(state)], puts.get(stuck.result)
    if first.completed is None:
        return ""
    if isinstance(container, FifoQueue) and wanted is not None and first.completed < wanted.invoked:
        return f"{_called(first)} of {first.who} had returned before {_called(wanted)} of {wanted.who} began"
    return f"{_called(first)} of {first.who} {TOO_LATE}" if first.completed < stuck.invoked else ""


def _alternative(specification: Specification, deepest: Deepest, operation: Operation) -> str:
    """Why this candidate does not help."""
    following = specification.step(deepest.state, call_of(operation))
    if isinstance(following, Refusal):
        return f"cannot come next: {following}"
    after = specification.step(following, call_of(deepest.stuck))
    if isinstance(after, Refusal):
        return f"could come next, but then {after}"
    return "could come next, but leads no further"


def _called(operation: Operation) -> str:
    return f"{operation.function}({'' if operation.argument is None else render(operation.argument)})"


def _table(rows: list[tuple[Operation, str]], answers: _Answers, places: Places | None) -> list[str]:
    """`c1 write(3)   0.100 s .. 0.141 s   line 12   ok   note`, in columns."""
    operations = [operation for operation, _note in rows]
    cells = [
        (f"{operation.process} {_called(operation)}", when, *place, _end(operation, answers), note)
        for (operation, note), when, place in zip(rows, spans(operations), _places(operations, places), strict=True)
    ]
    return aligned(cells)


def aligned(rows: Sequence[Sequence[str]]) -> list[str]:
    """Rows of equally many texts, at least one row, as lines with columns."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["   ".join(map(str.ljust, row, widths)).rstrip() for row in rows]


def _places(operations: Sequence[Operation], places: Places | None) -> Sequence[tuple[str, ...]]:
    """The places, if they are others than the events that a history without times is told by."""
    told = [] if places is None else [*places(operations)]
    return [(place,) for place in told] if any(not place.startswith("event ") for place in told) else [()] * len(operations)


def _end(operation: Operation, answers: _Answers) -> str:
    if operation.outcome is not Outcome.OK:
        return "unknown" if operation.outcome is Outcome.INFO else "fail"
    return f"-> {render(operation.result)}" if answers.tells(operation) else "ok"
