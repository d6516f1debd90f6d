"""The shrinker's random search, an evolutionary one, for failures on which delta debugging is stuck.

Delta debugging keeps one schedule and accepts only smaller ones.  If that schedule fails through a chain of coincidences, every deletion
breaks the chain.  A population also keeps failing schedules that are no smaller, and mutates those (`mutations.py`).  Schedules that depend
less on timing have more failing children, so the population drifts towards those from which actions can be deleted.

Some chains survive no mutation at all.  So some candidates are short, new schedules, which are drawn from the clues in the failure
(`resample.py`) or from the scenario alone (`restarts.py`).

Each source of candidates gets a share of the estimated work.  Resampling gets the largest, because its candidates have many calls.  While
the parents are long, most runs are short ones.  This module only proposes candidates, and `passes/search.py` runs them.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from random import Random

from ...sim.noise import keyed_integer
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Inject, Schedule
from ...sim.session import LINGER
from ..calibration import InjectionPoint
from ..generate import calibrate
from .denoise import disturb_calls
from .idle_actions import without_idle
from .mutations import mutate_schedule, mutate_without_noise, other_calls, retime, tail
from .ordering import DRAWN, READABLE, has_noise, load
from .resample import Clues, named_calls, resample_schedule
from .restarts import generate_contention_prefix, generate_prefix, has_quorum_contention, leader_crashes, one_round, quick_failovers

__all__ = ["Population"]

CAPACITY = 30
"""The maximum number of failing runs in the population."""

AGEING = 0.05
"""A member's cost is multiplied by its number of children to this power: after 100 children it counts as a quarter larger."""

SECOND = 0.5
"""The cost of one virtual second, in actions.  Shorter runs are preferred because their children take less time to try."""

FEW = 3
"""The load up to which a new schedule is hardly ever reduced to a smaller one."""

type _Source = Callable[[Record, type[Scenario], Sequence[InjectionPoint], Random], Schedule]


@dataclass
class _Member:
    record: Record
    cost: float
    children: int = 0

    def rank(self) -> float:
        """Return the cost, increased for each candidate already derived from this member.  The lowest rank is the next parent."""
        return float(self.cost * (1 + self.children) ** AGEING)


class Population:
    """A set of runs that fail in the same way, initially only `record`.

    `points` are the boundaries to which faults may be moved.  The candidates depend only on the arguments and on the added runs.  A
    different `number` gives an independent search.  Schedules are retimed and resampled once `clues` is set.
    """

    def __init__(self, record: Record, scenario: type[Scenario], points: Sequence[InjectionPoint], number: int) -> None:
        self._scenario = scenario
        self._points = points
        self._random = Random(keyed_integer(record.schedule.seed, "population", number))
        self._members: list[_Member] = []
        self._work: dict[_Source, float] = {}
        self._level = 0.0
        self.clues: Clues | None = None
        self.add(record)

    def add(self, record: Record) -> None:
        """Admit a failing run, unless the same run is a member already."""
        if all(member.record.digest != record.digest for member in self._members):
            self._members = sorted([*self._members, _Member(record, _cost(record))], key=_Member.rank)[:CAPACITY]

    def propose(self) -> tuple[Record, Schedule]:
        """Choose a parent, and return its record and the next candidate derived from it."""
        parent = min(self._members, key=_Member.rank)
        record = parent.record
        source = min(self._list_sources(record), key=lambda source: self._work.get(source, 0.0))
        candidate = source(record, self._scenario, self._points, self._random)
        # A source that has just become applicable starts level with the others, so that it does not crowd them out.
        self._level = max(self._level, self._work.get(source, 0.0))
        shares: dict[_Source, int] = {mutate_schedule: 2, retime: 2, other_calls: 2, self._resample: 8}
        self._work[source] = self._level + _estimate_work(candidate) / shares.get(source, 1)
        parent.children += 1
        return record, candidate

    def _list_sources(self, record: Record) -> list[_Source]:
        """Return the candidate generators that apply to this parent."""
        parent = record.schedule
        sources: list[_Source] = [mutate_schedule, tail]
        if load(parent) > FEW:
            sources.append(generate_prefix)
        if self.clues is not None:
            sources += [retime, self._resample]
        if has_noise(parent) and len(parent.actions) <= READABLE:
            sources += [mutate_without_noise, _disturb_calls]
        faults = sum(isinstance(action, Inject) for action in parent.actions)
        if faults > 2:
            sources.append(leader_crashes)
        if faults > READABLE and calibrate(self._scenario).failover is not None:
            sources.append(one_round)
        if calibrate(self._scenario).failover is not None and len(named_calls(record)) > 2:
            sources.append(quick_failovers)
        if len(parent.actions) - faults > max(faults, 3):
            sources.append(other_calls)
        if has_quorum_contention(self._scenario):
            sources.append(generate_contention_prefix)
        return sources

    def _resample(self, _record: Record, scenario: type[Scenario], _points: Sequence[InjectionPoint], random: Random) -> Schedule:
        assert self.clues is not None
        return resample_schedule(self.clues, scenario, random.getrandbits(32))


def _disturb_calls(record: Record, scenario: type[Scenario], points: Sequence[InjectionPoint], random: Random) -> Schedule:
    return disturb_calls(record.schedule, scenario, points, random.getrandbits(32))


def _estimate_work(candidate: Schedule) -> float:
    """Estimate the work of running a candidate, in virtual seconds of an idle system.  Five actions count as one second."""
    return LINGER + max((action.at for action in candidate.actions), default=0.0) + len(candidate.actions) / 5


def _cost(record: Record) -> float:
    """Return the size of a run in actions.  Noise costs less than in `ordering.py`, because a short noisy run is a good parent."""
    schedule = record.schedule.replace(actions=without_idle(record))
    return 1 + load(schedule) - (DRAWN - 1) * bool(schedule.noise) + SECOND * record.ended
