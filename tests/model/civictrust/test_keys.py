"""Key rings of nodes, and secrets that only an installation's nodes can open."""

import pytest

from killpoint.model.civictrust.keys import KeyRing, public_of, sign, verify

RING = KeyRing(("registry", "court"))
SECRET = b"s" * 32


def test_a_sealed_secret_opens_only_for_its_key_and_installation() -> None:
    sealed = RING.seal("registry-2", SECRET)
    assert KeyRing(("registry",)).unseal("registry-2", sealed) == SECRET
    for ring, key in ((RING, "registry-3"), (KeyRing(("registry",), "another"), "registry-2")):
        with pytest.raises(ValueError, match=f"the secret of key {key} cannot be opened"):
            ring.unseal(key, sealed)


def test_sealing_is_deterministic_and_never_reuses_a_nonce() -> None:
    assert RING.seal("k", SECRET) == RING.seal("k", SECRET)
    nonces = {RING.seal(key, secret)[:12] for key in ("k", "l") for secret in (SECRET, b"t" * 32)}
    assert len(nonces) == 4
    assert SECRET not in RING.seal("k", SECRET)


def test_no_bit_of_a_sealed_secret_can_be_changed() -> None:
    sealed = RING.seal("k", SECRET)
    for place in range(len(sealed)):
        damaged = bytearray(sealed)
        damaged[place] ^= 1
        with pytest.raises(ValueError, match="cannot be opened"):
            RING.unseal("k", bytes(damaged))
    for length in range(len(sealed)):
        with pytest.raises(ValueError, match="cannot be opened"):
            RING.unseal("k", sealed[:length])


def test_adding_a_key_to_one_ring_does_not_change_others() -> None:
    own = RING.copy_for_node()
    own.take_all({"registry-2": RING.seal("registry-2", SECRET)})
    assert verify(own.public["registry-2"], b"message", sign(own.secrets["registry-2"], b"message"))
    assert "registry-2" not in RING.secrets
    assert "registry-2" not in RING.public
    assert own.secrets["court"] == RING.secrets["court"]


def test_a_secret_must_have_32_bytes() -> None:
    with pytest.raises(ValueError, match="an Ed25519 secret has 32 bytes, and this one has 5"):
        RING.seal("k", b"short")
    with pytest.raises(ValueError, match="has 0"):
        public_of(b"")


def test_the_registrar_key_differs_from_issuer_keys() -> None:
    ring = KeyRing(("registrar", "/registrar", ""))
    assert ring.registrar not in ring.secrets.values()
    assert ring.registrar_public == public_of(ring.registrar)
