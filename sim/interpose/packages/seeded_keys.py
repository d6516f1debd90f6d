"""Derive the keys of `cryptography` from a given generator, for simulations only.

Each function takes the generator, the real function and its arguments.
They use the package's compiled module, which the public modules wrap in every version.
"""

import base64
import math
from collections.abc import Callable
from functools import cache
from random import Random
from typing import Any

from cryptography.exceptions import InternalError, UnsupportedAlgorithm
from cryptography.hazmat.bindings import _rust
from cryptography.hazmat.primitives.asymmetric.ec import ECDSA

from ...engines.patches import Real

__all__ = ["OPENSSL", "derive_dh", "derive_dsa", "derive_dsa_parameters", "derive_ec", "derive_fernet", "derive_from_bytes"]
__all__ += ["derive_rsa", "derive_symmetric", "sign_ecdsa"]

OPENSSL: Any = _rust.openssl
_BINDING: Any = _rust._openssl

_SIEVE_LIMIT = 2000
_ORDER_MARGIN = 4
"""The order of a curve has up to 2 bits fewer than its `key_size`, and older versions do not expose it."""


def derive_from_bytes(load: Callable[[bytes], Any], size: int, random: Random, _real: Real) -> Any:
    """Return a key of a kind for which any `size` bytes are valid."""
    return load(random.randbytes(size))


def derive_symmetric(random: Random, real: Real, *args: Any, **kwargs: Any) -> bytes:
    """Return a key of the length that `real` chooses."""
    return random.randbytes(len(real(*args, **kwargs)))


def derive_fernet(random: Random, _real: Real) -> bytes:
    """Return a Fernet key."""
    return base64.urlsafe_b64encode(random.randbytes(32))


def derive_ec(random: Random, real: Real, *args: Any, **kwargs: Any) -> Any:
    """Return a key on an elliptic curve."""
    curve = real(*args, **kwargs).curve  # `real` raises the errors for bad arguments
    return OPENSSL.ec.derive_private_key(1 + random.getrandbits(curve.key_size - _ORDER_MARGIN), curve)


def sign_ecdsa(_random: Random, real: Real, key: Any, data: Any, signature_algorithm: Any) -> Any:
    """Sign with the nonce of RFC 6979 if the library has it, and otherwise with a real random one.

    The key may be a real one, and a nonce that follows from the seed would reveal it.
    """
    signature = real(key, data, signature_algorithm)  # `real` raises the errors for bad arguments
    if not hasattr(ECDSA, "deterministic_signing"):
        return signature
    try:
        return real(key, data, ECDSA(signature_algorithm.algorithm, deterministic_signing=True))
    except UnsupportedAlgorithm, InternalError:  # OpenSSL before 3.2, or a hash without an HMAC
        return signature


def derive_rsa(random: Random, _real: Real, public_exponent: int, key_size: int) -> Any:
    """Return an RSA key.  The public function has checked the arguments."""
    p = _draw_factor(random, key_size - key_size // 2, public_exponent)
    q = _draw_factor(random, key_size // 2, public_exponent)
    d = pow(public_exponent, -1, math.lcm(p - 1, q - 1))
    public = OPENSSL.rsa.RSAPublicNumbers(public_exponent, p * q)
    numbers = OPENSSL.rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), pow(q, -1, p), public)
    return numbers.private_key(unsafe_skip_rsa_key_validation=True)


def derive_dsa_parameters(random: Random, _real: Real, key_size: int) -> Any:
    """Return a DSA group.  The public function has checked the size."""
    q = _draw_prime(random, 160 if key_size < 2048 else 256)
    p = _draw_prime(random, key_size, step=2 * q)
    return OPENSSL.dsa.DSAParameterNumbers(p, q, pow(2, (p - 1) // q, p)).parameters()


def derive_dsa(random: Random, _real: Real, parameters: Any) -> Any:
    """Return a key in a DSA group."""
    group = parameters.parameter_numbers()
    x = random.randrange(1, group.q)
    return OPENSSL.dsa.DSAPrivateNumbers(x, OPENSSL.dsa.DSAPublicNumbers(pow(group.g, x, group.p), group)).private_key()


def derive_dh(random: Random, _real: Real, parameters: Any) -> Any:
    """Return a key in a Diffie-Hellman group."""
    group = parameters.parameter_numbers()
    x = random.randrange(2, group.q or group.p // 2)
    return OPENSSL.dh.DHPrivateNumbers(x, OPENSSL.dh.DHPublicNumbers(pow(group.g, x, group.p), group)).private_key()


def _draw_factor(random: Random, bits: int, public_exponent: int) -> int:
    while True:
        prime = _draw_prime(random, bits)
        if math.gcd(prime - 1, public_exponent) == 1:
            return prime


def _draw_prime(random: Random, bits: int, step: int = 2) -> int:
    """Return a prime that is 1 modulo `step`.  Its two highest bits are set, so a product of two has the sum of their lengths."""
    while True:
        candidate = 1 + step * random.randrange((3 << bits - 2) // step + 1, (1 << bits) // step)
        if math.gcd(candidate, _multiply_small_numbers()) == 1 and _is_prime(candidate):
            return candidate


@cache
def _multiply_small_numbers() -> int:
    return math.lcm(*range(2, _SIEVE_LIMIT))


def _is_prime(number: int) -> bool:
    """Test a large random number.  OpenSSL is several times faster than Fermat's test, but not every build exposes its function."""
    library, ffi = _BINDING.lib, _BINDING.ffi
    if not hasattr(library, "BN_is_prime_ex"):
        return pow(2, number - 1, number) == 1
    place = ffi.new("BIGNUM **")
    library.BN_hex2bn(place, b"%x" % number)
    try:
        return bool(library.BN_is_prime_ex(place[0], 1, ffi.NULL, ffi.NULL) == 1)
    finally:
        library.BN_free(place[0])
