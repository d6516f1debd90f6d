"""The `Host` protocol for a service process, over authenticated connections, a folder and the system clock.

It differs from a simulated host in three ways.  Kill points do nothing.  Observations go to the status log.  Clients are not hosts, so a
reply returns on the connection that carried the request.
"""

import os
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from random import Random
from secrets import randbits
from typing import NamedTuple

import trio

from ...properties.history import Value
from ..mailbox import PLAIN, REPLY, REQUEST, Mailbox
from .disk import MARKS, ServiceDisk
from .listener import AccessRules, ServiceListener
from .peers import ClusterConfig, PeerConnections
from .status_log import StatusLog
from .wire import Dialect, WireError, decode, encode

__all__ = ["SERVICE", "ServiceConfig", "ServiceHost", "UnknownMember"]

HEARTBEAT = 3  # a fourth form of message

BEAT = 1.0
"""The seconds between heartbeats, which show each member which other members it can hear."""

SERVICE = ("service",)
"""The status request, which the host answers without involving the program."""


class UnknownMember(LookupError):  # noqa: N818  # mirrors UnknownHost, which is slow to import
    """A message was addressed to a name that is not a cluster member."""


class ServiceConfig(NamedTuple):
    """The configuration of a service process.

    `system` lists this process and its peers.  `data` is the folder that serves as its disk.  `incarnation` counts its starts.
    """

    name: str
    system: tuple[str, ...]
    cluster: ClusterConfig
    operators: Mapping[str, bytes]
    settings: Mapping[str, Value]
    data: Path
    incarnation: int
    memory_limit: int | None = None


class ServiceMessage:
    """A received message, with a function that sends the reply."""

    def __init__(self, sender: str, body: Value, reply: Callable[[Value], None]) -> None:
        self.sender = sender
        self.body = body
        self.reply = reply


class ServiceHost(Mailbox[ServiceMessage]):
    """One incarnation of a service process."""

    def __init__(self, identity: ServiceConfig, rules: AccessRules, journal: StatusLog, dialect: Dialect | None = None) -> None:
        super().__init__(randbits(62))  # random, so replies to an earlier incarnation match no request
        self.name = identity.name
        self.peers = tuple(name for name in identity.system if name != identity.name)
        self.incarnation = identity.incarnation
        self.settings = dict(identity.settings)
        self.memory_limit = identity.memory_limit
        self.disk = ServiceDisk(identity.data, identity.data.with_name(MARKS), journal)
        self.random = Random(randbits(128))
        self.journal = journal
        self.links = PeerConnections(identity.name, identity.cluster, journal)
        self.door = ServiceListener(
            identity.name,
            identity.cluster,
            identity.operators,
            rules,
            journal,
            from_member=self._from_member,
            from_client=self._from_client,
        )
        self._begun = trio.current_time()
        self._members = identity.cluster.members
        self._dialect = dialect

    # -- messages ---------------------------------------------------------------------------------

    def transmit(self, to: str, body: Value, form: int, request: int) -> None:
        """Send a message to a member.  Raise `UnknownMember` for any other name."""
        if to == self.name:
            self._from_member(to, (form, request, encode(body, self._dialect)))
        elif to in self._members:
            # Encode the body separately, because a dialect applies only to a top-level value.
            self.links.send(to, encode((form, request, encode(body, self._dialect))))
        else:
            raise UnknownMember(f"{self.name} sends to {to!r}, but its cluster has only {', '.join(self._members)}")

    def _from_member(self, sender: str, parcel: Value) -> None:
        match parcel:
            case (int(form), int(request), bytes(data)):
                body = decode(data, self._dialect)
            case _:
                raise WireError("a member sent a malformed message: expected (form, request number, body)")
        if form == HEARTBEAT:
            return
        if form != REPLY:
            reply = partial(self.transmit, sender, form=REPLY if form == REQUEST else PLAIN, request=request)
            self._put.send_nowait(ServiceMessage(sender, body, reply))
        else:
            self._accept_reply(sender, request, body)

    def _from_client(self, signer: str, body: Value, reply: Callable[[Value], None]) -> None:
        if body == SERVICE:
            reply(self.report())
        else:
            self._put.send_nowait(ServiceMessage(signer, body, reply))

    async def send_heartbeats(self) -> None:
        """Send heartbeats and save the synced log sizes every `BEAT` seconds, until cancelled."""
        nothing = encode((HEARTBEAT, 0, encode(None)))
        while True:
            for name in self._members:
                if name != self.name:
                    self.links.send(name, nothing)
            self.disk.save_synced_sizes()
            await trio.sleep(BEAT)

    # -- reporting --------------------------------------------------------------------------------

    def observe(self, **values: Value) -> None:
        """Record named values of this host's state in the status log."""
        self.journal.observe(values)

    def sometimes(self, name: str, condition: object = True) -> None:
        """Do nothing.  These conditions are counted only in simulated runs."""

    def report(self) -> Value:
        """Return the answer to the `SERVICE` request as (name, value) pairs.  It is available while the program is still starting.

        `heard` gives the seconds since the last message from each other member, or None if there was none.
        """
        now, heard = trio.current_time(), self.door.heard
        others = sorted(name for name in self._members if name != self.name)
        return (
            ("process", os.getpid()),
            ("incarnation", self.incarnation),
            ("seconds", round(now - self._begun, 3)),
            ("refused", self.door.refused),
            ("heard", tuple((name, round(now - heard[name], 3) if name in heard else None) for name in others)),
        )

    async def killpoint(self, name: str) -> None:
        """Do nothing.  Services have no fault injection."""
