"""The messages on a connection to a service process.

The listener sends a `Greeting` first.  A member replies with an `Introduction`, receives the listener's proof, and then sends messages,
each prefixed with its MAC.  A client sends any number of `Ask` requests and gets an `Answer` to each.  `auth.py` describes the proofs.
"""

from typing import NamedTuple

import msgspec

__all__ = ["ANSWERED", "PROTOCOL", "REFUSED", "Address", "Answer", "Ask", "Greeting", "Introduction"]

PROTOCOL = 1
"""The protocol version."""


class Address(NamedTuple):
    """The host and port on which a process listens."""

    host: str
    port: int

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}"


class Greeting(msgspec.Struct, frozen=True, array_like=True):
    """The listener's first message: protocol version, cluster name, own name and a challenge for this connection."""

    protocol: int
    cluster: str
    name: str
    challenge: bytes


class Introduction(msgspec.Struct, frozen=True, array_like=True, tag="member"):
    """A member's reply to a greeting: its name, a nonce and its proof of the cluster secret."""

    name: str
    nonce: bytes
    proof: bytes


class Ask(msgspec.Struct, frozen=True, array_like=True, tag="ask"):
    """A client's request: a number that increases within the connection, the encoded body and an optional signature."""

    number: int
    body: bytes
    signer: str = ""
    signature: bytes = b""


class Answer(msgspec.Struct, frozen=True, array_like=True):
    """The response to a request: `ANSWERED` with the program's answer, or `REFUSED` with a reason."""

    number: int
    form: str
    body: bytes


ANSWERED, REFUSED = "answered", "refused"
