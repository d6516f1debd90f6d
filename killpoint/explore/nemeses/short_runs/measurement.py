"""Measure how a system reacts to each operation, and to the outage and the return of each host.

One run calls each operation, and ends with a theft and its revocation.  Those calls may move data or roles, so a second run takes the hosts
out, one at a time.  A host is cut off from everything, because silence takes longest to notice and leaves the host free to react too.  It then
restarts, so that its return includes its recovery.
"""

from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import closing, contextmanager
from random import Random

from msgspec.structs import replace

from ....sim.fault import AT_ONCE, FaultMix
from ....sim.faults import Kill, Partition
from ....sim.faults.contract import Contract
from ....sim.noise import LATENCY
from ....sim.scenario import OperationSpec
from ....sim.scenario.replicas import group_replicas
from ....sim.schedule import Boundary
from ....sim.session import Session, open_unjudged
from ...inspection.elections import LONGEST
from ...inspection.reactions import REVOCATION, Effect, Point, Reaction, Reactions
from ..context import Context
from ..director.calls import Attempt
from ..rehearsed.rehearsal import CLIENT, Site, sample_faults
from .caller import Caller, make_opening_context
from .sites import PointCounter, SiteKeys
from .timers import TimerWatch

__all__ = ["SEED", "measure_reactions"]

SEED = 0
"""The seed of the measured runs."""

_PERIOD_WORK = 600
"""The most work of waiting for the periodic tasks once."""
_QUIET_WORK, _MOST_WORK = 1_200, 12_000
"""The least and the most work of watching an outage.  A timeout that is checked by polling sets no timer, so a quiet system is watched too."""
_MOST_OPERATIONS, _MOST_PARTS = 8, 6
"""The most operations and outages that are measured."""
_WRITES = 3
_MOST_ACTIONS = 1_000


def measure_reactions(outer: Context) -> Reactions:
    """Return the measurements of a scenario with operations.  Cost: two runs."""
    with _open(outer) as watcher:
        idle = watcher.watch_idle()
        calls = {watcher.main.name: watcher.watch_call(watcher.main, idle)}
        parts = watcher.list_parts()
        calls |= {spec.name: watcher.watch_call(spec, idle) for spec in watcher.list_others()}
        theft = Effect()
        if outer.with_tag("theft"):
            theft, calls[REVOCATION] = watcher.watch_theft(idle)
    known, period, longest_timer = frozenset(watcher.reached), watcher.period, watcher.longest_timer
    with _open(outer) as watcher:
        watcher.period = period
        watcher.wait_within(period, _PERIOD_WORK)
        log = watcher.run.world.event_log
        work, measured = log.work, parts[:_MOST_PARTS]
        parts[:_MOST_PARTS] = [watcher.watch_outage(part, known) for part in measured]
        work += (log.work - work) // len(measured)
    longest_timer = max(longest_timer, watcher.longest_timer)
    return Reactions(tuple(parts), tuple(calls.items()), theft.seconds, period, longest_timer, idle, known, work)


@contextmanager
def _open(outer: Context) -> Iterator[_Watcher]:
    ctx = make_opening_context(outer, SEED, 0, impaired=len(outer.hosts))
    with closing(open_unjudged(ctx.header, ctx.scenario, sample_faults(ctx))) as session:
        watcher = _Watcher(ctx, session)
        with watcher.rehearsal.observe():
            watcher.open()
            yield watcher


class _Watcher(Caller):
    """Records the new sites after each step.

    Attributes:
        reached: The keys of all sites so far.
    """

    def __init__(self, ctx: Context, session: Session) -> None:
        super().__init__(ctx, session)
        # The limits of the mix hold for verdicts, and this run has none.
        self.run.lift_limits(Contract(FaultMix([]), ctx.cast), _MOST_ACTIONS)
        self.period = 0.0
        self._timers = TimerWatch(session.world, ctx.hosts)
        self._client_timers = TimerWatch(session.world, session.world.clients)
        self.reached: set[int] = set()
        self._keys = SiteKeys()
        self._counter = PointCounter(())
        self._points: list[Point] = []
        self._began = self._last_new = 0.0
        self._is_background = False
        self.rehearsal.aim(self._visit)

    @property
    def longest_timer(self) -> float:
        """The longest sleep or timeout that a host or a client has set."""
        return round(max(self._timers.longest, self._client_timers.longest), 2)

    def wait_within(self, seconds: float, most_work: int, is_done: Callable[[], bool] = bool) -> None:
        """Process events for `seconds`, or until the work is done or a condition holds."""
        log = self.run.world.event_log
        last_work = log.work + most_work

        def look() -> bool:
            self._timers.look()
            self._client_timers.look()
            return log.work >= last_work or is_done()

        self.run.wait(seconds, look)

    def _visit(self, site: Site, _boundary: Boundary) -> bool:
        if site.host == CLIENT:
            return False
        key = self._keys.find_key(site)
        self.reached.add(key)
        point = self._counter.count(site, key)
        if point is not None:
            self._points.append(point._replace(is_background=self._is_background))
            self._last_new = self.run.world.now
        return False

    def _begin(self, usual: frozenset[int] | set[int]) -> None:
        self._counter, self._points = PointCounter(usual), []
        self._began = self._last_new = self.run.world.now

    def _collect(self) -> Effect:
        return Effect(tuple(self._points), round(self._last_new - self._began, 4))

    def watch_idle(self) -> frozenset[int]:
        """Let the timers of the start end, and then those that have replaced them.  Set `period`, and return the idle sites."""
        world = self.run.world
        for _ in range(2):
            self._begin(set())
            self.wait_within(LONGEST, _PERIOD_WORK, lambda: not self._timers.has_pending(self._began))
        self.period = round(max(self._timers.longest_life, world.now - self._began, 2 * LATENCY), 4)
        self.wait_within(self.period, _PERIOD_WORK)  # the last timer has only just begun its work
        return frozenset(self._counter.seen)

    def _await_quiet(self, seconds: float, most_work: int) -> None:
        """Wait until no host has reached a new site for this long."""
        world = self.run.world
        last_work = world.event_log.work + most_work
        while not self.run.is_over and world.event_log.work < last_work:
            left = min(self._last_new + seconds, self._began + LONGEST) - world.now
            if left < LATENCY / 10:
                return
            self.wait_within(left, last_work - world.event_log.work)

    def watch_call(self, spec: OperationSpec, idle: frozenset[int]) -> Effect:
        """Call an operation, and return the greatest effect.  A write is repeated, because some of its arguments may change nothing."""
        effects = []
        for variant in range(_WRITES if spec in self._writers else 1):
            self._begin(idle)
            self.call(spec, self.first, variant)
            ended = self._last_new = self.run.world.now
            if spec in self._writers:
                self._is_background = True
                self._await_quiet(self.period, 2 * _PERIOD_WORK)
                self._is_background = False
            effects.append(Effect(tuple(self._points), round(self._last_new - ended, 4), variant))
        return max(effects, key=lambda effect: len(effect.points))

    def list_others(self) -> list[OperationSpec]:
        """Return the operations beside the main write, the reads first."""
        return [*self._readers[:_MOST_OPERATIONS], *[spec for spec in self._writers if spec is not self.main][:_MOST_OPERATIONS]]

    def watch_theft(self, idle: frozenset[int]) -> tuple[Effect, Effect]:
        """Return the effects of a theft and of its revocation."""
        round_gap = getattr(self._ctx.scenario, "round_gap", 0.0)
        pause = self.period + round_gap
        self._begin(idle)
        self.steal(Random(SEED))
        self._await_quiet(pause, 2 * _PERIOD_WORK)
        theft = self._collect()
        self._begin(self._counter.seen)
        self.revoke()
        self._await_quiet(pause, 2 * _PERIOD_WORK)
        revocation = self._collect()
        return theft, Effect(revocation.points, revocation.seconds + round_gap)  # in another run, the thief may just have begun to sleep

    def list_parts(self) -> list[Reaction]:
        """Group the hosts that have the same program and have run the same code.  The busiest groups come first."""
        groups, _ = group_replicas(self._ctx.scenario)
        programs: dict[str, Hashable] = {host: number for number, group in enumerate(groups) for host in group}
        outsiders = [host for host in self._ctx.cast.outsiders if self.rehearsal.list_faults(host)]
        parts: dict[Hashable, list[str]] = {}
        for host in sorted((*self._ctx.hosts, *outsiders), key=lambda host: -len(self._keys.code.get(host, ()))):
            parts.setdefault((programs.get(host, host), frozenset(self._keys.code.get(host, ()))), []).append(host)
        return [Reaction(tuple(hosts)) for hosts in parts.values()]

    def watch_outage(self, part: Reaction, known: frozenset[int]) -> Reaction:
        """Take the first host of a part out and let it return.  Return the part with its reactions."""
        run, host = self.run, part.hosts[0]
        self.await_service()
        began = run.world.now
        self.call(self.main, self.first)
        promptly = 2 * (run.world.now - began) + 2 * LATENCY
        is_system = host in self._ctx.hosts
        self._begin(known)
        self._timers.longest_life = 0.0
        number = run.begin(Partition(target=host, outsiders=True, clients=True) if is_system else Kill(target=host))
        served = self._write_through([other for other in self._ctx.hosts if other != host])
        failover = served if served is not None and served > promptly else None
        timeout = self._timers.longest_life if self._timers.longest_life > self.period + LATENCY else 0.0
        self._last_new = max(self._last_new, self._began + max(failover or 0.0, timeout))
        outage = self._collect()
        if outage.seconds <= promptly:  # only the write has reached new sites, so a lease may still end unseen
            outage = outage._replace(seconds=0.0)
        self._begin(self._counter.seen)
        run.end([number])
        run.inject(Kill(target=host, duration=AT_ONCE))
        self._write_through(self._ctx.hosts, is_outage=False)
        return Reaction(part.hosts, outage, self._collect(), failover)

    def _pin_arguments(self, write: Attempt) -> OperationSpec:
        """Return the main write with the arguments of an earlier call, except for the host that it asks."""
        same = {name: [value] for name, value in write.call.arguments.items() if value not in self._ctx.hosts}
        return replace(self.main, arguments={**self.main.arguments, **same})

    def _write_through(self, hosts: Sequence[str], *, is_outage: bool = True) -> float | None:
        """Repeat one write until it succeeds, and watch while the system reacts.  Return the seconds until that success, or None.

        Only time may explain a new site or a success.  Other arguments could reach other code, or another shard.
        """
        world, log = self.run.world, self.run.world.event_log
        first_work = log.work
        attempts: list[Attempt] = []
        served: float | None = None

        def is_newly_served() -> bool:
            return served is None and any(attempt.is_answered for attempt in attempts)

        while not self.run.is_over and log.work < first_work + _MOST_WORK and world.now < self._began + LONGEST:
            elapsed, quiet = world.now - self._began, world.now - self._last_new
            if served is not None and quiet > self.period and (not is_outage or log.work > first_work + _QUIET_WORK):
                break
            if quiet > max(self.longest_timer, self._ctx.scenario.calm) and log.work > first_work + 3 * _QUIET_WORK:
                break
            if served is None:
                spec = self._pin_arguments(attempts[0]) if attempts else self.main
                attempts += filter(None, [self.start(spec, self.first, hosts)])
            pause = max(0.4 * elapsed, 6 * LATENCY) if served is None else max(elapsed, self.period)
            self.wait_within(pause, _QUIET_WORK, is_newly_served)
            if is_newly_served():
                served = round(world.now - self._began, 4)
                self.wait_within(self.period, _PERIOD_WORK)
        self.run.wait(self.rehearsal.timeout, lambda: all(attempt.has_ended() for attempt in attempts))
        return served
