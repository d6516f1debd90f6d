"""Producer tokens, signed with Ed25519."""

import hashlib
import json
import time

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from dispatch.wire import Refused


def signed_bytes(token: dict) -> bytes:
    return json.dumps([token["kid"], token["producer"], token["expires"]]).encode()


class SigningKey:
    def __init__(self, seed: str):
        self.private = Ed25519PrivateKey.from_private_bytes(bytes.fromhex(seed))
        self.public = self.private.public_key().public_bytes_raw().hex()
        self.kid = hashlib.sha256(self.public.encode()).hexdigest()[:12]

    def sign(self, producer: str, lifetime: float) -> dict:
        token = {"kid": self.kid, "producer": producer, "expires": int(time.time() + lifetime)}
        return token | {"signature": self.private.sign(signed_bytes(token)).hex()}


def verify(token: dict, keys: dict[str, str]) -> str:
    """Return the token's producer. Raise `Refused` unless the token is current and one of `keys` signed it."""
    try:
        key = Ed25519PublicKey.from_public_bytes(bytes.fromhex(keys[token["kid"]]))
        key.verify(bytes.fromhex(token["signature"]), signed_bytes(token))
    except (KeyError, ValueError, InvalidSignature) as error:
        raise Refused("unauthorized") from error
    if token["expires"] < time.time():
        raise Refused("unauthorized")
    return token["producer"]
