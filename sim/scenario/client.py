"""The handle that an operation gets for its host."""

from random import Random
from typing import Any

from ..http.client import HttpClient
from ..machine import SimHost
from ..noise import keyed_integer

__all__ = ["Client"]


class Client(SimHost):
    """The host on which an operation runs.

    Attributes:
        servers: The names of the system hosts.
        memory: A dictionary in which this client can keep state between operations.
        http: Makes HTTP requests, and raises `Failed` or `Unknown` for their errors.
    """

    __slots__ = ("_called", "_random", "http", "memory", "servers")

    def __init__(self, machine: Any) -> None:  # a Machine; only the world creates clients
        super().__init__(machine)
        self.servers = machine.world.system
        self.memory: dict[str, Any] = {}
        self.http = HttpClient()
        self._called = 0.0
        self._random: Random | None = None

    def begin(self, time: float) -> None:
        """Prepare for an operation that starts at virtual time `time`."""
        self._called = time
        self._random = None

    @property
    def random(self) -> Random:
        """The random generator of the current operation.

        It is seeded by the client and the time of the call, so removing another call from the schedule does not change its numbers.
        """
        if self._random is None:
            self._random = Random(keyed_integer(self.world.seed, "operation", self.name, self._called))
        return self._random
