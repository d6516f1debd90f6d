"""Play the steps of a plan."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass

from ....sim.fault import AT_ONCE
from ....sim.noise import LATENCY
from ....sim.scenario.earlier_results import takes_earlier
from ....sim.scenario.replicas import group_replicas
from ....sim.schedule import Boundary
from ....sim.session import Session
from ...inspection.reactions import REVOCATION, Effect, Reaction, Reactions
from ...support.shortening import Cutoff
from ..context import Context
from ..director.calls import Attempt
from ..rehearsed.rehearsal import CLIENT, Site
from .caller import Caller
from .outages import ALL, LOST_REPLY, list_outages
from .plans import Length, Outage, Plan
from .sites import PointCounter, SiteKeys

__all__ = ["PlanPlayer"]

_MARGIN = 1.2
"""The factor on a measured time.  A timeout is often drawn at random."""
_MOST_CALLS = 4
"""The most reads, and the most further writes, that follow an outage."""


@dataclass
class _Begun:
    """An outage that has begun at `time`.  `number` is its position in the schedule, or None if the limits have refused it."""

    outage: Outage
    number: int | None
    time: float


class PlanPlayer(Caller):
    """Plays one plan.

    Attributes:
        reacted: The hosts during whose outage the system has reached a new site, or a call has not succeeded.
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
        self._pending: list[Attempt] = []
        self.rehearsal.aim(self._visit)

    def play(self, plan: Plan, seed: int) -> None:
        """Open the run as its context's seed says, and draw the arguments of the plan's calls from `seed`."""
        self.open()
        self._ctx.random.seed(seed)
        if REVOCATION in (plan.before, plan.trigger, plan.early, plan.late):
            self.steal(self._ctx.random)
            self._wait(self._reactions.theft * _MARGIN + LATENCY)
        self._complete(plan.before, self.second)
        self._begin_first(plan)
        if plan.overlaps and plan.second is not None:
            self._arm(plan.second, self._seen)
        self._play_outage(plan, plan.first)
        if plan.second is None or plan.overlaps:
            self._end_outages()
        else:
            self._hand_over(plan.first, plan.second)
            self._play_outage(plan._replace(early="", late=self.main.name), plan.second)
            self._end_outages()
        self._call_after(plan)

    # -- outages ----------------------------------------------------------------------------------

    def _visit(self, site: Site, boundary: Boundary) -> bool:
        if site.host == CLIENT:
            return False
        key = self._keys.find_key(site)
        if key not in self._seen:
            self._seen.add(key)
            self._note_reaction()
        if self._armed is not None:
            outage, counter = self._armed
            point = counter.count(site, key)
            if point is not None and outage.point is not None and point[:2] == outage.point[:2]:
                self._begin(outage, boundary)
        return False

    def _note_reaction(self) -> None:
        self.reacted.update(dict.fromkeys(each.outage.host for each in self._lasting if each.number is not None))

    def _arm(self, outage: Outage, usual: Collection[int]) -> None:
        self._armed = outage, PointCounter(usual)

    def _begin(self, outage: Outage, boundary: Boundary | None = None) -> None:
        self._armed = None
        fault = self._ctx.random.choice(list_outages(self._ctx, outage.host)[outage.kind])
        self._lasting.append(_Begun(outage, self.run.begin(fault, boundary=boundary), self.run.world.now))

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
        state = self._ctx.random.getstate()
        self._ctx.random.seed(self._effects[plan.trigger].seed)  # other arguments may not reach the point
        attempt = self._start(plan.trigger, self.first)
        self._ctx.random.setstate(state)
        if attempt is not None:
            self._wait(self.rehearsal.timeout, lambda: self._armed is None or attempt.has_ended())
        self._await_point(plan.first, self._effects[plan.trigger])

    def _hand_over(self, first: Outage, second: Outage) -> None:
        """Let the first host return, and begin the second outage at once or at its point."""
        if second.point is None:
            self._end_outages()
            self._begin(second)
            return
        self._arm(second, self._reactions.known)
        self.run.end([self._lasting.pop().number])
        self._await_point(second, self._reactions.find_part(first.host).recovery)

    def _play_outage(self, plan: Plan, outage: Outage) -> None:
        began = self.run.world.now
        others = [host for host in self._ctx.hosts if host != outage.host]
        # A host that runs but is cut off may serve stale data.
        stale = [outage.host] if outage.kind.startswith("cut") else others
        self.run.wait(AT_ONCE)
        if outage.length is Length.SHORT:
            attempt = self._start(plan.early, self.second, others)
            if plan.early:
                self._wait(self._reactions.period, bool if attempt is None else attempt.has_ended)
            return
        await_retry = self._watch_retry()
        attempt = self._start(plan.early, self.second, others)
        end = began + self._measure_length(outage)
        if outage.kind == LOST_REPLY:
            self._complete_started(plan.early, attempt)
            self._wait(self.rehearsal.timeout, await_retry)
            return
        if attempt is not None:
            self._wait(end - self.run.world.now, attempt.has_ended)
            if attempt.is_answered and plan.at_once:
                self._read(self.first, stale)
        self._wait(end - self.run.world.now)
        self._complete(plan.late, self.second, others, within=self._reactions.period)
        if plan.idle_writes:
            self._try(self.main.name, self.idle, stale)
        self._read(self.idle, stale)

    def _watch_retry(self) -> Callable[[], bool]:
        """Return a test of whether the first client has stopped waiting for its reply."""
        machine = self.run.world.machines[self.run.session.find_client_host(self.first)]
        slices, sends = machine.slices, machine.sends
        return lambda: self.run.session.is_idle(self.first) or (machine.slices > slices and machine.sends > sends)

    def _end_outages(self) -> None:
        self._armed = None
        if any(not attempt.is_answered for attempt in self._pending):
            self._note_reaction()
        lasting, self._lasting = self._lasting, []
        self.run.wait(AT_ONCE / 10)
        self.run.end([each.number for each in lasting])

    # -- times ------------------------------------------------------------------------------------

    def _list_parts(self, host: str) -> list[Reaction]:
        """Return the parts that a host may play by now, which are those of all hosts with its program."""
        groups, _ = group_replicas(self._ctx.scenario)
        replicas = next((group for group in groups if host in group), [host] if host != ALL else self._ctx.hosts)
        return [self._reactions.find_part(each) for each in replicas]

    def _extend(self, seconds: float) -> float:
        """Return the longest that a measured reaction can take, if a periodic task has to notice its cause."""
        return seconds * _MARGIN + min(self._reactions.period, 3 * seconds) + 2 * LATENCY

    def _measure_length(self, outage: Outage) -> float:
        seconds = max(part.outage.seconds for part in self._list_parts(outage.host))
        if outage.length is Length.TIMERS or seconds < self._reactions.period:
            seconds = max(self._reactions.longest_timer, *(part.outage.seconds for part in self._reactions.parts))
        return self._extend(seconds)

    def _wait(self, seconds: float, is_done: Callable[[], bool] = bool) -> None:
        self._wait_within_limit(max(seconds, 0.0), is_done)

    # -- calls ------------------------------------------------------------------------------------

    def _start(self, name: str, client: str, hosts: Sequence[str] = ()) -> Attempt | None:
        if name == REVOCATION:
            self.revoke()
        elif name and (attempt := self.start(self.operations[name], client, hosts)):
            self._pending.append(attempt)
            return attempt
        return None

    def _complete(self, name: str, client: str, hosts: Sequence[str] = (), within: float | None = None) -> None:
        """Make a call, and wait for it and for the work that it leaves."""
        self._complete_started(name, self._start(name, client, hosts))

    def _complete_started(self, name: str, attempt: Attempt | None) -> None:
        self.rehearsal.finish(attempt)
        if any(point.is_background for point in self._effects.get(name, Effect()).points) or name == REVOCATION:
            self._wait(self._extend(self._effects[name].seconds))

    def _try(self, name: str, client: str, hosts: Sequence[str]) -> None:
        """Start a call, and wait for its end unless an outage blocks it."""
        attempt = self._start(name, client, hosts)
        if attempt is not None:
            self._wait(self._reactions.period if self._lasting else self.rehearsal.timeout, attempt.has_ended)

    def _read(self, client: str, hosts: Sequence[str]) -> None:
        for spec in self._ctx.random.sample(self._readers, min(len(self._readers), _MOST_CALLS)):
            self._try(spec.name, client, hosts)

    def _call_after(self, plan: Plan) -> None:
        """Read before a write can hide a loss, call each write, and read again."""
        outage = plan.second or plan.first
        if not plan.at_once:
            self._wait(self._extend(max(part.recovery.seconds for part in self._list_parts(outage.host))))
        self._await_client()
        self._read(self.idle, [outage.host])
        self._wait(self.rehearsal.timeout, lambda: all(attempt.has_ended() for attempt in self._pending))
        others = [spec for spec in self._writers if spec is not self.main]
        others = self._ctx.random.sample(others, min(len(others), _MOST_CALLS))
        # A new result would take the place of those from before the outage.
        for spec in sorted([self.main, *others], key=lambda spec: not takes_earlier(spec)):
            self._try(spec.name, self.first, [outage.host])
        self._read(self.second, ())
