"""Issuers' signing keys.  Ed25519 (RFC 8032) is deterministic, so issuing a document twice gives the same bytes.

Verification is cached, so replicas in one process verify each signature once.  Recent signatures made in this process are not verified
again.

Every node can sign with every key.  The initial keys are derived from the installation's passphrase.  Later keys are added through the log
with their secrets *sealed*, that is, encrypted with another key derived from the passphrase.  Logs, snapshots and checkpoints therefore
reveal no secrets.  Public keys allow offline guessing of the passphrase, so a real installation needs at least 128 random bits.
"""

import hmac
from collections.abc import Mapping
from functools import lru_cache
from hashlib import sha256

from cryptography.exceptions import InvalidSignature, InvalidTag
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

PASSPHRASE = "civictrust"  # noqa: S105  # for simulations only

SECRET_SIZE = 32
NONCE_SIZE = 12

__all__ = ["KeyRing", "public_of", "rotation_marker", "sign", "verify"]


REMEMBERED = 4096
"""The number of locally made signatures to cache."""

_made: dict[tuple[bytes, bytes], bytes] = {}
"""Locally made signatures by (public key, message), oldest first."""


@lru_cache(maxsize=REMEMBERED)
def sign(secret: bytes, message: bytes) -> bytes:
    """Return the 64-byte signature of `message` with a 32-byte secret."""
    signature = _load_private_key(secret).sign(message)
    if len(_made) >= REMEMBERED:
        del _made[next(iter(_made))]
    _made[public_of(secret), message] = signature
    return signature


@lru_cache(maxsize=64)
def _load_private_key(secret: bytes) -> Ed25519PrivateKey:
    return Ed25519PrivateKey.from_private_bytes(secret)


@lru_cache(maxsize=16384)
def verify(public: bytes, message: bytes, signature: bytes) -> bool:
    """Return True if `signature` is valid for `message` and the 32-byte public key."""
    if _made.get((public, message)) == signature:
        return True
    try:
        Ed25519PublicKey.from_public_bytes(public).verify(signature, message)
    except InvalidSignature, ValueError:
        return False
    return True


@lru_cache(maxsize=64)
def public_of(secret: bytes) -> bytes:
    """Return the 32-byte public key of a secret.

    Raises:
        ValueError: The secret is not 32 bytes long.
    """
    if len(secret) != SECRET_SIZE:
        raise ValueError(f"an Ed25519 secret has {SECRET_SIZE} bytes, and this one has {len(secret)}")
    return _load_private_key(secret).public_key().public_bytes_raw()


def rotation_marker(registrar: bytes) -> str:
    """Return the key name whose reservation in the ledger records that the rotation to this public registrar key is finished."""
    return f"secrets/{registrar.hex()}"


class KeyRing:
    """The issuers' keys of one installation, derived from a passphrase so that every node has the same keys.

    `secrets` and `public` are indexed by key id.  The id of an issuer's first key is the issuer's name.  Secrets are held in memory, not in
    hardware, so the key compromise fault can copy them.

    `registrar` is the secret that signs the ledger extracts in bundles (see `verification.py`), and `registrar_public` is its public key.
    It belongs to no issuer and signs no document.

    After a rotation of the passphrase, `first_keys` gives the issuers' initial public keys, with which old logs are replayed.  The ring then
    has no secret from before the rotation.
    """

    def __init__(self, issuers: tuple[str, ...], passphrase: str = PASSPHRASE, first_keys: Mapping[str, bytes] | None = None) -> None:
        self.secrets = {issuer: sha256(f"{passphrase}/{issuer}".encode()).digest() for issuer in issuers}
        self.public = {issuer: public_of(secret) for issuer, secret in self.secrets.items()}
        self.rotated = bool(first_keys)
        if first_keys:
            self.secrets, self.public = {}, dict(first_keys)
        self._master = sha256(b"civictrust installation\0" + passphrase.encode()).digest()
        self.registrar = self._derive_key(b"registrar")
        self.registrar_public = public_of(self.registrar)

    def copy_for_node(self) -> KeyRing:
        """Return a copy for one node.  Adding keys to the copy does not change this ring."""
        ring = KeyRing.__new__(type(self))
        ring.__dict__.update(self.__dict__)
        ring.secrets, ring.public = dict(self.secrets), dict(self.public)
        return ring

    def add_sealed_secret(self, key: str, sealed: bytes) -> None:
        """Unseal a secret and add it under the id `key`.

        Raises:
            ValueError: It was sealed for another key or by another installation.
        """
        secret = self.unseal(key, sealed)
        self.secrets[key], self.public[key] = secret, public_of(secret)

    def take_all(self, sealed: Mapping[str, bytes]) -> None:
        """Unseal and add every key that this ring lacks.  `sealed` is the result of `Ledger.sealed_secrets`."""
        for key, secret in sealed.items():
            if key not in self.secrets and not self.is_retired(key, secret):
                self.add_sealed_secret(key, secret)

    def is_retired(self, key: str, sealed: bytes) -> bool:
        """Return True if the key is older than the last rotation of the passphrase."""
        if not self.rotated:
            return False
        try:
            self.unseal(key, sealed)
        except ValueError:
            return True
        return False

    def derive_secret(self, seed: bytes) -> bytes:
        """Return the secret of a new key.  Without the passphrase, the seed reveals nothing about it."""
        return hmac.digest(self._derive_key(b"new key"), seed, "sha256")

    def seal(self, key: str, secret: bytes) -> bytes:
        """Encrypt a secret for this installation's nodes with ChaCha20-Poly1305 (RFC 8439), bound to the key's id.

        Sealing is deterministic.  The nonce is a MAC of the id and the secret, so two secrets never share a nonce, even under one id.
        """
        public_of(secret)
        nonce = hmac.digest(self._derive_key(b"nonce"), key.encode() + b"\0" + secret, "sha256")[:NONCE_SIZE]
        return nonce + ChaCha20Poly1305(self._derive_key(b"seal")).encrypt(nonce, secret, key.encode())

    def unseal(self, key: str, sealed: bytes) -> bytes:
        """Decrypt a secret that was sealed under the id `key`.

        Raises:
            ValueError: It was sealed for another key or by another installation.
        """
        try:
            return ChaCha20Poly1305(self._derive_key(b"seal")).decrypt(sealed[:NONCE_SIZE], sealed[NONCE_SIZE:], key.encode())
        except (InvalidTag, ValueError) as error:
            raise ValueError(
                f"the secret of key {key} cannot be opened: it was sealed for another key or with another passphrase"
            ) from error

    def _derive_key(self, purpose: bytes) -> bytes:
        return hmac.digest(self._master, purpose, "sha256")
