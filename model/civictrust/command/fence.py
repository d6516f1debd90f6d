"""Keep the nodes of different epochs apart.  `epochs.py` defines the term.

In epoch 0, messages are those of release 0.8.0.  A restored node sends each message inside a heartbeat, together with its epoch.  Earlier
releases ignore the contents of a heartbeat, so they take no part in a restored cluster either.  Three kinds of message need no epoch:

- A reply, because its request has passed the fence.
- A status request, by which an empty node learns that the cluster is not new.
- A query to the transparency log, which a restore keeps.

A restored leader also announces its epoch.  An empty node then adopts it, and a node with earlier data stops serving for good.  A node
that has heard the announcement repeats it to any sender of epoch 0, so that an old majority cannot outvote it.  Otherwise only a leader
announces, because one node must not stop a working cluster: it may have been restored by mistake, or the cluster may have got a lower
epoch from a later restore without `restore.json`.

The transparency log has its own fence, in `served_log.py`.
"""

from collections.abc import Callable
from contextlib import suppress

import trio

from ....properties.history import Value
from ....real.mailbox import PLAIN, REPLY
from ....real.service.host import HEARTBEAT, ServiceConfig, ServiceHost, UnknownMember
from ....real.service.status_log import StatusLog
from ....real.service.wire import decode, encode
from ....sim.host import Host, Program
from ..health import Mode
from .epochs import describe_remedy, read_epoch
from .installation import EPOCH, LOG, Epoch, write
from .requests import Dialect, Rules

__all__ = ["LEADS", "FencedHost", "is_submission"]

STATUS, LEADS = ("status",), ("leads-epoch",)

_STATUS_DATA, _LEADS_DATA, _EMPTY_DATA = encode(STATUS), encode(LEADS), encode(None)


class FencedHost(ServiceHost):
    """A host that exchanges messages only with the nodes of its epoch.

    It treats a member without an address as unreachable, because the Raft log may name nodes that `node.json` lacks.
    """

    def __init__(self, identity: ServiceConfig, journal: StatusLog) -> None:
        super().__init__(identity, Rules(), journal, Dialect())
        self.data = identity.data
        self._nodes = self.peers
        stored = read_epoch(identity.data, identity.name)
        self.epoch = stored.number
        self._outdated = stored.outdated
        self._established = stored.established
        self._announced = 0
        self._program = trio.CancelScope()
        self._refused: dict[str, int] = {}

    def transmit(self, to: str, body: Value, form: int, request: int) -> None:
        """Send a message, with this node's epoch if it needs one."""
        if self.epoch and form != REPLY and body != STATUS and (to != LOG or body == LEADS or is_submission(body)):
            body, form = (self.epoch, form, encode(body, self._dialect)), HEARTBEAT
        with suppress(UnknownMember):
            super().transmit(to, body, form, request)

    def announce_epoch(self) -> None:
        """Notify the other nodes and the log that this epoch has a leader."""
        if self.epoch:
            self._mark_established()
            for name in (*self._nodes, LOG):
                self.transmit(name, LEADS, PLAIN, 0)

    def _mark_established(self) -> None:
        if self._established or self._outdated:
            return
        self._established = True
        with suppress(OSError):  # Without the mark, this node needs another announcement after its next start.
            write(self.data / EPOCH, Epoch(self.epoch, established=True))

    def _from_member(self, sender: str, parcel: Value) -> None:
        match parcel:
            case (form, request, bytes(data)) if form == HEARTBEAT:
                if data != _EMPTY_DATA:
                    self._unwrap(sender, request, data)
            case (form, _, data) if self.epoch and form != REPLY and sender != LOG and data != _STATUS_DATA:
                self._refuse(sender, 0)
            case _:
                super()._from_member(sender, parcel)

    def _unwrap(self, sender: str, request: Value, wrapped: bytes) -> None:
        match decode(wrapped):
            case (int(epoch), _, data) if data == _LEADS_DATA:
                if epoch > self.epoch:
                    self._announced = epoch
                    self._program.cancel()
                elif epoch == self.epoch:
                    self._mark_established()
            case (int(epoch), form, data) if epoch == self.epoch:
                super()._from_member(sender, (form, request, data))
            case (int(epoch), _, _):
                self._refuse(sender, epoch)

    def _refuse(self, sender: str, epoch: int) -> None:
        if self._established and epoch == 0:
            self.transmit(sender, LEADS, PLAIN, 0)
        if self._refused.get(sender) != epoch:
            self._refused[sender] = epoch
            why = "a restore separates its data from this node's; see civictrust status"
            self.journal.write("refused", member=sender, epoch=epoch, own_epoch=self.epoch, why=why)

    def report(self) -> Value:
        """Return the answer to the `SERVICE` request, with the epoch."""
        report = super().report()
        assert isinstance(report, tuple)
        return (*report, ("epoch", self.epoch))

    def confine(self, program: Program, is_empty: Callable[[], bool]) -> Program:
        """Return a program that runs `program` until a later epoch has a leader.  It starts again in that epoch if `is_empty()`."""

        async def run_confined(host: Host) -> None:
            while not self._outdated:
                with trio.CancelScope() as self._program:
                    await program(host)
                    return
                if is_empty():
                    self._adopt_announced_epoch()
                else:
                    self._mark_outdated()
            await self._refuse_requests()

        return run_confined

    def _adopt_announced_epoch(self) -> None:
        try:
            write(self.data / EPOCH, Epoch(self._announced, established=True))
        except OSError as error:  # The next announcement repeats the attempt.
            self.observe(mode=Mode.DISK_ERROR.value, damaged=(EPOCH, str(error)))
            return
        self.epoch = self._announced
        self._established = True
        with suppress(trio.WouldBlock):
            while True:
                self._inbox.receive_nowait()  # These messages are of the earlier epoch.

    def _mark_outdated(self) -> None:
        self._outdated = True
        with suppress(OSError):  # Without the mark, the leader stops this node again after its next start.
            write(self.data / EPOCH, Epoch(self.epoch, outdated=True))

    async def _refuse_requests(self) -> None:
        why = f"its data is from before a restore; {describe_remedy(self.name)}"
        self.observe(mode=Mode.OUTDATED.value, role=Mode.OUTDATED.value, damaged=(self.data.name, why))
        while True:
            message = await self.receive()
            if message.body == STATUS:
                message.reply((("name", self.name), ("mode", Mode.OUTDATED.value), ("damage", why)))
            elif isinstance(message.body, tuple):
                message.reply(("refused", why))


def is_submission(body: Value) -> bool:
    """Return True if a message asks the transparency log for new leaves."""
    return isinstance(body, tuple) and body[:1] == ("log-submit",)
