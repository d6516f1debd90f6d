"""A blocking client for service processes.  It uses plain sockets, because single requests need no event loop.

`UnreachableError` and `RefusedError` mean that the request had no effect.  `NoAnswerError` means that its outcome is unknown.
"""

import socket
from time import monotonic
from types import TracebackType
from typing import Self

import msgspec

from ...properties.history import Value
from .auth import Signer
from .protocol import ANSWERED, Address, Answer, Ask, Greeting
from .wire import GREETING, LONGEST, Frames, WireError, decode, encode, frame

__all__ = ["NoAnswerError", "NoRouteError", "RefusedError", "ServiceConnection", "SilentError", "UnreachableError"]

_PIECE = 1 << 18


class UnreachableError(Exception):
    """The expected process could not be reached, so the request was not sent."""


class NoRouteError(UnreachableError):
    """The machine neither accepted nor refused the connection.  It is off or cut off, and the process may be running."""


class SilentError(UnreachableError):
    """The kernel accepted the connection, but the process sent no greeting.  It is paused, hung or overloaded."""


class RefusedError(Exception):
    """The process did not accept the request.  The message gives the reason."""


class NoAnswerError(Exception):
    """The request was sent but no answer arrived, so its outcome is unknown."""


class ServiceConnection:
    """A connection to one process.  The process must belong to `cluster` and, if `name` is given, have that name."""

    def __init__(self, address: Address, cluster: str, signer: Signer | None = None, *, timeout: float = 1.0, name: str = "") -> None:
        self._signer = signer
        self._number = 0
        self._frames = Frames(GREETING)
        try:
            self._socket = socket.create_connection(address, timeout)
        except OSError as error:
            kind = UnreachableError if isinstance(error, ConnectionRefusedError) else NoRouteError
            raise kind(f"cannot connect to {address}: {error.strerror or error}") from None
        try:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._greeting = msgspec.msgpack.decode(self._receive(monotonic() + timeout), type=Greeting)
        except TimeoutError:
            self._socket.close()
            raise SilentError(f"the process at {address} sent no greeting within {timeout:g} s: it may be paused or overloaded") from None
        except (OSError, WireError, msgspec.MsgspecError) as error:
            self._socket.close()
            raise UnreachableError(f"the server at {address} is not a cluster process: {error}") from None
        self._frames.limit = LONGEST
        if self._greeting.cluster != cluster:
            self._socket.close()
            raise UnreachableError(f"cluster {self._greeting.cluster} listens at {address}, not {cluster}: check the address")
        if name and self._greeting.name != name:
            self._socket.close()
            raise UnreachableError(f"{self._greeting.name} listens at {address}, not {name}: check the address")

    def ask(self, body: Value, *, timeout: float) -> Value:
        """Send a request and return the answer.  The request is signed if the connection has a signer.

        Raises:
            RefusedError: The process did not accept the request.
            NoAnswerError: The request timed out or the connection broke, so the outcome is unknown.
        """
        self._number += 1
        data = encode(body)
        ask = Ask(self._number, data)
        if self._signer is not None:
            ask = Ask(self._number, data, self._signer.name, self._signer.sign(self._greeting, self._number, data))
        until = monotonic() + timeout
        try:
            self._socket.settimeout(timeout)
            self._socket.sendall(frame(msgspec.msgpack.encode(ask)))
            while True:
                answer = msgspec.msgpack.decode(self._receive(until), type=Answer)
                if answer.number in (self._number, 0):
                    break
        except TimeoutError:
            raise NoAnswerError(f"{self._greeting.name} did not answer within {timeout:g} s") from None
        except (OSError, WireError, msgspec.MsgspecError) as error:
            raise NoAnswerError(f"the connection to {self._greeting.name} broke before it answered: {error}") from None
        if answer.form != ANSWERED:
            raise RefusedError(f"{self._greeting.name} did not accept the request: {decode(answer.body)}")
        return decode(answer.body)

    def _receive(self, until: float) -> bytes:
        while (body := self._frames.pop_frame()) is None:
            left = until - monotonic()
            if left <= 0:
                raise TimeoutError("timed out")
            self._socket.settimeout(left)
            data = self._socket.recv(_PIECE)
            if not data:
                raise WireError("the peer closed the connection")
            self._frames.feed(data)
        return body

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        self.close()
