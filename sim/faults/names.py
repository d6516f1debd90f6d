"""Faults of host names: lookups that fail, and hosts that return at another address.

Both act on sockets.  `host.send` and `host.request` make no lookup, and reach a host by its name wherever it runs.
"""

import socket
from collections.abc import Collection
from functools import partial
from random import Random
from typing import ClassVar, Self

import msgspec

from ..base.limits import Hosts, Limits
from ..budget import strike_hosts
from ..fault import Cast, Fault, FaultMix, FaultOutcome, downtime_of, duration_of, target_of
from ..kernel.names import LookupOutage
from .effects import watch_machine
from .parameters import check_not_negative
lazy from ..machine import Machine
lazy from ..world import World

__all__ = ["AddressChange", "LookupFailure", "address_changes", "lookup_failures"]

RESOLVER_TIMEOUT = 10.0
"""The seconds after which glibc gives up on a silent name server: two attempts of five seconds."""

_ERRORS = ("EAI_AGAIN", "EAI_NONAME")


class LookupFailure(Fault, frozen=True):
    """A host's lookups of names fail (a name server that is down, or has lost its records).

    Each lookup blocks for `timeout` seconds, and then raises `socket.gaierror` with the code `error`.  That is `EAI_AGAIN` for a name
    server that is down, and `EAI_NONAME` for a missing record.  Numeric addresses, `localhost` and the host's own name still resolve, and
    open connections still work.  The host counts as impaired, and must recover when lookups work again.

    With `clients`, the lookups of all clients fail too, even if the budget spares the target.
    """

    target: str
    error: str = "EAI_AGAIN"
    timeout: float = 0.0
    clients: bool = False

    def __post_init__(self) -> None:
        if self.error not in _ERRORS:
            raise ValueError(f"error is {self.error!r}: it must be {' or '.join(map(repr, _ERRORS))}")
        check_not_negative("timeout", self.timeout)

    @classmethod
    def draw(cls, random: Random, cast: Cast, timeout: float = RESOLVER_TIMEOUT) -> Self:
        """Draw a name server that refuses, lacks the record, or is silent for `timeout` seconds.  Half of the faults hit the clients too."""
        error, seconds = random.choice([("EAI_AGAIN", 0.0), ("EAI_NONAME", 0.0), ("EAI_AGAIN", timeout)])
        clients = random.random() < 0.5  # the library under test may run in an operation
        return cls(target_of(random, cast), error, seconds, clients, duration=duration_of(random, least=0.2, most=5.0))

    def describe(self) -> str:
        """Return a description such as `lookup-failure n1, EAI_AGAIN after 10 s`."""
        text = f"{self.kind()} {self.target}{' and clients' if self.clients else ''}, {self.error}"
        return f"{text} after {self.timeout:g} s" if self.timeout else text

    def _kp_apply_limits(self, limits: Limits, cast: Cast) -> Self:
        fault = super()._kp_apply_limits(limits, cast)
        return fault if limits.hosts is None else msgspec.structs.replace(fault, clients=False)

    def strike(self, world: World) -> FaultOutcome:
        """Make the lookups of the targeted hosts fail for `duration` seconds.  The effect outlasts a restart."""
        outage = LookupOutage(getattr(socket, self.error), self.timeout)

        def begin(machine: Machine) -> None:
            outages = world.resolver.outages.setdefault(machine.name, [])
            outages.append(outage)
            machine.external_cuts += 1

            def end() -> None:
                outages.remove(outage)
                machine.external_cuts -= 1

            world.end_later(self.duration, watch_machine(world, machine, ["lookup-failure"], end))

        outcome = strike_hosts(world, world.resolve_several(self.target, world.strike_action), begin)
        clients = [name for name in world.clients if self.clients and name not in outcome.hosts]
        for name in clients:
            begin(world.machines[name])
        return FaultOutcome("struck", (*outcome.hosts, *clients)) if clients else outcome


class AddressChange(Fault, frozen=True):
    """The process is killed, and restarts with its disk at a new address (a rescheduled pod, a failover by DNS).

    The kill closes its connections.  From then on nothing answers at the old address.  The host restarts after `duration` seconds, and
    other hosts' lookups return the old address for `stale` seconds more, as a cache would.  The host counts as impaired until then.  Its
    peers must look its name up again.
    """

    tags: ClassVar[Collection[str]] = ("restart",)
    target: str
    stale: float = 0.0

    def __post_init__(self) -> None:
        check_not_negative("stale", self.stale)

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a target and a downtime.  Half of the faults leave the old address in lookups, for 50 ms to 5 s."""
        stale = duration_of(random, least=0.05, most=5.0) if random.random() < 0.5 else 0.0
        return cls(target=target_of(random, cast), stale=stale, duration=downtime_of(random))

    def describe(self) -> str:
        """Return a description such as `address-change n1 (stale lookups: 2 s)`."""
        text = f"{self.kind()} {self.target}"
        return f"{text} (stale lookups: {self.stale:g} s)" if self.stale else text

    def _kp_measure_length(self) -> float:
        return round(super()._kp_measure_length() + self.stale, 9)

    def _kp_apply_limits(self, limits: Limits, cast: Cast) -> Self:  # noqa: ARG002  # the interface of every kind
        if limits.longest is None or self._kp_measure_length() <= limits.longest:
            return self
        stale = min(self.stale, limits.longest / 2)
        downtime = round(limits.longest - stale, 9)
        return msgspec.structs.replace(self, stale=stale, duration=min(self.duration or downtime, downtime))

    def strike(self, world: World) -> FaultOutcome:
        """Kill and move the targeted hosts.  Restart them after `duration`, and publish each address `stale` seconds after the restart."""
        action = world.strike_action

        def move(machine: Machine) -> str:
            world.kill(machine, cause=world.strike_index)
            address = machine.move()
            machine.external_cuts += 1
            machine.after_restart.append(partial(publish_later, machine, machine.moves))  # a script can restart it sooner
            world.end_later(self.duration, partial(world.restart, machine))
            return f"now at {address}"

        def publish_later(machine: Machine, moves: int) -> None:
            if self.stale:
                world.schedule_end(world.now + self.stale, action, partial(publish, machine, moves))
            else:
                publish(machine, moves)

        def publish(machine: Machine, moves: int) -> None:
            world.resolver.publish(machine, moves)
            machine.external_cuts -= 1

        machines = world.resolve_several(self.target, action)
        return strike_hosts(world, [machine for machine in machines if machine.original is None], move)  # a twin has no address of its own


def lookup_failures(*, hosts: Hosts = None, longest: float | None = None, timeout: float = RESOLVER_TIMEOUT) -> FaultMix:
    """Return a mix of `LookupFailure` faults.  `--faults all` leaves it out.

    Args:
        hosts: The only hosts or roles whose lookups fail.  The clients are then spared.
        longest: The most seconds for which new lookups fail.
        timeout: The seconds for which a lookup waits for a silent name server.  With 0, all lookups fail at once.
    """
    check_not_negative("timeout", timeout)

    def draw(random: Random, cast: Cast) -> Fault:
        return LookupFailure.draw(random, cast, timeout)

    return FaultMix([(LookupFailure.kind(), draw)]).limit(hosts=hosts, longest=longest)


def address_changes(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `AddressChange` faults.  `--faults all` leaves it out.

    Args:
        hosts: The only hosts or roles that move.  An outsider moves only if it is named here.
        longest: The most seconds from the kill until lookups return the new address.
    """
    return AddressChange.mix().limit(hosts=hosts, longest=longest)
