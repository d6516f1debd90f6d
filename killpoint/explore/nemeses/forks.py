"""Forks: give one host two histories, and make them differ.

A twin or an old disk does harm only if both histories get writes, and if another host then meets both.  So all clients write at once in
each phase, the sides change between phases, and other hosts sometimes restart and forget what they have seen.  This follows Twins (Bano et
al. 2021), with phases of several lengths in place of a protocol's rounds.

The probabilities are judgements.  Most are near a half, because neither choice is known to find more, and each combination should be common.
"""

from collections.abc import Iterator

from ...sim.fault import AT_ONCE, Fault, vary_fault
from ...sim.faults import Twin
from ...sim.faults.forks import redraw_fork
from ...sim.schedule import Action, Inject
from .base import built_in
from .context import Context
from .plans import Plan, draw_intents, sort_plan
from .rehearsed.rehearsal import sample_entry

__all__ = ["can_fork", "forks"]

_GAPS = (0.03, 0.1, 0.1, 0.5, 1.2)
"""The seconds between two rounds of calls.  The short ones fit between two heartbeats, and the long ones let timeouts expire."""


def can_fork(ctx: Context) -> bool:
    """Return True if the mix has twins or rollbacks."""
    return bool(ctx.with_tag("fork"))


@built_in("faults.twins() or faults.disk_rollbacks() among the faults")
def forks(ctx: Context) -> Iterator[Action] | None:
    """Fork a host for a few phases, while all clients write.  Some phases also crash or cut off another host."""
    if not can_fork(ctx):
        return None
    random = ctx.random
    if random.random() < 0.5:  # a forked host uses up the budget of most systems
        ctx.unlimited()
    plan: Plan = []
    # A program that keeps its state in memory has an equal twin only at its start.
    at = 0.0
    if random.random() < 0.6:
        at = _add_writes(ctx, plan, ctx.swarm.start, 0.1 * ctx.time_scale, random.randint(1, 2))
    faults = _choose_faults(ctx)
    disturbs = random.choice([0.0, 0.3, 0.6])
    for _ in range(random.randint(2, 4)):  # the sides can change only from the second phase on
        gap = random.choice(_GAPS) * ctx.time_scale
        rounds = random.randint(1, 3)
        end = _add_writes(ctx, plan, at + gap / 4, gap, rounds)  # a twin needs a moment to start
        # The next fault keeps a twin only if it comes before this one ends.  The milliseconds below only fix that order.
        continues = isinstance(faults[0], Twin) and random.random() < 0.6
        duration = round(end - at + (0.001 if continues else 0.0), 4)
        plan += [Inject(round(at, 4), vary_fault(redraw_fork(fault, random, ctx.cast), duration=duration)) for fault in faults]
        if not continues:  # the only copy now writes at least as much as it has missed
            end = _add_writes(ctx, plan, end + 0.002, random.choice([0.01, gap]), rounds + random.randrange(2))
        if random.random() < disturbs:
            plan += _draw_disturbance(ctx, at, end)
        at = end
    if ctx.has_calls:
        plan += draw_intents(at + 0.1 * ctx.time_scale, ctx.clients, len(ctx.clients), random, changing=False)
    return ctx.follow(sort_plan(plan))


def _choose_faults(ctx: Context) -> list[Fault]:
    """Return a fault of one kind for each host to fork.  The targets take turns, and the first gets half, because it usually leads."""
    samples = sample_entry(ctx.random.choice(ctx.with_tag("fork")), ctx.cast)
    by_target = {getattr(fault, "target", ""): fault for fault in samples}
    known = [*ctx.cast.roles[:1], *ctx.hosts]
    targets = sorted(by_target, key=lambda name: known.index(name) if name in known else len(known))
    chosen = targets[ctx.turn // 2 % len(targets) if ctx.turn % 2 else 0]
    others = [name for name in targets if name != chosen]
    count = min((ctx.scenario._kp_limit_faulty() or 1) - 1, len(others))
    return [by_target[name] for name in (chosen, *ctx.random.sample(others, count))]


def _add_writes(ctx: Context, plan: Plan, start: float, gap: float, rounds: int) -> float:
    """Plan rounds in which all clients write at once, `gap` seconds apart.  Return the time at which the last gap ends."""
    if ctx.has_calls:
        for number in range(rounds):
            plan += draw_intents(start + number * gap, ctx.clients, len(ctx.clients), ctx.random, changing=True)
    return start + rounds * gap


def _draw_disturbance(ctx: Context, start: float, end: float) -> list[Inject]:
    """Restart a host at once within a phase, or cut one off for the whole phase, as far as the mix allows."""
    tags = [tag for tag in ("crash", "crash", "cut") if ctx.with_tag(tag)]
    if not tags:
        return []
    if ctx.random.choice(tags) == "cut":
        return [ctx.inject(start, "cut", duration=round(end - start, 4))]
    return [ctx.inject(ctx.random.uniform(start, end), "crash", duration=AT_ONCE) for _ in range(ctx.random.randint(1, 3))]
