"""The standard service `grpc.health.v1.Health`, which load balancers and Kubernetes probes call."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence

import trio

from .descriptors import POOL, DecodeError, find_class
from .failures import PROBE_INTERVAL, CommitFailures
from .grpc_server import Lasting, Method, Reply, Streaming
from .grpc_status import RpcError, Status

__all__ = ["Health"]

_Request = find_class(POOL, "grpc.health.v1.HealthCheckRequest")
_Response = find_class(POOL, "grpc.health.v1.HealthCheckResponse")
_ListResponse = find_class(POOL, "grpc.health.v1.HealthListResponse")


class Health:
    """Reports `services`, and the whole server under the empty name, as serving unless commits fail or `stop` is set.

    While commits fail, each answer first awaits `probe`, which may find that the disk works again.
    """

    def __init__(self, services: Sequence[str], stop: trio.Event, failures: CommitFailures, probe: Callable[[], Awaitable[None]]) -> None:
        self._services = ("", *services)
        self._stop = stop
        self._failures = failures
        self._probe = probe
        self._changed = trio.Event()
        failures.on_change = self._wake_watchers

    def methods(self) -> dict[str, Method]:
        """Return each method by its path."""
        methods: dict[str, Method] = {
            "Check": Lasting(self._answer_check),
            "List": Lasting(self._answer_list),
            "Watch": Streaming(self._stream_status, eager=True),
        }
        return {f"/grpc.health.v1.Health/{name}": method for name, method in methods.items()}

    @property
    def _status(self) -> str:
        return "NOT_SERVING" if self._stop.is_set() or self._failures.failing else "SERVING"

    def _answer_check(self, data: bytes, reply: Reply) -> None:
        service = _read_service(data)
        if service not in self._services:
            raise RpcError(Status.NOT_FOUND, f"there is no service {service!r:.100}")
        self._reply_after_probe(reply, lambda: _encode_status(self._status))

    def _answer_list(self, _: bytes, reply: Reply) -> None:
        self._reply_after_probe(reply, self._encode_list)

    def _encode_list(self) -> bytes:
        response = _ListResponse(statuses={service: _Response(status=self._status) for service in self._services})
        return bytes(response.SerializeToString(deterministic=True))

    def _reply_after_probe(self, reply: Reply, encode: Callable[[], bytes]) -> None:
        async def probe_and_reply() -> None:
            await self._probe()
            reply(encode())

        if self._failures.failing:
            trio.lowlevel.spawn_system_task(probe_and_reply)
        else:
            reply(encode())

    async def _stream_status(self, data: bytes) -> AsyncGenerator[bytes]:
        """Stream the status and its changes.  End the stream with NOT_SERVING at shutdown, so that it does not delay the shutdown."""
        known = _read_service(data) in self._services
        sent = ""
        while not self._stop.is_set():
            await self._probe()
            changed = self._changed
            status = self._status if known else "SERVICE_UNKNOWN"
            if status != sent:
                sent = status
                yield _encode_status(status)
            await self._wait_for_news(changed)
        if sent != "NOT_SERVING":
            yield _encode_status("NOT_SERVING")

    async def _wait_for_news(self, changed: trio.Event) -> None:
        """Wait for a change, the shutdown, or the time of the next probe."""
        async with trio.open_nursery() as nursery:
            if self._failures.failing:
                nursery.cancel_scope.deadline = trio.current_time() + PROBE_INTERVAL
            for event in (changed, self._stop):
                nursery.start_soon(_cancel_after, event, nursery.cancel_scope)

    def _wake_watchers(self) -> None:
        self._changed.set()
        self._changed = trio.Event()


async def _cancel_after(event: trio.Event, scope: trio.CancelScope) -> None:
    await event.wait()
    scope.cancel()


def _read_service(data: bytes) -> str:
    try:
        return str(_Request.FromString(data).service)
    except DecodeError, UnicodeDecodeError:
        raise RpcError(Status.INTERNAL, "the bytes are not a valid HealthCheckRequest message") from None


def _encode_status(status: str) -> bytes:
    return bytes(_Response(status=status).SerializeToString())
