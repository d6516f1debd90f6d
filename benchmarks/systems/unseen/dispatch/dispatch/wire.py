"""Remote calls over TCP. Each request and each reply is one line of JSON."""

import json
from contextlib import suppress
from functools import partial

import trio

LINE_LIMIT = 1 << 22
NETWORK_ERRORS = (OSError, EOFError, trio.BrokenResourceError, trio.ClosedResourceError)


class Unavailable(Exception):
    """The call got no answer. It may still take effect."""


class Refused(Exception):
    """The server rejected the call. The argument is the error code."""

    @property
    def code(self) -> str:
        return self.args[0]


class Connection:
    def __init__(self, stream: trio.SocketStream):
        self.stream = stream
        self.buffer = b""

    async def send(self, message: dict) -> None:
        await self.stream.send_all(json.dumps(message).encode() + b"\n")

    async def receive(self) -> dict:
        while b"\n" not in self.buffer:
            chunk = await self.stream.receive_some()
            if not chunk or len(self.buffer) > LINE_LIMIT:
                raise EOFError
            self.buffer += chunk
        line, _, self.buffer = self.buffer.partition(b"\n")
        return json.loads(line)

    def close(self) -> None:
        self.stream.socket.close()


class Peer:
    """A server, with a pool of idle connections to it."""

    def __init__(self, address: str, timeout: float):
        self.host, _, port = address.partition(":")
        self.port = int(port)
        self.timeout = timeout
        self.idle: list[Connection] = []

    async def call(self, method: str, **arguments):
        """Make one attempt. Raise `Unavailable` or `Refused` if it does not succeed."""
        connection = self.idle.pop() if self.idle else None
        try:
            with trio.fail_after(self.timeout):
                if connection is None:
                    connection = Connection(await trio.open_tcp_stream(self.host, self.port))
                await connection.send({"method": method, "arguments": arguments})
                reply = await connection.receive()
            self.idle.append(connection)
            connection = None
        except trio.TooSlowError as error:
            raise Unavailable(f"{self.host} timed out") from error
        except NETWORK_ERRORS as error:
            self.close()  # The other connections are probably dead too.
            raise Unavailable(f"{self.host} is unreachable") from error
        finally:
            if connection is not None:
                connection.close()
        if reply.get("error") == "unavailable":
            raise Unavailable(f"{self.host} cannot answer now")
        if "error" in reply:
            raise Refused(reply["error"])
        return reply["result"]

    def close(self) -> None:
        while self.idle:
            self.idle.pop().close()


async def retry(attempt, patience: float, pause: float):
    """Repeat an idempotent call until it is answered, or `patience` seconds have passed."""
    deadline = trio.current_time() + patience
    while True:
        try:
            return await attempt()
        except Unavailable:
            if trio.current_time() + pause >= deadline:
                raise
        await trio.sleep(pause)


async def answer(handlers: dict, journal, request: dict) -> dict:
    """Run one request. The reply waits until the state that it shows is durable."""
    handler = handlers.get(request.get("method"))
    if handler is None:
        return {"error": "no-such-method"}
    try:
        reply = {"result": await handler(**request["arguments"])}
    except Refused as error:
        reply = {"error": error.code}
    except Unavailable:
        reply = {"error": "unavailable"}
    await journal.commit()
    return reply


async def converse(handlers: dict, journal, stream: trio.SocketStream) -> None:
    connection = Connection(stream)
    while True:
        try:
            request = await connection.receive()
        except (*NETWORK_ERRORS, ValueError):
            return
        reply = await answer(handlers, journal, request)
        with suppress(*NETWORK_ERRORS):
            await connection.send(reply)


async def serve(address: str, journal, *methods) -> None:
    handlers = {method.__name__: method for method in methods}
    await trio.serve_tcp(partial(converse, handlers, journal), int(address.partition(":")[2]), host="0.0.0.0")


class Signal:
    """Wakes the tasks that are waiting now."""

    def __init__(self):
        self.event = trio.Event()

    def notify(self) -> None:
        self.event.set()
        self.event = trio.Event()

    async def wait(self) -> None:
        await self.event.wait()
