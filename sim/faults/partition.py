"""Faults that cut links between system hosts.  Clients can still reach every host.

All safety properties must still hold.  A connected majority, if there is one, must still make progress.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import partial
from random import Random
from typing import TYPE_CHECKING, ClassVar

from ..budget import impaired
from ..fault import Fault, FaultOutcome
from ..mix import Cast, FaultMix, duration_of, target_of

if TYPE_CHECKING:
    from ..world import World

__all__ = ["SHAPES", "Flap", "Partition", "Swizzle", "cut_off", "flaps", "partitions", "shapes", "swizzles"]

Link = tuple[str, str]

SHAPES = ("isolate", "inbound", "outbound", "halves", "bridge", "majorities-ring")


class Partition(Fault, frozen=True):
    """The links between some hosts and the rest drop all messages (a dead switch, a firewall rule).

    `shape` selects the links:

    - `isolate`: between the target and all other system hosts.
    - `inbound`, `outbound`: only those to the target, or only those from it.
    - `halves`: between a minority and the rest.  The minority is the target and the hosts declared after it.
    - `bridge`: between two halves of the other hosts, both of which still reach the target.
    - `majorities-ring`: each host hears from a majority, but no two hosts hear from the same one.
    """

    tags: ClassVar[Collection[str]] = ("halt", "cut")
    for_real: ClassVar[bool] = True
    target: str
    shape: str = "isolate"

    def __post_init__(self) -> None:
        if self.shape not in SHAPES:
            raise ValueError(f"{self.shape!r} is not a partition shape; use {', '.join(SHAPES[:-1])} or {SHAPES[-1]}")

    def strike(self, world: World) -> FaultOutcome:
        """Cut the links for `duration` seconds."""
        machine = world.resolve(self.target)
        if machine is None or machine.name not in world.system:
            return FaultOutcome("nothing")
        links, inside = _links(self.shape, world.system, machine.name)
        return _cut_for(world, links, inside, self.duration)


def cut_off(world: World, inside: Sequence[str], duration: float) -> FaultOutcome:
    """Cut all links between these hosts and the rest of the system for `duration` seconds."""
    return _cut_for(world, _both_ways(inside, [host for host in world.system if host not in inside]), inside, duration)


def _cut_for(world: World, links: Sequence[Link], inside: Sequence[str], duration: float) -> FaultOutcome:
    if all(world.network.is_cut(*link) for link in links):
        return FaultOutcome("nothing")
    if not _affords_cut(world, links):
        return FaultOutcome("over-budget")
    cut = _cut(world, links, inside)
    world.end_later(duration, lambda: _heal(world, links, cut))
    return FaultOutcome("struck", tuple(inside))


def _links(shape: str, system: Sequence[str], name: str) -> tuple[list[Link], list[str]]:
    """Return the links that `shape` cuts, and the hosts on the smaller side."""
    count, first = len(system), system.index(name)
    ring = [system[(first + step) % count] for step in range(count)]
    if shape == "majorities-ring":
        seen = {host: {ring[(place + step) % count] for step in range(count // 2 + 1)} for place, host in enumerate(ring)}
        return [(peer, host) for host in ring for peer in ring if peer not in seen[host]], [name]
    if shape == "bridge":
        one, other = ring[1 : 1 + (count - 1) // 2], ring[1 + (count - 1) // 2 :]
        return _both_ways(one, other), one
    inside = ring[: max((count - 1) // 2, 1)] if shape == "halves" else [name]
    outside = [host for host in system if host not in inside]
    inward = [(b, a) for a in inside for b in outside]
    outward = [(a, b) for a in inside for b in outside]
    return {"inbound": inward, "outbound": outward}.get(shape, inward + outward), inside


def _both_ways(inside: Sequence[str], outside: Sequence[str]) -> list[Link]:
    return [(b, a) for a in inside for b in outside] + [(a, b) for a in inside for b in outside]


def _affords_cut(world: World, links: Sequence[Link]) -> bool:
    """Return True if the budget allows cutting these links too."""
    if world.tolerates is None:
        return True
    world.network.cut(links)
    try:
        return len(impaired(world)) <= world.tolerates
    finally:
        world.network.heal(links)


def _cut(world: World, links: Sequence[Link], inside: Sequence[str]) -> int:
    world.network.cut(links)
    return world.incident("cut", None, world.strike_index, links=tuple(links), inside=tuple(inside))


def _heal(world: World, links: Sequence[Link], cause: int) -> None:
    world.network.heal(links)
    world.incident("heal", None, cause, links=tuple(links))


class Flap(Fault, frozen=True):
    """A host is alternately cut off and reconnected, every `period` seconds (a loose cable, a routing loop)."""

    tags: ClassVar[Collection[str]] = ("cut",)
    for_real: ClassVar[bool] = True
    target: str
    period: float = 0.2

    def __post_init__(self) -> None:
        if not 0.001 <= self.period < float("inf"):
            raise ValueError(f"period is {self.period!r}: it must be at least 0.001, and finite")

    def strike(self, world: World) -> FaultOutcome:
        """Alternate between cutting and healing for `duration` seconds."""
        machine = world.resolve(self.target)
        if machine is None or machine.name not in world.system:
            return FaultOutcome("nothing")
        links, inside = _links("isolate", world.system, machine.name)
        if not _affords_cut(world, links):
            return FaultOutcome("over-budget")
        cuts: list[int] = []
        over = [False]

        def turn() -> None:
            if over[0]:
                return
            if cuts:
                _heal(world, links, cuts.pop())
            elif _affords_cut(world, links):
                cuts.append(_cut(world, links, inside))
            world.schedule_timer(world.now + self.period, machine, turn)

        def end() -> None:
            over[0] = True
            if cuts:
                _heal(world, links, cuts.pop())

        turn()
        world.end_later(self.duration, end)
        return FaultOutcome("struck", tuple(inside))


class Swizzle(Fault, frozen=True):
    """Hosts are cut off one by one, `gap` seconds apart, and reconnected in another order ("swizzle-clogging").

    This finds bugs that depend on the order in which peers leave and return.  `targets` are host names.  A host is skipped if cutting it
    off would exceed the budget.
    """

    tags: ClassVar[Collection[str]] = ("cut",)
    for_real: ClassVar[bool] = True
    targets: tuple[str, ...]
    gap: float = 0.1

    def __post_init__(self) -> None:
        if not self.targets:
            raise ValueError("targets is empty: a swizzle needs hosts")
        if not 0.001 <= self.gap < float("inf"):
            raise ValueError(f"gap is {self.gap!r}: it must be at least 0.001, and finite")

    def describe(self) -> str:
        """Return a description such as `swizzle n1 n3`."""
        return f"{self.kind()} {' '.join(self.targets)}"

    def strike(self, world: World) -> FaultOutcome:
        """Cut the hosts off in order.  After `duration`, reconnect the second half of them and then the first."""
        hosts = [name for name in self.targets if name in world.system]
        if not hosts:
            return FaultOutcome("nothing")
        links, inside = _links("isolate", world.system, hosts[0])
        if not _affords_cut(world, links):
            return FaultOutcome("over-budget")
        cuts = {hosts[0]: (links, _cut(world, links, inside))}
        over = [False]

        def clog(name: str) -> None:
            links, inside = _links("isolate", world.system, name)
            if not over[0] and name not in cuts and _affords_cut(world, links):
                cuts[name] = links, _cut(world, links, inside)

        def heal(name: str) -> None:
            if name in cuts:
                links, cause = cuts.pop(name)
                _heal(world, links, cause)

        def end() -> None:
            over[0] = True
            if not self.duration:
                for name in list(cuts):
                    heal(name)
                return
            for place, name in enumerate(hosts[len(hosts) // 2 :] + hosts[: len(hosts) // 2]):
                world.schedule_end(world.now + place * self.gap, world.strike_action, partial(heal, name))

        for place, name in enumerate(hosts[1:], 1):
            machine = world.machines[name]
            world.schedule_timer(world.now + place * self.gap, machine, partial(clog, name))
        world.end_later(self.duration, end)
        return FaultOutcome("struck", tuple(hosts))


# -- mixes ------------------------------------------------------------------------------------------


def partitions() -> FaultMix:
    """Return a mix of `Partition` faults with the shapes `isolate`, `inbound`, `outbound` and `halves`."""

    def draw(random: Random, cast: Cast) -> Fault:
        shape = random.choice(["isolate", "isolate", "inbound", "outbound", "halves"])
        return Partition(target=target_of(random, cast), shape=shape, duration=duration_of(random))

    return FaultMix([("partition", draw)])


def shapes() -> FaultMix:
    """Return a mix of `Partition` faults with the shapes `bridge` and `majorities-ring`.  A bridge needs at least three hosts."""

    def draw(random: Random, cast: Cast) -> Fault:
        shape = random.choice(["bridge", "majorities-ring"])
        return Partition(target=target_of(random, cast), shape=shape, duration=duration_of(random))

    return FaultMix([("partition", draw)])


def flaps() -> FaultMix:
    """Return a mix of `Flap` faults."""

    def draw(random: Random, cast: Cast) -> Fault:
        period = round(0.005 * 100.0 ** random.random(), 4)
        return Flap(target=target_of(random, cast), period=period, duration=duration_of(random, least=0.2))

    return FaultMix([("flap", draw)])


def swizzles() -> FaultMix:
    """Return a mix of `Swizzle` faults."""

    def draw(random: Random, cast: Cast) -> Fault:
        targets = tuple(random.sample(cast.hosts, random.randint(1, len(cast.hosts))))
        gap = round(0.01 * 30.0 ** random.random(), 3)
        return Swizzle(targets=targets, gap=gap, duration=duration_of(random, least=0.2))

    return FaultMix([("swizzle", draw)])
