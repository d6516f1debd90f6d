"""Make the keys that hosts generate with `cryptography` depend on the run's seed.

The package links its own OpenSSL, whose generator cannot be replaced.  So the compiled functions that generate keys are patched in place,
which reaches every reference to them.  Callers outside hosts, and the hosts of a real run, get the real functions.

Process hosts need no patch, because their OpenSSL is seeded by the preloaded `getentropy`.
"""

from collections.abc import Callable, Iterator
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from cryptography.hazmat.bindings import _rust

from ...engines.patches import Patch, Real, Toggle, for_hosts_with_real
from ..native import in_place
from . import seeded_keys
from .private_names import PrivateNames
from .seeded_keys import OPENSSL

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "PRIVATE_NAMES"]

_FROM_BYTES = (
    ("ed25519", "generate_key", "from_private_bytes", 32),
    ("x25519", "generate_key", "from_private_bytes", 32),
    ("ed448", "generate_key", "from_private_bytes", 57),
    ("x448", "generate_key", "from_private_bytes", 56),
    *(("mldsa", f"generate_mldsa{level}_key", f"from_mldsa{level}_seed_bytes", 32) for level in (44, 65, 87)),
    *(("mlkem", f"generate_mlkem{level}_key", f"from_mlkem{level}_seed_bytes", 64) for level in (768, 1024)),
)
"""The module, the function that generates a key, the function that loads one, and the number of bytes.  Older versions lack some."""

_NAMES = [f"openssl.{name}.{function}" for name, *functions, _ in _FROM_BYTES for function in functions]
_NAMES += [f"openssl.{name}.generate_private_key" for name in ("ec", "rsa", "dsa.DSAParameters", "dh.DHParameters")]
_NAMES += [
    "openssl.dsa.generate_parameters",
    "openssl.ec.ECPrivateKey.sign",
    "openssl.aead.AESGCM.generate_key",
    "fernet.Fernet.generate_key",
]
_NAMES += ["cobblestone.Cobblestone128Encryptor.generate_key"]
PRIVATE_NAMES = (PrivateNames("cryptography", "51.0.1", _rust.__name__, tuple(_NAMES)),)


def _derive(derive: Callable[..., Any], machine: Machine, real: Real, /, *args: Any, **kwargs: Any) -> Any:
    if not machine.world.event_log.repeatable:  # a draw would change the replay of older schedules
        return real(*args, **kwargs)
    # One draw for each key, so that the search for primes does not shift the host's later draws.
    return derive(Random(machine.entropy.getrandbits(256)), real, *args, **kwargs)


def _generate(derive: Callable[..., Any], machine: Machine, real: Real, /, *args: Any, **kwargs: Any) -> Any:
    key = _derive(derive, machine, real, *args, **kwargs)
    log = machine.world.event_log
    if log.repeatable:
        log.seeded_keys.add(key)
    return key


def _for_static_method(real: Real, simulated: Callable[..., Any]) -> Any:
    return staticmethod(for_hosts_with_real(real, simulated))


def _list_patches() -> Iterator[Patch | Toggle]:
    for name, generate, load, size in _FROM_BYTES:
        module = getattr(OPENSSL, name, None)
        if hasattr(module, generate):
            derive = partial(seeded_keys.derive_from_bytes, getattr(module, load), size)
            yield in_place(getattr(module, generate), partial(_generate, derive))
    yield in_place(OPENSSL.ec.generate_private_key, partial(_generate, seeded_keys.derive_ec))
    yield in_place(OPENSSL.rsa.generate_private_key, partial(_generate, seeded_keys.derive_rsa))
    yield in_place(OPENSSL.dsa.generate_parameters, partial(_derive, seeded_keys.derive_dsa_parameters))
    yield Patch(OPENSSL.dsa.DSAParameters, "generate_private_key", partial(_generate, seeded_keys.derive_dsa), for_hosts_with_real)
    yield Patch(OPENSSL.dh.DHParameters, "generate_private_key", partial(_generate, seeded_keys.derive_dh), for_hosts_with_real)
    # A signature does not use its draw, but the later draws of saved schedules depend on it.
    yield Patch(OPENSSL.ec.ECPrivateKey, "sign", partial(_derive, seeded_keys.sign_ecdsa), for_hosts_with_real)
    for cipher in (*vars(OPENSSL.aead).values(), *vars(getattr(_rust, "cobblestone", OPENSSL)).values()):
        if hasattr(cipher, "generate_key"):
            yield Patch(cipher, "generate_key", partial(_generate, seeded_keys.derive_symmetric), _for_static_method)
    if fernet := getattr(_rust, "fernet", None):  # in older versions it is Python code that calls `os.urandom`
        yield Patch(fernet.Fernet, "generate_key", partial(_generate, seeded_keys.derive_fernet), _for_static_method)


PATCHES = () if PRIVATE_NAMES[0].describe_missing() else tuple(_list_patches())  # no run is then decided
