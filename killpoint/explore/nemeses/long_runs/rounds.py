"""Play the rounds of a long run.  Each passes some thresholds, and then looks for the damage.

A search affords few long runs, and a threshold that is passed stays passed.  So the sizes lie just above round numbers, and the first
round may take nearly the whole budget.
"""

from collections.abc import Iterable, Sequence
from itertools import cycle, islice

from ....sim.budget import affords
from ....sim.fault import Fault, draw_from_mix, vary_fault
from ....sim.faults import Partition, Pause, PowerLoss, RemoveHost
from ....sim.faults.disk import Scar
from ....sim.schedule import Inject
from ...calibration import log_uniform
from ..context import Context
from ..director.allowed_faults import AllowedFaults, list_examples
from ..director.live_run import LiveRun
from ..rehearsed.rehearsal import Rehearsal
from .plans import Exposure, Plan, Return, Stress
from .traffic import Traffic
from .transfers import interrupt_transfer

__all__ = ["LongRun"]

_LONGEST = 600.0
_SECONDS = (40.0, 75.0, 140.0, 340.0, 340.0, _LONGEST, _LONGEST)
"""The lengths of outages.  The shorter ones end between two thresholds, as when a host is suspected and not yet removed."""
_CALLS = (*(1200,) * 6, 2400, 5500, 11_000)
"""The writes of a load.  Most just pass the commonest thresholds, 1,000 and 1,024, and leave work for further rounds."""
_OUTAGE_CALLS = (300, 300, *_CALLS)
"""A host that has missed fewer writes catches up from a log, and not from a snapshot."""
_SPREAD_CALLS = 100
"""The calls of a thin load, which is there when a threshold of time is passed."""
_RETURN_CALLS = 60
"""The calls that race with a host's catching up."""

_ROUND_SHARE = 0.9
"""The most that one round takes of the remaining work, and of the rest of `run_for`."""
_LOAD_SHARE = 0.85
"""The most that the load takes of an outage's work.  The rest lets time pass."""
_COPY_SHARE = 0.05
"""The most of a round's work in which new keys may reach every replica.  Gossip can need all of `calm`."""
_LEAST_SHARE = 0.15
"""No round begins with less than this share of the budget."""

_OUTAGE_TAGS = ("crash", "halt", "cut")
_CANDIDATES = (1, 3)
"""The faults that are drawn for one outage.  The most complete one is taken."""
_MANY_CANDIDATES = 40
"""Among this many faults, a mix nearly always shows its most complete outage or crash."""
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
        self._has_insisted = False
        self._allowed = AllowedFaults(ctx.kinds, ctx.cast, ctx.random)
        self._outage_kinds = [kind for kind in ctx.kinds if any(map(_is_outage, list_examples([kind], ctx.cast)))]
        self._settling = round(_SETTLE_UNITS * (ctx.election_seconds or _DEFAULT_UNIT), 3)

    def play(self, plans: Iterable[Plan]) -> None:
        """Apply all actions."""
        run, traffic = self._run, self._traffic
        run.wait(min(self._settling, self._time_left / 4))
        traffic.write_old_keys()
        if self._toss():
            self._inject_prelude()
        last_work = traffic.work + self._work
        for plan in plans:
            left = last_work - traffic.work
            if left < _LEAST_SHARE * self._work or run.is_over:
                return
            returned = self._apply_stress(plan, _ROUND_SHARE * left)
            if returned:
                self._disturb_return(plan.on_return, returned)
            self._expose(plan.exposure, returned)

    @property
    def _time_left(self) -> float:
        return self._until - self._run.world.now

    def _toss(self) -> bool:
        return self._random.choice((False, True))

    def _draw_seconds(self, plan: Plan) -> float:
        seconds = _LONGEST if plan.is_longest else self._random.choice(_SECONDS)
        return min(seconds, _ROUND_SHARE * self._time_left)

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

    # -- passing thresholds -----------------------------------------------------------------------

    def _apply_stress(self, plan: Plan, work: float) -> Sequence[str]:
        """Spend up to `work`, and return the hosts that were away."""
        run, traffic = self._run, self._traffic
        if plan.stress is Stress.REST:  # sessions, leases and idle connections expire
            self._wait_until(run.world.now + self._draw_seconds(plan), traffic.work + work)
            return ()
        traffic.create_quiet_keys()
        self._wait_until(run.world.now + min(self._ctx.scenario.calm, self._time_left / 4), traffic.work + _COPY_SHARE * work)
        if plan.stress is Stress.LOAD:
            traffic.change_quiet_keys()
            self._age(work)
            return ()
        last_work, succeeded = traffic.work + work, traffic.succeeded
        hosts = self._hold_outage(plan, work)
        has_served = traffic.succeeded - succeeded >= _SPREAD_CALLS
        if plan.stress is Stress.BACKLOG and not has_served:  # a system without failover can be aged only afterwards
            run.wait(self._settling)
            self._age(last_work - traffic.work)
        return hosts

    def _age(self, work: float) -> None:
        self._traffic.call_in_bulk(self._random.choice(_CALLS), min(_LONGEST, _ROUND_SHARE * self._time_left), work)

    def _hold_outage(self, plan: Plan, work: float) -> Sequence[str]:
        run, traffic = self._run, self._traffic
        began, last_work = run.world.now, traffic.work + work
        seconds = self._draw_seconds(plan)
        is_backlog = plan.stress is Stress.BACKLOG
        count = 1
        if self._random.random() < _SEVERAL_HOSTS:
            count = max(self._ctx.scenario.survives(), 1 if is_backlog else 2)  # a backlog needs a quorum that serves
        hosts = [host for _ in range(count) for host in self._begin_outage(plan, seconds, work)]
        traffic.write_old_keys(hosts)
        if hosts:
            run.wait(min(self._settling, began + seconds - run.world.now))
        traffic.change_quiet_keys(hosts)
        if hosts and not self._has_insisted:
            self._has_insisted = traffic.insist(began + seconds - run.world.now)
        left = began + seconds - run.world.now
        if plan.stress is not Stress.OUTAGE:
            # Slow calls prolong the outage, because the size of the backlog matters here.
            most = min(began + _LONGEST - run.world.now, _ROUND_SHARE * self._time_left)
            calls = self._random.choice(_CALLS if is_backlog else _OUTAGE_CALLS)
            traffic.call_in_bulk(calls, most, _LOAD_SHARE * work, hosts)
        elif self._toss():
            traffic.call_in_bulk(_SPREAD_CALLS, left, work, is_spread=True)
        self._wait_until(began + seconds, last_work)
        if self._toss():  # both sides may have given each other up by now
            traffic.write_old_keys()
            traffic.read_old_keys()
        run.close(0.0)
        return hosts

    def _begin_outage(self, plan: Plan, seconds: float, work: float) -> Sequence[str]:
        """Inject a fault that lasts until the run closes it.  Return the hosts that it has hit."""
        run = self._run
        if not self._outage_kinds or run.is_over:
            return ()
        # Some kinds need their duration now, so it is estimated from the cost of a second so far.
        affordable = max(work * run.world.now / max(self._traffic.work, 1), self._settling)
        duration = round(min(seconds, affordable), 3)
        for _ in range(_ATTEMPTS):
            candidates = _MANY_CANDIDATES if plan.tag else self._random.choice(_CANDIDATES)
            kinds = self._random.choices(self._outage_kinds, k=candidates)
            drawn = [draw_from_mix(kind, self._random, self._ctx.cast) for kind in kinds]
            faults = [vary_fault(fault, duration=duration) for fault in drawn if _is_outage(fault)]
            if not faults:
                continue
            if plan.tag:  # a paused host finds its messages waiting
                faults.sort(key=lambda fault: (isinstance(fault, Pause), plan.tag not in fault.tagged()))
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
        is_isolation = isinstance(fault, Partition) and fault.system and fault.shape in ("isolate", "halves")
        return (0.0 if fitted is None else fitted.fault.duration), is_isolation or "cut" not in fault.tagged()

    def _wait_until(self, time: float, last_work: float) -> None:
        run = self._run
        while run.world.now < time and self._traffic.work < last_work and not run.is_over:
            run.wait(_LOOK_SECONDS)

    # -- exposing the damage ----------------------------------------------------------------------

    def _disturb_return(self, how: Return, returned: Sequence[str]) -> None:
        ctx, traffic = self._ctx, self._traffic
        has_calls = any(spec.weight > 0 for spec in traffic.operations.values())
        if how is Return.READS:
            traffic.read_old_keys()
        elif how is Return.WRITES:
            traffic.call_in_bulk(_RETURN_CALLS, self._settling, _LEAST_SHARE * self._work)
        elif how is Return.INTERRUPTIONS and has_calls:
            rehearsal = Rehearsal(ctx, self._run, traffic.operations)
            interrupt_transfer(rehearsal, self._random.choice(returned), max(self._settling, ctx.scenario.calm), _DOWNTIME)
        else:
            self._run.wait(log_uniform(self._random, self._settling / 100, self._settling))
            self._restart(self._random.choice(returned))

    def _expose(self, how: Exposure, returned: Sequence[str]) -> None:
        """Read, disturb the system in one way, and read again.  Restarts and writes can also repair damage, so neither always comes."""
        self._run.wait(self._settling)
        self._traffic.read_old_keys()
        if how is Exposure.FAILOVERS:
            self._fail_over(returned)
        elif how is Exposure.BLACKOUT and affords(self._run.world, self._ctx.hosts):
            self._black_out()
        elif how in (Exposure.RESTARTS, Exposure.BLACKOUT):
            self._restart_all()
        else:
            self._traffic.read_old_keys()
        if self._toss():
            self._traffic.write_old_keys()
            self._traffic.read_old_keys()

    def _fail_over(self, returned: Sequence[str]) -> None:
        """Take other hosts away in turn, leaders first, so that the returned ones must serve."""
        run, cast = self._run, self._ctx.cast
        others = [host for host in cast.hosts if host not in returned]
        self._random.shuffle(others)
        turns = cycle(others) if cast.roles else others  # two hosts may hand the lead back and forth
        for number, other in enumerate(islice(turns, _MOST_FAILOVERS)):
            leader = run.world.resolve(cast.roles[0]) if cast.roles else None
            host = other if leader is None else leader.name
            if host in returned:
                return
            fault = self._allowed.draw_for(host, "crash", self._settling) or self._allowed.draw_for(host, "halt", self._settling)
            if fault is None:
                continue
            run.begin(fault)
            run.wait(self._settling)
            self._traffic.read_old_keys()
            if number and leader is not None:  # the absent host falls behind, and so loses the next election
                self._traffic.write_old_keys([host])
            run.close(0.0)

    def _black_out(self) -> None:
        """Make all hosts recover from their disks at once, just after writes that the next reads will check."""
        run, failover = self._run, self._settling / _SETTLE_UNITS
        uninformed, late = self._divide_around_unsynced()
        for host in uninformed:
            if fault := self._allowed.draw_for(host, "crash", self._settling):
                run.begin(fault)
        if uninformed:
            run.wait(self._settling)
        self._traffic.write_old_keys(uninformed)
        for host in self._ctx.hosts:
            downtime = 2 * self._settling if host in late else _DOWNTIME
            # One host that keeps its unsynced changes would repair all others.
            fault = max((self._allowed.draw_for(host, "crash", downtime) for _ in range(_MANY_CANDIDATES)), key=_loses_all_unsynced)
            if fault is not None and host not in uninformed:
                run.inject(fault)
        if uninformed:
            run.close(_DOWNTIME)
        for _ in range(_SETTLE_UNITS):
            self._run.wait(failover)
            self._traffic.read_old_keys()

    def _divide_around_unsynced(self) -> tuple[Sequence[str], Sequence[str]]:
        """Return the hosts that miss the last writes, and those that return late.  Both are empty unless only some have unsynced changes.

        The intact hosts would hide the loss.  So the majority before the blackout and the one after it share only a damaged host.
        """
        world, hosts = self._run.world, self._ctx.hosts
        damaged = [host for host in hosts if world.targeting.has_unsynced(world.machines[host])]
        minority = (len(hosts) - 1) // 2
        if not minority or len(damaged) in (0, len(hosts)):
            return (), ()
        others = [host for host in hosts if host != damaged[0]]
        return others[:minority], others[minority:]

    def _restart_all(self) -> None:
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


def _loses_all_unsynced(fault: Fault | None) -> bool:
    return isinstance(fault, PowerLoss) and fault.keep == "none"


def _is_outage(fault: Fault) -> bool:
    return not fault.tagged().isdisjoint(_OUTAGE_TAGS)
