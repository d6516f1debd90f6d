"""Faults that affect all messages to and from one host, including those of clients, like `tc netem` on its network interface.

These faults do not count against the budget, because a protocol that retries can still make progress.  All safety properties must still
hold, except under `Corrupt`.

The fate of each message is keyed noise (see `sim/noise.py`).  It can be recorded as an override, and removing an action does not change it
for other messages.  `PartialBroadcast` is an exception: it affects only broadcasts, and its decisions are not recorded as overrides.
"""

from collections.abc import Collection
from functools import partial
from random import Random
from typing import ClassVar, Self

import msgspec

from ..base.limits import Hosts, Limits
from ..fault import Cast, Fault, FaultMix, FaultOutcome, duration_of, log_uniform, target_of
from ..net.cuts import Link
from ..net.link_effects import LinkEffect
from ..net.network import LATENCY
from ..schedule import Noise
from .effects import watch_count
from .parameters import check_not_negative, check_positive
lazy from ..world import World

__all__ = ["Corrupt", "Delay", "Duplicate", "Hold", "Loss", "PartialBroadcast", "Reorder", "Throttle"]
__all__ += ["corruptions", "delays", "duplicates", "holds", "losses", "packets", "partial_broadcasts", "reorderings", "throttles"]


class _Packets(Fault, frozen=True):
    """The base class of faults that affect a host's links for `duration` seconds."""

    affects: ClassVar[str] = "sent"
    """What must happen to a message for the fault to be effective.  See `Network.count_affected`."""
    target: str

    def trouble(self) -> LinkEffect:
        """Return the fault's effect on each link."""
        raise NotImplementedError

    def describe(self) -> str:
        """Return a description such as `loss n1, 30% of its messages`."""
        parameters = self._kp_describe_parameters()
        return f"{self.kind()} {self.target}{f', {parameters}' if parameters else ''}"

    def _kp_describe_parameters(self) -> str:
        return ""

    def strike(self, world: World) -> FaultOutcome:
        """Apply the effect to the target's links for `duration` seconds."""
        machines = world.resolve_several(self.target, world.strike_action)
        targets = [machine.identity.name for machine in machines]  # a twin has the links of its original
        if not targets:
            return FaultOutcome("nothing")
        links, trouble = self._kp_links(world, targets), self.trouble()
        world.network.trouble(links, trouble)
        undo = partial(world.network.calm, links, trouble)
        world.end_later(self.duration, watch_count(world, lambda: world.network.count_affected(self.affects, links), undo))
        return FaultOutcome("struck", tuple(targets))

    def _kp_links(self, world: World, targets: list[str]) -> list[Link]:
        links: list[Link] = []
        for target in targets:
            others = [name for name in world.machines if name != target]
            links += [(target, name) for name in others] + [(name, target) for name in others]
        return list(dict.fromkeys(links))


class Delay(_Packets, frozen=True):
    """Each message is delayed by `seconds`, plus a random time with a mean of `jitter` (an overloaded switch, a detour)."""

    tags: ClassVar[Collection[str]] = ("delay",)
    seconds: float = 0.05
    jitter: float = 0.0

    def __post_init__(self) -> None:
        check_positive("seconds", self.seconds)
        check_not_negative("jitter", self.jitter)

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a delay of 5 to 500 ms.  Two in three also get a jitter of 5 to 200 ms."""
        seconds = log_uniform(random, 0.005, 0.5, 4)
        jitter = 0.0 if random.random() < 1 / 3 else log_uniform(random, 0.005, 0.2, 4)
        return cls(target=target_of(random, cast), seconds=seconds, jitter=jitter, duration=duration_of(random))

    def _kp_describe_parameters(self) -> str:
        return f"{self.seconds:g} s" + (f" and about {self.jitter:g} s more" if self.jitter else "")

    def _kp_apply_limits(self, limits: Limits, cast: Cast) -> Self:
        fault = super()._kp_apply_limits(limits, cast)
        if limits.max_delay is None:
            return fault
        return msgspec.structs.replace(fault, seconds=min(self.seconds, limits.max_delay), jitter=0.0)  # jitter has no upper bound

    def trouble(self) -> LinkEffect:
        """Return an effect that adds fixed and random latency."""
        return LinkEffect(delay=self.seconds, noise=Noise(latency=self.jitter / LATENCY))


class _Share(_Packets, frozen=True):
    """The base class of faults that affect a fraction `rate` of the messages."""

    rate: float = 0.3

    def __post_init__(self) -> None:
        if not 0.0 < self.rate <= 1.0:
            raise ValueError(f"rate is {self.rate!r}: it must be a share of the messages, above 0 and at most 1")

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a rate from 5% to 100%."""
        return cls(target=target_of(random, cast), rate=_draw_rate(random), duration=duration_of(random))

    def _kp_describe_parameters(self) -> str:
        return f"{self.rate:.0%} of its messages"


class Loss(_Share, frozen=True):
    """A fraction `rate` of the messages is lost (a bad cable, a full queue)."""

    affects: ClassVar[str] = "lost"

    def trouble(self) -> LinkEffect:
        """Return an effect that drops messages."""
        return LinkEffect(noise=Noise(loss=self.rate))


class _Late(_Share, frozen=True):
    """The base class of faults that delay some messages, or their copies, by `seconds`."""

    seconds: float = 0.0

    def __post_init__(self) -> None:
        super().__post_init__()
        check_not_negative("seconds", self.seconds)

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a rate from 5% to 100%.  Half of the faults also get a delay of 10 ms to 1 s."""
        seconds = 0.0 if random.random() < 0.5 else log_uniform(random, 0.01, 1.0, 3)
        return cls(target=target_of(random, cast), rate=_draw_rate(random), seconds=seconds, duration=duration_of(random))

    def _kp_describe_parameters(self) -> str:
        return super()._kp_describe_parameters() + (f", {self.seconds:g} s late" if self.seconds else "")


class Duplicate(_Late, frozen=True):
    """A fraction `rate` of the messages arrives twice (a spurious retransmission).

    The copy arrives 1 to 21 ms after the original, plus `seconds`.
    """

    affects: ClassVar[str] = "duplicated"

    def trouble(self) -> LinkEffect:
        """Return an effect that duplicates messages."""
        return LinkEffect(noise=Noise(duplicate=self.rate), copy_delay=self.seconds)


class Reorder(_Late, frozen=True):
    """A fraction `rate` of the messages is delayed and overtaken by later ones (multiple routes or connections).

    The delay is `seconds`, or 2 to 50 ms if `seconds` is 0.
    """

    affects: ClassVar[str] = "late"
    tags: ClassVar[Collection[str]] = ("delay",)

    def trouble(self) -> LinkEffect:
        """Return an effect that reorders messages."""
        if self.seconds:
            return LinkEffect(stragglers=self.rate, straggler_delay=self.seconds)
        return LinkEffect(noise=Noise(reorder=self.rate))


class PartialBroadcast(_Late, frozen=True):
    """A fraction `rate` of the target's broadcasts reaches only a bare majority (a full send queue, a congested switch).

    Each broadcast misses a random minority and reaches the other hosts together, up to `seconds` late.  A quorum protocol keeps working,
    but its quorums overlap as little as possible and its rounds overtake each other.  Messages to a single host, such as replies, are
    unaffected.  `sim/net/broadcasts.py` defines what counts as a broadcast.  The target `all` includes the clients, which may gather
    quorums themselves.
    """

    affects: ClassVar[str] = "partial broadcast"
    rate: float = 1.0

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a delay of 10 to 200 ms.  Most faults affect every broadcast of every host, so that quorums overlap least."""
        target = "all" if random.random() < 0.8 else target_of(random, cast)
        rate = 1.0 if random.random() < 0.8 else _draw_rate(random)
        return cls(target=target, rate=rate, seconds=log_uniform(random, 0.01, 0.2, 3), duration=duration_of(random))

    def _kp_describe_parameters(self) -> str:
        late = f", up to {self.seconds:g} s late" if self.seconds else ""
        return f"{self.rate:.0%} of its broadcasts reach a bare majority{late}"

    def _kp_links(self, world: World, targets: list[str]) -> list[Link]:
        all_hosts = self.target == "all" and self.target not in world.machines
        return [(sender, to) for sender in (world.machines if all_hosts else targets) for to in world.machines]

    def trouble(self) -> LinkEffect:
        """Return an effect that drops parts of broadcasts."""
        return LinkEffect(partial=self.rate, broadcast_delay=self.seconds)


class Corrupt(_Share, frozen=True):
    """A fraction `rate` of the messages arrives with one bit flipped (bad memory in a switch).

    TCP segments and UDP datagrams have checksums, so a corrupt one is dropped.  A message from `host.send` has none and is delivered
    corrupt.  A system that does not verify its messages can violate any property.
    """

    affects: ClassVar[str] = "corrupt"

    def trouble(self) -> LinkEffect:
        """Return an effect that corrupts messages."""
        return LinkEffect(corrupt=self.rate)


class Throttle(_Packets, frozen=True):
    """Each link carries only `bytes_per_second`, and messages queue for it (a saturated uplink)."""

    tags: ClassVar[Collection[str]] = ("delay",)
    bytes_per_second: float = 10_000.0

    def __post_init__(self) -> None:
        check_positive("bytes_per_second", self.bytes_per_second)

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a limit of 100 to 100,000 bytes per second."""
        rate = log_uniform(random, 100.0, 100_000.0, 0)
        return cls(target=target_of(random, cast), bytes_per_second=rate, duration=duration_of(random))

    def _kp_describe_parameters(self) -> str:
        return f"{self.bytes_per_second:,.0f} bytes per second"

    def trouble(self) -> LinkEffect:
        """Return an effect that limits bandwidth."""
        return LinkEffect(bytes_per_second=self.bytes_per_second)


class Hold(_Packets, frozen=True):
    """Messages are held until the fault ends, then delivered together and in order (a frozen proxy).

    Unlike a partition, this loses nothing, so hosts receive stale messages.
    """

    tags: ClassVar[Collection[str]] = ("delay",)

    def trouble(self) -> LinkEffect:
        """Return an effect that holds all messages."""
        return LinkEffect(hold=True)


# -- mixes ------------------------------------------------------------------------------------------


def _draw_rate(random: Random) -> float:
    return log_uniform(random, 0.05, 1.0, 3)


def delays(*, hosts: Hosts = None, longest: float | None = None, max_delay: float | None = None) -> FaultMix:
    """Return a mix of `Delay` faults of up to half a second, plus jitter.  Aimed delays can be longer, up to `max_delay`."""
    return Delay.mix().limit(hosts=hosts, longest=longest, max_delay=max_delay)


def losses(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `Loss` faults with rates from 5% to 100%."""
    return Loss.mix().limit(hosts=hosts, longest=longest)


def duplicates(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `Duplicate` faults with rates from 5% to 100% and delays of up to a second."""
    return Duplicate.mix().limit(hosts=hosts, longest=longest)


def corruptions(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `Corrupt` faults with rates from 5% to 100%."""
    return Corrupt.mix().limit(hosts=hosts, longest=longest)


def reorderings(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `Reorder` faults with rates from 5% to 100% and delays of up to a second."""
    return Reorder.mix().limit(hosts=hosts, longest=longest)


def partial_broadcasts(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `PartialBroadcast` faults, most of them on all hosts, with delays of up to 0.2 seconds."""
    return PartialBroadcast.mix().limit(hosts=hosts, longest=longest)


def throttles(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `Throttle` faults from 100 to 100,000 bytes per second."""
    return Throttle.mix().limit(hosts=hosts, longest=longest)


def holds(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `Hold` faults."""
    return Hold.mix().limit(hosts=hosts, longest=longest)


def packets(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `Delay`, `Loss`, `Duplicate`, `Reorder`, `Throttle` and `Hold` faults."""
    mix = delays() | losses() | duplicates() | reorderings() | throttles() | holds()
    return mix.limit(hosts=hosts, longest=longest)
