"""Successions: whoever leads falls, again and again, and others fall just when it is replaced.

A protocol is weakest while it replaces its leader, and its bugs need several faults in a row at a few places.  A voter that forgets its
vote does harm only if it restarts between the requests of two candidates; an entry of an old term is committed wrongly only if three
leaders fall one after the other, each at the right moment.  So a schedule of this sort strikes many times at one to three places, which
differ from schedule to schedule.  There are two kinds:

- the leader falls, or all hosts stand still until their time-outs have passed, and whoever crosses one of the places while there is no
  leader is crashed there and back at once; or the leader only stands still, or is cut off, for about as long as it takes to replace it, so
  that it is back and still leads when the others have begun to look for another;
- leader after leader is crashed, at one of its own places or at any time, with little time between.

They are short and have few calls: most of what a run costs is its beginning and its end.

Some have a single round of the first kind.  A host that one change of leader leaves behind for good is often brought back by the next, so
of many rounds only the last can show it, and one round costs a fraction of many.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random

import msgspec

from ..sim.fault import ANY, Fault
from ..sim.faults import Pause
from ..sim.mix import AT_ONCE, Cast, drawn
from ..sim.schedule import Action, Boundary, Call, Inject
from .census import Crossing, Replacement, log_uniform
from .episodes import Kind

__all__ = ["CRASHES", "Successions", "killpoints"]

CRASHES = ("kill", "power-loss")
"""Kinds of fault, by name, of which there must be one."""

ABSENCES = ("pause", "partition")
"""Those after which a host goes on as if nothing had happened."""


class Successions:
    """The rounds of one schedule.

    `replacement` is what the census knows of how a leader is replaced, `crossings` what is crossed at any time.  `kinds` are the scenario's
    kinds of fault; `volley` draws calls from some time on, with a gap between them, and `may_strike_others` says whether a fault may be
    given another target than it was drawn with.  `once` asks for a single round.  `gap` is the time from one round to the next (seconds),
    and `rounds` how many there are.
    """

    def __init__(
        self,
        random: Random,
        cast: Cast,
        replacement: Replacement,
        crossings: Sequence[Crossing],
        kinds: Sequence[Kind],
        volley: Callable[[float, float, Random], list[Call]],
        may_strike_others: Callable[[Fault], bool],
        *,
        once: bool = False,
    ) -> None:
        self._cast = cast
        self._leader = cast.roles[0]
        self._failover = replacement.seconds
        self._volley = volley
        self._may_strike_others = may_strike_others
        self._crashes = [kind for kind in kinds if kind[0] in CRASHES]
        absences = [kind for kind in kinds if kind[0] in ABSENCES]
        self._absence = random.choice(absences) if absences and random.random() < 0.6 else None
        self._stands_still = self._absence is None and any(name == "pause" for name, _ in kinds) and random.random() < 0.5
        self._calls = random.choice([0.0, 0.0, 0.3])
        # Without calls only what is crossed without them can be struck.
        led = [crossing for crossing in (crossings if self._calls else replacement.after) if crossing.role == self._leader]
        self._chained = bool(led) and (not replacement.meanwhile or (not once and random.random() < 0.5))
        self.rounds = random.randint(6, 20) if self._chained else random.randint(2, 8) if self._absence else random.randint(4, 16)
        if once:
            self.rounds = 1
        self.gap = self._failover * (log_uniform(random, 0.25, 1.5) if self._chained else random.uniform(2.0, 4.5))
        among = killpoints(led if self._chained else replacement.meanwhile, random)
        among = list({crossing.event: crossing for crossing in among}.values()) if self._chained else among
        if self._chained:  # what needs several leaders to fall mostly needs each at another place
            self._places = random.sample(list(among), min(random.choice([1, 2, 3, 3]), len(among)))
        else:
            self._places = [random.choice(among) for _ in range(random.choice([1, 2, 2, 3]))]

    def next(self, at: float, random: Random) -> list[Action]:
        """The actions of the next round, which begins at `at` (seconds), in order."""
        place = random.choice(self._places)
        if self._chained:
            lasting = AT_ONCE if random.random() < 0.4 else round(self._failover * random.choice([0.5, 2.0]), 4)
            # A leader that nobody disturbs may never come to these places.
            boundary = None if random.random() < 0.33 else Boundary(self._leader, place.event)
            actions: list[Action] = [Inject(at, self._crash(self._leader, lasting, random), boundary)]
        else:
            actions = []
            if self._absence is not None:
                lasting = round(self._failover * random.uniform(0.7, 1.5), 4)
                actions.append(Inject(at, self._aimed(self._absence, self._leader, lasting, random)))
            elif not self._stands_still or random.random() < 0.7:
                lasting = round(self._failover * log_uniform(random, 0.3, 3.0), 4)
                actions.append(Inject(at, self._crash(self._leader, lasting, random)))
            if self._stands_still:
                actions.append(Inject(at, Pause(target="all", duration=round(self._failover * random.uniform(0.8, 1.5), 4))))
            host = place.role or ANY
            ordinal = 1 + min(int(random.expovariate(1.5)), 10)
            actions.append(Inject(at, self._crash(host, AT_ONCE, random), Boundary(host, place.event, ordinal, place.phase)))
        if random.random() < self._calls:
            actions += self._volley(at, 0.01, random)
        return actions

    def _crash(self, target: str, duration: float, random: Random) -> Fault:
        return self._aimed(random.choice(self._crashes), target, duration, random)

    def _aimed(self, kind: Kind, target: str, duration: float, random: Random) -> Fault:
        """A fault of this kind, aimed at a host or role if it may be."""
        fault = drawn(kind, random, self._cast)
        target = target if self._may_strike_others(fault) else getattr(fault, "target", target)
        return msgspec.structs.replace(fault, target=target, duration=duration)


def killpoints(crossings: Sequence[Crossing], random: Random) -> Sequence[Crossing]:
    """Mostly the kill points of one part of the system, where there are any: somebody thought these places dangerous."""
    points = [crossing for crossing in crossings if crossing.sort == "killpoint"]
    if not points or random.random() < 0.2:
        return crossings
    part = random.choice(sorted({crossing.part for crossing in points}))
    return [crossing for crossing in points if crossing.part == part]
