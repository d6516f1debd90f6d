"""Rewrites that let clients see the damage that the faults of a schedule have done.

A lost write stays hidden if a later write replaces it, or if only a host that does not lead has lost it.
"""

from __future__ import annotations

from collections.abc import Sequence

from ...properties.history import Value
from ...sim.fault import ANY, draw_from_mix
from ...sim.scenario import OperationSpec
from ...sim.scenario.keys import is_pool, is_read, list_pooled_keys, list_read_back
from ...sim.scenario.placeholders import find_layout
from ...sim.schedule import READ_BACK, Action, Boundary, Call, Inject
from .base import REWRITE, built_in
from .context import MAX_ACTIONS, Context
from .kinds import aim

__all__ = ["read_again", "stop_writing"]

FAILOVERS = 3.0
"""The length of a fault that must replace the leader, in failover times."""
OUTAGE = 0.5
"""The seconds that stand for the failover time in a system without a leader."""
MOST_KEYS = 4
"""The most keys that one schedule stops writing."""


@built_in("an operation that reads `any_key`, and a fault tagged crash or halt", REWRITE)
def read_again(ctx: Context, actions: Sequence[Action]) -> list[Action] | None:
    """Replace the leader after the keys have been read back, so that they are read again from another host."""
    kinds = ctx.with_tag("crash", "halt")
    if not actions or not kinds or not list_read_back(_operations_of(ctx)):
        return None
    random = ctx.stream("read again")
    count = random.choice([1, 1, 2])
    kept = list(actions[: MAX_ACTIONS - count])
    duration = round(FAILOVERS * (ctx.failover_seconds or OUTAGE), 1)
    for _ in range(count):
        target = random.choice(ctx.hosts) if ctx.failover is None else ctx.leader
        fault = aim(draw_from_mix(random.choice(kinds), random, ctx.cast), target, max(duration, 0.1), ctx.place.can_retarget)
        kept.append(Inject(kept[-1].at, fault, Boundary(ANY, READ_BACK)))
    return kept


@built_in("a read and a write that draw their key from the same list, and a fault", REWRITE)
def stop_writing(ctx: Context, actions: Sequence[Action]) -> list[Action] | None:
    """Stop writing some keys after a fault, and read them instead and at the end."""
    operations = _operations_of(ctx)
    names = list_pooled_keys(operations, ctx.hosts)
    faults = [action for action in actions if isinstance(action, Inject)]
    if not names or not faults:
        return None
    random = ctx.stream("stop writing")
    name = random.choice(names)
    reader = random.choice(
        [spec for spec in operations.values() if is_read(spec) and spec.weight > 0 and _is_plain_pool(spec.arguments.get(name))]
    )
    pool = reader.arguments[name]
    assert is_pool(pool)
    count = random.choice([1, max(len(pool) - 1, 1)])  # one key stays in use, because many bugs need writes between their faults
    stopped = random.sample(pool, min(count, MOST_KEYS))
    since = random.choice(faults).at + random.random() * (ctx.failover_seconds or OUTAGE)

    def read(at: float, client: str, key: Value) -> Call:
        drawn = ctx.calls.call(at, reader, random)
        return Call(at, client, reader.name, {**drawn.arguments, name: key})

    kept: list[Action] = []
    for action in actions[: MAX_ACTIONS - len(stopped)]:
        if isinstance(action, Call) and action.at > since and _writes(action, operations, name, stopped):
            kept.append(read(action.at, action.client, stopped[stopped.index(action.arguments[name])]))  # True equals 1
        else:
            kept.append(action)
    last = kept[-1].at
    ends = [action.at + action.fault.duration for action in kept if isinstance(action, Inject)]
    at = min(max([last, *ends]), last + ctx.scenario.calm) + FAILOVERS * (ctx.failover_seconds or OUTAGE)
    for number, key in enumerate(stopped):
        turn, client = divmod(number, len(ctx.clients))
        kept.append(read(round(at + turn * OUTAGE, 4), ctx.clients[client], key))
    return kept


def _is_plain_pool(source: object) -> bool:
    return is_pool(source) and not find_layout(source).templates


def _operations_of(ctx: Context) -> dict[str, OperationSpec]:
    return ctx.scenario.mutant(ctx.header.mutant).operations()


def _writes(call: Call, operations: dict[str, OperationSpec], name: str, keys: Sequence[Value]) -> bool:
    """Return True if the call is a write whose argument `name` is one of the keys."""
    return name in call.arguments and call.arguments[name] in keys and not is_read(operations[call.operation])
