"""Generate a key of each kind that the installed `cryptography` has, and use it.  As a script, serve their fingerprints."""

import json
import socket
import warnings
from datetime import UTC, datetime
from hashlib import sha256
from importlib import import_module

from cryptography import x509
from cryptography.fernet import Fernet
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import dh, dsa, ec, ed448, padding, rsa, utils, x448, x25519
from cryptography.hazmat.primitives.asymmetric.ec import generate_private_key
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305

STORED = Ed25519PrivateKey.generate
SAFE_PRIME = 2**512 - 38117


def use_for_signing(key, *options):
    key.public_key().verify(key.sign(b"text", *options), b"text", *options)
    return key


def generate_pairs():
    yield "ed25519", use_for_signing(STORED())
    yield "ed448", use_for_signing(ed448.Ed448PrivateKey.generate())
    yield "x25519", x25519.X25519PrivateKey.generate()
    yield "x448", x448.X448PrivateKey.generate()
    for curve in (ec.SECP256R1(), ec.SECP521R1(), ec.SECP256K1(), ec.BrainpoolP256R1()):
        yield curve.name, use_for_signing(generate_private_key(curve=curve), ec.ECDSA(hashes.SHA256()))
    for exponent, size in ((65537, 2048), (3, 1024)):
        key = rsa.generate_private_key(exponent, size)
        assert key.key_size == size
        yield f"rsa{size}", use_for_signing(key.private_numbers().private_key(), padding.PKCS1v15(), hashes.SHA256())  # validates it
    yield "dsa", use_for_signing(dsa.generate_private_key(1024), hashes.SHA256())
    group = dh.DHParameterNumbers(SAFE_PRIME, 2).parameters()
    ours, theirs = group.generate_private_key(), group.generate_private_key()
    assert ours.exchange(theirs.public_key()) == theirs.exchange(ours.public_key())
    yield "dh", ours
    for module, name in (("mldsa", "MLDSA44PrivateKey"), ("mlkem", "MLKEM768PrivateKey")):
        try:
            kind = getattr(import_module(f"cryptography.hazmat.primitives.asymmetric.{module}"), name)
        except ImportError:
            continue
        yield module, kind.generate()


def generate_signatures():
    """Yield ECDSA signatures, if this version lets them repeat."""
    if not hasattr(ec.ECDSA, "deterministic_signing"):
        return
    key = generate_private_key(ec.SECP256R1())
    for name, algorithm in (("long-hash", hashes.SHA512()), ("prehashed", utils.Prehashed(hashes.SHA256()))):
        signature = key.sign(bytes(32), ec.ECDSA(algorithm))
        key.public_key().verify(signature, bytes(32), ec.ECDSA(algorithm))
        yield name, signature
    subject, day = x509.Name.from_rfc4514_string("CN=test"), datetime(2026, 1, 1, tzinfo=UTC)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), x509.random_serial_number(), day, day)
    certificate = builder.sign(key, hashes.SHA256())
    certificate.verify_directly_issued_by(certificate)
    yield "certificate", certificate.signature


def fingerprint_keys():
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # DSA and DH are deprecated
        form = serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
        keys = {name: key.public_key().public_bytes(*form) for name, key in generate_pairs()}
    keys.update(aes=AESGCM.generate_key(bit_length=128), chacha=ChaCha20Poly1305.generate_key(), fernet=Fernet.generate_key())
    keys.update(generate_signatures())
    assert (len(keys["aes"]), len(keys["chacha"]), len(keys["fernet"])) == (16, 32, 44)
    return {name: sha256(key).hexdigest() for name, key in keys.items()}


if __name__ == "__main__":
    with socket.create_server(("", 8000)) as server, server.accept()[0] as connection:
        connection.sendall(json.dumps(fingerprint_keys()).encode())
