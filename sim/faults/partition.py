"""Faults that cut system hosts off from each other, from outsiders or from clients.

All safety properties must still hold.  A connected majority, if there is one, must still make progress.
"""

from collections.abc import Callable, Collection, Sequence
from functools import partial
from random import Random
from typing import ClassVar, NamedTuple, Self

import msgspec

from ..base.limits import Hosts, Limits
from ..budget import affords
from ..fault import Cast, Fault, FaultMix, FaultOutcome, duration_of, log_uniform, target_of
from ..net.cuts import Block, LinkSet
from ..noise import keyed_integer
from .parameters import check_interval
lazy from ..fault_world import FaultMachine, FaultWorld

__all__ = ["SHAPES", "Flap", "Partition", "Swizzle", "cut_off", "flaps", "partitions", "shapes", "swizzles"]


SHAPES = ("isolate", "inbound", "outbound", "halves", "bridge", "majorities-ring")
GROUPS = ("system", "outsiders", "clients")


class _Links(NamedTuple):
    """The links of one cut, the hosts on its smaller side, and whether it separates those hosts from outsiders or clients."""

    links: LinkSet
    inside: tuple[str, ...]
    external: bool

    @property
    def cut_off(self) -> tuple[str, ...]:
        """The hosts that lose a link to an outsider or a client."""
        return self.inside if self.external else ()


class _Cut(Fault, frozen=True, kw_only=True):
    """The base class of faults that cut hosts off.  `system`, `outsiders` and `clients` select the groups that those hosts lose."""

    for_real: ClassVar[bool] = True
    system: bool = True
    outsiders: bool = False
    clients: bool = False

    def __post_init__(self) -> None:
        if not (self.system or self.outsiders or self.clients):
            raise ValueError(f"this {self.kind()} cuts no link: set at least one of system, outsiders and clients")

    def groups(self) -> tuple[str, ...]:
        """Return the names of the selected groups of hosts."""
        return tuple(group for group in GROUPS if getattr(self, group))

    def separates(self, clients: Sequence[str]) -> bool:
        """Return True if any of the `clients` loses a link."""
        placed = (*getattr(self, "companions", ()), *getattr(self, "lost_clients", ()))
        return self.clients or any(name in clients for name in placed)

    def _kp_describe_groups(self) -> str:
        """Return a suffix such as ` from outsiders and clients`, or "" if only links within the system are cut."""
        if self.groups() == ("system",):
            return ""
        return f" from {' and '.join(self.groups())}"

    def _kp_plan[MachineT: FaultMachine](self, world: FaultWorld[MachineT], shape: str, name: str) -> _Links:
        """Return the links that `shape` cuts around the host `name`."""
        links, inside = _links(shape, world.system, name)
        if not self.system:
            links = []
        others = self._kp_list_others(world)
        return _Links(LinkSet([*links, *_between(shape, inside, others)]), tuple(inside), external=bool(others))

    def _kp_list_others[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> list[str]:
        """Return the selected hosts outside the system."""
        others: list[str] = []
        if self.outsiders:
            others += [machine.name for machine in world.machines.values() if machine.role == "outsider"]
        if self.clients:
            others += world.clients
        return others


class Partition(_Cut, frozen=True):
    """The links between some hosts and the rest drop all messages (a dead switch, a firewall rule).

    `shape` selects the links:

    - `isolate`: between the target and the rest.
    - `inbound`, `outbound`: only those to the target, or only those from it.
    - `halves`: between a minority and the rest.  The minority is the target and the hosts declared after it.
    - `bridge`: between two halves of the other hosts, both of which still reach the target.
    - `majorities-ring`: each host hears from a majority, but no two hosts hear from the same one.

    The rest consists of the other system hosts if `system` is true, the outsiders if `outsiders` is true, and the clients if `clients`
    is true.  `bridge` and `majorities-ring` cut only links within the system.

    With `isolate`, two more fields place single hosts.  `companions` are the hosts and clients on the target's side, which reach only
    that side.  `lost_clients` reach only the other side.
    """

    tags: ClassVar[Collection[str]] = ("halt", "cut")
    target: str
    shape: str = "isolate"
    companions: tuple[str, ...] = ()
    lost_clients: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.shape not in SHAPES:
            raise ValueError(f"{self.shape!r} is not a partition shape; use {', '.join(SHAPES[:-1])} or {SHAPES[-1]}")
        if self.shape in ("bridge", "majorities-ring") and (self.outsiders or self.clients):
            raise ValueError(f"the shape {self.shape} cuts only links within the system; use isolate to cut off outsiders or clients")
        if self.shape != "isolate" and (self.companions or self.lost_clients):
            raise ValueError(f"the shape {self.shape} takes neither companions nor lost_clients; use isolate")
        if isinstance(self.companions, str) or isinstance(self.lost_clients, str):
            raise ValueError('companions and lost_clients are tuples of names, such as ("c1",)')  # noqa: TRY004  # as for other fields

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw any shape that the number of hosts allows, and the groups that the target loses."""
        if len(cast.hosts) > 2 and random.random() < 0.25:
            return _draw_overlapping(cls, random, cast)
        return _draw_two_sided(cls, random, cast)

    def describe(self) -> str:
        """Return a description such as `partition n1 isolate` or `partition n1 isolate from clients`."""
        text = f"{self.kind()} {' '.join([self.target, *self.companions])} {self.shape}{self._kp_describe_groups()}"
        return f"{text}, also from {' '.join(self.lost_clients)}" if self.lost_clients else text

    def _kp_draw_target_from(self, hosts: Sequence[str], random: Random) -> Self:
        return msgspec.structs.replace(self, target=random.choice(hosts), companions=())

    def _kp_apply_limits(self, limits: Limits, cast: Cast) -> Self:
        fault = super()._kp_apply_limits(limits, cast)
        if limits.hosts is None or self.shape in ("isolate", "inbound", "outbound"):
            return fault
        affected = [*cast.hosts, *cast.spares]
        if self.shape == "halves" and self.target in cast.hosts and not cast.spares:
            _, affected = _links(self.shape, cast.hosts, self.target)
        if set(affected).issubset(limits.hosts):
            return fault
        return msgspec.structs.replace(fault, shape="isolate")

    def _kp_plan[MachineT: FaultMachine](self, world: FaultWorld[MachineT], shape: str, name: str) -> _Links:
        if not self.companions and not self.lost_clients:
            return super()._kp_plan(world, shape, name)
        side = [host for host in dict.fromkeys((name, *self.companions)) if host in world.machines]
        inside = [host for host in side if host in world.system]
        rest = [host for host in world.system if host not in side] if self.system else []
        others = [host for host in dict.fromkeys((*self._kp_list_others(world), *self.lost_clients)) if host in world.machines]
        others = [host for host in others if host not in (*side, *rest)]
        blocks = [*_between(shape, side, rest), *_between(shape, inside, others)]
        return _Links(LinkSet(blocks), tuple(inside), external=bool(others))

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Cut the links for `duration` seconds."""
        machine = world.resolve(self.target)
        if machine is None or machine.name not in world.system:
            return FaultOutcome("nothing")
        return _cut_for(world, self._kp_plan(world, self.shape, machine.name), self.duration)


def cut_off[MachineT: FaultMachine](world: FaultWorld[MachineT], inside: Sequence[str], duration: float) -> FaultOutcome:
    """Cut all links between these hosts and the rest of the system for `duration` seconds."""
    links = _between("isolate", inside, _list_rest(world.system, inside))
    return _cut_for(world, _Links(LinkSet(links), tuple(inside), external=False), duration)


def _cut_for[MachineT: FaultMachine](world: FaultWorld[MachineT], plan: _Links, duration: float) -> FaultOutcome:
    if all(world.network.is_cut(*link) for link in plan.links):
        return FaultOutcome("nothing")
    if not _affords_cut(world, plan):
        return FaultOutcome("over-budget")
    world.end_later(duration, _cut(world, plan, world.strike_action))
    return FaultOutcome("struck", plan.inside)


def _links(shape: str, system: Sequence[str], name: str) -> tuple[list[Block], list[str]]:
    """Return the links that `shape` cuts, and the hosts on the smaller side."""
    count, first = len(system), system.index(name)
    ring = [system[(first + step) % count] for step in range(count)]
    if shape == "majorities-ring":
        seen = {host: {ring[(place + step) % count] for step in range(count // 2 + 1)} for place, host in enumerate(ring)}
        return [Block([peer for peer in ring if peer not in seen[host]], [host]) for host in ring], [name]
    if shape == "bridge":
        one, other = ring[1 : 1 + (count - 1) // 2], ring[1 + (count - 1) // 2 :]
        return _between(shape, one, other), one
    inside = ring[: max((count - 1) // 2, 1)] if shape == "halves" else [name]
    return _between(shape, inside, _list_rest(system, inside)), inside


def _list_rest(system: Sequence[str], inside: Sequence[str]) -> list[str]:
    side = frozenset(inside)
    return [host for host in system if host not in side]


def _between(shape: str, inside: Sequence[str], outside: Sequence[str]) -> list[Block]:
    """Return the links between two sides, in the directions that `shape` cuts."""
    inward = [Block(outside, inside, by_receiver=True)]
    outward = [Block(inside, outside)]
    return {"inbound": inward, "outbound": outward}.get(shape, inward + outward)


def _affords_cut[MachineT: FaultMachine](world: FaultWorld[MachineT], plan: _Links) -> bool:
    """Return True if the budget allows cutting these links too."""
    if world.tolerates is None:
        return True
    world.network.cut(plan.links)
    try:
        return affords(world, plan.cut_off)
    finally:
        world.network.heal(plan.links)


def _cut[MachineT: FaultMachine](world: FaultWorld[MachineT], plan: _Links, action: int) -> Callable[[], None]:
    """Cut the links for the fault of action number `action`.  Return the function that heals them."""
    world.network.cut(plan.links)
    for name in plan.cut_off:
        world.machines[name].external_cuts += 1
    stop_watching = world.watch_effect(action, lambda: world.network.count_affected("cut", plan.links))
    cause = world.incident("cut", None, world.strike_index, links=plan.links.listed, inside=plan.inside)

    def heal() -> None:
        stop_watching()
        world.network.heal(plan.links)
        for name in plan.cut_off:
            world.machines[name].external_cuts -= 1
        world.incident("heal", None, cause, links=plan.links.listed)

    return heal


class Flap(_Cut, frozen=True):
    """A host is alternately cut off and reconnected, every `period` seconds (a loose cable, a routing loop).

    `system`, `outsiders` and `clients` select the hosts that it loses, as for a partition.
    """

    tags: ClassVar[Collection[str]] = ("cut",)
    target: str
    period: float = 0.2

    def __post_init__(self) -> None:
        super().__post_init__()
        check_interval("period", self.period)

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a period of 5 to 500 ms, and the groups that the target loses."""
        period = log_uniform(random, 0.005, 0.5, 4)
        return _draw_groups(cls(target=target_of(random, cast), period=period, duration=duration_of(random, least=0.2)), cast)

    def describe(self) -> str:
        """Return a description such as `flap n1 0.2`."""
        return f"{self.kind()} {self.target} {self.period}{self._kp_describe_groups()}"

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Alternate between cutting and healing for `duration` seconds."""
        machine = world.resolve(self.target)
        if machine is None or machine.name not in world.system:
            return FaultOutcome("nothing")
        plan, action = self._kp_plan(world, "isolate", machine.name), world.strike_action
        if not _affords_cut(world, plan):
            return FaultOutcome("over-budget")
        heals: list[Callable[[], None]] = []
        over = [False]

        def turn() -> None:
            if over[0]:
                return
            if heals:
                heals.pop()()
            elif _affords_cut(world, plan):
                heals.append(_cut(world, plan, action))
            world.schedule_timer(world.now + self.period, machine, turn)

        def end() -> None:
            over[0] = True
            if heals:
                heals.pop()()

        turn()
        world.end_later(self.duration, end)
        return FaultOutcome("struck", plan.inside)


class Swizzle(_Cut, frozen=True):
    """Hosts are cut off one by one, `gap` seconds apart, and reconnected in another order ("swizzle-clogging").

    This finds bugs that depend on the order in which peers leave and return.  `targets` are host names.  A host is skipped if cutting it
    off would exceed the budget.  `system`, `outsiders` and `clients` select the hosts that each target loses, as for a partition.
    """

    tags: ClassVar[Collection[str]] = ("cut",)
    targets: tuple[str, ...]
    gap: float = 0.1

    def __post_init__(self) -> None:
        super().__post_init__()
        if not self.targets:
            raise ValueError("targets is empty: a swizzle needs hosts")
        check_interval("gap", self.gap)

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw some hosts in any order, a gap of 10 to 300 ms, and the groups that the hosts lose."""
        targets = tuple(random.sample(cast.hosts, random.randint(1, len(cast.hosts))))
        gap = log_uniform(random, 0.01, 0.3, 3)
        return _draw_groups(cls(targets=targets, gap=gap, duration=duration_of(random, least=0.2)), cast)

    def describe(self) -> str:
        """Return a description such as `swizzle n1 n3`."""
        return f"{self.kind()} {' '.join(self.targets)}{self._kp_describe_groups()}"

    def _kp_list_targets(self) -> tuple[str, ...]:
        return self.targets

    def _kp_draw_target_from(self, hosts: Sequence[str], random: Random) -> Self:
        return msgspec.structs.replace(self, targets=tuple(random.sample(hosts, min(len(hosts), len(self.targets)))))

    def _kp_measure_length(self) -> float:
        return super()._kp_measure_length() + (len(self.targets) - 1) * self.gap

    def _kp_apply_limits(self, limits: Limits, cast: Cast) -> Self:  # noqa: ARG002  # the interface of every kind
        if limits.longest is None or self._kp_measure_length() <= limits.longest:
            return self
        # Half of the time is for cutting the hosts off, and the other half for reconnecting them.
        half = limits.longest / 2
        targets = self.targets[: max(int(half / self.gap), 1)]
        return msgspec.structs.replace(self, targets=targets, duration=half)

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Cut the hosts off in order.  After `duration`, reconnect the second half of them and then the first."""
        hosts = [name for name in self.targets if name in world.system]
        if not hosts:
            return FaultOutcome("nothing")
        first, action = self._kp_plan(world, "isolate", hosts[0]), world.strike_action
        if not _affords_cut(world, first):
            return FaultOutcome("over-budget")
        heals = {hosts[0]: _cut(world, first, action)}
        over = [False]

        def clog(name: str) -> None:
            plan = self._kp_plan(world, "isolate", name)
            if not over[0] and name not in heals and _affords_cut(world, plan):
                heals[name] = _cut(world, plan, action)

        def heal(name: str) -> None:
            if name in heals:
                heals.pop(name)()

        def end() -> None:
            over[0] = True
            if not self.duration:
                for name in list(heals):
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


def _draw_groups[Kind: "_Cut"](fault: Kind, cast: Cast) -> Kind:
    """Return the fault with drawn groups.  The fault's other values seed the choice, so that it does not shift a schedule's later draws."""
    random = Random(keyed_integer(0, "groups", fault.describe(), fault.duration))
    outsiders = random.random() < 0.6 and bool(cast.outsiders)
    clients = random.random() < 0.2
    if len(cast.hosts) == 1:
        return msgspec.structs.replace(fault, system=False, outsiders=outsiders, clients=clients or not outsiders)
    system = random.random() < 0.6 or not (outsiders or clients)
    return msgspec.structs.replace(fault, system=system, outsiders=outsiders, clients=clients)


def _draw_two_sided[Kind: Partition](kind: type[Kind], random: Random, cast: Cast) -> Kind:
    shape = random.choice(["isolate", "isolate", "inbound", "outbound", "halves"])
    return _draw_groups(kind(target=target_of(random, cast), shape=shape, duration=duration_of(random)), cast)


def _draw_overlapping[Kind: Partition](kind: type[Kind], random: Random, cast: Cast) -> Kind:
    shape = random.choice(["bridge", "majorities-ring"])
    return kind(target=target_of(random, cast), shape=shape, duration=duration_of(random))


def partitions(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `Partition` faults with the shapes `isolate`, `inbound`, `outbound` and `halves`.

    They cut hosts off from the rest of the system, from outsiders, from clients, or from several of these groups.
    """
    return FaultMix([("partition", partial(_draw_two_sided, Partition))]).limit(hosts=hosts, longest=longest)


def shapes(*, longest: float | None = None) -> FaultMix:
    """Return a mix of `Partition` faults with the shapes `bridge` and `majorities-ring`.  A bridge needs at least three hosts."""
    return FaultMix([("partition", partial(_draw_overlapping, Partition))]).limit(longest=longest)


def flaps(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `Flap` faults."""
    return Flap.mix().limit(hosts=hosts, longest=longest)


def swizzles(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `Swizzle` faults."""
    return Swizzle.mix().limit(hosts=hosts, longest=longest)
