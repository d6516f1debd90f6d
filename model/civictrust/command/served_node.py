"""The node that `civictrust serve` runs."""

from contextlib import suppress

import msgspec
import trio

from ....properties._support.syncing import sync_path
from ....properties.history import Value
from ....sim.host import Host, Message
from ...raft import Config
from ..damaged import MARK
from ..disk_errors import describe_disk_error
from ..keys import KeyRing
from ..ledger import RESERVED
from ..node import LOCAL, SWEEP, CivicTrustNode
from .admission import leads_member, request_status
from .installation import NEW
from .lost_revocations import PendingRevocations
from .roster import RosterAdministration, read_choices
from .symptoms import WatchedHost

__all__ = ["ServedNode"]

PAUSE = 0.05
"""Seconds between two attempts to submit lost revocations."""


class ServedNode(CivicTrustNode):
    """A node in a cluster that an operator changes, restores and monitors."""

    def __init__(self, host: Host, keys: KeyRing, log_key: bytes | None = None, *, joining: bool = False, replaced: bool = False) -> None:
        assert isinstance(host, WatchedHost)
        self._service = host
        super().__init__(host, keys, log_key, joining=joining, replaced=replaced)
        self.administration = RosterAdministration(self, host.epoch)
        self._pending = PendingRevocations(host.data)
        self.archive.copies.timeout *= host.slowness

    def raft_config(self) -> Config:
        """Build the Raft configuration, with the election timeout of `serve`."""
        config = super().raft_config()
        low, high = config.election_timeout
        return msgspec.structs.replace(config, election_timeout=(low * self._service.slowness, high * self._service.slowness))

    def status(self) -> tuple[tuple[str, Value], ...]:
        """Return this node's status, with its epoch and the operators' choices of members."""
        epoch = self._service.epoch
        return (*super().status(), ("epoch", epoch), ("choices", tuple(read_choices(self.ledger, epoch).items())))

    async def run(self) -> None:
        """Recover, then serve until killed.  Record a disk error as a symptom."""
        try:
            await super().run()
        except (OSError, ExceptionGroup) as error:
            if trouble := describe_disk_error(error):
                self._service.symptoms.record_disk_error(trouble)
            raise

    async def _answer_request(self, message: Message) -> None:
        match message.body:
            case ("issue" | "submit" | "reissue", *_):
                await self._answer_write(message)
            case ("add-member", name) if name == message.sender:
                message.reply(await self.serve(("rejoin", name)))
            case body:
                message.reply(await self.serve(body))

    async def _compute_reply(self, body: Value) -> Value:
        """Log the revocations that the restore has lost before the first answer that needs a leader."""
        is_local = isinstance(body, tuple) and bool(body) and body[0] in LOCAL
        if self._pending and not is_local:
            await self.read_barrier()
            for command in self._pending.list_commands(self.ledger):
                await self.raft.propose(command)
        return await super()._compute_reply(self._derive_new_key(body))

    def _derive_new_key(self, body: Value) -> Value:
        """Replace the seed in a request for a new key by the key's secret.  Anyone on the network may have read the seed."""
        match body:
            case ("register" | "rotate" as action, issuer, key, bytes(seed), *rest):
                return (action, issuer, key, self.keys.derive_secret(seed), *rest)
            case ("replace-key", key, since, new, bytes(seed)):
                return ("replace-key", key, since, new, self.keys.derive_secret(seed))
        return body

    async def _submit_pending_revocations(self) -> None:
        """Send the lost revocations to the leader, whose machine may have been restored without them."""
        while self._pending:
            # One at a time: Raft would remember that it rejected a `suspect/3` which overtook its revocation.
            for command in self._pending.list_commands(self.ledger)[:1]:
                await self.submit(f"{RESERVED}reapply {command!r}", command)
            await trio.sleep(PAUSE)

    async def _remove_new_mark(self) -> None:
        """Give up the right to found the cluster, once an entry is committed.  Before that, a crash must leave the right intact."""
        mark = self._service.data.with_name(NEW)
        if not mark.exists():
            return
        while True:
            await trio.sleep(SWEEP)
            if self.raft.core.commit:
                with suppress(OSError):  # The loop repeats the attempt.
                    mark.unlink(missing_ok=True)
                    sync_path(mark.parent)
                    return

    async def _answer_write(self, message: Message) -> None:
        symptoms = self._service.symptoms
        symptoms.begin_write(message)
        reply: Value = ("retry", "the node restarted meanwhile")
        try:
            reply = await self.serve(message.body)
        finally:
            assert isinstance(reply, tuple)
            symptoms.record_documents(len(self.ledger.entries))
            symptoms.end_write(message, str(reply[1]) if reply[0] == "retry" else "")
        message.reply(reply)

    async def _run_maintenance(self) -> None:
        """Also announce the epoch, log symptoms, and keep removed nodes out of the host's peers.

        The node fetches documents from its peers, and compares its clock with theirs.
        """
        host = self._service
        configured = host.peers
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(super()._run_maintenance)
                nursery.start_soon(self._submit_pending_revocations)
                nursery.start_soon(self._remove_new_mark)
                while True:
                    await trio.sleep(SWEEP)
                    host.peers = tuple(name for name in configured if name in self.raft.members) or configured
                    if self.is_leader():
                        host.announce_epoch()
                    host.symptoms.record_documents(len(self.ledger.entries))
                    host.log_symptoms()
        finally:
            host.peers = configured

    async def _join_cluster(self) -> None:
        """Ask to be added, which the leader grants only after a repair.  Delete the marker once this node is a member."""
        host = self.host

        async def request_addition(peer: str) -> None:
            while True:
                with suppress(trio.TooSlowError):
                    match await host.request(peer, ("add-member", host.name), timeout=2.0):
                        case ("removed", why):
                            host.observe(waits=why)
                facts = await request_status(host, peer)
                if leads_member(facts, host.name) and self._is_committed_member():
                    nursery.cancel_scope.cancel()
                await trio.sleep(SWEEP)

        async with trio.open_nursery() as nursery:
            for peer in (host.name, *host.peers):
                nursery.start_soon(request_addition, peer)
        await host.disk.remove(MARK)
        await host.disk.fsync_directory()

    def _is_committed_member(self) -> bool:
        return self.host.name in self.raft.members and not self.raft.core.change_is_under_way()
