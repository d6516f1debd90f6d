"""Kinds of fault that trouble the messages of one host, as `tc netem` does on its network interface: both directions, clients included.

`PartialBroadcast` differs: it troubles only what its target sends to several hosts at once, and what it decides is not kept as overrides.

None of them impairs a host in the sense of the budget: what is sent again arrives, so a protocol that retries stays live, and they
strike in quorum-safe runs too.  Every safety property may be asserted while they last.

What happens to a message is drawn as the world's noise is, named by the message (see `sim/noise.py`), so it is kept as an override when a
run is said in overrides, and an action that is taken out changes nothing for messages that stay.
"""

from __future__ import annotations

from collections.abc import Collection
from random import Random
from typing import TYPE_CHECKING, ClassVar

from ..fault import Fault, FaultOutcome
from ..mix import Cast, FaultMix, duration_of, target_of
from ..net.link_effects import Trouble
from ..net.network import LATENCY, Link
from ..schedule import Noise

if TYPE_CHECKING:
    from ..world import World

__all__ = ["Corrupt", "Delay", "Duplicate", "Hold", "Loss", "PartialBroadcast", "Reorder", "Throttle"]
__all__ += ["corruptions", "delays", "duplicates", "holds", "losses", "packets", "partial_broadcasts", "reorderings", "throttles"]


def _positive(name: str, value: float) -> None:
    if not 0.0 < value < float("inf"):
        raise ValueError(f"{name} is {value!r}: it must be above 0, and finite")


class _Packets(Fault, frozen=True):
    """What they have in common; `duration` is how long it lasts."""

    target: str

    def trouble(self) -> Trouble:
        """What it does to the links."""
        raise NotImplementedError

    def describe(self) -> str:
        """`loss n1, 30 % of its messages`."""
        said = self._said()
        return f"{self.kind()} {self.target}{f', {said}' if said else ''}"

    def _said(self) -> str:
        return ""

    def strike(self, world: World) -> FaultOutcome:
        """Trouble all links of the target for `duration` seconds."""
        targets = [machine.name for machine in world.resolve_several(self.target, world.strike_action)]
        if not targets:
            return FaultOutcome("nothing")
        links, trouble = self._links(world, targets), self.trouble()
        world.network.trouble(links, trouble)
        world.end_later(self.duration, lambda: world.network.calm(links, trouble))
        return FaultOutcome("struck", tuple(targets))

    def _links(self, world: World, targets: list[str]) -> list[Link]:
        links: list[Link] = []
        for target in targets:
            others = [name for name in world.machines if name != target]
            links += [(target, name) for name in others] + [(name, target) for name in others]
        return list(dict.fromkeys(links))


class Delay(_Packets, frozen=True):
    """Messages take longer: `seconds` each, and on average `jitter` seconds more (an overloaded switch, a detour, a distant region)."""

    tags: ClassVar[Collection[str]] = ("delay",)
    seconds: float = 0.05
    jitter: float = 0.0

    def __post_init__(self) -> None:
        _positive("seconds", self.seconds)
        if not 0.0 <= self.jitter < float("inf"):
            raise ValueError(f"jitter is {self.jitter!r}: it must not be negative, and finite")

    def _said(self) -> str:
        return f"{self.seconds:g} s" + (f" and about {self.jitter:g} s more" if self.jitter else "")

    def trouble(self) -> Trouble:
        """Fixed and random latency."""
        return Trouble(delay=self.seconds, noise=Noise(latency=self.jitter / LATENCY))


class _Share(_Packets, frozen=True):
    """Something befalls a share of the messages."""

    rate: float = 0.3

    def __post_init__(self) -> None:
        if not 0.0 < self.rate <= 1.0:
            raise ValueError(f"rate is {self.rate!r}: it must be a share of the messages, above 0 and at most 1")

    def _said(self) -> str:
        return f"{self.rate:.0%} of its messages"


class Loss(_Share, frozen=True):
    """A share of the messages is lost (a bad cable, a full queue)."""

    def trouble(self) -> Trouble:
        """Loss."""
        return Trouble(noise=Noise(loss=self.rate))


class _Late(_Share, frozen=True):
    """A share of the messages, or their copies, comes late: by `seconds`, or by some milliseconds if that is 0."""

    seconds: float = 0.0

    def __post_init__(self) -> None:
        super().__post_init__()
        if not 0.0 <= self.seconds < float("inf"):
            raise ValueError(f"seconds is {self.seconds!r}: it must not be negative, and finite")

    def _said(self) -> str:
        return super()._said() + (f", {self.seconds:g} s late" if self.seconds else "")


class Duplicate(_Late, frozen=True):
    """A share of the messages arrives twice, the second copy later (a retransmission whose original was not lost).

    The copy comes 1 to 21 ms after the original, plus `seconds`.
    """

    def trouble(self) -> Trouble:
        """Duplication."""
        return Trouble(noise=Noise(duplicate=self.rate), copy_delay=self.seconds)


class Reorder(_Late, frozen=True):
    """A share of the messages is held back, and overtaken by what is sent after them (several routes, several connections).

    They are held back for `seconds`, or for 2 to 50 ms if that is 0.
    """

    tags: ClassVar[Collection[str]] = ("delay",)

    def trouble(self) -> Trouble:
        """Reordering."""
        if self.seconds:
            return Trouble(stragglers=self.rate, straggler_delay=self.seconds)
        return Trouble(noise=Noise(reorder=self.rate))


class PartialBroadcast(_Late, frozen=True):
    """A share of the target's broadcasts reaches only a bare majority of the hosts (a sender's full queue, a congested switch).

    Each misses other hosts, and reaches the rest together, up to `seconds` late.  So a quorum protocol goes on, but its quorums overlap as
    little as they can, and its rounds overtake each other.  Messages to a single host, such as answers, are not touched;
    `sim/net/broadcasts.py`
    says what counts as a broadcast.  The target `all` includes the clients, since they may gather quorums themselves.
    """

    rate: float = 1.0

    def _said(self) -> str:
        late = f", up to {self.seconds:g} s late" if self.seconds else ""
        return f"{self.rate:.0%} of its broadcasts reach a bare majority{late}"

    def _links(self, world: World, targets: list[str]) -> list[Link]:
        everybody = self.target == "all" and self.target not in world.machines
        return [(sender, to) for sender in (world.machines if everybody else targets) for to in world.machines]

    def trouble(self) -> Trouble:
        """Partial broadcasts."""
        return Trouble(partial=self.rate, broadcast_delay=self.seconds)


class Corrupt(_Share, frozen=True):
    """A share of the messages arrives with a bit flipped (bad memory in a switch, a broken offload engine).

    Segments and datagrams have checksums: a corrupt one is lost. A message of `host.send` has none: the receiver takes it for what was
    sent.  Nothing may be asserted of a system that does not check what it is told.
    """

    def trouble(self) -> Trouble:
        """Corruption."""
        return Trouble(corrupt=self.rate)


class Throttle(_Packets, frozen=True):
    """Each link carries only so many bytes per second; messages queue for it (a saturated uplink, a neighbour's backup)."""

    tags: ClassVar[Collection[str]] = ("delay",)
    bytes_per_second: float = 10_000.0

    def __post_init__(self) -> None:
        _positive("bytes_per_second", self.bytes_per_second)

    def _said(self) -> str:
        return f"{self.bytes_per_second:,.0f} bytes per second"

    def trouble(self) -> Trouble:
        """Bandwidth."""
        return Trouble(bytes_per_second=self.bytes_per_second)


class Hold(_Packets, frozen=True):
    """Messages are held, and released all together in the end, in order (a frozen proxy, a network card that resets).

    Unlike a partition nothing is lost: what was said long ago arrives after all.
    """

    tags: ClassVar[Collection[str]] = ("delay",)

    def trouble(self) -> Trouble:
        """Everything waits."""
        return Trouble(hold=True)


# -- mixes ------------------------------------------------------------------------------------------


def _log_uniform(random: Random, least: float, most: float, digits: int) -> float:
    return round(float(least * (most / least) ** random.random()), digits)


def delays() -> FaultMix:
    """Messages take up to half a second longer."""

    def draw(random: Random, cast: Cast) -> Fault:
        seconds, jitter = _log_uniform(random, 0.005, 0.5, 4), random.choice([0.0, 0.01, 0.1])
        return Delay(target=target_of(random, cast), seconds=seconds, jitter=jitter, duration=duration_of(random))

    return FaultMix([("delay", draw)])


def losses() -> FaultMix:
    """Up to all messages are lost."""

    def draw(random: Random, cast: Cast) -> Fault:
        return Loss(target=target_of(random, cast), rate=_log_uniform(random, 0.05, 1.0, 3), duration=duration_of(random))

    return FaultMix([("loss", draw)])


def duplicates() -> FaultMix:
    """Up to all messages come twice."""

    def draw(random: Random, cast: Cast) -> Fault:
        return Duplicate(target=target_of(random, cast), rate=_log_uniform(random, 0.05, 1.0, 3), duration=duration_of(random))

    return FaultMix([("duplicate", draw)])


def corruptions() -> FaultMix:
    """Up to all messages arrive with a bit flipped."""

    def draw(random: Random, cast: Cast) -> Fault:
        return Corrupt(target=target_of(random, cast), rate=_log_uniform(random, 0.05, 1.0, 3), duration=duration_of(random))

    return FaultMix([("corrupt", draw)])


def reorderings() -> FaultMix:
    """Up to all messages are overtaken."""

    def draw(random: Random, cast: Cast) -> Fault:
        return Reorder(target=target_of(random, cast), rate=_log_uniform(random, 0.05, 1.0, 3), duration=duration_of(random))

    return FaultMix([("reorder", draw)])


def partial_broadcasts() -> FaultMix:
    """Everybody's broadcasts reach only a bare majority, up to a fifth of a second late."""

    def draw(random: Random, _cast: Cast) -> Fault:
        return PartialBroadcast(target="all", seconds=_log_uniform(random, 0.01, 0.2, 3), duration=duration_of(random))

    return FaultMix([("partial-broadcast", draw)])


def throttles() -> FaultMix:
    """Links carry a hundred to a hundred thousand bytes per second."""

    def draw(random: Random, cast: Cast) -> Fault:
        rate = _log_uniform(random, 100.0, 100_000.0, 0)
        return Throttle(target=target_of(random, cast), bytes_per_second=rate, duration=duration_of(random))

    return FaultMix([("throttle", draw)])


def holds() -> FaultMix:
    """Messages are held and released."""
    return FaultMix([("hold", lambda random, cast: Hold(target=target_of(random, cast), duration=duration_of(random)))])


def packets() -> FaultMix:
    """Delays, losses, duplicates, reorderings, throttles and holds."""
    return delays() | losses() | duplicates() | reorderings() | throttles() | holds()
