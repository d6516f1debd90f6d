"""The paces at which `NoHang` calls a system.  A faulty run and its control run get the same pace, so that their tables can be compared."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import cycle, islice
from math import inf
from random import Random

from .caller import Probe
from .rounds import Size
from .table import Pace, Step

__all__ = ["CONFIRMATIONS", "SILENCES", "after_each", "after_silences", "at_times", "list_starts", "ordinary", "slow", "steady", "unseen"]

CONFIRMATIONS = 16
"""The further answers that show that a call never fails by chance."""

SILENCES = tuple(10.0 * 2**number for number in range(22))
"""The virtual seconds before each visit.  They double, like a back-off, up to eight months.  An idle system waits at no cost."""

_SHARES = (0.0, 0.0, 1 / 300, 1 / 60, 1 / 20, 1 / 5, 0.9, 1.0)
"""The start of each round, as a share of the deadline.  The round at 0.9 lets clients replace the connections that a long wait has closed."""

_FOCUS = 0.8
"""The share of steady traffic that goes to the calls in question.  The rest is for the calls that they may depend on."""


def list_starts(deadline: float, *, is_brief: bool) -> list[float]:
    """Return the virtual seconds after which the ordinary rounds start."""
    return [0.0, deadline] if is_brief else [share * deadline for share in _SHARES]


def ordinary(starts: Iterable[float], deadline: float = inf, work: int | None = None, longest_silence: float = inf) -> Pace:
    """Return a short round and then long ones.  Further rounds interrupt each wait of more than `longest_silence` seconds."""
    steps: list[Step] = []
    for start in starts:
        # Only a whole round uses every connection.  Its answers are dropped, so that a stall gets no further chances.
        while steps and start - steps[-1].at > longest_silence:
            steps.append(Step(at=steps[-1].at + longest_silence, is_kept=False))
        steps.append(Step(Size.LONG if steps else Size.SHORT, start))
    return Pace(steps, deadline, work)


def at_times(starts: Iterable[float], work: int | None = None) -> Pace:
    """Return a long round at each start.  With endless zeros, that is a burst."""
    return Pace((Step(at=start) for start in starts), work=work)


def after_silences(silences: Iterable[float], work: int | None = None) -> Pace:
    """Return a visit of two long rounds after each silence.  The first round replaces the connections that the silence has closed."""
    return Pace([step for silence in silences for step in (Step(silence=silence), Step())], work=work)


def slow(call: Probe, rest: float, work: int | None) -> Pace:
    """Return attempts of one call with a rest before each, which trip no rate limit and no circuit breaker."""
    return Pace([Step([call], silence=rest, rest=0.0)] * CONFIRMATIONS, work=work)


def steady(calls: Sequence[Probe], others: Sequence[Probe], gap: float, deadline: float) -> Pace:
    """Return single calls with a gap between them, as in production, for at least `deadline` seconds."""
    random = Random(0)

    def list_steps() -> Iterator[Step]:
        for call in islice(cycle(calls), int(deadline / gap)):
            yield Step([call if random.random() < _FOCUS else random.choice(others)], silence=gap)
        yield Step(calls, silence=gap)

    return Pace(list_steps())


def unseen(calls: Sequence[Probe], rest: float | None = None) -> Step:
    """Return the step that makes calls only for their effects."""
    return Step(calls, rest=rest, is_kept=False)


def after_each(changes: Iterable[Probe], calls: Sequence[Probe], rest: float | None = None) -> list[Step]:
    """Return the steps that make each change, and then the calls."""
    return [step for change in changes for step in (unseen([change], rest), Step(calls, rest=rest))]
