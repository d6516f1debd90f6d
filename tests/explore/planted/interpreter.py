"""A server whose replies depend on its interpreter.  Only the second interpreter has a single folder in PYTHONPATH."""

import os
from typing import ClassVar

from killpoint import Client, Host, Scenario, operation


async def serve(host: Host) -> None:
    while True:
        message = await host.receive()
        message.reply(os.environ["PYTHONPATH"].count(os.pathsep) == 0)


class Interpreter(Scenario):
    hosts: ClassVar = {"n1": serve}

    @operation()
    async def ask(self, client: Client) -> object:
        return await client.request("n1", "ask", timeout=1)
