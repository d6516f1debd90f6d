"""Chains of faults: each fault strikes while the system is still reacting to the one before.

Deep bugs need several faults in a row, each in a window of a few milliseconds.  Faults at random times hardly ever hit such a window.  But
the windows open at events that can be recognized without knowledge of the protocol, so these faults wait for those (see `Trigger`).
Clients call at a steady rate meanwhile, and also just after most faults.

All durations are multiples of one **unit**: the failover time, or a drawn time if the system has no leader.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from ...sim.fault import ANY, AT_ONCE, Fault, draw_from_mix
from ...sim.faults import Hold, Partition
from ...sim.noise import LATENCY
from ...sim.schedule import Action, Call, Inject, Noise, Trigger
from ..calibration import log_uniform
from .base import REWRITE, built_in
from .context import Context
from .following_calls import add_following_calls
from .kinds import Kind, cut_from_peers
from .plans import Intent
from .swarm import SLOW_NETWORK

__all__ = ["chains", "held_messages"]

MOST_FAULTS, MOST_CALLS = 60, 130


@built_in("faults, operations, and no `run_for`")
def chains(ctx: Context) -> list[Action] | None:
    """Inject each fault at an unusual message, a change of role or a restart that follows the fault before."""
    if not ctx.kinds or ctx.calibrating or not ctx.has_calls:
        return None
    if ctx.scenario.mutant(ctx.header.mutant)._duration() is not None:  # a chain takes as long as its events do
        return None
    random = ctx.random
    unit = ctx.failover_seconds or log_uniform(random, 0.08, max(0.6, ctx.scenario.calm / 4))
    unit = max(unit, 20 * LATENCY)
    if random.random() < 0.85:
        ctx.unlimited()
    _reduce_noise(ctx)
    style = _Style(ctx, unit)
    start = 1.5 * unit
    faults, end = style.draw_chains(start, random.choice([12, 24, 36]) * unit)
    ctx.swarm.start, ctx.swarm.span = 0.0, end
    calls = list(style.draw_calls(start, end))
    return sorted([*add_following_calls(ctx, faults), *calls], key=lambda action: action.at)


@built_in("a chain with partitions", REWRITE)
def held_messages(ctx: Context, actions: Sequence[Action]) -> list[Action] | None:
    """Let partitions in chains deliver their messages when they end, instead of dropping them."""
    random = ctx.stream("held")
    share = random.choice([0.5, 1.0])
    changed = list(actions)
    for place, action in enumerate(actions):
        if not isinstance(action, Inject) or not isinstance(action.boundary, Trigger):
            continue
        if isinstance(action.fault, Partition) and random.random() < share:
            changed[place] = replace(action, fault=Hold(target=action.fault.target, duration=action.fault.duration))
    return changed if changed != list(actions) else None


def _reduce_noise(ctx: Context) -> None:
    """Remove the noise of most schedules.  It makes ordinary messages unusual, and it multiplies the cost of a message."""
    noise = ctx.header.noise
    if ctx.random.random() < 0.8:
        # Without a leader, the quorum consists of the first hosts that answer.  A little jitter varies them.
        jitter = ctx.random.choice([0.0, LATENCY / 4]) if ctx.failover is None else 0.0
        ctx.header = ctx.header.replace(noise=Noise(latency=jitter, disk=noise.disk), overrides=())
    elif noise.latency >= SLOW_NETWORK:
        ctx.set_noise(latency=0.0)


class _Style:
    """The probabilities with which one schedule draws its chains and calls.

    A fault is either **lasting** or **brief**.  A lasting one usually replaces the one before, so that a bare majority goes on working and
    builds on the damage.  A brief one is an immediate restart, or the loss of the messages of one moment.
    """

    def __init__(self, ctx: Context, unit: float) -> None:
        random = self._random = ctx.random
        self._ctx, self._unit = ctx, unit
        cuts, crashes = ctx.with_tag("cut"), ctx.with_tag("crash")
        self._crashes = crashes
        self._lasting = [kind for kind in ctx.kinds if random.random() < 0.5] + cuts * random.choice([0, 2, 2, 6]) or ctx.kinds
        self._brief = crashes * random.choice([0, 3, 3, 3, 3]) + cuts * random.choice([0, 1])
        self._brief_share = random.choice([0.4, 0.8]) if self._brief else 0.0
        self._events = {"deliver": 3.0, "send": 2.0, "role": 1.0 if ctx.cast.roles else 0.0}
        has_syncs = any(point.event == "disk:fsync" for point in ctx.calibration.points)
        self._at_sync = random.choice([0.0, 0.3, 0.7]) if has_syncs else 0.0
        """The share of brief crashes that strike just before an fsync."""
        self._relapses = random.choice([0.0, 0.3, 0.7])
        """The share of brief crashes after which the same host crashes again."""
        self._patience = random.choice([0.5, 0.8])
        """The rate of the exponential distribution of how many events a fault lets pass."""
        self._replaces = random.choice([0.7, 1.0, 1.0])
        self._is_plain = random.random() < 0.7
        """Whether partitions cut off a largest minority, in both directions, and only within the system."""
        self._novel = random.choice([0.5, 0.9, 0.9] if ctx.failover else [0.0, 0.3, 0.7])
        """The share of the following faults that ignore the messages of ordinary operation."""
        self._handling = round((0.43 + 2 * ctx.header.noise.disk) * LATENCY, 6)
        """The seconds that a host needs for one message."""
        self._writes = random.choice([None, 0.6, 0.85] if ctx.failover else [None, 0.25, 0.6])
        """The share of calls that are meant to be writes.  With None they follow the schedule's weights."""
        self._calls = random.choice([0.6, 1.2, 1.8])
        self._rest = random.choice([1.0, 1.0, 4.0] if ctx.failover else [1.0, 1.0, 1.0, 4.0])
        """The most units between two chains.  A long rest lets a host that is cut off time out several times."""

    def draw_chains(self, start: float, seconds: float) -> tuple[list[Inject], float]:
        """Draw chains for about `seconds`, and return them with the time at which the last one is probably over."""
        random, at = self._random, start
        actions: list[Inject] = []
        while at < start + seconds and len(actions) < MOST_FAULTS - 10:
            rest = random.uniform(0.1, 1.0) * self._rest * self._unit if actions else self._unit
            actions += self._draw_opening(round(at, 4), rest)
            length = random.choice([1, 1, 2, 2, 3])
            for _ in range(length):
                actions += self._draw_followers(actions[-1])
            at += rest + self._unit * (1.1 + 0.9 * length)
        return actions, at + 2 * self._unit

    def draw_calls(self, start: float, end: float) -> Iterator[Call]:
        """Draw calls at random times.  Some come together, from different clients."""
        ctx, random = self._ctx, self._random
        gap = max(self._unit / self._calls, 1.6 * (end - start) / MOST_CALLS)
        first = ctx.operations(start, self._unit / 12)[:8]  # they show which messages are ordinary
        yield from first
        at, count = first[-1].at, len(first)
        while at < end and count < MOST_CALLS:
            clients = random.sample(ctx.clients, len(ctx.clients))[: random.choice([1, 1, 1, 2, 3])]
            for client in clients:
                at += random.choice([0.0, LATENCY, 3 * LATENCY])
                count += 1
                if self._writes is None:
                    yield replace(ctx.calls.any_call(round(at, 4), random), client=client)
                else:
                    yield ctx.calls.fill_in(Intent(round(at, 4), client, changing=random.random() < self._writes, subject=count), random)
            at += random.expovariate(1.0 / gap)

    def _draw_opening(self, at: float, rest: float) -> list[Inject]:
        """Draw the faults that give the system something to react to.  They often strike in the middle of a call."""
        random, ctx = self._random, self._ctx
        target = ctx.leader if ctx.cast.roles and random.random() < 0.7 else ANY
        trigger = self._draw_trigger(random.choice(["deliver", "send"]), within=rest + 3 * self._unit)
        served = random.choice([0, 1, 1, 2])
        trigger = replace(trigger, after=round(rest, 4), served=served, quiet=round(random.choice([0.0, 0.1]) * self._unit, 4))
        brief_share = self._brief_share / 3 if ctx.failover else self._brief_share  # a brief fault rarely replaces a leader
        if random.random() < brief_share:
            return self._draw_brief(at, trigger)
        return [self._draw_lasting(at, target, trigger)]

    def _draw_followers(self, previous: Inject) -> list[Inject]:
        """Draw the faults that strike at the next event."""
        random, at = self._random, previous.at
        (event,) = random.choices(list(self._events), list(self._events.values()))
        if "crash" in previous.fault.tagged() and random.random() < 0.2:
            event = "restart"
        trigger = self._draw_trigger(event, within=2.0 * self._unit)
        if random.random() < self._novel:
            trigger = replace(trigger, novel=True, quiet=round(0.2 * self._unit, 4))
        if random.random() < self._brief_share:
            return self._draw_brief(at, trigger)
        return [self._draw_lasting(at, ANY, trigger)]

    def _draw_aim(self) -> str:
        return self._random.choices(["host", "peer", "other"], [4, 4, 2])[0]

    def _draw_ordinal(self) -> int:
        return 1 + min(int(self._random.expovariate(self._patience)), 8)

    def _draw_trigger(self, event: str, within: float) -> Trigger:
        random = self._random
        delay, effects = 0.0, 0
        if random.random() < 0.55:
            # The host has then handled the event.  After one more latency, its messages have arrived too.
            delay = self._handling + random.choice([0.0, 0.0, LATENCY])
            effects = random.choice([0, 0, 0, 2, 3])
        return Trigger(
            ANY,
            event,
            self._draw_ordinal(),
            quiet=round(0.9 * self._unit, 4),
            distinct=random.random() < 0.6,
            within=round(within, 4),
            delay=delay,
            effects=effects,
            aim="host" if effects else self._draw_aim(),
        )

    def _draw_lasting(self, at: float, target: str, trigger: Trigger) -> Inject:
        random = self._random
        replaces = random.random() < self._replaces
        fault = self._draw_fault(self._lasting, target, random.uniform(1.5, 8.0) * self._unit)
        return self._aim(at, fault, replace(trigger, replaces=replaces))

    def _draw_brief(self, at: float, trigger: Trigger) -> list[Inject]:
        """Draw a brief fault.  A lasting one often follows at once, so that the damaged host is needed for a majority."""
        random = self._random
        fault = self._draw_fault(self._brief, ANY, AT_ONCE)
        if "cut" in fault.tagged():
            actions = [Inject(at, replace(fault, duration=random.choice([0.5, 2.5, 10.0]) * LATENCY), trigger)]
        else:
            actions = self._draw_restarts(at, fault, trigger)
        if random.random() < 0.6:
            soon = round(random.choice([0.01, 0.6, 0.6, 1.2]) * LATENCY, 6)
            actions.append(self._draw_lasting(at, ANY, Trigger(ANY, "time", within=soon, aim=self._draw_aim())))
        return actions

    def _draw_restarts(self, at: float, crash: Fault, trigger: Trigger) -> list[Inject]:
        """Draw a crash, and sometimes another one of the same host.  That tests whether its recovery is as durable as its other work."""
        random = self._random
        if random.random() < self._at_sync:
            ordinal = self._draw_ordinal()
            actions = [Inject(at, crash, Trigger(ANY, "sync", ordinal, after=trigger.after, served=trigger.served, within=trigger.within))]
        else:
            actions = [self._aim(at, crash, trigger)]
        if random.random() < self._relapses:
            ordinal, served = random.choice([(1, 0), (1, 0), (2, 0), (1, 1)])
            after_send = Trigger(ANY, "send", ordinal, again=True, served=served, within=round(2 * self._unit, 4), delay=1.5 * LATENCY)
            actions.append(Inject(at, self._draw_fault(self._crashes, ANY, AT_ONCE), after_send))
        return actions

    def _aim(self, at: float, fault: Fault, trigger: Trigger) -> Inject:
        """Return the action.  A crash usually strikes in the middle of its host's reaction to the event, or just after it."""
        random = self._random
        if "crash" in fault.tagged() and trigger.event != "time" and random.random() < 0.7:
            trigger = replace(trigger, aim="host", delay=self._handling, effects=random.choice([0, 0, 1, 2, 2, 3, 4]))
        return Inject(at, fault, trigger)

    def _draw_fault(self, kinds: Sequence[Kind], target: str, duration: float) -> Fault:
        random, ctx = self._random, self._ctx
        kind = random.choice(kinds)
        fault = draw_from_mix(kind, random, ctx.cast)
        if self._is_plain:
            wanted = ("halves",) if len(ctx.hosts) >= 5 else ("halves", "isolate")
            for _ in range(12):  # another shape can only come from the mix
                if isinstance(fault, Partition) and fault.shape not in wanted:
                    fault = draw_from_mix(kind, random, ctx.cast)
            fault = cut_from_peers(fault, ctx.cast)
        if getattr(fault, "target", None) in (*ctx.hosts, *ctx.cast.roles):
            fault = replace(fault, target=target)
        return replace(fault, duration=round(duration, 4))
