"""Tickets and their Ed25519 signatures."""

import hashlib
import json
from typing import NamedTuple

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey


class Ticket(NamedTuple):
    ref: str
    seat: str
    number: int
    kid: str
    signature: str


def new_secret() -> str:
    return Ed25519PrivateKey.generate().private_bytes_raw().hex()


def public_key(secret: str) -> str:
    return Ed25519PrivateKey.from_private_bytes(bytes.fromhex(secret)).public_key().public_bytes_raw().hex()


def key_id(secret: str) -> str:
    return hashlib.sha256(public_key(secret).encode()).hexdigest()[:10]


def payload(ref: str, seat: str, number: int) -> bytes:
    return json.dumps([ref, seat, number]).encode()


def sign_ticket(secret: str, ref: str, seat: str, number: int) -> Ticket:
    signature = Ed25519PrivateKey.from_private_bytes(bytes.fromhex(secret)).sign(payload(ref, seat, number))
    return Ticket(ref, seat, number, key_id(secret), signature.hex())


def is_signed_by(ticket: Ticket, public: str) -> bool:
    key = Ed25519PublicKey.from_public_bytes(bytes.fromhex(public))
    try:
        key.verify(bytes.fromhex(ticket.signature), payload(ticket.ref, ticket.seat, ticket.number))
    except InvalidSignature, ValueError:
        return False
    return True
