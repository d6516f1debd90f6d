"""The messages of the `Host` protocol, for the hosts of real runs and of services."""

from abc import ABC, abstractmethod

import trio

from ..properties.history import Value

__all__ = ["PLAIN", "REPLY", "REQUEST", "Mailbox"]

PLAIN, REQUEST, REPLY = 0, 1, 2
"""The forms of a message on the wire."""


class Mailbox[Message](ABC):
    """A host's received messages and open requests.  Requests are numbered from `last_request + 1`."""

    def __init__(self, last_request: int) -> None:
        self._requests = last_request
        self._waiting: dict[int, _PendingRequest] = {}
        self._put, self._inbox = trio.open_memory_channel[Message](float("inf"))

    @abstractmethod
    def transmit(self, to: str, body: Value, form: int, request: int) -> None:
        """Pass a message to the network without blocking."""

    def send(self, to: str, body: Value) -> None:
        """Send a message without waiting for a reply."""
        self.transmit(to, body, PLAIN, 0)

    async def receive(self) -> Message:
        """Wait for the next message and return it."""
        return await self._inbox.receive()

    async def request(self, to: str, body: Value, *, timeout: float) -> Value:
        """Send a request and return the reply.  Raise `trio.TooSlowError` after `timeout` seconds."""
        self._requests += 1
        number = self._requests
        waiting = self._waiting[number] = _PendingRequest(to)
        try:
            with trio.fail_after(timeout):
                self.transmit(to, body, REQUEST, number)
                await waiting.answered.wait()
        finally:
            del self._waiting[number]
        return waiting.body

    def _accept_reply(self, sender: str, request: int, body: Value) -> None:
        waiting = self._waiting.get(request)
        if waiting is not None and waiting.asked == sender:
            waiting.body = body
            waiting.answered.set()


class _PendingRequest:
    """A request that is waiting for its reply."""

    def __init__(self, asked: str) -> None:
        self.asked = asked
        self.answered = trio.Event()
        self.body: Value = None
