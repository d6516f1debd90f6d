"""The Host protocol in service: messages over links and door, a folder for a disk, the system's clock.

Programs get what a simulated host gives them.  What is different: there is no world that watches, so kill points do nothing, and what
is observed goes to the journal; and clients are not hosts, so an answer to one goes back on the connection on which it asked.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from random import Random
from secrets import randbits
from typing import NamedTuple

import trio

from ...properties.history import Value
from .disk import MARKS, ServiceDisk
from .listener import Door, Rules
from .peers import Cluster, Links
from .status_log import Journal
from .wire import Dialect, WireError, decode, encode

__all__ = ["SERVICE", "Identity", "ServiceHost", "UnknownMember"]

PLAIN, REQUEST, REPLY, SIGN_OF_LIFE = 0, 1, 2, 3

BEAT = 1.0
"""Seconds between two signs of life, by which every member knows of every other whether it can be heard."""

SERVICE = ("service",)
"""The request that the host answers itself: how the process is."""


class UnknownMember(LookupError):  # noqa: N818  # as the simulator's UnknownHost, which takes half a second to import
    """A message was sent to a name that is no member's."""


class Identity(NamedTuple):
    """Who a process is.

    `system` are the names that `peers` has, its own included; `data` is the folder that is its disk; `incarnation` counts its starts.
    """

    name: str
    system: tuple[str, ...]
    cluster: Cluster
    operators: Mapping[str, bytes]
    settings: Mapping[str, Value]
    data: Path
    incarnation: int
    memory_limit: int | None = None


class ServiceMessage:
    """A message as the program sees it."""

    def __init__(self, sender: str, body: Value, reply: Callable[[Value], None]) -> None:
        self.sender = sender
        self.body = body
        self.reply = reply


class ServiceHost:
    """One incarnation of a process in service."""

    def __init__(self, identity: Identity, rules: Rules, journal: Journal, dialect: Dialect | None = None) -> None:
        self.name = identity.name
        self.peers = tuple(name for name in identity.system if name != identity.name)
        self.incarnation = identity.incarnation
        self.settings = dict(identity.settings)
        self.memory_limit = identity.memory_limit
        self.disk = ServiceDisk(identity.data, identity.data.with_name(MARKS), journal)
        self.random = Random(randbits(128))
        self.journal = journal
        self.links = Links(identity.name, identity.cluster, journal)
        self.door = Door(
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
        self._requests = randbits(62)  # an answer to an earlier incarnation finds nobody who waits for it
        self._waiting: dict[int, _Waiting] = {}
        self._put, self._inbox = trio.open_memory_channel[ServiceMessage](float("inf"))

    # -- messages ---------------------------------------------------------------------------------

    def send(self, to: str, body: Value) -> None:
        """Send a plain message; see the Host protocol."""
        self._transmit(to, PLAIN, 0, body)

    def _transmit(self, to: str, form: int, request: int, body: Value) -> None:
        if to == self.name:
            self._from_member(to, (form, request, encode(body, self._dialect)))
        elif to in self._members:
            # The body is encoded by itself, since only as a whole may it be one of the dialect's structs.
            self.links.send(to, encode((form, request, encode(body, self._dialect))))
        else:
            raise UnknownMember(f"{self.name} sends to {to!r}, but its cluster has only {', '.join(self._members)}")

    async def receive(self) -> ServiceMessage:
        """The next message; see the Host protocol."""
        return await self._inbox.receive()

    async def request(self, to: str, body: Value, *, timeout: float) -> Value:
        """Send and wait for the reply; see the Host protocol."""
        self._requests += 1
        number = self._requests
        waiting = self._waiting[number] = _Waiting(to)
        try:
            with trio.fail_after(timeout):
                self._transmit(to, REQUEST, number, body)
                await waiting.answered.wait()
        finally:
            del self._waiting[number]
        return waiting.body

    def _from_member(self, sender: str, parcel: Value) -> None:
        match parcel:
            case (int(form), int(request), bytes(data)):
                body = decode(data, self._dialect)
            case _:
                raise WireError("a member's message has no form")
        waiting = self._waiting.get(request)
        if form == SIGN_OF_LIFE:
            return
        if form != REPLY:
            reply = partial(self._transmit, sender, REPLY if form == REQUEST else PLAIN, request)
            self._put.send_nowait(ServiceMessage(sender, body, reply))
        elif waiting is not None and waiting.asked == sender:
            waiting.body = body
            waiting.answered.set()

    def _from_client(self, signer: str, body: Value, reply: Callable[[Value], None]) -> None:
        if body == SERVICE:
            reply(self.report())
        else:
            self._put.send_nowait(ServiceMessage(signer, body, reply))

    async def beat(self) -> None:
        """Give signs of life, until cancelled."""
        nothing = encode((SIGN_OF_LIFE, 0, encode(None)))
        while True:
            for name in self._members:
                if name != self.name:
                    self.links.send(name, nothing)
            self.disk.note()
            await trio.sleep(BEAT)

    # -- telling ----------------------------------------------------------------------------------

    def observe(self, **values: Value) -> None:
        """Say something of this host; see the Host protocol."""
        self.journal.observe(values)

    def sometimes(self, name: str, condition: object = True) -> None:
        """Do nothing: conditions are counted over many simulated runs."""

    def report(self) -> Value:
        """What `SERVICE` is answered with, also while the program is still reading its disk: pairs of names and values.

        `heard` has the seconds since each other member was last heard, or None if it has not been heard yet.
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
        """Nothing: nobody aims at a process in service."""


class _Waiting:
    """A request that has not been answered yet."""

    def __init__(self, asked: str) -> None:
        self.asked = asked
        self.answered = trio.Event()
        self.body: Value = None
