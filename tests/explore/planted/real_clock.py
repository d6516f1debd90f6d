"""Reads a clock that is not simulated: the CPU time of the whole process."""

import ctypes
from typing import ClassVar

from killpoint import Client, Host, Scenario, operation


async def serve(host: Host) -> None:
    while True:
        message = await host.receive()
        message.reply(ctypes.CDLL(None).clock())


class RealClock(Scenario):
    """The answer is a time."""

    hosts: ClassVar = {"n1": serve}

    @operation()
    async def ask(self, client: Client) -> object:
        return await client.request("n1", "ask", timeout=1)
