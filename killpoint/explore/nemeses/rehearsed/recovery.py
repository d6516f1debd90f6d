"""Aim a second fault at a site that a host reaches only while it recovers.

Recovery code runs once, and often lacks the retries of the main loop.  Its few sites hide among the usual checks of a start, and exist only
if the crash has interrupted some work.  So a round first crashes a host at several sites of its work, and compares the recoveries with
normal service and with other starts.  It then repeats one of these crashes, and injects the second fault at a site that was unusual.
If the recovery still completes, the round continues at its next site, so that one run can strike a database at each statement.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import NamedTuple

from ....sim.fault import Fault, vary_fault
from ....sim.noise import LATENCY
from ....sim.schedule import Boundary
from ...calibration import log_uniform
from ..context import Context
from ..director.calls import Attempt
from .catch_up import FEWEST_REPLICAS, interrupt_catch_up, list_writers
from .rehearsal import CLIENT, Rehearsal, Site, sample_faults

__all__ = ["can_crash", "play_recoveries"]

_REHEARSALS = 4
"""The most crashes that look for a site which depends on interrupted work.  Each costs a start."""
_ATTEMPTS = 2
"""The most repetitions of a crash that miss their site.  Other calls or other timing may lead to a recovery without it."""
_MOST_STATEMENTS = 10
"""The most requests to a store that one round interrupts in turn.  Each costs a start."""
_PREFERENCE = 0.9
"""The probability of taking the more promising of two choices.  The rest covers the programs for which that guess is wrong."""
_AT_REPAIR = 0.6
"""The extra share of faults for the sites that depend on interrupted work, beside the sites of every recovery."""
_HOSTS = 2
"""The most hosts whose recoveries a run without roles interrupts."""
_WITH_SERVERS = 0.25
"""The share of runs in which a database server may crash first, which tests how its users reconnect."""
_DOWNTIMES = 0.02, 0.5
"""The range of seconds for the first crash.  After a longer one, other hosts have often taken over the work."""
_OUTAGES = 0.2, 6.0
"""The range of seconds for the second fault.  The longer ones outlast a few retries."""
_FAILOVERS = 2
"""The failover times within which a replica is expected to recover.  Other systems get `calm`."""
_WINDOWS = 10
"""The waits for a recovery that must fit into a scenario's `run_for`."""
_WRITES = 1, 1, 2, 3
"""The writes before a crash.  With several, a recovery can be interrupted between two of them."""
_LATER_SITES = 0, 0, 0, 0, 0, 0, 1, 2
"""The number of sites from the chosen one to the fault.  An unusual statement is often followed by a usual one, such as its commit."""
_ARRIVAL = 1.5 * LATENCY
"""The seconds after a send at which the request has arrived, and its reply has not."""


class _Crash(NamedTuple):
    """A repeatable crash: before or after a site of the last of some writes, or at once if `site` is None."""

    fault: Fault
    site: Site | None
    is_after: bool
    writes: int


class _Recovery(NamedTuple):
    """The sites that followed a crash.  `repairs` are those that the recoveries from other crashes lacked."""

    crash: _Crash
    sites: Sequence[Site]
    repairs: Sequence[Site] = ()


class _Aim(NamedTuple):
    """The point `later` sites of its host after occurrence number `ordinal` of a site."""

    site: Site
    ordinal: int = 1
    later: int = 0


def can_crash(ctx: Context) -> bool:
    """Return True if the mix crashes single hosts."""
    names = (*ctx.hosts, *ctx.cast.roles, *ctx.cast.outsiders)
    return any(getattr(fault, "target", None) in names and "crash" in fault.tagged() for fault in sample_faults(ctx))


def play_recoveries(rehearsal: Rehearsal, rounds: int) -> None:
    """Interrupt the recoveries of up to `rounds` hosts.  Each gets one round, because its next recovery could repair the damage."""
    player = _Recoveries(rehearsal)
    player.learn_service()
    hosts = player.draw_hosts()[:rounds]
    for host in hosts:
        if not rehearsal.run.is_over:
            player.play_round(host)
    player.play_catch_up(spared=hosts)


class _Recoveries:
    """The rounds of one run."""

    def __init__(self, rehearsal: Rehearsal) -> None:
        ctx = rehearsal.ctx
        self._rehearsal = rehearsal
        self._run = rehearsal.run
        self._random = ctx.random
        window = ctx.scenario.calm if ctx.failover_seconds is None else _FAILOVERS * ctx.failover_seconds
        self._window = min(window, rehearsal.duration / _WINDOWS)
        self._first_start: set[Site] = set()
        self._usual: Counter[Site] = Counter()
        self._written: Attempt | None = None
        self._interrupted: Site | None = None

    def learn_service(self) -> None:
        """Record the sites of the first start and then of normal service."""
        rehearsal = self._rehearsal
        rehearsal.watch(self._window)
        rehearsal.await_service()
        self._first_start = set(rehearsal.record())
        for _ in rehearsal.operations:
            self._write_and_read()
        rehearsal.watch(self._window)
        self._usual.update(rehearsal.record())

    def draw_hosts(self) -> list[str]:
        """Draw the hosts to crash.  Replicas recover alike, so one stands for all, and the user's code is preferred to servers."""
        rehearsal, ctx = self._rehearsal, self._rehearsal.ctx
        programs = {**ctx.scenario.hosts, **ctx.scenario.outsiders}
        hosts = [host for host in programs if rehearsal.list_faults(host, "crash")]
        self._random.shuffle(hosts)
        own = [host for host in hosts if host not in rehearsal.servers]
        if own and self._random.random() >= _WITH_SERVERS:
            hosts = own
        return hosts[: 1 if ctx.cast.roles else _HOSTS]

    def play_round(self, host: str) -> None:
        """Rehearse the recovery of one host, interrupt it, and call the system afterwards."""
        rehearsal = self._rehearsal
        recovery = self._rehearse(host)
        if recovery is None or not recovery.sites:
            return
        aims, misses = self._list_aims(recovery), 0
        while aims and misses < _ATTEMPTS and not self._run.is_over:
            self._crash(recovery.crash)
            if not self._interrupt(recovery.crash, aims.pop(0)):
                misses += 1
                aims = aims or [self._draw_aim(recovery)]
                continue
            rehearsal.watch(self._window)
            # Another crash would run the recovery again, and could repair what this one has left undone.
            if not set(filter(self._is_new, recovery.sites)).issubset(self._list_served(rehearsal.record())):
                break
        rehearsal.finish(rehearsal.read(self._written))
        self._write_and_read()

    def play_catch_up(self, spared: Sequence[str]) -> None:
        """Interrupt a replica that catches up, if the system has replicas.  No call follows, because it could repair the damage."""
        if len(list_writers(self._usual)) >= FEWEST_REPLICAS and not self._run.is_over:
            interrupt_catch_up(self._rehearsal, spared, self._window)

    def _prefers(self) -> bool:
        return self._random.random() < _PREFERENCE

    def _write_and_read(self) -> None:
        rehearsal = self._rehearsal
        write = rehearsal.write()
        rehearsal.finish(write)
        rehearsal.finish(rehearsal.read(write))

    # -- the first crash --------------------------------------------------------------------------

    def _rehearse(self, host: str) -> _Recovery | None:
        """Crash a host until one recovery has sites that another lacks, and return it.  Return None if the host may not crash."""
        faults = self._rehearsal.list_faults(host, "crash")
        if not faults:  # it has lost the role that the mix names
            return None
        recoveries: list[_Recovery] = []
        for crash in self._draw_crashes(host, faults):
            self._crash(crash)
            self._await_recovery(crash)
            recoveries.append(_Recovery(crash, self._select_sites(host, self._rehearsal.record())))
            common = set.intersection(*(set(each.sites) for each in recoveries))
            for each in recoveries:
                repairs = [site for site in dict.fromkeys(each.sites) if self._is_new(site) and site not in common]
                if repairs:
                    return each._replace(repairs=repairs)
        return recoveries[-1]

    def _draw_crashes(self, host: str, faults: Sequence[Fault]) -> list[_Crash]:
        """Draw at least one crash, each at another point.  Rare sites tend to come first, because frequent ones are polls."""
        random = self._random
        fault = vary_fault(random.choice(faults), duration=round(log_uniform(random, *_DOWNTIMES), 3))
        writes = random.choice(_WRITES)
        points = [(site, is_after) for site in self._usual if site.host == host for is_after in (False, True)]
        points.sort(key=lambda point: random.expovariate(1.0) * self._usual[point[0]])
        crashes = [_Crash(fault, site, is_after, writes) for site, is_after in points[:_REHEARSALS]]
        return crashes or [_Crash(fault, None, is_after=True, writes=writes)]

    def _crash(self, crash: _Crash) -> None:
        rehearsal = self._rehearsal
        for _ in range(crash.writes - 1):
            rehearsal.finish(rehearsal.write())
        # Work on the disk takes no time, so only the host's next site marks the point after it.
        is_timed = crash.site is None or (crash.is_after and crash.site.event == "send")
        if crash.site is not None and is_timed:
            self._arm(_Aim(crash.site), None)
        elif crash.site is not None:
            self._arm(_Aim(crash.site, later=int(crash.is_after)), crash.fault)
        self._written = rehearsal.write()
        rehearsal.watch(self._window, rehearsal.has_hit)
        if is_timed or not rehearsal.has_hit():
            rehearsal.aim(None)
            self._run.wait(_ARRIVAL)
            self._run.inject(crash.fault)
        rehearsal.record()

    def _await_recovery(self, crash: _Crash, until: Callable[[], bool] = bool) -> None:
        """Wait for the restart and the recovery.  Read in between, because some programs recover at their first request."""
        rehearsal = self._rehearsal
        self._run.wait(crash.fault.duration, until)
        rehearsal.watch(self._window / 2, until)
        if not until():
            rehearsal.read(self._written)
            rehearsal.watch(self._window / 2, until)

    # -- the second fault -------------------------------------------------------------------------

    def _select_sites(self, crashed: str, sites: Sequence[Site]) -> list[Site]:
        """Return the sites of the crashed host, or else of the hosts that reconnect to it or take over its work."""
        servers = self._rehearsal.servers
        sites = [site for site in sites if CLIENT not in (site.host, site.peer)]
        own = [site for site in sites if site.host == crashed]
        others = [site for site in sites if site.host != crashed and site.host not in servers]
        if crashed in servers:
            return others or own
        if any(map(self._is_new, others)) and not self._prefers():
            return others
        return own or others

    def _is_new(self, site: Site) -> bool:
        return site not in self._usual and site not in self._first_start

    def _list_aims(self, recovery: _Recovery) -> list[_Aim]:
        """Return a drawn aim.  If it is a request to a store, the requests from the first unusual one on follow in turn."""
        drawn = self._draw_aim(recovery)
        requests = [site for site in recovery.sites if self._is_request(site)]
        if drawn.site not in requests:
            return [drawn]
        aims = [_Aim(site, requests[: place + 1].count(site)) for place, site in enumerate(requests)]
        unusual = [place for place, site in enumerate(requests) if self._is_new(site)] or [requests.index(drawn.site)]
        others = [aim for aim in aims[unusual[0] : unusual[-1] + 2] if aim != drawn]
        start = self._random.randrange(len(others)) if len(others) > _MOST_STATEMENTS else 0
        return [drawn, *others[start:], *others[:start]][:_MOST_STATEMENTS]

    def _is_request(self, site: Site) -> bool:
        """Return True for a message to a host that runs another program.  The director covers the messages between replicas."""
        machines = self._run.world.machines
        return site.peer in machines and machines[site.peer].program != machines[site.host].program

    def _list_served(self, sites: Sequence[Site]) -> list[Site]:
        """Return the sites of a recovery without the one at which it was interrupted, which counts only if it was repeated."""
        served = list(sites)
        if self._interrupted in served:
            served.remove(self._interrupted)
        return served

    def _draw_aim(self, recovery: _Recovery) -> _Aim:
        """Prefer a site that only a recovery reaches, and then one that every start reaches.  Repetitions add no weight."""
        counts = Counter(recovery.sites)
        new = [site for site in counts if self._is_new(site)]
        unusual = [site for site in counts if site not in self._usual]
        candidates = next((each for each in (new, unusual) if each and self._prefers()), list(counts))
        if recovery.repairs and self._random.random() < _AT_REPAIR:
            candidates = list(recovery.repairs)
        site = self._random.choice(candidates)
        return _Aim(site, int(log_uniform(self._random, 1, counts[site] + 1)), self._random.choice(_LATER_SITES))

    def _draw_second_fault(self, site: Site) -> Fault | None:
        """Prefer an outage of the host that the site addresses, and then a crash of the host that reaches it."""
        rehearsal = self._rehearsal
        outages: list[Fault] = []
        if site.peer:
            outages = rehearsal.list_faults(site.peer, "crash") + rehearsal.list_faults(site.peer, "halt") + rehearsal.list_cuts(site)
        preferred = outages, rehearsal.list_faults(site.host, "crash")
        others = rehearsal.list_faults(site.host) + rehearsal.list_faults(site.peer)
        candidates = next((each for each in preferred if each and self._prefers()), others)
        if not candidates:
            return None
        fault = self._random.choice(candidates)
        if fault in outages:
            return vary_fault(fault, duration=round(log_uniform(self._random, *_OUTAGES), 3))
        return fault

    def _interrupt(self, crash: _Crash, aim: _Aim) -> bool:
        """Inject a second fault, and wait for its end.  Return False if the recovery did not reach the aim."""
        rehearsal = self._rehearsal
        self._interrupted = aim.site
        fault = self._draw_second_fault(aim.site)
        is_after = not self._prefers()
        self._arm(aim, None if is_after else fault)
        self._await_recovery(crash, rehearsal.has_hit)
        if fault is None or not rehearsal.has_hit():
            rehearsal.aim(None)
            return False
        if is_after:
            self._run.wait(_ARRIVAL)
            self._run.inject(fault)
        self._run.wait(fault.duration)
        return True

    def _arm(self, aim: _Aim, fault: Fault | None) -> None:
        """Let the rehearsal wait for a point, and inject the fault there if one is given."""
        remaining = aim.ordinal + aim.later

        def on_site(site: Site, boundary: Boundary) -> bool:
            nonlocal remaining
            has_passed = remaining <= aim.later
            if site == aim.site or (has_passed and site.host == aim.site.host):
                remaining -= 1
            if remaining == 0 and fault is not None:
                self._run.inject_here(fault, boundary)
            return remaining == 0

        self._rehearsal.aim(on_site)
