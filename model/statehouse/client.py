"""A Statehouse client for trio, with the same method names as the public client.

::

    client = Statehouse("localhost:50051")
    async with client.begin_transaction() as tx:
        await tx.write(agent_id="agent-1", key="memory", value={"fact": "..."})
    state = await client.get_state(agent_id="agent-1", key="memory")

**Reconnecting.**  If a connection breaks or is silent for `patience` seconds, the client retries the call on a new connection.  After
`timeout` seconds it raises `ConnectionError`.  Reads are safe to retry.  So are commits, because the daemon recognizes the transaction id.
Writes are not retried, because the first copy might arrive after a later write to the same record.  A lost write therefore ends its
transaction, and nothing is applied.  A transaction belongs to no connection, so a write after a pause replaces a stale one first.

**Proxies.**  A proxy or a gRPC library may return a status although the daemon has executed the call.  Only an error with the daemon's
trailer `statehouse-error` shows what became of a transaction.  Without it, UNAVAILABLE counts as a broken connection, and any other status
as a lost response that is not retried.

**Unknown outcomes.**  If the client cannot learn whether a commit succeeded, `commit` raises `UnknownOutcomeError`.  Call `commit` again on
the same transaction when the daemon is back.  It returns the `commit_ts` of the first attempt, commits now, or raises `TransactionError` if
the transaction will never be committed.  The daemon remembers its last 100,000 commits for this purpose.  While the outcome is unknown, the
transaction rejects writes, and an exception in its `async with` block does not abort it.

**Fewer calls.**  `begin_transaction(staged=False)` buffers the writes in the client, and `commit` sends them in one call.  Such a
transaction does not expire, and survives a restart of the daemon.
"""

from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing, suppress
from dataclasses import dataclass
from itertools import count
from types import TracebackType
from typing import Any, Self

import trio

from . import messages as m
from .apply import PATH, Change, encode_apply, encode_text
from .grpc_address import split_address
from .grpc_channel import Channel, LostError, encode_request_headers
from .grpc_status import MESSAGE_LIMIT, RpcError, Status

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
"""Seconds between connection attempts.  The pause doubles after each attempt."""

_UNDECIDED = ("OUTCOME_UNKNOWN", "TXN_FORGOTTEN")
"""The daemon's errors that leave it open whether a transaction was committed."""


class StatehouseError(Exception):
    """The daemon rejected a call, or could not be reached."""


class TransactionError(StatehouseError):
    """The transaction cannot continue.  If `commit` raises this error, nothing was applied."""


class ConnectionError(StatehouseError):  # noqa: A001  # the public client's name
    """The daemon could not be reached in time."""


class UnknownOutcomeError(ConnectionError):
    """It is unknown whether the transaction was committed.  Call `commit` again to find out."""


@dataclass(frozen=True, slots=True)
class StateResult:
    """The state of a record.  `value` is None if the record does not exist.  Only `scan_prefix` sets `key`."""

    value: dict[str, Any] | None
    version: int
    commit_ts: int
    exists: bool
    key: str = ""


@dataclass(frozen=True, slots=True)
class Operation:
    """One change in a replayed transaction.  `value` is None for a delete."""

    key: str
    value: dict[str, Any] | None
    version: int


@dataclass(frozen=True, slots=True)
class ReplayEvent:
    """A committed transaction, with only the changes to one agent's records."""

    txn_id: str
    commit_ts: int
    operations: list[Operation]


class Statehouse:
    """A client of the Statehouse daemon.  Several tasks may use it at once.

    A call raises `ConnectionError` if the daemon does not answer in time, and `StatehouseError` if the daemon rejects it.

    Args:
        url: The daemon's address, as `host:port`.
        namespace: The namespace for calls that do not give one.
        timeout: Seconds for which a call is retried.
        patience: Seconds to wait for a response before retrying on a new connection.
    """

    def __init__(self, url: str = "localhost:50051", namespace: str = "default", *, timeout: float = 10.0, patience: float = 2.0) -> None:
        self._host, self._port = split_address(url)
        self._url = url
        self._namespace = namespace
        self._timeout = timeout
        self._patience = patience
        self._idle: list[Channel] = []
        self._watch = _DeadlineWatchdog()
        self._blocks: dict[str, bytes] = {}
        self._prefix = ""
        self._numbers = count(1)

    # -- requests -------------------------------------------------------------------------------------

    async def health(self) -> str:
        """Return the daemon's status, which is `ok` whenever it answers.  Only `grpc.health.v1.Health` shows failed commits."""
        return (await self._call_method("Health", m.Empty(), m.HealthResponse)).status

    async def version(self) -> tuple[str, str]:
        """Return the daemon's version and Git commit."""
        answer = await self._call_method("Version", m.Empty(), m.VersionResponse)
        return answer.version, answer.git_sha

    def begin_transaction(self, timeout_ms: int | None = None, namespace: str | None = None, *, staged: bool = True) -> Transaction:
        """Create a transaction, normally for use in `async with`.

        Args:
            timeout_ms: Milliseconds until a staged transaction expires.  The default is the daemon's setting.
            namespace: The namespace of the writes.  The default is the client's.
            staged: Send each write to the daemon at once.  If False, send all writes with the commit.
        """
        return Transaction(self, timeout_ms, namespace or self._namespace, staged=staged)

    async def _new_transaction_id(self) -> str:
        """Return a unique id for an unstaged transaction: a prefix that the daemon issued once, plus a counter."""
        if not self._prefix:
            self._prefix = (await self._call_method("BeginTransaction", m.BeginRequest(1), m.BeginResponse, TransactionError)).txn_id
        return f"{self._prefix}.{next(self._numbers)}"

    async def get_state(self, agent_id: str, key: str, namespace: str | None = None) -> StateResult:
        """Return the current state of a record.  A record that was never written has version 0."""
        return await self._read_state("GetState", m.ReadRequest(namespace or self._namespace, agent_id, key))

    async def get_state_at_version(self, agent_id: str, key: str, version: int, namespace: str | None = None) -> StateResult:
        """Return the state of a record at `version`.  A version that does not exist reads like a record that was never written."""
        return await self._read_state("GetStateAtVersion", m.ReadRequest(namespace or self._namespace, agent_id, key, version))

    async def _read_state(self, method: str, request: m.ReadRequest) -> StateResult:
        answer = await self._call_method(method, request, m.StateResponse)
        return StateResult(answer.value, answer.version, answer.commit_ts, answer.exists)

    async def list_keys(self, agent_id: str, namespace: str | None = None) -> list[str]:
        """Return the sorted keys of an agent's existing records."""
        return (await self._call_method("ListKeys", m.ScanRequest(namespace or self._namespace, agent_id), m.KeysResponse)).keys

    async def scan_prefix(self, agent_id: str, prefix: str, namespace: str | None = None) -> list[StateResult]:
        """Return an agent's existing records whose keys start with `prefix`, sorted by key."""
        answer = await self._call_method("ScanPrefix", m.ScanRequest(namespace or self._namespace, agent_id, prefix), m.ScanResponse)
        return [StateResult(found.value or {}, found.version, found.commit_ts, exists=True, key=found.key) for found in answer.entries]

    async def replay(
        self, agent_id: str, start_ts: int | None = None, end_ts: int | None = None, namespace: str | None = None
    ) -> AsyncGenerator[ReplayEvent]:
        """Yield an agent's committed transactions in order, from `start_ts` to `end_ts` inclusive.

        If the connection breaks, the replay resumes on a new one.  Each commit is one event, even if the daemon sends it in several
        messages.
        """
        attempts = _RetryState(self)
        while True:
            request = m.ReplayRequest(namespace or self._namespace, agent_id, start_ts, end_ts)
            operations: list[Operation] = []
            try:
                channel = self._idle.pop() if self._idle else await self._connect(attempts)
                async with channel, aclosing(channel.stream(self._request_headers("Replay"), _encode_request(request))) as answers:
                    while True:
                        with trio.fail_after(self._patience):
                            data = await anext(answers, None)
                        if data is None:
                            return
                        event, continued = m.decode_event_part(data)
                        operations += [Operation(one.key, one.value, one.version) for one in event.operations]
                        if not continued:
                            start_ts = event.commit_ts + 1
                            attempts = _RetryState(self)
                            yield ReplayEvent(event.txn_id, event.commit_ts, operations)
                            operations = []
            except RpcError as error:
                self._raise_unless_transient(error, StatehouseError)
                await attempts.back_off(error.message)
            except (LostError, OSError, trio.TooSlowError) as error:
                await attempts.back_off("nothing came" if isinstance(error, trio.TooSlowError) else str(error))

    # -- calls ----------------------------------------------------------------------------------------

    async def _call_method[A](
        self, method: str, request: object, answer: type[A], error_type: type[StatehouseError] = StatehouseError, *, repeat: bool = True
    ) -> A:
        """Encode `request`, send it with `_send_with_retries`, and decode the response as the type `answer`."""
        return m.decode(
            answer, await self._send_with_retries(self._request_headers(method), _encode_request(request), error_type, repeat=repeat)
        )

    async def _send_with_retries(self, block: bytes, data: bytes, error_type: type[StatehouseError], *, repeat: bool = True) -> bytes:
        """Send a request and return the response, retrying after connection failures.  If `repeat` is False, send it at most once.

        Raises:
            error_type: The daemon rejected the request.
            ConnectionError: No response of the daemon arrived in time.
        """
        if len(data) > MESSAGE_LIMIT:
            raise error_type(f"the message has {len(data)} bytes, and {MESSAGE_LIMIT} are allowed")
        while not repeat and self._idle and self._idle[-1].is_stale():
            self._idle.pop().close()
        attempts = _RetryState(self)
        while True:
            sent = False
            try:
                channel = self._idle.pop() if self._idle else await self._connect(attempts)
                sent = True
                self._watch.watch_call(channel, attempts.deadline)
                try:
                    return await channel.call(block, data)
                finally:
                    self._watch.unwatch_call(channel)
                    if channel.good:
                        self._idle.append(channel)
                    else:
                        channel.close()
            except RpcError as error:
                self._raise_unless_transient(error, error_type)
                why = error.message
            except (LostError, OSError) as error:
                why = str(error)
            if sent and not repeat:
                raise ConnectionError(f"{self._url} did not answer: {why}")
            await attempts.back_off(why)

    def _raise_unless_transient(self, error: RpcError, error_type: type[StatehouseError]) -> None:
        """Raise the exception for a status, or return if the call may be retried as after a broken connection."""
        if m.ERROR in error.fields:
            raise error_type(error.message) from error
        if error.status is Status.UNAVAILABLE:
            return
        if error_type is TransactionError:  # which would promise that the call had no effect
            raise ConnectionError(f"the call to {self._url} ended with {error.status.name}: {error.message}") from error
        raise error_type(error.message) from error

    def _request_headers(self, method: str) -> bytes:
        block = self._blocks.get(method)
        if block is None:
            path = method if method.startswith("/") else f"/{m.SERVICE}/{method}"
            block = self._blocks[method] = encode_request_headers(path, self._url)
        return block

    async def _connect(self, attempts: _RetryState) -> Channel:
        """Open a new connection.

        Raises:
            LostError: Connecting timed out.
            OSError: The connection failed.
        """
        attempts.fresh = True
        with trio.CancelScope(deadline=attempts.deadline):
            return await Channel.open(self._host, self._port)
        raise LostError("nothing came")

    async def disconnect(self) -> None:
        """Close all idle connections.  The next call reconnects."""
        while self._idle:
            self._idle.pop().close()

    async def close(self) -> None:
        """Close the client."""
        await self.disconnect()

    async def __aenter__(self) -> Self:
        """Return the client, which is closed at the end of the block."""
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Close the client."""
        await self.close()


class _DeadlineWatchdog:
    """A watchdog that aborts calls at their deadlines.

    A cancel scope per call would double the cost of a call.  Instead, one task watches all deadlines, and exits when none is left.
    """

    def __init__(self) -> None:
        self._deadlines: dict[Channel, float] = {}
        self._sleep: trio.CancelScope | None = None

    def watch_call(self, channel: Channel, deadline: float) -> None:
        """Start watching the call on `channel`, which must end by `deadline`."""
        self._deadlines[channel] = deadline
        if self._sleep is None:
            self._sleep = trio.CancelScope(deadline=deadline)
            trio.lowlevel.spawn_system_task(self._abort_overdue_calls)
        elif deadline < self._sleep.deadline:
            self._sleep.deadline = deadline

    def unwatch_call(self, channel: Channel) -> None:
        """Stop watching the call on `channel`."""
        del self._deadlines[channel]

    async def _abort_overdue_calls(self) -> None:
        try:
            while self._sleep is not None:
                with self._sleep:
                    await trio.sleep_forever()
                now = trio.current_time()
                for channel, deadline in self._deadlines.items():
                    if deadline <= now:
                        channel.abort_after_timeout()
                left = [deadline for deadline in self._deadlines.values() if deadline > now]
                self._sleep = trio.CancelScope(deadline=min(left)) if left else None
        finally:
            self._sleep = None


class _RetryState:
    """The retry state of one call: its deadlines and its backoff."""

    __slots__ = ("_client", "_pause", "_until", "deadline", "fresh")

    def __init__(self, client: Statehouse) -> None:
        now = trio.current_time()
        self.fresh = False
        """Whether the last attempt opened a new connection."""
        self._client = client
        self._until = now + client._timeout
        self._pause = FIRST_PAUSE
        self.deadline = min(now + client._patience, self._until)
        """The deadline of the next attempt."""

    async def back_off(self, why: str) -> None:
        """Close idle connections, and back off before the next attempt.

        Do not wait if the failed attempt reused an idle connection, which may have been closed long ago.

        Raises:
            ConnectionError: No time is left for another attempt.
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


def _encode_request(request: object) -> bytes:
    try:
        return m.encode(request)
    except m.MalformedError as error:
        raise StatehouseError(str(error)) from None


class Transaction:
    """A transaction, whose writes are invisible until it is committed.

    Create one with `Statehouse.begin_transaction`.  An `async with` block commits it on success and aborts it on an exception.
    """

    def __init__(self, client: Statehouse, timeout_ms: int | None, namespace: str, *, staged: bool) -> None:
        self.txn_id = ""
        """The transaction id, or an empty string before `begin`."""
        self.commit_ts: int | None = None
        """The commit number, or None until the transaction is committed."""
        self._client = client
        self._timeout_ms = timeout_ms
        self._namespace = namespace
        self._staged = staged
        self._changes: list[Change] = []
        self._over = ""
        self._unknown = False
        """Whether the outcome of a commit is unknown."""

    async def begin(self) -> str:
        """Begin the transaction and return its id.  The first write does this implicitly."""
        if self._over:
            raise TransactionError(f"the transaction is already over: {self._over}")
        if not self.txn_id and self._staged:
            begun = await self._client._call_method("BeginTransaction", m.BeginRequest(self._timeout_ms), m.BeginResponse, TransactionError)
            self.txn_id = begun.txn_id
        elif not self.txn_id:
            self.txn_id = await self._client._new_transaction_id()
        return self.txn_id

    async def write(self, agent_id: str, key: str, value: Mapping[str, Any]) -> None:
        """Stage a write of `value`, which must be a JSON object.

        Raises:
            TransactionError: The transaction is unknown, expired or finished.
            ConnectionError: The write may not have arrived.  The transaction is finished, and nothing is applied.
        """
        await self._stage_change("Write", agent_id, key, value if type(value) is dict else dict(value))

    async def delete(self, agent_id: str, key: str) -> None:
        """Stage the deletion of a record.  Raises the same errors as `write`."""
        await self._stage_change("Delete", agent_id, key, None)

    async def _stage_change(self, method: str, agent_id: str, key: str, value: dict[str, Any] | None) -> None:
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
            await self._client._call_method(method, request, m.Empty, TransactionError, repeat=False)
        except ConnectionError as error:
            self._over = f"a write was lost: {error}"
            raise

    async def commit(self) -> int:
        """Apply all writes atomically.  Calling this again after a success returns the same result.

        Returns:
            The transaction's `commit_ts`.

        Raises:
            TransactionError: Nothing was applied, and nothing will be.
            UnknownOutcomeError: The commit may have succeeded.  Call `commit` again to find out.
        """
        if self.commit_ts is not None:
            return self.commit_ts
        try:
            commit_ts = await self._commit()
        except BaseException as error:  # a cancelled commit may also have succeeded
            self._unknown = not isinstance(error, StatehouseError) or isinstance(error, UnknownOutcomeError)
            raise
        self._unknown = False
        return commit_ts

    async def _commit(self) -> int:
        txn_id = self.txn_id if self.txn_id and not self._over else await self.begin()
        try:
            if self._staged:
                request = _encode_request(m.CommitRequest(txn_id))
                answer = await self._client._send_with_retries(self._client._request_headers("Commit"), request, TransactionError)
            else:
                answer = await self._client._send_with_retries(self._client._request_headers(PATH), self._encode_apply(), TransactionError)
            self.commit_ts = m.decode_commit_ts(answer)
        except ConnectionError as error:
            raise UnknownOutcomeError(f"nobody can say whether transaction {txn_id} was committed: {error}") from None
        except TransactionError as error:
            self.commit_ts = await self._handle_rejection(error)
        self._over = "it was committed"
        return self.commit_ts

    def _encode_apply(self) -> bytes:
        try:
            return encode_apply(self.txn_id, self._changes)
        except m.MalformedError as error:
            raise TransactionError(str(error)) from None

    async def _handle_rejection(self, error: TransactionError) -> int:
        """Handle a rejected commit.  Return the `commit_ts` if an earlier attempt succeeded, and raise otherwise."""
        kind, commit_ts = _read_error_kind(error)
        if kind == "STORAGE_ERROR" and self._staged:
            # The transaction is still open, and an earlier copy of the request may be in flight.  Abort it before reporting a failure.
            try:
                await self._client._call_method("Abort", m.AbortRequest(self.txn_id), m.Empty, TransactionError)
            except ConnectionError as lost:
                raise UnknownOutcomeError(f"nobody can say whether transaction {self.txn_id} was committed: {lost}") from None
            except TransactionError as late:
                kind, commit_ts = _read_error_kind(late)
                if kind in _UNDECIDED:
                    raise UnknownOutcomeError(str(late)) from None
        if commit_ts:
            return commit_ts
        if kind in _UNDECIDED:
            raise UnknownOutcomeError(str(error)) from None
        self._over = str(error)
        raise error

    async def abort(self) -> None:
        """Discard the transaction's writes.  Calling this twice is harmless.

        Raises:
            TransactionError: The transaction is committed, or the daemon does not know it.
            UnknownOutcomeError: The transaction may be committed.  Call `commit` to find out.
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
                await self._client._call_method("Abort", m.AbortRequest(self.txn_id), m.Empty, TransactionError)
            except TransactionError as error:
                if _read_error_kind(error)[0] in _UNDECIDED:
                    raise UnknownOutcomeError(str(error)) from None
                raise
        self._over = "it was aborted"

    async def __aenter__(self) -> Self:
        """Begin the transaction and return it."""
        await self.begin()
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Commit, or abort if the block raised an exception.

        A failure to abort is ignored, because the transaction will expire.  A transaction with an unknown outcome is not aborted, so that
        `commit` can be called again.
        """
        if kind is None:
            if not self._over:
                await self.commit()
            return
        if not self._unknown:
            with suppress(StatehouseError):
                await self.abort()


def _read_error_kind(error: StatehouseError) -> tuple[str, int]:
    """Return the error kind from the daemon's trailers, and the accompanying `commit_ts` or 0."""
    cause = error.__cause__
    fields = cause.fields if isinstance(cause, RpcError) else {}
    return fields.get(m.ERROR, ""), int(fields.get(m.COMMIT_TS, 0))
