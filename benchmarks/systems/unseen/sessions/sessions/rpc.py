"""One JSON request and one JSON reply for each TCP connection."""

import json
from collections.abc import Callable
from contextlib import suppress

import trio

from sessions import errors
from sessions.errors import BadRequest, ServiceError, Unavailable

MAX_MESSAGE = 1 << 20
IDLE_TIMEOUT = 5.0
NETWORK_ERRORS = (OSError, EOFError, trio.BrokenResourceError, trio.TooSlowError)


async def send(stream: trio.SocketStream, message: dict) -> None:
    await stream.send_all(json.dumps(message).encode() + b"\n")


async def receive(stream: trio.SocketStream) -> dict:
    buffer = bytearray()
    while not buffer.endswith(b"\n"):
        chunk = await stream.receive_some()
        if not chunk:
            raise EOFError("the connection closed")
        buffer += chunk
        if len(buffer) > MAX_MESSAGE:
            raise BadRequest("the message is too long")
    try:
        return json.loads(buffer)
    except ValueError as error:
        raise BadRequest("the message is not JSON") from error


async def call(host: str, port: int, method: str, timeout: float, **arguments):
    """Send one request. Return its result, or raise the server's error."""
    connected = False
    try:
        with trio.fail_after(timeout):
            async with await trio.open_tcp_stream(host, port) as stream:
                connected = True
                await send(stream, {"method": method, "arguments": arguments})
                reply = await receive(stream)
    except NETWORK_ERRORS as error:
        raise Unavailable(f"{host}: {type(error).__name__}", in_doubt=connected) from error
    if "error" in reply:
        raise errors.decode(reply)
    return reply["result"]


async def serve(port: int, *methods: Callable) -> None:
    """Serve the methods under their own names."""
    handlers = {method.__name__: method for method in methods}

    async def answer(stream: trio.SocketStream) -> dict:
        try:
            with trio.fail_after(IDLE_TIMEOUT):
                request = await receive(stream)
            try:
                work = handlers[request["method"]](**request["arguments"])
            except (KeyError, TypeError) as error:
                raise BadRequest("unknown method or arguments") from error
            return {"result": await work}
        except ServiceError as error:
            return error.encode()

    async def handle(stream: trio.SocketStream) -> None:
        # A disk error must stop the process, so OSError is not caught here.
        with suppress(EOFError, trio.BrokenResourceError, trio.TooSlowError):
            reply = await answer(stream)
            with trio.fail_after(IDLE_TIMEOUT):
                await send(stream, reply)

    await trio.serve_tcp(handle, port, host="0.0.0.0")
