"""Handle a service's incoming connections: messages from members and requests from clients.

The program assigns each client request a `Permission`.  It may be open to all, need an operator's signature, or be reserved for members.  A
rejected request is logged and its connection is closed.
"""

import hmac
import socket
from collections.abc import Callable, Mapping
from contextlib import suppress
from enum import Enum
from typing import Protocol

import msgspec
import trio

from ...properties.history import Value
from .auth import CHECKSUM_SIZE, Checksums, is_signed_by, make_greeting, member_proof
from .peers import ClusterConfig
from .protocol import ANSWERED, REFUSED, Answer, Ask, Greeting, Introduction
from .status_log import StatusLog
from .wire import LONGEST, REQUEST, Frames, WireError, decode, encode, frame

__all__ = ["AccessRules", "Permission", "ServiceListener"]

STRANGERS = 10.0
"""The seconds within which a new connection must send its first frame."""

CONNECTIONS = 512
"""The maximum number of concurrent client connections.  Further clients are asked to retry."""

SPARE = 128
"""The number of connections beyond `CONNECTIONS` at which the oldest silent one is closed, to leave file descriptors for the disk."""

AT_ONCE = 64
"""The maximum number of concurrent requests per connection.  Later requests stay unread."""

_PIECE = 65536


class Permission(Enum):
    """The level of access that a client request needs."""

    ANYBODY = "anybody"
    OPERATOR = "operator"
    NOBODY = "nobody"


class AccessRules(Protocol):
    """A program's access policy for client requests."""

    def required_permission(self, body: Value) -> Permission:
        """Return the permission that the request `body` needs."""
        ...


CLIENT = "client"
"""The sender name of an unsigned request."""

_opening = msgspec.msgpack.Decoder(Introduction | Ask).decode
_request = msgspec.msgpack.Decoder(Ask).decode


class ServiceListener:
    """The server that authenticates and serves incoming connections.

    `from_member(name, message)` receives members' messages.  `from_client(signer, request, reply)` receives clients' requests.
    """

    def __init__(
        self,
        name: str,
        cluster: ClusterConfig,
        operators: Mapping[str, bytes],
        rules: AccessRules,
        journal: StatusLog,
        *,
        from_member: Callable[[str, Value], None],
        from_client: Callable[[str, Value, Callable[[Value], None]], None],
    ) -> None:
        self._name = name
        self._cluster = cluster
        self._operators = operators
        self._rules = rules
        self._journal = journal
        self._from_member = from_member
        self._from_client = from_client
        self._clients = 0
        self._silent: list[trio.CancelScope] = []
        self.refused = 0
        self.heard: dict[str, float] = {}

    async def serve(self, stream: trio.SocketStream) -> None:
        """Serve one connection until it closes.  An error ends only this connection."""
        try:
            await self._serve_connection(stream)
        except* trio.BrokenResourceError, trio.ClosedResourceError, OSError:
            pass
        except* (WireError, msgspec.MsgspecError, UnicodeDecodeError) as errors:
            self._refuse_connection(stream, f"it sent a malformed message: {errors.exceptions[0]}")
        except* Exception as errors:  # noqa: BLE001  # the program runs in other tasks, so its state is intact
            self._refuse_connection(stream, f"its message could not be handled: {errors.exceptions[0]!r}")
        finally:
            await trio.aclose_forcefully(stream)

    async def _serve_connection(self, stream: trio.SocketStream) -> None:
        greeting = make_greeting(self._cluster.name, self._name)
        frames = Frames(REQUEST)
        # Without keepalive, a client that lost power would hold its connection slot forever.
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        data = await self._greet(stream, greeting, frames)
        if data is None:
            return
        match _opening(data):
            case Introduction(name, nonce, proof):
                await self._serve_member(stream, greeting, frames, name, nonce, proof)
            case ask:
                await self._serve_client(stream, greeting, frames, ask)

    async def _greet(self, stream: trio.SocketStream, greeting: Greeting, frames: Frames) -> bytes | None:
        """Send the greeting and return the first frame, or None if it does not arrive in time."""
        if self._clients + len(self._silent) >= CONNECTIONS + SPARE:
            self._silent.pop(0).cancel()
        with trio.move_on_after(STRANGERS) as scope:
            self._silent.append(scope)
            try:
                await stream.send_all(frame(msgspec.msgpack.encode(greeting)))
                return await _receive_frame(stream, frames)
            finally:
                if scope in self._silent:
                    self._silent.remove(scope)
        return None

    def _refuse_connection(self, stream: trio.SocketStream, why: str, **facts: Value) -> None:
        self.refused += 1
        self._journal.write("refused", address=_peer_address(stream), why=why, **facts)

    # -- members --------------------------------------------------------------------------------------

    async def _serve_member(
        self, stream: trio.SocketStream, greeting: Greeting, frames: Frames, name: str, nonce: bytes, proof: bytes
    ) -> None:
        secret = self._cluster.secret
        expected = member_proof(secret, "member", greeting, name, nonce)
        if not hmac.compare_digest(proof, expected):
            self._refuse_connection(stream, "it claims to be a member and does not know the cluster's secret", claimed=name)
            return
        if name not in self._cluster.members:
            self._refuse_connection(stream, "its address is not configured here; add it and restart this process", member=name)
            return
        await stream.send_all(frame(member_proof(secret, "listener", greeting, name, nonce)))
        checksums = Checksums(member_proof(secret, "messages", greeting, name, nonce))
        frames.limit = LONGEST
        while (data := await _receive_frame(stream, frames)) is not None:
            body = data[CHECKSUM_SIZE:]
            if not hmac.compare_digest(data[:CHECKSUM_SIZE], checksums.next_mac(body)):
                self._refuse_connection(stream, "a message was changed on its way", member=name)
                return
            self.heard[name] = trio.current_time()
            self._from_member(name, decode(body))

    # -- clients --------------------------------------------------------------------------------------

    async def _serve_client(self, stream: trio.SocketStream, greeting: Greeting, frames: Frames, ask: Ask) -> None:
        answers = _AnswerQueue(stream)
        if self._clients >= CONNECTIONS:
            await stream.send_all(answers.encode_answer(ask.number, REFUSED, "too many clients are connected; try again later"))
            return
        self._clients += 1
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(answers.run)
                number = 0
                while True:
                    body = decode(ask.body)
                    why = "it was sent a second time" if ask.number <= number else self._check_permission(greeting, ask, body)
                    if why:
                        self._refuse_connection(stream, why, asked=_request_name(body), signer=ask.signer or "nobody")
                        answers.send_final_refusal(ask.number, why)
                        return
                    number = ask.number
                    await answers.reserve_slot()
                    self._from_client(ask.signer or CLIENT, body, answers.make_reply_function(number))
                    data = await _receive_frame(stream, frames)
                    if data is None:
                        nursery.cancel_scope.cancel()
                        return
                    ask = _request(data)
        finally:
            self._clients -= 1

    def _check_permission(self, greeting: Greeting, ask: Ask, body: Value) -> str:
        """Return the reason to reject a request, or "" if it is allowed."""
        permission = self._rules.required_permission(body)
        if permission is Permission.ANYBODY:
            return ""
        if permission is Permission.NOBODY:
            return "there is no such request, or only members may make it"
        if not ask.signature:
            return "this takes an operator's signature, and there is none"
        public = self._operators.get(ask.signer)
        if public is None:
            return f"{ask.signer!r} is no operator of this cluster"
        if not is_signed_by(public, ask.signature, greeting, ask.number, ask.body):
            return "the signature was not made for this request on this connection"
        return ""


class _AnswerQueue:
    """The outgoing answers of one connection, sent in the order in which they are ready."""

    def __init__(self, stream: trio.SocketStream) -> None:
        self._stream = stream
        self._room = trio.Semaphore(AT_ONCE)
        self._put, self._take = trio.open_memory_channel[bytes](AT_ONCE + 1)

    async def reserve_slot(self) -> None:
        """Wait until fewer than `AT_ONCE` requests are open, and reserve a slot."""
        await self._room.acquire()

    def make_reply_function(self, number: int) -> Callable[[Value], None]:
        """Return the reply function for a request.  It ignores every call after the first."""
        unanswered = [number]

        def answer(body: Value) -> None:
            if unanswered:
                self._send(self.encode_answer(unanswered.pop(), ANSWERED, body))

        return answer

    def send_final_refusal(self, number: int, why: str) -> None:
        """Send a refusal as the connection's last answer."""
        self._send(self.encode_answer(number, REFUSED, why))
        self._put.close()

    def _send(self, answer: bytes) -> None:
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):  # the connection has closed
            self._put.send_nowait(answer)

    async def run(self) -> None:
        """Send queued answers until `send_final_refusal` is called."""
        async for answer in self._take:
            await self._stream.send_all(answer)
            self._room.release()

    @staticmethod
    def encode_answer(number: int, form: str, body: Value) -> bytes:
        """Encode an answer as a frame.  An answer that cannot be encoded becomes a refusal, so the program does not crash."""
        try:
            return frame(msgspec.msgpack.encode(Answer(number, form, encode(body))))
        except WireError as error:
            return frame(msgspec.msgpack.encode(Answer(number, REFUSED, encode(str(error)))))


async def _receive_frame(stream: trio.SocketStream, frames: Frames) -> bytes | None:
    """Return the next frame, or None if the peer closed the connection."""
    while (body := frames.pop_frame()) is None:
        data = await stream.receive_some(_PIECE)
        if not data:
            return None
        frames.feed(data)
    return body


def _request_name(body: Value) -> str:
    """Return a request's name for the log."""
    match body:
        case (str(name), *_):
            return name[:40]
    return "?"


def _peer_address(stream: trio.SocketStream) -> str:
    with suppress(OSError):
        host, port, *_ = stream.socket.getpeername()
        return f"{host}:{port}"
    return "?"
