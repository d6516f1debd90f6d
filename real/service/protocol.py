"""What is sent on a connection to a process in service, in the order in which it is sent.

The listener begins with a `Greeting`.  A member answers with an `Introduction`, is answered with the listener's proof, and then sends
messages, each behind its checksum.  A client sends an `Ask` and gets an `Answer`, any number of times.  `auth.py` says what is proved.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

__all__ = ["ANSWERED", "PROTOCOL", "REFUSED", "Address", "Answer", "Ask", "Greeting", "Introduction"]

PROTOCOL = 1
"""The version of all this."""


class Address(NamedTuple):
    """Where a process listens."""

    host: str
    port: int

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}"


class Greeting(msgspec.Struct, frozen=True, array_like=True):
    """What a listener says first: version, cluster, its name, and a challenge for this connection."""

    protocol: int
    cluster: str
    name: str
    challenge: bytes


class Introduction(msgspec.Struct, frozen=True, array_like=True, tag="member"):
    """How a member answers a greeting: its name, a nonce, and the proof over both."""

    name: str
    nonce: bytes
    proof: bytes


class Ask(msgspec.Struct, frozen=True, array_like=True, tag="ask"):
    """A client's request: a number that rises on each connection, the encoded body, and who signed it, if anybody did."""

    number: int
    body: bytes
    signer: str = ""
    signature: bytes = b""


class Answer(msgspec.Struct, frozen=True, array_like=True):
    """What becomes of the request with that number: `ANSWERED` with the program's answer, or `REFUSED` with a sentence."""

    number: int
    form: str
    body: bytes


ANSWERED, REFUSED = "answered", "refused"
