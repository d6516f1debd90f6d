"""Name the messages or timers that keep the simulator busy.  The profiler calls this from a signal handler, so it only reads."""

from collections import Counter
from typing import cast

import msgspec

from ...report.formatting import clean
from ...report.payloads import read_payload
from ...sim.interpose import current as running
from ...sim.machine import Delivery
from ...sim.net.message_kinds import find_tag
from ...sim.world import World

__all__ = ["describe_busiest_events"]

MANY = 500
"""The fewest messages or wake-ups in one run that may explain its cost."""

_WAKES_PER_MESSAGE = 3
"""Up to this ratio, the wake-ups of hosts are charged to their messages."""

_EXAMINED, _BYTES = 20, 2000
"""How many pending events are examined, and how much of each message."""


def describe_busiest_events() -> str:
    """Return a phrase such as `"append" messages from n1` for the run in progress, or "" if there is none or it has few events."""
    world = cast("World | None", running.find_world())
    if world is None:
        return ""
    sleeper = max(world.machines.values(), key=lambda machine: machine.wake_ticket)
    if sleeper.wake_ticket >= max(MANY, _WAKES_PER_MESSAGE * world.network.sent) and sleeper.engine is not None:
        place = sleeper.engine.where().rpartition("/")[2]
        suffix = "" if place == "nowhere" else f" ({place})"
        return clean(f"the timers of {sleeper.name}{suffix}", 200)
    if world.network.sent < MANY:
        return ""
    kinds: Counter[str] = Counter()
    for *_, argument in world.heap[:_EXAMINED]:
        if isinstance(argument, tuple) and argument and isinstance(argument[0], Delivery):
            kinds[_describe_message(argument[0])] += 1
    return max(kinds, key=kinds.__getitem__, default="")


def _describe_message(message: Delivery) -> str:
    if name := _name_body(message.body):
        return f'"{clean(name, 60)}" messages from {clean(message.sender, 40)}'
    return clean(f"messages from {message.sender} to {message.to}", 120)


def _name_body(body: object) -> str:
    """Return the type of a message, or "" if it shows none."""
    if isinstance(body, msgspec.Struct):
        data = getattr(body, "data", None)
        if not isinstance(data, bytes):
            return type(body).__name__
        body = data
    if isinstance(body, bytes) and body:
        return read_payload(body[:_BYTES]).name
    if isinstance(body, dict):
        return find_tag(body) or ""
    if isinstance(body, tuple) and body:
        return _name_body(body[0])
    return body if isinstance(body, str) else ""
