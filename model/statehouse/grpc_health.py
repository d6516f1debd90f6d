"""The standard service `grpc.health.v1.Health`, which load balancers and Kubernetes probes call."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence

import trio

from .descriptors import POOL, DecodeError, find_class
from .grpc_server import Method, Prompt, Streaming
from .grpc_status import RpcError, Status

__all__ = ["Health"]

_Request = find_class(POOL, "grpc.health.v1.HealthCheckRequest")
_Response = find_class(POOL, "grpc.health.v1.HealthCheckResponse")
_ListResponse = find_class(POOL, "grpc.health.v1.HealthListResponse")


class Health:
    """Reports `services`, and the whole server under the empty name, as serving until `stop` is set."""

    def __init__(self, services: Sequence[str], stop: trio.Event) -> None:
        self._services = ("", *services)
        self._stop = stop

    def methods(self) -> dict[str, Method]:
        """Return each method by its path."""
        methods: dict[str, Method] = {
            "Check": Prompt(self._answer_check),
            "List": Prompt(self._answer_list),
            "Watch": Streaming(self._stream_status, eager=True),
        }
        return {f"/grpc.health.v1.Health/{name}": method for name, method in methods.items()}

    @property
    def _status(self) -> str:
        return "NOT_SERVING" if self._stop.is_set() else "SERVING"

    def _answer_check(self, data: bytes) -> bytes:
        service = _read_service(data)
        if service not in self._services:
            raise RpcError(Status.NOT_FOUND, f"there is no service {service!r:.100}")
        return _encode_status(self._status)

    def _answer_list(self, _: bytes) -> bytes:
        response = _ListResponse(statuses={service: _Response(status=self._status) for service in self._services})
        return bytes(response.SerializeToString(deterministic=True))

    async def _stream_status(self, data: bytes) -> AsyncGenerator[bytes, None]:
        """Stream the current status, then NOT_SERVING at shutdown.  End the stream there, so that it does not delay the shutdown."""
        known = _read_service(data) in self._services
        if not self._stop.is_set():
            yield _encode_status("SERVING" if known else "SERVICE_UNKNOWN")
            await self._stop.wait()
        yield _encode_status("NOT_SERVING")


def _read_service(data: bytes) -> str:
    try:
        return str(_Request.FromString(data).service)
    except (DecodeError, UnicodeDecodeError):
        raise RpcError(Status.INVALID_ARGUMENT, "the bytes are not a valid HealthCheckRequest message") from None


def _encode_status(status: str) -> bytes:
    return bytes(_Response(status=status).SerializeToString())
