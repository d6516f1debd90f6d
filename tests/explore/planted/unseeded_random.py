"""Draws from OpenSSL's generator, which seeds itself."""

from typing import ClassVar

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat

from killpoint import Client, Host, Scenario, operation


async def serve(host: Host) -> None:
    key = Ed25519PrivateKey.from_private_bytes(bytes(32))
    while True:
        message = await host.receive()
        message.reply(key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, BestAvailableEncryption(b"word"))[-8:])


class UnseededRandom(Scenario):
    """The answer is encrypted with a random salt."""

    hosts: ClassVar = {"n1": serve}

    @operation()
    async def ask(self, client: Client) -> object:
        return await client.request("n1", "ask", timeout=1)
