"""Session tokens and the Ed25519 keys that sign them."""

import hashlib
import json
from dataclasses import dataclass

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from sessions.errors import InvalidToken


@dataclass(frozen=True)
class Token:
    sid: str
    user: str
    kid: str
    signature: str


def payload(sid: str, user: str, kid: str) -> bytes:
    return json.dumps(["session", sid, user, kid]).encode()


class SigningKey:
    def __init__(self, secret: str):
        self.secret = secret
        self.private = Ed25519PrivateKey.from_private_bytes(bytes.fromhex(secret))
        self.public = self.private.public_key().public_bytes_raw().hex()
        self.kid = hashlib.sha256(self.public.encode()).hexdigest()[:12]

    @classmethod
    def generate(cls) -> SigningKey:
        return cls(Ed25519PrivateKey.generate().private_bytes_raw().hex())

    def sign(self, sid: str, user: str) -> Token:
        return Token(sid, user, self.kid, self.private.sign(payload(sid, user, self.kid)).hex())


def verify(fields: dict, trusted: dict[str, str]) -> Token:
    """Return the token if a trusted key signed it."""
    try:
        token = Token(**fields)
        public = Ed25519PublicKey.from_public_bytes(bytes.fromhex(trusted[token.kid]))
        public.verify(bytes.fromhex(token.signature), payload(token.sid, token.user, token.kid))
    except (KeyError, TypeError, ValueError, InvalidSignature) as error:
        raise InvalidToken("no trusted key signed this token") from error
    return token
