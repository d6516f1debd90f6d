"""The `Host` protocol over a TCP transport, a folder and the system clock.

Programs get the simulator's guarantees: sending does not block, bodies are copied, a reply reaches its request, and every disk operation
is a trio checkpoint.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from random import Random
from typing import Any

import msgspec

from ..properties.history import Value
from ..properties.values import CopyError, restore
from ..sim.http.client import HttpClient
from ..sim.machine import UnknownHost
from ..sim.noise import keyed_integer
from ..sim.recording.payload import capture, capture_observed, describe_unfit
from .control_channel import UNFIT_VALUE, ControlChannel, Key, make_host_event
from .disk import RealDisk
from .link_filter import LinkFilter
from .mailbox import PLAIN, REPLY, REQUEST, Mailbox
from .transport import Transport

__all__ = ["RealClient", "RealHost", "RealHostConfig", "RealMessage", "TransportMessage"]


class RealHostConfig(msgspec.Struct, frozen=True):
    """The configuration that a host receives at startup.

    `ports` and `addresses` cover all hosts, by name.  `root` is the folder that serves as this host's disk.
    """

    name: str
    system: tuple[str, ...]
    incarnation: int
    root: Path
    seed: int
    settings: Mapping[str, Value]
    ports: Mapping[str, int]
    secret: bytes
    addresses: Mapping[str, str]


class TransportMessage(msgspec.Struct, frozen=True):
    """A message on the wire: its form (plain, request or reply), request number, body, send key and send time."""

    form: int
    request: int
    body: Any
    key: Key
    sent: float


class RealMessage:
    """A received message."""

    def __init__(self, host: RealHost, sender: str, parcel: TransportMessage) -> None:
        self._host = host
        self._parcel = parcel
        self.sender = sender
        self.body: Value = restore(parcel.body)

    def reply(self, body: Value) -> None:
        """Send a reply.  The reply to a plain message is also a plain message."""
        if self._parcel.form == REQUEST:
            self._host.transmit(self.sender, body, REPLY, self._parcel.request)
        else:
            self._host.transmit(self.sender, body, PLAIN, 0)


class RealHost(Mailbox[RealMessage]):
    """One incarnation of a host in a real run."""

    def __init__(self, identity: RealHostConfig, line: ControlChannel) -> None:
        super().__init__(identity.incarnation << 32)
        self.name = identity.name
        self.incarnation = identity.incarnation
        self.peers = tuple(name for name in identity.system if name != identity.name)
        self.settings = dict(identity.settings)
        self.transport = Transport(
            identity.name,
            identity.ports,
            identity.addresses,
            identity.secret,
            gate=LinkFilter(),
            arrived=self._handle_arrival,
            lost=self._report_drop,
        )
        self.disk = RealDisk(identity.root, line.hit)
        self.memory_limit: int | None = None
        self._line = line
        self._random = Random(keyed_integer(identity.seed, "real", identity.name, identity.incarnation))
        self._sends = 0
        self._deliveries = 0

    @property
    def random(self) -> Random:
        """This incarnation's seeded random generator.  Real runs are still not reproducible, because event order varies."""
        return self._random

    # -- messages ---------------------------------------------------------------------------------

    def transmit(self, to: str, body: Value, form: int, request: int) -> None:
        """Report a send to the supervisor and pass the message to the transport."""
        if to not in self.transport.hosts:
            raise UnknownHost(f"{self.name} sends to {to!r}, but this run has only {', '.join(self.transport.hosts)}")
        try:
            body, _ = capture(body)
        except CopyError as error:
            self._report_unfit(describe_unfit(f"{self.name} sends {to} the message", body, error))
            return
        self._line.hit("send")
        self._sends += 1
        key = self.name, self.incarnation, self._sends
        sending = make_host_event("send", {"to": to, "body": body, "boundary": self._sends}, key=key)
        self._line.report_event(sending)
        self.transport.send(to, TransportMessage(form, request, body, key, sending.time))

    def tell(self, body: Value) -> None:
        """Deliver a message from the supervisor.  Its sender is "world"."""
        self._put.send_nowait(RealMessage(self, "world", TransportMessage(PLAIN, 0, body, ("world", 0, 0), 0.0)))

    def _handle_arrival(self, sender: str, parcel: TransportMessage) -> None:
        self._line.hit("deliver")
        self._deliveries += 1
        detail = {"sender": sender, "body": parcel.body, "sent": parcel.sent, "boundary": self._deliveries}
        self._line.report_event(make_host_event("deliver", detail, cause=parcel.key))
        if parcel.form != REPLY:
            self._put.send_nowait(RealMessage(self, sender, parcel))
        else:
            self._accept_reply(sender, parcel.request, restore(parcel.body))

    def _report_drop(self, sender: str, to: str, parcel: TransportMessage, why: str) -> None:
        self._line.report_event(make_host_event("drop", {"to": to, "sender": sender, "body": parcel.body, "why": why}, cause=parcel.key))

    # -- reporting to the supervisor --------------------------------------------------------------

    def observe(self, **values: Value) -> None:
        """Report named values of this host's state to the supervisor."""
        try:
            values, _ = capture_observed(values)
        except CopyError as error:
            self._report_unfit(describe_unfit(f"{self.name} observes", values, error))
            return
        self._line.report_event(make_host_event("observe", values))

    def _report_unfit(self, error: Exception) -> None:
        self._line.report_event(make_host_event(UNFIT_VALUE, {"message": str(error)}))

    def sometimes(self, name: str, condition: object = True) -> None:
        """Do nothing.  These conditions are counted only in simulated runs."""

    async def killpoint(self, name: str) -> None:
        """Mark an injection point, at which an armed fault is injected."""
        self._line.hit(name)


class RealClient(RealHost):
    """The host on which a client's operations run.  See `sim.scenario.Client`."""

    def __init__(self, identity: RealHostConfig, line: ControlChannel) -> None:
        super().__init__(identity, line)
        self.servers: Sequence[str] = identity.system
        self.memory: dict[str, Value] = {}
        self.http = HttpClient()
        self._seed = identity.seed

    def begin(self, time: float) -> None:
        """Reseed the random generator for an operation that starts `time` seconds into the run."""
        self._random = Random(keyed_integer(self._seed, "operation", self.name, time))
