"""The `statehouse.v1.StatehouseService` service, which translates gRPC messages into engine calls.

Engine errors become the statuses that the public client expects.  Two extra trailers give details.  `statehouse-error` names the kind of
error.  `statehouse-commit-ts` is the result of a transaction that was already committed, so a client that lost the response can retry and
get it.
"""

import socket
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from functools import partial
from typing import Any

import trio

from . import messages as m
from .apply import PATH, check_readable, decode_apply
from .engine import (
    AlreadyCommitted,
    CommitCallback,
    Engine,
    Expired,
    Finished,
    Forgotten,
    RecordKey,
    State,
    StorageError,
    TooLarge,
    TransactionError,
    TrimmedError,
    Unknown,
    UnknownOutcomeError,
)
from .grpc_address import AddressError, split_address
from .grpc_health import Health
from .grpc_reflection import build_reflection_methods
from .grpc_server import CHUNK, Lasting, Method, Prompt, Reply, Server, Streaming
from .grpc_status import RESPONSE_LIMIT, RpcError, Status
from .messages import COMMIT_TS, ERROR, SERVICE
from .records import DEFAULT_NAMESPACE, InvalidValueError, decode_cell
from .storage import DamageError
from .values import UnparsableError

__all__ = ["Service", "listen", "serve"]

_STATUSES: tuple[tuple[type[Exception], Status, str], ...] = (
    (Unknown, Status.NOT_FOUND, "TXN_NOT_FOUND"),
    (Forgotten, Status.UNKNOWN, "TXN_FORGOTTEN"),
    (Expired, Status.ABORTED, "TXN_EXPIRED"),
    (AlreadyCommitted, Status.FAILED_PRECONDITION, "TXN_ALREADY_COMMITTED"),
    (Finished, Status.FAILED_PRECONDITION, "TXN_FINISHED"),
    (TooLarge, Status.RESOURCE_EXHAUSTED, "TXN_TOO_LARGE"),
    (TransactionError, Status.FAILED_PRECONDITION, "TXN_FAILED"),
    (UnknownOutcomeError, Status.UNKNOWN, "OUTCOME_UNKNOWN"),
    (StorageError, Status.RESOURCE_EXHAUSTED, "STORAGE_ERROR"),
    (InvalidValueError, Status.INVALID_ARGUMENT, "INVALID_REQUEST"),
    (UnparsableError, Status.INTERNAL, "INVALID_REQUEST"),
    (m.MalformedError, Status.INVALID_ARGUMENT, "INVALID_REQUEST"),
    (TrimmedError, Status.OUT_OF_RANGE, "HISTORY_TRIMMED"),
    (DamageError, Status.DATA_LOSS, "DAMAGED_DATA"),
)
"""The status and error name for each exception type.  The first match wins."""

LARGE = 100_000
"""A response whose values exceed this many bytes is encoded in a thread, so that other clients are not blocked."""

BACKLOG = 1024
"""The size of the listen backlog."""


def explain(error: Exception) -> RpcError | None:
    """Convert an exception into the error for the client.  Return None if the exception is unexpected."""
    for kind, status, name in _STATUSES:
        if isinstance(error, kind):
            fields = {ERROR: name}
            if isinstance(error, AlreadyCommitted):
                fields[COMMIT_TS] = str(error.commit_ts)
            return RpcError(status, str(error), fields)
    return None


def _make_prompt_method[R](request_type: type[R], answer: Callable[[R], object]) -> Prompt:
    return Prompt(lambda data: m.encode(answer(m.decode(request_type, data))))


class Service:
    """The gRPC methods of Statehouse, backed by an engine."""

    server_type = Server
    event_limit = RESPONSE_LIMIT
    """Maximum size in bytes of a replay message.  A larger commit is split into several messages."""

    def __init__(self, engine: Engine, *, version: str = "", git_sha: str = "") -> None:
        self.engine = engine
        self._version = m.VersionResponse(version, git_sha)
        self._commits: dict[str, list[Callable[[], None]]] = {}
        """For each transaction that is being committed, the duplicate requests to retry once it has a result."""

    def methods(self) -> dict[str, Method]:
        """Return each method by its path."""
        methods: dict[str, Method] = {
            "Health": _make_prompt_method(m.Empty, lambda _: m.HealthResponse("ok")),
            "Version": _make_prompt_method(m.Empty, lambda _: self._version),
            "BeginTransaction": _make_prompt_method(m.BeginRequest, lambda request: m.BeginResponse(self.engine.begin(request.timeout_ms))),
            "Write": Prompt(self._handle_write),
            "Delete": _make_prompt_method(m.DeleteRequest, self._handle_delete),
            "Commit": Lasting(self._handle_commit),
            "Abort": _make_prompt_method(m.AbortRequest, self._handle_abort),
            "GetState": _make_prompt_method(m.ReadRequest, lambda request: _to_state_response(self.engine.get(_to_record_key(request)))),
            "GetStateAtVersion": _make_prompt_method(
                m.ReadRequest, lambda read: _to_state_response(self.engine.get_at_version(_to_record_key(read), read.version))
            ),
            "ListKeys": _make_prompt_method(
                m.ScanRequest, lambda request: m.KeysResponse(self.engine.list_keys(request.namespace, request.agent_id))
            ),
            "ScanPrefix": Prompt(self._handle_scan),
            "Replay": Streaming(self._handle_replay),
        }
        paths = {f"/{SERVICE}/{name}": method for name, method in methods.items()}
        return {**paths, PATH: Lasting(self._handle_apply)}

    def _handle_write(self, data: bytes) -> bytes:
        request = m.decode(m.WriteRequest, data)
        value = {} if request.value is None else request.value
        check_readable(request.txn_id, request.key, value, len(data))
        self.engine.write(request.txn_id, _to_record_key(request), value)
        return m.encode(m.Empty())

    def _handle_delete(self, request: m.DeleteRequest) -> m.Empty:
        self.engine.delete(request.txn_id, _to_record_key(request))
        return m.Empty()

    def _handle_commit(self, data: bytes, reply: Reply) -> None:
        txn_id = m.decode(m.CommitRequest, data).txn_id
        self._start_commit(txn_id, partial(self.engine.submit, txn_id), reply)

    def _handle_apply(self, data: bytes, reply: Reply) -> None:
        txn_id, changes = decode_apply(data)
        writes = {RecordKey(namespace or DEFAULT_NAMESPACE, agent, key): value for namespace, agent, key, value in changes}
        self._start_commit(txn_id, partial(self.engine.apply, txn_id, writes), reply)

    def _start_commit(self, txn_id: str, commit: Callable[[CommitCallback], object], reply: Reply) -> None:
        """Start a commit.  If the same transaction is already being committed, wait for that attempt's result first."""
        others = self._commits.get(txn_id)
        if others is not None:
            others.append(lambda: self._retry_commit(txn_id, commit, reply))
            return
        self._commits[txn_id] = []

        def on_result(result: int | Exception) -> None:
            reply(result if isinstance(result, Exception) else m.encode_commit_ts(result))
            self._resume_duplicates(txn_id)

        try:
            commit(on_result)
        except Exception:
            self._resume_duplicates(txn_id)
            raise

    def _retry_commit(self, txn_id: str, commit: Callable[[CommitCallback], object], reply: Reply) -> None:
        try:
            self._start_commit(txn_id, commit, reply)
        except Exception as error:  # noqa: BLE001  # the client receives the error
            reply(error)

    def _resume_duplicates(self, txn_id: str) -> None:
        for other in self._commits.pop(txn_id, ()):
            other()

    def _handle_abort(self, request: m.AbortRequest) -> m.Empty:
        self.engine.abort(request.txn_id)
        return m.Empty()

    def _handle_scan(self, data: bytes) -> bytes | Callable[[], bytes]:
        request = m.decode(m.ScanRequest, data)
        cells = self.engine.scan_cells(request.namespace, request.agent_id, request.prefix)

        def encode_response() -> bytes:
            found = ((key, decode_cell(cell)) for key, cell in cells)
            return m.encode(m.ScanResponse([m.Entry(key, state.value, state.version, state.commit_ts) for key, state in found]))

        return encode_response if sum(len(cell.value or b"") for _, cell in cells) > LARGE else encode_response()

    async def _handle_replay(self, data: bytes) -> AsyncGenerator[bytes]:
        request = m.decode(m.ReplayRequest, data)
        async with aclosing(self.engine.replay(request.namespace, request.agent_id, request.start_ts, request.end_ts)) as events:
            async for event in events:
                found = m.ReplayEvent(event.txn_id, event.commit_ts, [m.Operation(*operation) for operation in event.operations])
                parts = m.encode_event_parts(found, self.event_limit)
                if event.size > LARGE:
                    while part := await trio.to_thread.run_sync(next, parts, b""):
                        yield part
                elif len(whole := m.encode(found)) <= self.event_limit:  # faster than encoding each operation alone
                    yield whole
                else:
                    for part in parts:
                        yield part


def _to_record_key(request: Any) -> RecordKey:
    return RecordKey(request.namespace, request.agent_id, request.key)


def _to_state_response(state: State) -> m.StateResponse:
    return m.StateResponse(state.value, state.version, state.commit_ts, state.exists)


# -- listening ----------------------------------------------------------------------------------------


async def listen(address: str) -> tuple[list[socket.socket], str]:
    """Listen on an address, and return the sockets and the address with its actual port.  Port 0 picks a free port.

    Raises:
        AddressError: The address is malformed or unavailable.
    """
    host, port = split_address(address)
    listeners: list[socket.socket] = []
    try:
        for family, kind, proto, _, where in await trio.socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE):
            listener = socket.socket(family, kind, proto)
            listeners.append(listener)
            listener.setblocking(False)
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            listener.bind(where)
            listener.listen(BACKLOG)
    except OSError as error:
        for listener in listeners:
            listener.close()
        raise AddressError(f"cannot listen at {address}: {error.strerror or error}") from None
    name = f"[{host}]" if ":" in host else host
    return listeners, f"{name}:{listeners[0].getsockname()[1]}"


async def serve(
    service: Service,
    listeners: Sequence[socket.socket],
    *,
    log: Callable[[str], None],
    stop: trio.Event | None = None,
    portion: int = CHUNK,
) -> None:
    """Serve until `stop` is set, then let open calls finish.  `portion` is the number of bytes of a stream to send at once."""
    stop = trio.Event() if stop is None else stop
    health = Health([SERVICE], stop, service.engine.failures, service.engine.probe_if_failing)
    server = service.server_type(service.methods() | health.methods() | build_reflection_methods(), explain, log)
    server.portion = portion
    service.engine.is_alone = server.has_one_call
    await server.serve(listeners, stop=stop)
