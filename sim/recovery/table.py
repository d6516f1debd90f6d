"""Probe a system at a given pace, and return the table of its answers.  Every check of `NoHang` calls the system through `probe`."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from math import inf
from typing import NamedTuple

from .caller import Caller, Probe, Result
from .rounds import Round, Rounds, Size, Subject

__all__ = ["NO_ANSWERS", "Pace", "Step", "Table", "probe"]


class Step(NamedTuple):
    """One round of a pace.

    Attributes:
        calls: The probes, or the size of an ordinary round.
        at: The earliest start, in virtual seconds after the start of the pace.
        silence: The least virtual seconds without a call before it.
        rest: If given, an unanswered call is repeated, and then repeated after this many seconds unless it was `ok`.
        is_kept: Whether the table gets its answers.  Otherwise its calls only change the system.
    """

    calls: Sequence[Probe] | Size = Size.LONG
    at: float = 0.0
    silence: float = 0.0
    rest: float | None = None
    is_kept: bool = True


class Pace(NamedTuple):
    """The steps of one way to call a system.

    Attributes:
        steps: The steps in order.  There may be no end.
        deadline: No earlier step runs into the one that starts at this time.
        work: The events and wake-ups that one wait may cost, or None for `MOST_WORK`.
    """

    steps: Iterable[Step]
    deadline: float = inf
    work: int | None = None


class Table(NamedTuple):
    """The rounds of one or more paces.  It is not complete if a wait cost too much, or the run has stopped."""

    rounds: tuple[Round, ...] = ()
    is_complete: bool = True

    @property
    def last(self) -> Round:
        """The last round, or an incomplete one if there is none."""
        return self.rounds[-1] if self.rounds else Round(is_complete=False)

    @property
    def starts(self) -> list[float]:
        """The `start` of each round."""
        return [each.start for each in self.rounds]

    @property
    def succeeded(self) -> set[Subject]:
        """The calls that were `ok` in some round, and their operations."""
        return {subject for each in self.rounds for subject in each.succeeded}

    def list_results(self) -> Iterator[Result]:
        """Yield the results of all rounds in order."""
        for each in self.rounds:
            yield from each.results

    def join(self, later: Table) -> Table:
        """Return a table with the rounds of both."""
        return Table(self.rounds + later.rounds, self.is_complete and later.is_complete)


NO_ANSWERS = Table()


def probe(caller: Caller, rounds: Rounds, pace: Pace, until: Callable[[Table], bool] = lambda _table: False) -> Table:
    """Take the steps of a pace, and stop early once `until` accepts the table so far."""
    world, table = caller.world, NO_ANSWERS
    began = world.now
    for step in pace.steps:
        silence = max(began + step.at - world.now, step.silence)
        if not caller.wait(silence, pace.work):
            return table._replace(is_complete=False)
        end = began + pace.deadline if step.at < pace.deadline else inf
        if world.now >= end:
            continue
        latest = rounds.call(caller, step.calls, end, step.rest)
        if step.is_kept:
            table = Table((*table.rounds, latest._replace(start=step.at, silence=silence)))
            if until(table):
                break
    return table
