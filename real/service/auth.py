"""Who may talk to a process in service.

Whoever listens opens each connection with a **challenge**, 32 random bytes that are used once.

- A *member* proves that it knows the cluster's secret: HMAC-SHA-256 over the challenge, both names and a nonce of its own.  The listener
  proves the same in return.  From both follows a key for this connection, and every message carries a checksum made with it and its own
  number: on the way nothing can be put in, changed, left out or repeated.
- An *operator* signs each privileged request (Ed25519) together with the challenge, the listener's name and the request's number.  What
  somebody captures is worthless on any other connection, and a second time on the same one.

Nothing is encrypted.  Between machines that do not share a trusted network, put the connections into a tunnel.
"""

from __future__ import annotations

import hmac
import secrets
from hashlib import blake2b

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from .protocol import PROTOCOL, Greeting

__all__ = ["CHECKSUM_SIZE", "Checksums", "Signer", "greeting_of", "is_signed_by", "member_proof", "new_secret", "public_key"]

SECRET_SIZE = 32
"""Bytes of secrets, challenges and nonces."""

CHECKSUM_SIZE = 16
"""Bytes of a message's checksum."""

_pack = msgspec.msgpack.Encoder().encode


def greeting_of(cluster: str, name: str) -> Greeting:
    """A greeting for one connection."""
    return Greeting(PROTOCOL, cluster, name, new_secret())


def new_secret() -> bytes:
    """So many bytes that nobody can guess."""
    return secrets.token_bytes(SECRET_SIZE)


def public_key(secret: bytes) -> bytes:
    """The public half of a signer's secret."""
    return Ed25519PrivateKey.from_private_bytes(secret).public_key().public_bytes_raw()


# -- members ------------------------------------------------------------------------------------------


def member_proof(secret: bytes, what: str, greeting: Greeting, member: str, nonce: bytes) -> bytes:
    """Proof of the cluster's secret for one connection; `what` keeps the two proofs and the connection's key apart."""
    return hmac.digest(secret, _pack((what, greeting, member, nonce)), "sha256")


class Checksums:
    """The checksums of one direction's messages, in order."""

    def __init__(self, key: bytes) -> None:
        self._key = key
        self._number = 0

    def next(self, body: bytes) -> bytes:
        """The checksum that the next message must carry."""
        self._number += 1
        return blake2b(self._number.to_bytes(8, "big") + body, digest_size=CHECKSUM_SIZE, key=self._key).digest()


# -- operators ----------------------------------------------------------------------------------------


class Signer(msgspec.Struct, frozen=True):
    """An operator: a name that the listeners know, and its secret."""

    name: str
    secret: bytes

    def sign(self, greeting: Greeting, number: int, body: bytes) -> bytes:
        """The signature of a request for the connection that began with this greeting."""
        return Ed25519PrivateKey.from_private_bytes(self.secret).sign(_signed(greeting, number, body))


def is_signed_by(public: bytes, signature: bytes, greeting: Greeting, number: int, body: bytes) -> bool:
    """True if the holder of that key signed this request for this connection."""
    try:
        Ed25519PublicKey.from_public_bytes(public).verify(signature, _signed(greeting, number, body))
    except (InvalidSignature, ValueError):
        return False
    return True


def _signed(greeting: Greeting, number: int, body: bytes) -> bytes:
    return _pack(("request", greeting, number, body))
