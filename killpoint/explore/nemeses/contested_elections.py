"""Contested elections: two candidates compete, and each reaches a part of the voters.

In most runs one candidate wins each election unopposed, which hides every mistake in giving or counting votes.  There are two plans.

Without operations, the properties watch the hosts, so two leaders fail a run at once.  The plan keeps one difficult network for the whole
run, and removes the leader again and again.  The network is slow compared with the timeouts, so that a second candidate starts before it
hears of the first.  This plan never lifts the schedule's budget.

With operations, two leaders may show only in the results of calls.  Both must then live long enough to get writes, which a slow network
does not allow.  So this plan follows one election behind a `bridge` partition, where the candidates share a single voter:

1. The winner is cut off before the voter hears of its victory.
2. The voter restarts, and the other candidate asks for its vote.  Clients write meanwhile.
3. The next winner is removed, and the first one returns.  Clients read and write again.
"""

from collections.abc import Iterator

from ...sim.fault import ANY, AT_ONCE, Fault, draw_from_mix, vary_fault
from ...sim.faults import Delay, Duplicate, PartialBroadcast, Partition, Reorder
from ...sim.schedule import Action, Call, Inject, Noise, Trigger
from ..calibration import log_uniform
from ..inspection.cost import is_replicated
from .base import built_in
from .context import USUAL_FAILOVERS, Context
from .kinds import aim, cut_from_peers
from .plans import Intent
from .rehearsed.rehearsal import sample_entry

__all__ = ["can_contest", "contested_elections"]

_MOST_ROUNDS = 12
"""The most removals of the leader in one schedule."""
_WARM_UP, _PATIENCE, _CALL_GAP = 3.0, 4.0, 0.1
"""In failover times: the service before a later election, the longest wait for a winner, and the gap between two clients' calls."""


def can_contest(ctx: Context) -> bool:
    """Return True for a replicated system with faults.  With operations, it needs a leader, a majority, partitions and crashes."""
    if not ctx.kinds or not is_replicated(ctx.scenario):
        return False
    if not ctx.has_calls:
        return True
    has_faults = "partition" in dict(ctx.kinds) and bool(_list_crashes(ctx))
    return has_faults and len(ctx.hosts) > 2 and ctx.failover is not None


@built_in("faults, and roles or three hosts; with operations, also a leader among three hosts, partitions, and a fault tagged crash")
def contested_elections(ctx: Context) -> list[Action] | None:
    """Let two candidates compete, on a difficult network or for a single voter that restarts."""
    if not can_contest(ctx):
        return None
    return _share_voter(ctx) if ctx.has_calls else _remove_leaders(ctx)


def _list_crashes(ctx: Context) -> list[Fault]:
    """Return samples of the crashes that may hit any system host."""
    samples = (fault for kind in ctx.with_tag("crash") for fault in sample_entry(kind, ctx.cast))
    return list(filter(ctx.place.can_retarget, samples))


def _share_voter(ctx: Context) -> list[Action]:
    """Draw the plan for a system with operations."""
    random, failover = ctx.random, ctx.failover_seconds
    assert failover is not None
    ctx.unlimited()  # the voter restarts while the winner is cut off
    ctx.header = ctx.header.replace(noise=Noise(), overrides=())  # a lost vote would start another term
    voter, crashes = random.choice(ctx.hosts), _list_crashes(ctx)
    start = random.choice([0.0, round(_WARM_UP * failover, 4)])
    patience = round(_PATIENCE * failover, 4)

    def restart(target: str) -> Fault:
        return vary_fault(random.choice(crashes), target=target, duration=AT_ONCE)

    def draw_calls(first: float, *, writes: bool) -> tuple[Call, ...]:
        times = [round(failover * (first + _CALL_GAP * number), 4) for number in range(len(ctx.clients))]
        intents = (Intent(at, client, writes) for at, client in zip(times, ctx.clients, strict=True))
        return tuple(ctx.calls.fill_in(intent, random) for intent in intents)

    actions: list[Action] = [*draw_calls(_WARM_UP / 2, writes=True)] if start else []
    actions.append(Inject(start, Partition(target=voter, shape="bridge", duration=round(3 * patience, 4))))
    if start:
        actions.append(Inject(start, restart(ctx.leader)))
    won = Trigger(ctx.leader, "role", within=patience)
    actions.append(Inject(start, Partition(target=ANY, duration=round(3 * patience, 4)), won))
    writes = draw_calls(0.0, writes=True) + draw_calls(2.0, writes=True)
    actions.append(Inject(start, restart(voter), Trigger(ANY, "time", within=AT_ONCE, calls=writes)))
    later = draw_calls(0.0, writes=False) + draw_calls(1.0, writes=True) + draw_calls(2.0, writes=False)
    delay = round(failover * random.uniform(2.5, 5.0), 4)
    removal = vary_fault(random.choice(crashes), target=ANY, duration=round(2 * failover, 4))
    actions.append(Inject(start, removal, Trigger(ctx.leader, "role", within=patience, delay=delay, replaces=True, calls=later)))
    # The calls of a trigger start only while another trigger waits.
    actions.append(Inject(start, restart(voter), Trigger(ANY, "time", within=patience)))
    ctx.swarm.start, ctx.swarm.span = 0.0, start + 3 * patience
    return sorted(actions, key=lambda action: action.at)


def _remove_leaders(ctx: Context) -> list[Action] | None:
    """Draw the plan for a system without operations."""
    failover = ctx.failover_seconds or log_uniform(ctx.random, *USUAL_FAILOVERS)
    gap = failover * ctx.random.uniform(1.0, 3.0)
    seconds = ctx.scenario.mutant(ctx.header.mutant).run_for or gap * ctx.random.randint(3, _MOST_ROUNDS)
    actions: list[Action] = [Inject(0.0, fault) for fault in _draw_network(ctx, failover, round(seconds, 4))]
    actions += _draw_rounds(ctx, failover, gap, seconds)
    if not actions:
        return None
    ctx.swarm.start, ctx.swarm.span = 0.0, seconds
    return sorted(actions, key=lambda action: action.at)


def _may_inject(ctx: Context, kind: type[Fault]) -> bool:
    """Return True if the mix has this kind of message fault, or the rules for extra faults allow it."""
    return kind.kind() in dict(ctx.kinds) or (ctx.adds_faults and ctx.allows(kind))


def _draw_network(ctx: Context, failover: float, seconds: float) -> Iterator[Fault]:
    """Yield the faults that last for the whole run."""
    random = ctx.random

    def draw_delay(least: float, most: float) -> float:
        """Draw a multiple of the failover time.  Every message must arrive early in the recovery phase."""
        return round(min(failover * log_uniform(random, least, most), ctx.scenario.calm / 3), 6)

    if random.random() < 0.6 and len(ctx.hosts) > 2 and _may_inject(ctx, PartialBroadcast):
        yield PartialBroadcast(target="all", seconds=draw_delay(0.1, 0.8), duration=seconds)
    elif _may_inject(ctx, Delay):
        yield Delay(target="all", seconds=draw_delay(0.05, 0.4), duration=seconds)
    if random.random() < 0.25 and len(ctx.hosts) > 2 and "partition" in dict(ctx.kinds):
        yield Partition(target=random.choice(ctx.hosts), shape="bridge", duration=seconds)
    for kind in (Duplicate, Reorder):
        if random.random() < 0.5 and _may_inject(ctx, kind):
            yield kind(target="all", rate=0.3, seconds=draw_delay(0.02, 2.0), duration=seconds)


def _draw_rounds(ctx: Context, failover: float, gap: float, seconds: float) -> Iterator[Inject]:
    """Yield a removal of the leader about every `gap` seconds.  In half of the schedules, hosts also restart during the elections."""
    random, crashes = ctx.random, ctx.with_tag("crash")
    removals = ctx.with_tag("halt") or crashes
    restarts = random.randint(1, 6) if crashes and random.random() < 0.5 else 0
    at = 0.0
    for _ in range(_MOST_ROUNDS):
        for _ in range(restarts):
            restart = draw_from_mix(random.choice(crashes), random, ctx.cast)
            yield Inject(
                round(min(at + gap * random.random(), seconds), 4), aim(restart, random.choice(ctx.hosts), AT_ONCE, ctx.place.can_retarget)
            )
        at += gap * random.uniform(0.5, 1.5)
        if at >= seconds:
            return
        if removals:
            removal = cut_from_peers(draw_from_mix(random.choice(removals), random, ctx.cast), ctx.cast)
            target = ctx.leader if ctx.cast.roles else random.choice(ctx.hosts)
            yield Inject(round(at, 4), aim(removal, target, round(failover * random.uniform(0.7, 2.0), 4), ctx.place.can_retarget))
