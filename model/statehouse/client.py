"""A client of Statehouse for programs on trio, with the names of the public one.

    client = Statehouse("localhost:50051")
    async with client.begin_transaction() as tx:
        await tx.write(agent_id="agent-1", key="memory", value={"fact": "..."})
    state = await client.get_state(agent_id="agent-1", key="memory")

**Reconnecting.**  A call whose connection breaks, or on which nothing comes for `patience` seconds, is repeated on a new one until
`timeout` seconds have passed; then it is a `ConnectionError`.  Reading may be repeated, and a commit is recognised by its transaction, so
that nothing is applied twice.  A write is not repeated: its first copy may be under way still, and arrive after a later write of the same
record.  So a transaction whose write was lost is over, and nothing of it is applied.

**When nobody can say** whether a transaction was committed, `commit` raises `UnknownOutcomeError`.  Call it again on the same transaction
when the daemon is back: it returns the `commit_ts` of the first attempt, commits now, or raises `TransactionError`, which says that the
transaction was not committed and never will be.  The daemon remembers its last 100,000 commits for this.  Until then the transaction
takes no writes, and an error that ends its block does not abort it.

**Fewer calls.**  `begin_transaction(staged=False)` keeps the writes here, and `commit` sends all of them in one call.  Such a transaction
does not expire, and outlives a restart of the daemon.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing, suppress
from dataclasses import dataclass
from itertools import count
from types import TracebackType
from typing import Any, Self, TypeVar

import trio

from . import messages as m
from .apply import PATH, Change, encode_apply, encode_text
from .grpc_address import split_address
from .grpc_channel import Channel, LostError, request_block
from .grpc_status import RpcError

__all__ = [
    "ConnectionError",
    "Operation",
    "ReplayEvent",
    "StateResult",
    "Statehouse",
    "StatehouseError",
    "Transaction",
    "TransactionError",
    "UnknownOutcomeError",
]

FIRST_PAUSE, LONGEST_PAUSE = 0.05, 1.0
"""Seconds between attempts to connect: each is twice the last."""


class StatehouseError(Exception):
    """The daemon refused a call, or could not be asked."""


class TransactionError(StatehouseError):
    """A transaction cannot go on.  Of one that could not be committed nothing was applied."""


class ConnectionError(StatehouseError):  # noqa: A001  # the public client's name
    """The daemon could not be reached in time."""


class UnknownOutcomeError(ConnectionError):
    """Nobody can say whether a transaction was committed; `commit` can be called again."""


@dataclass(frozen=True, slots=True)
class StateResult:
    """A record: `value` is None if it does not exist.  `key` is given by scans only."""

    value: dict[str, Any] | None
    version: int
    commit_ts: int
    exists: bool
    key: str = ""


@dataclass(frozen=True, slots=True)
class Operation:
    """A write, or a delete if there is no value."""

    key: str
    value: dict[str, Any] | None
    version: int


@dataclass(frozen=True, slots=True)
class ReplayEvent:
    """A committed transaction, as one agent sees it."""

    txn_id: str
    commit_ts: int
    operations: list[Operation]


A = TypeVar("A")


class Statehouse:
    """A client; several tasks may use it at once.  Times are in seconds."""

    def __init__(self, url: str = "localhost:50051", namespace: str = "default", *, timeout: float = 10.0, patience: float = 2.0) -> None:
        self._host, self._port = split_address(url)
        self._url = url
        self._namespace = namespace
        self._timeout = timeout
        self._patience = patience
        self._idle: list[Channel] = []
        self._watch = _Watch()
        self._blocks: dict[str, bytes] = {}
        self._prefix = ""
        self._numbers = count(1)

    # -- what can be asked ----------------------------------------------------------------------------

    async def health(self) -> str:
        """`ok`."""
        return (await self._call("Health", m.Empty(), m.HealthResponse)).status

    async def version(self) -> tuple[str, str]:
        """The daemon's version and commit."""
        answer = await self._call("Version", m.Empty(), m.VersionResponse)
        return answer.version, answer.git_sha

    def begin_transaction(self, timeout_ms: int | None = None, namespace: str | None = None, *, staged: bool = True) -> Transaction:
        """A transaction, for use in `async with`.  With `staged` its writes lie on the server until the commit, which is what times out."""
        return Transaction(self, timeout_ms, namespace or self._namespace, staged=staged)

    async def _new_id(self) -> str:
        """An id for a transaction that is sent as a whole: one that the daemon gave once, and a number."""
        if not self._prefix:
            self._prefix = (await self._call("BeginTransaction", m.BeginRequest(1), m.BeginResponse, TransactionError)).txn_id
        return f"{self._prefix}.{next(self._numbers)}"

    async def get_state(self, agent_id: str, key: str, namespace: str | None = None) -> StateResult:
        """A record as it is now."""
        return await self._read("GetState", m.ReadRequest(namespace or self._namespace, agent_id, key))

    async def get_state_at_version(self, agent_id: str, key: str, version: int, namespace: str | None = None) -> StateResult:
        """A record as it was at a version."""
        return await self._read("GetStateAtVersion", m.ReadRequest(namespace or self._namespace, agent_id, key, version))

    async def _read(self, method: str, request: m.ReadRequest) -> StateResult:
        answer = await self._call(method, request, m.StateResponse)
        return StateResult(answer.value, answer.version, answer.commit_ts, answer.exists)

    async def list_keys(self, agent_id: str, namespace: str | None = None) -> list[str]:
        """The keys of an agent's records."""
        return (await self._call("ListKeys", m.ScanRequest(namespace or self._namespace, agent_id), m.KeysResponse)).keys

    async def scan_prefix(self, agent_id: str, prefix: str, namespace: str | None = None) -> list[StateResult]:
        """An agent's records whose keys begin with `prefix`."""
        answer = await self._call("ScanPrefix", m.ScanRequest(namespace or self._namespace, agent_id, prefix), m.ScanResponse)
        return [StateResult(found.value or {}, found.version, found.commit_ts, exists=True, key=found.key) for found in answer.entries]

    async def replay(
        self, agent_id: str, start_ts: int | None = None, end_ts: int | None = None, namespace: str | None = None
    ) -> AsyncGenerator[ReplayEvent, None]:
        """An agent's committed transactions in order; both ends are included.

        If the connection breaks, the rest comes over a new one.  A commit is one event, however many messages it takes.
        """
        attempts = _Attempts(self)
        while True:
            request = m.ReplayRequest(namespace or self._namespace, agent_id, start_ts, end_ts)
            operations: list[Operation] = []
            try:
                channel = self._idle.pop() if self._idle else await self._connect(attempts)
                async with channel, aclosing(channel.stream(self._block("Replay"), _encode(request))) as answers:
                    while True:
                        with trio.fail_after(self._patience):
                            data = await anext(answers, None)
                        if data is None:
                            return
                        event, continued = m.decode_event_part(data)
                        operations += [Operation(one.key, one.value, one.version) for one in event.operations]
                        if not continued:
                            start_ts = event.commit_ts + 1
                            attempts = _Attempts(self)
                            yield ReplayEvent(event.txn_id, event.commit_ts, operations)
                            operations = []
            except RpcError as error:
                raise StatehouseError(error.message) from error
            except (LostError, OSError, trio.TooSlowError) as error:
                await attempts.pause("nothing came" if isinstance(error, trio.TooSlowError) else str(error))

    # -- calls ----------------------------------------------------------------------------------------

    async def _call(
        self, method: str, request: object, answer: type[A], error_type: type[StatehouseError] = StatehouseError, *, repeat: bool = True
    ) -> A:
        """Ask as `_ask` does, with a message for a message."""
        return m.decode(answer, await self._ask(self._block(method), _encode(request), error_type, repeat=repeat))

    async def _ask(self, block: bytes, data: bytes, error_type: type[StatehouseError], *, repeat: bool = True) -> bytes:
        """Ask until there is an answer; with `repeat` off, until the request has been sent once.

        Raises:
            error_type: the daemon refuses.
            ConnectionError: there was no answer in time.
        """
        attempts = _Attempts(self)
        while True:
            sent = False
            try:
                channel = self._idle.pop() if self._idle else await self._connect(attempts)
                sent = True
                self._watch.begin(channel, attempts.deadline)
                try:
                    return await channel.call(block, data)
                finally:
                    self._watch.end(channel)
                    if channel.good:
                        self._idle.append(channel)
                    else:
                        channel.close()
            except RpcError as error:
                raise error_type(error.message) from error
            except (LostError, OSError) as error:
                why = str(error)
            if sent and not repeat:
                raise ConnectionError(f"{self._url} did not answer: {why}")
            await attempts.pause(why)

    def _block(self, method: str) -> bytes:
        block = self._blocks.get(method)
        if block is None:
            path = method if method.startswith("/") else f"/{m.SERVICE}/{method}"
            block = self._blocks[method] = request_block(path, self._url)
        return block

    async def _connect(self, attempts: _Attempts) -> Channel:
        """A new connection.

        Raises:
            LostError: it takes too long.
            OSError: nobody listens there.
        """
        attempts.fresh = True
        with trio.CancelScope(deadline=attempts.deadline):
            return await Channel.open(self._host, self._port)
        raise LostError("nothing came")

    async def disconnect(self) -> None:
        """Close all connections that are not in use; the next call makes a new one."""
        while self._idle:
            self._idle.pop().close()

    async def close(self) -> None:
        """Close the client."""
        await self.disconnect()

    async def __aenter__(self) -> Self:
        """The client itself, closed at the end of the block."""
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Close it."""
        await self.close()


class _Watch:
    """Breaks off calls that take too long.

    A cancel scope for each call would cost as much as the rest of it.  Here one task looks after all of them, as long as there are any.
    """

    def __init__(self) -> None:
        self._deadlines: dict[Channel, float] = {}
        self._sleep: trio.CancelScope | None = None

    def begin(self, channel: Channel, deadline: float) -> None:
        """A call begins, which may take until then."""
        self._deadlines[channel] = deadline
        if self._sleep is None:
            self._sleep = trio.CancelScope(deadline=deadline)
            trio.lowlevel.spawn_system_task(self._look_after)
        elif deadline < self._sleep.deadline:
            self._sleep.deadline = deadline

    def end(self, channel: Channel) -> None:
        """It has ended."""
        del self._deadlines[channel]

    async def _look_after(self) -> None:
        try:
            while self._sleep is not None:
                with self._sleep:
                    await trio.sleep_forever()
                now = trio.current_time()
                for channel, deadline in self._deadlines.items():
                    if deadline <= now:
                        channel.break_off()
                left = [deadline for deadline in self._deadlines.values() if deadline > now]
                self._sleep = trio.CancelScope(deadline=min(left)) if left else None
        finally:
            self._sleep = None


class _Attempts:
    """How long a call has been tried, and how often."""

    __slots__ = ("_client", "_pause", "_until", "deadline", "fresh")

    def __init__(self, client: Statehouse) -> None:
        now = trio.current_time()
        self.fresh = False
        """Whether the last attempt had a connection of its own."""
        self._client = client
        self._until = now + client._timeout
        self._pause = FIRST_PAUSE
        self.deadline = min(now + client._patience, self._until)
        """When the next attempt has taken too long."""

    async def pause(self, why: str) -> None:
        """Wait before the next attempt; a connection that had been idle may have ended long ago, and tells nothing of the daemon.

        Raises:
            ConnectionError: there is no time for another.
        """
        client = self._client
        await client.disconnect()
        if self.fresh:
            if trio.current_time() + self._pause >= self._until:
                raise ConnectionError(f"no answer from {client._url} in {client._timeout:g} s: {why}")
            await trio.sleep(self._pause)
            self._pause = min(self._pause * 2, LONGEST_PAUSE)
        self.fresh = False
        self.deadline = min(trio.current_time() + client._patience, self._until)


def _encode(request: object) -> bytes:
    try:
        return m.encode(request)
    except m.MalformedError as error:
        raise StatehouseError(str(error)) from None


class Transaction:
    """A transaction, seen by nobody until it is committed, which the end of its block does."""

    def __init__(self, client: Statehouse, timeout_ms: int | None, namespace: str, *, staged: bool) -> None:
        self.txn_id = ""
        """Its id; empty until it has begun."""
        self.commit_ts: int | None = None
        """The result, once it is committed."""
        self._client = client
        self._timeout_ms = timeout_ms
        self._namespace = namespace
        self._staged = staged
        self._changes: list[Change] = []
        self._over = ""
        self._unknown = False
        """Whether it may have been committed."""

    async def begin(self) -> str:
        """Begin now instead of with the first write; returns the id."""
        if self._over:
            raise TransactionError(f"the transaction is already over: {self._over}")
        if not self.txn_id and self._staged:
            begun = await self._client._call("BeginTransaction", m.BeginRequest(self._timeout_ms), m.BeginResponse, TransactionError)
            self.txn_id = begun.txn_id
        elif not self.txn_id:
            self.txn_id = await self._client._new_id()
        return self.txn_id

    async def write(self, agent_id: str, key: str, value: Mapping[str, Any]) -> None:
        """Stage a value, a JSON object.

        Raises:
            TransactionError: the transaction is unknown, expired or over.
            ConnectionError: nobody knows whether it arrived, so the transaction is over; nothing of it is applied.
        """
        await self._change("Write", agent_id, key, value if type(value) is dict else dict(value))

    async def delete(self, agent_id: str, key: str) -> None:
        """Stage a delete; raises what `write` raises."""
        await self._change("Delete", agent_id, key, None)

    async def _change(self, method: str, agent_id: str, key: str, value: dict[str, Any] | None) -> None:
        if self._unknown:
            raise TransactionError("the transaction may have been committed, so it takes no writes: commit it again")
        txn_id = self.txn_id if self.txn_id and not self._over else await self.begin()
        if not self._staged:
            try:
                self._changes.append((self._namespace, agent_id, key, None if value is None else encode_text(value)))
            except m.MalformedError as error:
                raise StatehouseError(str(error)) from None
            return
        place = (txn_id, self._namespace, agent_id, key)
        request = m.DeleteRequest(*place) if value is None else m.WriteRequest(*place, value)
        try:
            await self._client._call(method, request, m.Empty, TransactionError, repeat=False)
        except ConnectionError as error:
            self._over = f"a write was lost: {error}"
            raise

    async def commit(self) -> int:
        """Apply all of it; returns its `commit_ts`.

        Raises:
            TransactionError: nothing of it was applied, nor will be.
            UnknownOutcomeError: nobody can say; call this again.
        """
        try:
            commit_ts = await self._commit()
        except BaseException as error:  # a cancelled one may have been committed, too
            self._unknown = not isinstance(error, StatehouseError) or isinstance(error, UnknownOutcomeError)
            raise
        self._unknown = False
        return commit_ts

    async def _commit(self) -> int:
        txn_id = self.txn_id if self.txn_id and not self._over else await self.begin()
        try:
            if self._staged:
                request = _encode(m.CommitRequest(txn_id))
                answer = await self._client._ask(self._client._block("Commit"), request, TransactionError)
            else:
                answer = await self._client._ask(self._client._block(PATH), self._whole(), TransactionError)
            self.commit_ts = m.decode(m.CommitResponse, answer).commit_ts
        except ConnectionError as error:
            raise UnknownOutcomeError(f"nobody can say whether transaction {txn_id} was committed: {error}") from None
        except TransactionError as error:
            self.commit_ts = await self._refused(error)
        self._over = "it was committed"
        return self.commit_ts

    def _whole(self) -> bytes:
        try:
            return encode_apply(self.txn_id, self._changes)
        except m.MalformedError as error:
            raise TransactionError(str(error)) from None

    async def _refused(self, error: TransactionError) -> int:
        """What it means that a commit was refused; returns the `commit_ts` if that was because an earlier attempt had gone well."""
        kind, commit_ts = _kind(error)
        if kind == "STORAGE_ERROR" and self._staged:
            # The transaction is open still, and an earlier copy of the request may be under way: so it is ended before it is called failed.
            try:
                await self._client._call("Abort", m.AbortRequest(self.txn_id), m.Empty, TransactionError)
            except ConnectionError as lost:
                raise UnknownOutcomeError(f"nobody can say whether transaction {self.txn_id} was committed: {lost}") from None
            except TransactionError as late:
                kind, commit_ts = _kind(late)
                if kind == "OUTCOME_UNKNOWN":
                    raise UnknownOutcomeError(str(late)) from None
        if commit_ts:
            return commit_ts
        if kind == "OUTCOME_UNKNOWN":
            raise UnknownOutcomeError(str(error)) from None
        self._over = str(error)
        raise error

    async def abort(self) -> None:
        """Give it up; may be repeated.

        Raises:
            TransactionError: it is committed, or the daemon does not know it.
            UnknownOutcomeError: it may be committed; only `commit` can tell.
        """
        if self.commit_ts is not None:
            raise TransactionError("the transaction is already committed, so it cannot be aborted")
        if self._over:
            return
        if self._unknown and not self._staged:
            raise UnknownOutcomeError("nobody can say whether the transaction was committed, so it cannot be aborted: commit it again")
        if not self._unknown:
            self._over = "it was aborted"
        if self.txn_id and self._staged:
            try:
                await self._client._call("Abort", m.AbortRequest(self.txn_id), m.Empty, TransactionError)
            except TransactionError as error:
                if _kind(error)[0] == "OUTCOME_UNKNOWN":
                    raise UnknownOutcomeError(str(error)) from None
                raise
        self._over = "it was aborted"

    async def __aenter__(self) -> Self:
        """The transaction, begun."""
        await self.begin()
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Commit, or abort after an error; the error is what matters then, and what cannot be aborted expires.

        What may have been committed is not aborted, so that `commit` can be called again.
        """
        if kind is None:
            if not self._over:
                await self.commit()
            return
        if not self._unknown:
            with suppress(StatehouseError):
                await self.abort()


def _kind(error: StatehouseError) -> tuple[str, int]:
    """Which error the daemon means, and the `commit_ts` that it tells with it, or 0."""
    cause = error.__cause__
    fields = cause.fields if isinstance(cause, RpcError) else {}
    return fields.get(m.ERROR, ""), int(fields.get(m.COMMIT_TS, 0))
