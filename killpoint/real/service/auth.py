"""Authentication of cluster members and operators.

The listener opens each connection with a single-use challenge of 32 random bytes.

- A *member* proves knowledge of the cluster secret with HMAC-SHA-256 over the challenge, both names and its own nonce.  The listener proves
  the same in return.  Both derive a connection key.  Every message carries a MAC over its sequence number and body, which detects
  insertion, modification, omission and replay.
- An *operator* signs each privileged request with Ed25519, together with the challenge, the listener's name and the request number.  A
  captured request cannot be replayed on any connection.

Traffic is not encrypted.  Use a tunnel on untrusted networks.
"""

import hmac
import secrets
from functools import lru_cache
from hashlib import blake2b

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from .protocol import PROTOCOL, Greeting

__all__ = ["CHECKSUM_SIZE", "Checksums", "Signer", "is_signed_by", "make_greeting", "member_proof", "new_secret", "public_key"]

SECRET_SIZE = 32
"""The size of secrets, challenges and nonces, in bytes."""

CHECKSUM_SIZE = 16
"""The size of a message's MAC, in bytes."""

_pack = msgspec.msgpack.Encoder().encode


def make_greeting(cluster: str, name: str) -> Greeting:
    """Return a greeting with a new challenge."""
    return Greeting(PROTOCOL, cluster, name, new_secret())


def new_secret() -> bytes:
    """Return `SECRET_SIZE` cryptographically random bytes."""
    return secrets.token_bytes(SECRET_SIZE)


def public_key(secret: bytes) -> bytes:
    """Return the Ed25519 public key for a signer's secret key."""
    return Ed25519PrivateKey.from_private_bytes(secret).public_key().public_bytes_raw()


# -- members ------------------------------------------------------------------------------------------


def member_proof(secret: bytes, what: str, greeting: Greeting, member: str, nonce: bytes) -> bytes:
    """Return an HMAC of the handshake under the cluster secret.  The label `what` separates the two proofs and the connection key."""
    return hmac.digest(secret, _pack((what, greeting, member, nonce)), "sha256")


class Checksums:
    """A generator of the MACs for consecutive messages in one direction."""

    def __init__(self, key: bytes) -> None:
        self._key = key
        self._number = 0

    def next_mac(self, body: bytes) -> bytes:
        """Return the MAC for the next message, and advance the sequence number."""
        self._number += 1
        return blake2b(self._number.to_bytes(8, "big") + body, digest_size=CHECKSUM_SIZE, key=self._key).digest()


# -- operators ----------------------------------------------------------------------------------------


class Signer(msgspec.Struct, frozen=True):
    """An operator's name and secret key."""

    name: str
    secret: bytes

    def sign(self, greeting: Greeting, number: int, body: bytes) -> bytes:
        """Return the signature of a request on the connection that began with `greeting`."""
        return _load_private_key(self.secret).sign(_signed_payload(greeting, number, body))


@lru_cache(maxsize=4)  # loading a key takes as long as signing
def _load_private_key(secret: bytes) -> Ed25519PrivateKey:
    return Ed25519PrivateKey.from_private_bytes(secret)


def is_signed_by(public: bytes, signature: bytes, greeting: Greeting, number: int, body: bytes) -> bool:
    """Return True if `signature` is valid for this public key, request and connection."""
    try:
        Ed25519PublicKey.from_public_bytes(public).verify(signature, _signed_payload(greeting, number, body))
    except InvalidSignature, ValueError:
        return False
    return True


def _signed_payload(greeting: Greeting, number: int, body: bytes) -> bytes:
    return _pack(("request", greeting, number, body))
