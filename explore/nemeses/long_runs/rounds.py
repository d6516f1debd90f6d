"""Play the rounds of a long run.  Each passes some thresholds, and then looks for the damage.

A search affords few long runs, and a threshold that is passed stays passed.  So the sizes lie just above round numbers, and the first
round may take nearly the whole budget.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from msgspec.structs import replace

from ....sim.fault import Fault, draw_from_mix
from ....sim.faults import Partition, RemoveHost
from ....sim.faults.disk import Scar
from ....sim.schedule import Inject
from ...calibration import log_uniform
from ..context import Context
from ..director.allowed_faults import AllowedFaults, list_examples
from ..director.live_run import LiveRun
from .traffic import Traffic

__all__ = ["LongRun"]

_LONGEST = 600.0
_SECONDS = (40.0, 75.0, 140.0, 340.0, 340.0, _LONGEST, _LONGEST)
"""The lengths of outages.  The shorter ones end between two thresholds, as when a host is suspected and not yet removed."""
_CALLS = (300, *(1200,) * 6, 2400, 5500, 11_000)
"""The writes of a load.  Most pass the commonest thresholds, 1,000 and 1,024, and leave work for further rounds."""
_SPREAD_CALLS = 100
"""The calls of a thin load, which is there when a threshold of time is passed."""
_RETURN_CALLS = 60
"""The calls that race with a host's catching up."""

_ROUND_SHARE = 0.9
"""The most that one round takes of the remaining work, and of the rest of `run_for`."""
_LOAD_SHARE = 0.85
"""The most that the load takes of an outage's work.  The rest lets time pass."""
_LEAST_SHARE = 0.15
"""No round begins with less than this share of the budget."""

_OUTAGE_TAGS = ("crash", "halt", "cut")
_CANDIDATES = (1, 3)
"""The faults that are drawn for one outage.  The most complete one is taken."""
_ATTEMPTS = 4
"""The faults that are tried until one strikes."""
_SEVERAL_HOSTS = 0.25
"""The share of outages that hit several hosts."""
_MOST_PRELUDE, _MOST_FAILOVERS, _MOST_RESTARTS = 5, 3, 12
"""Bounds on the short faults, whose cost would otherwise grow with the mix or the cluster."""
_DEFAULT_UNIT = 0.3
"""Stands in for the failover time of a system that has none."""
_SETTLE_UNITS = 3
"""The failover times after which a system usually serves again."""
_DOWNTIME = 0.05
"""The seconds of a restart."""
_LOOK_SECONDS = 0.5
"""The time between two looks at the budget."""


class LongRun:
    """Plays rounds until about `work` is spent, or up to the virtual time `until`."""

    def __init__(self, ctx: Context, run: LiveRun, traffic: Traffic, work: float, until: float) -> None:
        self._ctx = ctx
        self._random = ctx.random
        self._run = run
        self._traffic = traffic
        self._work = work
        self._until = until
        self._allowed = AllowedFaults(ctx.kinds, ctx.cast, ctx.random)
        self._outage_kinds = [kind for kind in ctx.kinds if any(map(_is_outage, list_examples([kind], ctx.cast)))]
        self._settling = round(_SETTLE_UNITS * (ctx.election_seconds or _DEFAULT_UNIT), 3)

    def play(self) -> None:
        """Apply all actions."""
        run, traffic = self._run, self._traffic
        run.wait(min(self._settling, self._time_left / 4))
        traffic.write_old_keys()
        if self._toss():
            self._inject_prelude()
        loaded, idle = partial(self._hold_outage, is_loaded=True), partial(self._hold_outage, is_loaded=False)
        rounds: list[Callable[[float], Sequence[str]]] = self._random.sample([self._age, loaded, loaded, idle], 4)
        rounds.insert(self._random.randint(1, len(rounds)), self._rest)
        last_work = traffic.work + self._work
        for play_round in rounds:
            left = last_work - traffic.work
            if left < _LEAST_SHARE * self._work or run.is_over:
                return
            self._expose(play_round(_ROUND_SHARE * left))

    @property
    def _time_left(self) -> float:
        return self._until - self._run.world.now

    def _toss(self) -> bool:
        return self._random.choice((False, True))

    def _draw_seconds(self) -> float:
        return min(self._random.choice(_SECONDS), _ROUND_SHARE * self._time_left)

    def _inject_prelude(self) -> None:
        """Inject short faults, so that a compaction has more than writes to preserve, such as a revoked key or a new member."""
        kinds = self._ctx.kinds
        for kind in self._random.sample(kinds, min(len(kinds), _MOST_PRELUDE)):
            fault = draw_from_mix(kind, self._random, self._ctx.cast)
            if isinstance(fault, RemoveHost | Scar):  # the host would stay impaired, and leave no room for an outage
                continue
            self._run.inject(fault)
            self._traffic.write_old_keys()
            self._run.wait(min(fault.duration, self._ctx.scenario.calm))

    # -- rounds, which return the hosts that were away --------------------------------------------

    def _age(self, work: float) -> Sequence[str]:
        self._traffic.call_in_bulk(self._random.choice(_CALLS), min(_LONGEST, _ROUND_SHARE * self._time_left), work)
        return ()

    def _rest(self, work: float) -> Sequence[str]:
        """Let sessions, leases and idle connections expire."""
        self._wait_until(self._run.world.now + self._draw_seconds(), self._traffic.work + work)
        return ()

    def _hold_outage(self, work: float, *, is_loaded: bool) -> Sequence[str]:
        run, traffic = self._run, self._traffic
        began, last_work = run.world.now, traffic.work + work
        seconds = self._draw_seconds()
        count = 1
        if self._random.random() < _SEVERAL_HOSTS:
            count = max(self._ctx.scenario.survives(), 2)
        hosts = [host for _ in range(count) for host in self._begin_outage(seconds, work)]
        traffic.write_old_keys(hosts)
        if hosts:
            run.wait(min(self._settling, began + seconds - run.world.now))
            traffic.write_old_keys(hosts)
        left = began + seconds - run.world.now
        if is_loaded:
            # Slow calls prolong the outage, because the size of the backlog matters here.
            most = min(began + _LONGEST - run.world.now, _ROUND_SHARE * self._time_left)
            traffic.call_in_bulk(self._random.choice(_CALLS), most, _LOAD_SHARE * work, hosts)
        elif self._toss():
            traffic.call_in_bulk(_SPREAD_CALLS, left, work, is_spread=True)
        self._wait_until(began + seconds, last_work)
        if self._toss():  # both sides may have given each other up by now
            traffic.write_old_keys()
            traffic.read_old_keys()
        run.close(0.0)
        return hosts

    def _begin_outage(self, seconds: float, work: float) -> Sequence[str]:
        """Inject a fault that lasts until the run closes it.  Return the hosts that it has hit."""
        run = self._run
        if not self._outage_kinds or run.is_over:
            return ()
        # Some kinds need their duration now, so it is estimated from the cost of a second so far.
        affordable = max(work * run.world.now / max(self._traffic.work, 1), self._settling)
        duration = round(min(seconds, affordable), 3)
        for _ in range(_ATTEMPTS):
            kinds = self._random.choices(self._outage_kinds, k=self._random.choice(_CANDIDATES))
            drawn = [draw_from_mix(kind, self._random, self._ctx.cast) for kind in kinds]
            faults = [replace(fault, duration=duration) for fault in drawn if _is_outage(fault)]
            if not faults:
                continue
            position = run.session.applied
            number = run.begin(max(faults, key=self._rank_outage), _LONGEST)
            for strike in run.session.strikes:
                if strike.action == position and strike.struck:
                    return strike.hosts
            run.end([number])
        return ()

    def _rank_outage(self, fault: Fault) -> tuple[float, bool]:
        """Return how long the limits let a fault last, and whether it silences a host completely."""
        fitted = self._ctx.contract.fit(Inject(0.0, fault))
        is_isolation = isinstance(fault, Partition) and fault.shape in ("isolate", "halves")
        return (0.0 if fitted is None else fitted.fault.duration), is_isolation or "cut" not in fault.tagged()

    def _wait_until(self, time: float, last_work: float) -> None:
        run = self._run
        while run.world.now < time and self._traffic.work < last_work and not run.is_over:
            run.wait(_LOOK_SECONDS)

    # -- exposing the damage ----------------------------------------------------------------------

    def _expose(self, returned: Sequence[str]) -> None:
        """Read, disturb the system in one way, and read again.  Restarts and writes can also repair damage, so neither always comes."""
        if returned:
            self._random.choice((self._read, self._read, self._call_meanwhile, self._crash_meanwhile))(returned)
        self._run.wait(self._settling)
        self._traffic.read_old_keys()
        self._random.choice((self._read, self._fail_over, self._restart_all))(returned)
        if self._toss():
            self._traffic.write_old_keys()
            self._traffic.read_old_keys()

    def _read(self, _returned: Sequence[str]) -> None:
        self._traffic.read_old_keys()

    def _call_meanwhile(self, _returned: Sequence[str]) -> None:
        self._traffic.call_in_bulk(_RETURN_CALLS, self._settling, _LEAST_SHARE * self._work)

    def _crash_meanwhile(self, returned: Sequence[str]) -> None:
        """Restart a host while it catches up, or just afterwards."""
        self._run.wait(log_uniform(self._random, self._settling / 100, self._settling))
        self._restart(self._random.choice(returned))

    def _fail_over(self, returned: Sequence[str]) -> None:
        """Take other hosts away in turn, leaders first, so that the returned ones must serve."""
        run, cast = self._run, self._ctx.cast
        others = [host for host in cast.hosts if host not in returned]
        for other in self._random.sample(others, min(len(others), _MOST_FAILOVERS)):
            leader = run.world.resolve(cast.roles[0]) if cast.roles else None
            host = other if leader is None else leader.name
            if host in returned:
                return
            faults = [self._allowed.draw_for(host, tag, self._settling) for tag in ("crash", "halt")]
            if possible := [fault for fault in faults if fault is not None]:
                run.begin(self._random.choice(possible))
                run.wait(self._settling)
                self._traffic.read_old_keys()
                run.close(0.0)

    def _restart_all(self, _returned: Sequence[str]) -> None:
        """Make each host recover from its disk, one after the other."""
        hosts = self._ctx.hosts
        for host in self._random.sample(hosts, min(len(hosts), _MOST_RESTARTS)):
            self._restart(host)
        self._run.wait(self._settling)
        self._traffic.read_old_keys()

    def _restart(self, host: str) -> None:
        fault = self._allowed.draw_for(host, "crash", _DOWNTIME)
        if fault is not None:
            self._run.inject(fault)
            self._run.wait(_DOWNTIME + self._settling / _SETTLE_UNITS)


def _is_outage(fault: Fault) -> bool:
    return not fault.tagged().isdisjoint(_OUTAGE_TAGS)
