"""List the messages, syncs and locks that can be held in the steps of a survey."""

from collections.abc import Hashable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from ....explore.nemeses.rehearsed.holds import INSTANT, draw_delay, fit_hold, hold_sync, is_held_at_site, prolong
from ....explore.nemeses.rehearsed.locks import LockProbe
from ....explore.nemeses.rehearsed.rehearsal import CLIENT, Rehearsal, Site
from ....explore.nemeses.single_faults.cases import OUTAGE_SECONDS, interleave
from ....explore.nemeses.single_faults.points import merge_repeats
from ....sim.fault import AT_ONCE, Fault, vary_fault
from ....sim.faults import Kill
from ....sim.noise import LATENCY
from ....sim.scenario import OperationSpec
from .aims import Aim, AimKind, Hit

__all__ = ["HoldSurvey"]

_MOST_MESSAGES = 200
"""The kinds of message that can be held in one survey.  Encrypted messages all differ."""
_BRIEF = 20 * LATENCY
"""The seconds of a brief hold.  Several calls can begin meanwhile, and they are acknowledged before they time out."""


@dataclass
class _Step:
    """A step of the survey, with the virtual time and the number of acquisitions before it.

    Attributes:
        may_overlap: False if the step awaits each of its calls alone.  No other call could pass a held thread then.
    """

    position: int
    began: float
    first_lock: int
    may_overlap: bool


class _Sync(NamedTuple):
    """One pass through a sync during a call of `spec`, if any.  Its hold begins at `trigger`, or else with the step."""

    hit: Hit
    trigger: Hit | None
    step: _Step
    spec: OperationSpec | None


class HoldSurvey:
    """Collects the holds while a survey runs.  The caller attaches `locks` to the run."""

    def __init__(self, rehearsal: Rehearsal) -> None:
        self.locks = LockProbe(rehearsal)
        self._rehearsal = rehearsal
        self._session = rehearsal.run.session
        self._steps: list[_Step] = []
        self._previous: dict[str, Hit] = {}
        self._kinds: set[Hashable] = set()
        self._messages: list[Aim] = []
        self._syncs: dict[Hashable, list[_Sync]] = {}

    def begin(self, step: int, *, is_wait: bool) -> None:
        """Note that the step at this position is about to be played."""
        self._steps.append(_Step(step, self._session.now, self.locks.count, may_overlap=is_wait or self._count_open() > 0))
        self._previous.clear()

    def visit(self, site: Site, hit: Hit, spec: OperationSpec | None, *, is_first: bool) -> None:
        """Take a hit during a call of `spec`, if any.  `is_first` is False for the later copies of a broadcast."""
        self._steps[-1].may_overlap |= self._count_open() > 1
        if site.event == "send":
            self._messages += self._list_messages(site, hit, spec, is_first=is_first)
        elif site.event.startswith("disk:fsync"):
            self._visit_sync(site, hit, spec)
        self._previous[site.host] = hit

    def list_aims(self) -> list[Aim]:
        """Return the holds of each sort in turn."""
        return interleave([self._messages, self._list_syncs(), list(self._list_locks())])

    def _count_open(self) -> int:
        return sum(not self._session.is_idle(client) for client in self._session.world.clients)

    def _list_messages(self, site: Site, hit: Hit, spec: OperationSpec | None, *, is_first: bool) -> Iterator[Aim]:
        """Yield the ways to hold a message of a new kind: alone, or with the remaining copies of its broadcast."""
        key = site._replace(content=merge_repeats(site.content)), spec and spec.name
        if key in self._kinds or len(self._kinds) >= _MOST_MESSAGES:
            return
        self._kinds.add(key)
        delay = draw_delay(self._rehearsal, site, OUTAGE_SECONDS)
        if delay is None:
            return
        name = f"message {len(self._kinds)} from {site.host} to {site.peer}" + ("" if spec is None else f" in {spec.name}")
        timeout = 0.0 if spec is None else spec.timeout
        aim = Aim(AimKind.HOLD, key, (hit.place, "one"), name, delay, hit.step, hit.boundary, hit.time, timeout)
        yield aim
        if not is_first and site.peer != CLIENT and not self._rehearsal.ctx.contract.is_limited:
            yield aim._replace(
                key=(key, "all"), family=(hit.place, "all"), name=f"{name}, with the later copies", fault=vary_fault(delay, target="all")
            )

    def _visit_sync(self, site: Site, hit: Hit, spec: OperationSpec | None) -> None:
        trigger = hit if is_held_at_site(self._rehearsal, site) else self._previous.get(site.host)
        key = site.event, hit.place.lines  # replicas share their steps
        self._syncs.setdefault(key, []).append(_Sync(hit, trigger, self._steps[-1], spec))

    def _list_syncs(self) -> list[Aim]:
        """Return a long and a brief hold of each sync.

        A rare sync belongs to work in the background, which later writes can pass, so its long hold comes first.  A frequent sync belongs
        to calls, which may share it, so its brief hold comes first.
        """
        long, brief = [], []
        for number, (key, passes) in sorted(enumerate(self._syncs.items(), 1), key=lambda each: len(each[1][1])):
            sync = next((each for each in passes if each.step.may_overlap), passes[0])
            name = f"sync {number} of {sync.hit.place.host}" + ("" if sync.spec is None else f" in {sync.spec.name}")
            long += self._aim_at_sync(sync, key, f"{name}, long", is_brief=False)
            brief += self._aim_at_sync(sync, key, name, is_brief=True)
        return interleave([long, brief[::-1]])

    def _aim_at_sync(self, sync: _Sync, key: Hashable, name: str, *, is_brief: bool) -> list[Aim]:
        """Return the hold, unless the scenario allows none."""
        hit, trigger, step, spec = sync
        slow = hold_sync(self._rehearsal, hit.place.host, _BRIEF if is_brief else OUTAGE_SECONDS)
        began = step.began if trigger is None else trigger.time
        fault = fit_hold(self._rehearsal.ctx, None if slow is None else prolong(slow, hit.time - began))
        if fault is None:
            return []
        boundary = None if trigger is None else trigger.boundary
        timeout = 0.0 if spec is None else spec.timeout
        aim = Aim(AimKind.HOLD, (key, is_brief), (key, is_brief), name, fault, hit.step, boundary, hit.time, timeout)
        crashes = self._list_crashes(hit.place.host)
        kept_from = None if trigger is hit else hit.boundary
        # The recovery after a kill could sync what a power loss should drop.
        return [aim._replace(crashes=crashes[-1:] if is_brief else crashes, crashes_early=is_brief, kept_from=kept_from)]

    def _list_crashes(self, host: str) -> tuple[Fault, ...]:
        """Return a kill, which keeps the unsynced changes, and a power loss, which drops them, as far as the mix has them."""
        kills = [vary_fault(fault, duration=AT_ONCE) for fault in self._rehearsal.list_faults(host) if type(fault) is Kill]
        harshest = self._rehearsal.choose_crash(host, "none")
        if harshest is None:
            return ()
        return (harshest,) if type(harshest) is Kill else (*kills[:1], harshest)

    def _list_locks(self) -> Iterator[Aim]:
        if not self._rehearsal.ctx.adds_faults:
            return
        ends = [*(step.first_lock for step in self._steps[1:]), self.locks.count]
        for step, end in zip(self._steps, ends, strict=False):
            if not step.may_overlap:
                continue
            for name, fault, time in self.locks.list_holds(range(step.first_lock, end)):
                watching = vary_fault(fault, duration=round(time - step.began + INSTANT, 5))
                yield Aim(AimKind.HOLD, name, fault.place, name, watching, step.position, None, time)
