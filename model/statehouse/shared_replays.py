"""Run two replays over one connection, as threads of the public client do.  The client for trio has a connection for each call."""

from typing import NamedTuple

import trio

from . import messages as m
from .grpc_address import split_address
from .grpc_channel import ANSWER_LIMIT, LostError, encode_request_headers
from .grpc_http2 import Data, Fields, Http2
from .grpc_status import frame, read_message, read_status

__all__ = ["SharedReplayResult", "replay_twice"]

WINDOW = 512
"""Bytes of each stream's flow-control window.  It is so small that even a short replay waits for it."""

SILENCE = 0.25
"""Seconds without data after which a health call is sent."""

PROBES = 2
"""Answered health calls in a row, without data for a replay, after which the open replays count as stalled."""


class SharedReplayResult(NamedTuple):
    """How many replays stalled although the daemon answered other calls, and the bytes of the largest message."""

    stalled: int
    largest: int


async def replay_twice(address: str, agent: str) -> SharedReplayResult:
    """Replay an agent's history in two streams of one new connection.

    Raises:
        LostError: the connection ended, or the daemon was silent.
        RpcError: the daemon ended a replay with an error.
    """
    try:
        async with await trio.open_tcp_stream(*split_address(address)) as connection:
            return await _read_replays(connection, address, agent)
    except (OSError, trio.BrokenResourceError) as error:
        raise LostError(f"the connection broke: {error}") from None


async def _read_replays(connection: trio.SocketStream, address: str, agent: str) -> SharedReplayResult:
    http = Http2(client=True, window=WINDOW)
    request = encode_request_headers(f"/{m.SERVICE}/Replay", address), frame(m.encode(m.ReplayRequest("", agent)))
    bodies = {http.send_request(*request): bytearray() for _ in range(2)}
    largest = answered = probe = 0
    while bodies and answered < PROBES:
        data = await _send_and_receive(connection, http)
        if data is None:
            if probe:
                raise LostError("nothing came")
            probe = http.send_request(encode_request_headers(f"/{m.SERVICE}/Health", address), frame(b""))
        for event in http.receive(data or b""):
            if type(event) is Data and event.stream in bodies:
                answered, body = 0, bodies[event.stream]
                body += event.data
                while (found := read_message(body, ANSWER_LIMIT)) is not None:
                    largest = max(largest, len(found[0]))
                    del body[: found[1]]
            elif type(event) is Fields and event.ended:
                if (error := read_status(event.fields)) is not None:
                    raise error
                if event.stream == probe:
                    answered, probe = answered + 1, 0
                else:
                    del bodies[event.stream]
    return SharedReplayResult(len(bodies), largest)


async def _send_and_receive(connection: trio.SocketStream, http: Http2) -> bytes | None:
    """Send the pending bytes and return the next bytes received, or None after `SILENCE` seconds."""
    pending, http.out = bytes(http.out), bytearray()
    if pending:
        await connection.send_all(pending)
    with trio.move_on_after(SILENCE):
        if data := await connection.receive_some():
            return bytes(data)
        raise LostError("the server closed the connection")
    return None
