"""Who connects to a process in service, and what becomes of it: messages of members, requests of clients.

What a client may ask is the program's to say (`Permission`): some things anybody, some only an operator, whose signature is checked here,
and all that members say to each other nobody else.  What is refused is written down, and the connection closed.
"""

from __future__ import annotations

import hmac
import socket
from collections.abc import Callable, Mapping
from contextlib import suppress
from enum import Enum
from typing import Protocol

import msgspec
import trio

from ...properties.history import Value
from .auth import CHECKSUM_SIZE, Checksums, greeting_of, is_signed_by, member_proof
from .peers import Cluster
from .protocol import ANSWERED, REFUSED, Answer, Ask, Greeting, Introduction
from .status_log import Journal
from .wire import LONGEST, REQUEST, Frames, WireError, decode, encode, frame

__all__ = ["Door", "Permission", "Rules"]

STRANGERS = 10.0
"""Seconds in which a new connection must say something."""

CONNECTIONS = 512
"""Connections of clients at the same time; who comes then is told to come again."""

AT_ONCE = 64
"""Requests of one connection that are worked on at the same time; the next ones wait in the network."""

_PIECE = 65536


class Permission(Enum):
    """Who may ask for something."""

    ANYBODY = "anybody"
    OPERATOR = "operator"
    NOBODY = "nobody"


class Rules(Protocol):
    """What clients may ask of a program."""

    def permission(self, body: Value) -> Permission:
        """Who may ask this."""
        ...


CLIENT = "client"
"""The sender of what nobody signed."""

_opening = msgspec.msgpack.Decoder(Introduction | Ask).decode
_request = msgspec.msgpack.Decoder(Ask).decode


class Door:
    """Lets connections in, and serves them.

    `from_member` is called with a member's name and its message; `from_client` with what was asked and a function that takes the answer.
    """

    def __init__(
        self,
        name: str,
        cluster: Cluster,
        operators: Mapping[str, bytes],
        rules: Rules,
        journal: Journal,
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
        self.refused = 0
        self.heard: dict[str, float] = {}

    async def serve(self, stream: trio.SocketStream) -> None:
        """One connection, to its end."""
        greeting = greeting_of(self._cluster.name, self._name)
        frames = Frames(REQUEST)
        # A client whose machine has lost its power says nothing more, and would keep its place for ever.
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        try:
            with trio.fail_after(STRANGERS):
                await stream.send_all(frame(msgspec.msgpack.encode(greeting)))
                data = await _next(stream, frames)
            if data is None:
                return
            match _opening(data):
                case Introduction(name, nonce, proof):
                    await self._member(stream, greeting, frames, name, nonce, proof)
                case ask:
                    await self._client(stream, greeting, frames, ask)
        except (trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError):
            return
        except (WireError, msgspec.MsgspecError) as error:
            self._refuse(stream, f"it sent what makes no sense: {error}")
        finally:
            await trio.aclose_forcefully(stream)

    def _refuse(self, stream: trio.SocketStream, why: str, **facts: Value) -> None:
        self.refused += 1
        self._journal.write("refused", address=_address_of(stream), why=why, **facts)

    # -- members --------------------------------------------------------------------------------------

    async def _member(self, stream: trio.SocketStream, greeting: Greeting, frames: Frames, name: str, nonce: bytes, proof: bytes) -> None:
        secret = self._cluster.secret
        expected = member_proof(secret, "member", greeting, name, nonce)
        if name not in self._cluster.members or not hmac.compare_digest(proof, expected):
            self._refuse(stream, "it claims to be a member and does not know the cluster's secret", claimed=name)
            return
        await stream.send_all(frame(member_proof(secret, "listener", greeting, name, nonce)))
        checksums = Checksums(member_proof(secret, "messages", greeting, name, nonce))
        frames.limit = LONGEST
        while (data := await _next(stream, frames)) is not None:
            body = data[CHECKSUM_SIZE:]
            if not hmac.compare_digest(data[:CHECKSUM_SIZE], checksums.next(body)):
                self._refuse(stream, "a message was changed on its way", member=name)
                return
            self.heard[name] = trio.current_time()
            self._from_member(name, decode(body))

    # -- clients --------------------------------------------------------------------------------------

    async def _client(self, stream: trio.SocketStream, greeting: Greeting, frames: Frames, ask: Ask) -> None:
        answers = _Answers(stream)
        if self._clients >= CONNECTIONS:
            await stream.send_all(answers.frame(ask.number, REFUSED, "too many clients are connected; try again later"))
            return
        self._clients += 1
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(answers.run)
                number = 0
                while True:
                    body = decode(ask.body)
                    why = "it was sent a second time" if ask.number <= number else self._objection(greeting, ask, body)
                    if why:
                        self._refuse(stream, why, asked=_asked(body), signer=ask.signer or "nobody")
                        answers.end(ask.number, why)
                        return
                    number = ask.number
                    await answers.room()
                    self._from_client(ask.signer or CLIENT, body, answers.expect(number))
                    data = await _next(stream, frames)
                    if data is None:
                        nursery.cancel_scope.cancel()
                        return
                    ask = _request(data)
        finally:
            self._clients -= 1

    def _objection(self, greeting: Greeting, ask: Ask, body: Value) -> str:
        """Why a request is not carried out, or nothing."""
        permission = self._rules.permission(body)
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


class _Answers:
    """Answers of one connection, sent as they come."""

    def __init__(self, stream: trio.SocketStream) -> None:
        self._stream = stream
        self._room = trio.Semaphore(AT_ONCE)
        self._put, self._take = trio.open_memory_channel[bytes](AT_ONCE + 1)

    async def room(self) -> None:
        """Wait until fewer than `AT_ONCE` requests are open."""
        await self._room.acquire()

    def expect(self, number: int) -> Callable[[Value], None]:
        """The function that takes the answer to a request; a second answer is dropped."""
        unanswered = [number]

        def answer(body: Value) -> None:
            if unanswered:
                self._send(self.frame(unanswered.pop(), ANSWERED, body))

        return answer

    def end(self, number: int, why: str) -> None:
        """Refuse a request, and send nothing after that."""
        self._send(self.frame(number, REFUSED, why))
        self._put.close()

    def _send(self, answer: bytes) -> None:
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError):  # the connection has ended meanwhile
            self._put.send_nowait(answer)

    async def run(self) -> None:
        """Send until `end`."""
        async for answer in self._take:
            await self._stream.send_all(answer)
            self._room.release()

    @staticmethod
    def frame(number: int, form: str, body: Value) -> bytes:
        """The frame of an answer.  One that is too long for any is a refusal, and no reason for the program to fail."""
        try:
            return frame(msgspec.msgpack.encode(Answer(number, form, encode(body))))
        except WireError as error:
            return frame(msgspec.msgpack.encode(Answer(number, REFUSED, encode(str(error)))))


async def _next(stream: trio.SocketStream, frames: Frames) -> bytes | None:
    """The next frame, or None if the other side has closed."""
    while (body := frames.take()) is None:
        data = await stream.receive_some(_PIECE)
        if not data:
            return None
        frames.feed(data)
    return body


def _asked(body: Value) -> str:
    """The name of a request, for the log."""
    match body:
        case (str(name), *_):
            return name[:40]
    return "?"


def _address_of(stream: trio.SocketStream) -> str:
    with suppress(OSError):
        host, port, *_ = stream.socket.getpeername()
        return f"{host}:{port}"
    return "?"
