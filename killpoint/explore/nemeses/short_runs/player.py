"""Play the steps of a plan."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from math import inf

from ....sim.fault import AT_ONCE, vary_fault
from ....sim.noise import LATENCY
from ....sim.scenario.earlier_results import takes_earlier
from ....sim.schedule import Boundary
from ....sim.session import Session
from ...inspection.reactions import REVOCATION, Effect, Reaction, Reactions
from ...support.shortening import Cutoff
from ..context import Context
from ..director.calls import Attempt
from ..rehearsed.rehearsal import CLIENT, Site
from .caller import Caller
from .outages import CRASH, LOST_REPLY, list_outages
from .plans import Length, Outage, Plan
from .sites import PointCounter, SiteKeys

__all__ = ["PlanPlayer"]

_MARGIN = 1.2
"""The factor on a measured time.  A timeout is often drawn at random."""
_MOST_CALLS = 4
"""The most reads, and the most further writes, that follow an outage."""


@dataclass
class _Begun:
    """An outage that has begun at `time`.

    Attributes:
        number: Its position in the schedule, or None if the limits have refused it.
        first_call: The number of calls that had started before it.
    """

    outage: Outage
    number: int | None
    time: float
    first_call: int


class PlanPlayer(Caller):
    """Plays one plan.

    Attributes:
        reacted: The hosts during whose outage the system has reached a new site, or a new call has got no answer.
    """

    def __init__(self, ctx: Context, session: Session, reactions: Reactions, cutoff: Cutoff | None) -> None:
        super().__init__(ctx, session, cutoff)
        self.reacted: dict[str, None] = {}
        self._reactions = reactions
        self._effects = dict(reactions.calls)
        self._keys = SiteKeys()
        self._seen = set(reactions.known)
        self._lasting: list[_Begun] = []
        self._armed: tuple[Outage, PointCounter] | None = None
        self._first: int | None = None
        self._pending: list[Attempt] = []
        self.rehearsal.aim(self._visit)

    def play(self, plan: Plan, seed: int) -> None:
        """Open the run as its context's seed says, and draw the arguments of the plan's calls from `seed`."""
        self.open()
        self._ctx.random.seed(seed)
        if REVOCATION in (*plan.before, plan.trigger, *plan.early, *plan.late):
            self.steal(self._ctx.random)
            self._wait(self._extend(self._reactions.theft))
        self._call_in_turn(plan.before, self.rehearsal.timeout)
        self._begin_first(plan)
        self._first = self._lasting[0].number
        last, second = plan.first, plan.second
        if plan.overlaps and second is not None:
            self._play_outage(plan, plan.first, second)
        else:
            self._play_outage(plan, plan.first)
            if second is not None:
                self._hand_over(plan.first, second)
                self._play_outage(plan._replace(early=(), late=(self.main.name,)), second)
                last = second
        self._armed = None
        self._end_outages()
        self._call_after(plan, last.host)

    @property
    def has_played_all(self) -> bool:
        """True if the first outage has struck, and no limit has ended the run before its last step."""
        return not self.run.is_over and any(strike.struck and strike.action == self._first for strike in self.run.session.strikes)

    # -- outages ----------------------------------------------------------------------------------

    def _visit(self, site: Site, boundary: Boundary) -> bool:
        if site.host == CLIENT:
            return False
        key = self._keys.find_key(site)
        if key not in self._seen:
            self._seen.add(key)
            self._note_reaction(self._lasting)
        if self._armed is not None:
            outage, counter = self._armed
            point = counter.count(site, key)
            if point is not None and outage.point is not None and point[:2] == outage.point[:2]:
                self._begin(outage, boundary)
        return False

    def _note_reaction(self, outages: Sequence[_Begun]) -> None:
        struck = {strike.action for strike in self.run.session.strikes if strike.struck}
        self.reacted.update(dict.fromkeys(each.outage.host for each in outages if each.number in struck))

    def _arm(self, outage: Outage, usual: Collection[int]) -> None:
        self._armed = outage, PointCounter(usual)

    def _begin(self, outage: Outage, boundary: Boundary | None = None) -> None:
        self._armed = None
        fault = self._ctx.random.choice(list_outages(self._ctx, outage.host)[outage.kind])
        number = self.run.begin(fault, boundary=boundary)
        self._lasting.append(_Begun(outage, number, self.run.world.now, len(self._pending)))

    def _await_point(self, outage: Outage, effect: Effect) -> None:
        """Wait until an armed outage has begun.  If its point does not come, begin it now."""
        self._wait(self._extend(effect.seconds), lambda: self._armed is None)
        if self._armed is not None:
            self._begin(outage)

    def _begin_first(self, plan: Plan) -> None:
        if plan.first.point is None:
            self._begin(plan.first)
            return
        self._arm(plan.first, self._reactions.idle)
        attempt = self._start(plan.trigger, self.first, variant=self._effects[plan.trigger].variant)
        if attempt is not None:
            self._wait(self.rehearsal.timeout, lambda: self._armed is None or attempt.has_ended())
        self._await_point(plan.first, self._effects[plan.trigger])

    def _hand_over(self, first: Outage, second: Outage) -> None:
        """Let the first host return, and begin the second outage at once or at its point."""
        if second.point is None:
            self._end_outages()
            self._begin(second)
            return
        self._arm(second, self._seen)  # a recovery may begin in the instant of the return
        self._end_outages()
        self._await_point(second, self._reactions.find_part(first.host).recovery)

    def _play_outage(self, plan: Plan, outage: Outage, overlapping: Outage | None = None) -> None:
        """Make the calls during an outage that has begun, and return when it is due to end."""
        world, period = self.run.world, self._reactions.period
        end = world.now + self._measure_length(outage)
        if overlapping is not None and overlapping.point is not None:
            self._arm(overlapping, self._seen)
        self.run.wait(AT_ONCE)
        has_retried = self._watch_retry()
        if outage.kind == LOST_REPLY:
            self._call_in_turn(plan.early, period, world.now + self.rehearsal.timeout / 3)
            self._wait(self.rehearsal.timeout, has_retried)
            return
        if outage.length is Length.SHORT:
            self._call_in_turn(plan.early, period, world.now + period)
            return
        # A host that runs but is cut off may serve stale data.
        stale = self._list_others() if outage.kind == CRASH else [outage.host]
        if self._call_in_turn(plan.early, period, end) and plan.early:
            self._read(self.first, stale)
        self._wait(end - world.now)
        failover = max(part.failover or 0.0 for part in self._list_parts(outage.host))  # a client may have to time out first
        self._call_in_turn(plan.late, period + failover, world.now + self._measure_length(outage))
        if overlapping is not None and len(self._lasting) == 1:
            self._begin(overlapping)
        if plan.idle_writes:
            self._try(self.main.name, self.idle, stale)
        self._read(self.idle, stale)
        if overlapping is not None and overlapping.length is not Length.SHORT:
            self._end_outages(kept=1)
            self._wait(self._lasting[-1].time + self._measure_length(overlapping) - world.now)
            self._read(self.idle, stale)

    def _watch_retry(self) -> Callable[[], bool]:
        """Return a test of whether the first client has stopped waiting for its reply."""
        machine = self.run.world.machines[self.run.session.find_client_host(self.first)]
        slices, sends = machine.slices, machine.sends
        return lambda: self.run.session.is_idle(self.first) or (machine.slices > slices and machine.sends > sends)

    def _end_outages(self, kept: int = 0) -> None:
        """End the lasting outages, except for the latest `kept` ones."""
        for begun in self._lasting:
            if any(not attempt.is_answered for attempt in self._pending[begun.first_call :]):
                self._note_reaction([begun])
        count = len(self._lasting) - kept
        ending, self._lasting = self._lasting[:count], self._lasting[count:]
        self.run.end([each.number for each in ending])

    def _list_others(self) -> list[str]:
        """Return the hosts that are not out.  Half of the time, only those count that the main write has reached."""
        others = [host for host in self._ctx.hosts if all(host != each.outage.host for each in self._lasting)]
        reached = {point.host for point in self._effects.get(self.main.name, Effect()).points}
        near = [host for host in others if host in reached]
        return near if near and self._ctx.random.random() < 0.5 else others

    # -- times ------------------------------------------------------------------------------------

    def _list_parts(self, host: str) -> list[Reaction]:
        return self._reactions.list_parts(self._ctx.scenario, host)

    def _extend(self, seconds: float) -> float:
        """Return the longest that a measured reaction can take, if a periodic task has to notice its cause."""
        return seconds * _MARGIN + min(self._reactions.period, 3 * seconds) + 2 * LATENCY

    def _measure_length(self, outage: Outage) -> float:
        seconds = max(part.outage.seconds for part in self._list_parts(outage.host))
        if outage.length is Length.TIMERS:
            seconds = max(self._reactions.longest_timer, *(part.outage.seconds for part in self._reactions.parts))
        elif seconds < self._reactions.period:  # no reaction was seen
            seconds = max(self._reactions.longest_timer, self._reactions.period)
        return self._extend(seconds)

    def _wait(self, seconds: float, is_done: Callable[[], bool] = bool) -> None:
        self._wait_within_limit(max(seconds, 0.0), is_done)

    # -- calls ------------------------------------------------------------------------------------

    def _start(self, name: str, client: str, hosts: Sequence[str] = (), variant: int | None = None) -> Attempt | None:
        if name == REVOCATION:
            self.revoke()
        elif attempt := self.start(self.operations[name], client, hosts, variant):
            self._pending.append(attempt)
            return attempt
        return None

    def _call_in_turn(self, names: Sequence[str], patience: float, end: float = inf) -> bool:
        """Make calls, and wait for each and for the work that it leaves.  Return True if all were answered.

        A call that takes more than `patience` seconds stays open, and another client makes the next.  No wait lasts beyond `end`.
        """
        world, attempts = self.run.world, []
        for name in names:
            effect = self._effects.get(name, Effect())
            # Some arguments make a call do nothing, and the measured ones do not.
            variant = effect.variant if effect.seconds and self._ctx.random.random() < 0.5 else None
            attempt = self._start(name, self.second, self._list_others(), variant)
            if attempt is not None:
                attempts.append(attempt)
                self._wait(min(end - world.now, patience), attempt.has_ended)
            if effect.seconds:
                self._wait(min(end - world.now, self._extend(effect.seconds)))
        return all(attempt.is_answered for attempt in attempts)

    def _try(self, name: str, client: str, hosts: Sequence[str]) -> None:
        """Start a call, and wait for its end unless an outage blocks it."""
        attempt = self._start(name, client, hosts)
        if attempt is not None:
            self._wait(self._reactions.period if self._lasting else self.rehearsal.timeout, attempt.has_ended)

    def _read(self, client: str, hosts: Sequence[str]) -> None:
        for spec in self._ctx.random.sample(self._readers, min(len(self._readers), _MOST_CALLS)):
            self._try(spec.name, client, hosts)

    def _call_after(self, plan: Plan, host: str) -> None:
        """Read before a write can hide a loss, call each write, and read again.  The calls prefer the host that has just returned."""
        recovery = self._extend(max(part.recovery.seconds for part in self._list_parts(host)))
        if not plan.at_once:
            self._wait(recovery)
        self.await_client()
        self._read(self.idle, [host])
        self._wait(self.rehearsal.timeout, lambda: all(attempt.has_ended() for attempt in self._pending))
        if plan.restart:
            self.run.inject(vary_fault(list_outages(self._ctx, plan.restart)[CRASH][0], duration=AT_ONCE))
            self.run.wait(2 * AT_ONCE)
            self._await_answer()
        others = [spec for spec in self._writers if spec is not self.main]
        others = self._ctx.random.sample(others, min(len(others), _MOST_CALLS))
        # A new result would take the place of those from before the outage.
        for spec in sorted([self.main, *others], key=lambda spec: not takes_earlier(spec)):
            self._try(spec.name, self.first, [host])
        self._read(self.second, ())

    def _await_answer(self) -> None:
        """Read, and once more after the slowest recovery if that was not answered."""
        if self._readers and not self.call(self._readers[0], self.idle):
            self._wait(self._extend(max(part.recovery.seconds for part in self._reactions.parts)))
            self.call(self._readers[0], self.idle)
