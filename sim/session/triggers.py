"""Inject faults at events of the run itself.  See `Trigger` for the events.

Triggered faults form a queue.  Only its head waits for an event, so each fault strikes while the system reacts to the one before.

A trigger is fragile: deleting any earlier action changes which message is unusual.  So each fault that takes effect is also **pinned**,
that is, written down as an ordinary action with its time, host and injection point.  Reports and the shrinker use those.

Cost: about two microseconds for each send, delivery and disk operation, from the first triggered action on.
"""

from collections import deque
from collections.abc import Callable, Hashable
from functools import partial
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from ...properties.history import OK, Outcome
from ..injecting.targeting import ANY, TRIGGERED
from ..net.message_kinds import classify_whole_message
from ..noise import keyed_integer
from ..schedule import Action, Boundary, Call, Inject, Schedule, Trigger, drop_needless_keys, pin_choices
from ..workload.following_calls import FollowingCalls

if TYPE_CHECKING:
    from ..machine import Machine
    from ..world import World

__all__ = ["TriggerQueue"]

_EFFECTS = frozenset(("send", "disk:write_at", "disk:append", "disk:truncate", "disk:rename", "disk:remove", "disk:fsync"))
_EFFECTS |= {"disk:fsync_directory"}
_GAP = 1.37e-6
"""The seconds between a fault and the ends of those that it replaces.  Within one instant, a pinned schedule could not keep their order."""


class _Waiting(NamedTuple):
    number: int
    action: Inject
    trigger: Trigger


class _Watch:
    """The recent past of one host.  `effects` counts its sends and disk changes since its latest start.

    `sender` sent the latest message that it received, and so is the peer of a disk operation.
    """

    __slots__ = ("effects", "hits", "incarnation", "role", "sender", "time")

    def __init__(self, machine: Machine) -> None:
        self.incarnation = machine.incarnation
        self.role = machine.observed.get("role")
        self.effects = inf
        self.sender = ""
        self.time = -1.0
        self.hits: dict[str, int] = {}

    def count(self, machine: Machine, event: str, now: float) -> int:
        """Count a boundary, and return its ordinal among those of this instant."""
        if self.incarnation != machine.incarnation:
            self.incarnation, self.role, self.effects = machine.incarnation, None, 0
        if self.time != now:
            self.time, self.hits = now, {}
        self.effects += event in _EFFECTS
        ordinal = self.hits[event] = self.hits.get(event, 0) + 1
        return ordinal


class TriggerQueue:
    """The triggered faults of one run.  `strike` injects an action, given its position in the schedule."""

    def __init__(self, world: World, strike: Callable[[int, Inject], None], calls: FollowingCalls) -> None:
        self._world = world
        self._calls = calls
        self._strike = strike
        self._queue: deque[_Waiting] = deque()
        self._head: _Waiting | None = None
        self._is_due = False
        """Whether the head has stopped waiting."""
        self._unserved = 0
        self._remaining = 0
        """The events that the head still waits for, or after its event the effects."""
        self._seen: Machine | None = None
        """The host of the head's event, once that has happened."""
        self._kinds: set[Hashable] = set()
        """The kinds that the head has counted."""
        self._ordinary: set[Hashable] = set()
        """The kinds that were seen before the first fault."""
        self._last_carried: dict[Hashable, float] = {}
        self._classified: tuple[object, Hashable] = None, None
        self._watches = {name: _Watch(machine) for name, machine in world.machines.items()}
        self._latest = "", ""
        """The names of the host and the peer of the latest event."""
        self._target = ""
        """The name of the host that the latest fault was aimed at."""
        self._counts_from = self._drained = 0.0
        self._pinned: dict[int, Inject] = {}
        world.targeting.watcher = self._on_boundary
        for machine in world.machines.values():
            machine.armed.setdefault(TRIGGERED, [])

    def add(self, number: int, action: Inject, trigger: Trigger) -> None:
        """Let a fault wait for those before it, and then for its event."""
        self._queue.append(_Waiting(number, action, trigger))
        if self._head is None:
            self._advance()

    def count_outcome(self, _client: str, outcome: Outcome) -> None:
        """Note that a call has ended."""
        if outcome is OK:
            self._unserved -= 1

    def drain(self) -> float:
        """Run the world until no fault is waiting.  Return the time at which the last one stopped waiting."""
        if self._head is not None:
            self._world.run_until(lambda: self._head is None, within=inf)
            self._drained = self._world.now
        self.close()
        return self._drained

    def close(self) -> None:
        """Stop watching the hosts."""
        self._head = self._world.targeting.watcher = None

    def pin(self, schedule: Schedule, linger: float) -> Schedule:
        """Return the schedule with ordinary actions in place of the triggered ones.  Its faults end at the same time."""
        actions: list[Action] = [each for each in pin_choices(schedule.actions) if not isinstance(getattr(each, "boundary", None), Trigger)]
        actions += self._pinned.values()
        actions += self._calls.started
        actions.sort(key=lambda action: action.at)
        calm_at = schedule.calm_at
        if not actions or actions[-1].at < self._drained:
            calm_at = max(calm_at, self._drained + linger)
        return schedule.replace(actions=drop_needless_keys(actions), calm_at=calm_at)

    # -- waiting ----------------------------------------------------------------------------------

    def _advance(self) -> None:
        head = self._head = self._queue.popleft() if self._queue else None
        if head is None:
            self._drained = self._world.now
            return
        self._remaining, self._seen, self._is_due = head.trigger.ordinal, None, False
        self._counts_from = self._world.now + head.trigger.after
        self._unserved = head.trigger.served
        self._kinds.clear()
        self._call_later(head.trigger.within, partial(self._expire, head))

    def _call_later(self, seconds: float, call: Callable[[], None]) -> None:
        world = self._world
        world.schedule_timer(world.now + seconds, world.machines[world.system[0]], call)

    def _expire(self, head: _Waiting) -> None:
        if self._seen is None:
            self._end_wait(head)

    def _end_wait(self, head: _Waiting) -> None:
        """Inject the head between events.  The faults that it replaces end first, which frees the budget."""
        if self._head is not head or self._is_due:
            return
        self._is_due = True
        if head.trigger.replaces:
            self._end_faults(tuple(self._pinned))
        self._call_later(_GAP, partial(self._inject, None))

    def _on_boundary(self, machine: Machine, event: str, peer: str, body: object) -> Callable[[], None] | None:
        """Note a boundary.  Return the function that injects a fault there, or None."""
        watch = self._watches[machine.name]
        ordinal = watch.count(machine, event, self._world.now)
        if machine.role != "system":
            return None
        if event == "deliver":
            watch.sender = peer
        head = None if self._is_due else self._head
        is_match = self._matches(head if self._seen is None else None, machine, watch, event, (peer, body))
        if head is None:
            return None
        if self._seen is not None:
            is_match = self._seen is machine and event in _EFFECTS
        if not is_match:
            return None
        self._remaining -= 1
        if self._remaining != 0:
            return None
        if self._seen is None:
            self._seen, self._latest = machine, (machine.name, peer or watch.sender)
            if head.trigger.delay:
                self._remaining = head.trigger.effects
                self._call_later(head.trigger.delay, partial(self._end_wait, head))
                return None
        return partial(self._inject, Boundary(machine.name, event, ordinal))

    def _matches(self, head: _Waiting | None, machine: Machine, watch: _Watch, event: str, message: tuple[str, object]) -> bool:
        """Return True if the boundary is an event that `head` waits for.  Update the roles and the kinds of message in any case."""
        role = machine.observed.get("role")
        has_new_role, watch.role = role != watch.role, role
        peer, body = message
        kind, silence = None, 0.0
        if body is not None:
            if body is not self._classified[0]:  # a broadcast passes here once for each send and each delivery
                self._classified = body, classify_whole_message(body)
            kind, now = self._classified[1], self._world.now
            link = event, machine.name, peer, kind
            silence = now - self._last_carried.get(link, -inf)
            self._last_carried[link] = now
            if not self._pinned:
                self._ordinary.add(kind)
        if head is None or self._unserved > 0 or self._world.now < self._counts_from:
            return False
        trigger = head.trigger
        if trigger.host not in (ANY, machine.name, role):
            return False
        if trigger.again and machine.name != self._target:
            return False
        if trigger.event == "sync":
            return event == "disk:fsync"
        if trigger.event == "role":
            return has_new_role
        if trigger.event == "restart":
            return event in _EFFECTS and watch.effects == trigger.ordinal - self._remaining + 1
        if event != trigger.event or kind is None or silence < trigger.quiet:
            return False
        if trigger.novel and kind in self._ordinary:
            return False
        if trigger.distinct and kind in self._kinds:
            return False
        self._kinds.add(kind)
        return True

    # -- injecting --------------------------------------------------------------------------------

    def _inject(self, boundary: Boundary | None) -> None:
        """Inject the head, at a boundary or between events, and let the next fault wait."""
        if self._head is None:
            return
        number, action, trigger = self._head
        world, fault = self._world, action.fault
        key = number if action.choice_key is None else action.choice_key
        if getattr(fault, "target", None) == ANY:
            fault = replace(fault, target=self._choose_target(key, trigger))
        self._is_due = True  # a fault can reach further boundaries
        if trigger.replaces and boundary is not None:  # a host must not restart or resume inside the slice of another
            self._call_later(_GAP, partial(self._end_faults, tuple(self._pinned)))
        target = world.resolve(getattr(fault, "target", ""))
        self._target = "" if target is None else target.name
        pinned = Inject(world.now, fault, boundary, key)
        self._calls.note_fault()
        for call in trigger.calls:
            self._call_later(call.at, partial(self._start_call, call, trigger))
        self._strike(number, pinned)
        if number in world.injected:
            self._pinned[number] = pinned
        self._advance()

    def _start_call(self, call: Call, trigger: Trigger) -> None:
        if self._world.targeting.watcher is not None:  # the recovery phase makes its own calls
            self._calls.start(call, trigger)

    def _choose_target(self, key: int, trigger: Trigger) -> str:
        system = self._world.membership.members
        host, peer = self._latest
        chosen = {"host": host, "peer": peer if peer in system else host}.get(trigger.aim, "")
        if chosen in system:
            return chosen
        others = [name for name in system if name not in (host, peer)]
        others = others or [name for name in system if name != host] or list(self._world.system)
        return others[keyed_integer(self._world.seed, "bystander", key) % len(others)]

    def _end_faults(self, numbers: tuple[int, ...]) -> None:
        """End those of these pinned faults that are still active, and shorten their durations to match."""
        now = self._world.now
        for number in numbers:
            pinned = self._pinned[number]
            if pinned.at + (pinned.fault.duration or inf) > now and self._world.end_action(number):
                self._pinned[number] = replace(pinned, fault=replace(pinned.fault, duration=max(now - pinned.at, _GAP / 10)))
