"""Offline verification: the order of the checks, forged registers and malformed bundles."""

import json

import msgspec
import pytest
import rfc8785

from killpoint.model.civictrust.document import Document, DocumentVerdict, Signed, issue_document
from killpoint.model.civictrust.keys import KeyRing, public_of, sign
from killpoint.model.civictrust.ledger import Ledger
from killpoint.model.civictrust.verification import Trust, make_bundle, verify_bundle, verify_bundles, verify_stored
from killpoint.model.transparency import Checkpoint, MerkleTree, Receipt, public_key, sign_checkpoint

KEYS = KeyRing(("registry", "court"))
LOG, THIEF = b"l" * 32, b"t" * 32
TRUST = Trust(public_key(LOG), KEYS.registrar_public, KEYS.public)
SECOND = b"2" * 32


class Cluster:
    """A ledger, and a transparency log with a leaf for everything issued."""

    def __init__(self) -> None:
        self.ledger = Ledger(KEYS.public)
        self.keys = KEYS.copy_for_node()
        self.documents: dict[str, Signed] = {}

    def tell(self, *command: object) -> tuple[str, object]:
        outcome = self.ledger.apply(self.ledger.index + 1, command)
        self.keys.take_all(self.ledger.sealed_secrets())
        return outcome

    def issue(self, request: str, at: float, issuer: str = "registry") -> Signed:
        key = self.ledger.active_key(issuer)
        signed = issue_document(Document(request, issuer, "a deed", 1.0).with_signing_key(key), self.keys.secrets[key])
        assert self.tell("issue", request, key, signed.digest, signed.signature, at, "")[0] == "issued"
        self.documents[request] = signed
        return signed

    def rotate(self, overlap: float, at: float) -> None:
        command = ("rotate", "registry", "registry-2", public_of(SECOND), KEYS.seal("registry-2", SECOND), overlap, at)
        assert self.tell(*command)[0] == "rotated"

    def receipt(self, signed: Signed, secret: bytes = LOG) -> bytes:
        digests = [bytes.fromhex(entry.digest) for entry in self.ledger.entries]
        tree = MerkleTree()
        for digest in digests:
            tree.append(digest)
        place = digests.index(bytes.fromhex(signed.digest))
        note = sign_checkpoint(Checkpoint("civictrust", len(digests), tree.root()), secret)
        return Receipt(place, digests[place], tuple(tree.inclusion_proof(place)), note).encode()

    def bundle(self, signed: Signed) -> bytes:
        return make_bundle(signed, self.receipt(signed), self.ledger, self.keys)


@pytest.fixture
def cluster() -> Cluster:
    cluster = Cluster()
    for number in range(5):
        cluster.issue(f"d{number}", at=100.0 + number)
    return cluster


def changed(bundle: bytes, **fields: object) -> bytes:
    """Return a copy of the bundle in canonical form, with these fields changed."""
    return rfc8785.dumps({**json.loads(bundle), **fields}) + b"\n"


def test_a_bundle_verifies_without_the_cluster(cluster: Cluster) -> None:
    found = verify_bundle(cluster.bundle(cluster.documents["d3"]), TRUST)
    assert (found.verdict, found.failed, found.request) == (DocumentVerdict.VALID, "", "d3")
    assert found.reason == "signed with the key registry, at log index 4"


def test_the_first_step_that_fails_is_named_whatever_else_is_wrong(cluster: Cluster) -> None:
    one, other = cluster.documents["d1"], cluster.documents["d2"]
    good = cluster.bundle(one)
    receipt = Receipt.decode(cluster.receipt(one))
    foreign = cluster.receipt(one, secret=THIEF)
    torn = msgspec.structs.replace(receipt, index=2)
    unsigned = "00" * 64
    cases = {
        "checkpoint": {"receipt": foreign.decode(), "signature": unsigned},
        "inclusion": {"receipt": torn.encode().decode(), "signature": unsigned},
        "hash": {"receipt": cluster.receipt(other).decode(), "signature": unsigned},
        "issuer": {"signature": unsigned},
    }
    for step, fields in cases.items():
        found = verify_bundle(changed(good, **fields), TRUST)
        expected = DocumentVerdict.INVALID_SIGNATURE if step == "issuer" else DocumentVerdict.INVALID_PROOF
        assert (found.failed, found.verdict) == (step, expected)
    assert verify_bundle(changed(good, receipt="none"), TRUST).failed == "checkpoint"


def test_no_byte_of_a_bundle_can_be_changed(cluster: Cluster) -> None:
    good = cluster.bundle(cluster.documents["d1"])
    for place in range(0, len(good), 3):
        damaged = bytearray(good)
        damaged[place] ^= 1 << place % 8
        found = verify_bundle(bytes(damaged), TRUST)
        assert found.failed, f"byte {place}: {found}"


def test_a_truncated_bundle_is_invalid(cluster: Cluster) -> None:
    good = cluster.bundle(cluster.documents["d1"])
    assert {verify_bundle(good[:length], TRUST).failed for length in range(0, len(good), 7)} == {"bundle"}


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"", "it is not valid JSON at character 0; it may have been cut off"),
        (b"\xff\xfe{}", "byte 0 is not UTF-8"),
        (b"[]", "its format is not civictrust-bundle"),
        (b'{"format":"civictrust-bundle","version":2}', "its version is 2, and this program reads version 1"),
        (b"[" * 100_000, "it is nested too deeply"),
        (b'{"format":"civictrust-bundle","version":1}', "Object missing required field `document`"),
    ],
)
def test_a_malformed_bundle_gets_a_clear_reason(data: bytes, why: str) -> None:
    assert verify_bundle(data, TRUST).reason == f"this is not a valid bundle: {why}"


def test_a_document_with_another_key_id_is_another_document(cluster: Cluster) -> None:
    cluster.rotate(overlap=100.0, at=200.0)
    signed = cluster.issue("new", at=201.0)
    good = cluster.bundle(signed)
    assert signed.key == "registry-2"
    assert verify_bundle(good, TRUST).verdict is DocumentVerdict.VALID
    document = {**json.loads(good)["document"], "key": "registry"}
    assert verify_bundle(changed(good, document=document), TRUST).failed == "hash"


def test_a_thief_cannot_forge_the_register(cluster: Cluster) -> None:
    # With the issuer's key the thief signs a register in which that key is not revoked.
    signed = cluster.documents["d4"]
    cluster.tell("revoke", "registry", 103.5)
    suspect = cluster.bundle(signed)
    assert verify_bundle(suspect, TRUST).verdict is DocumentVerdict.SUSPECT
    register = json.loads(suspect)["register"]
    for period in register["keys"]:
        period.pop("revoked"), period.pop("suspect")
    told = b"civictrust-register 1\n" + rfc8785.dumps(register)
    forged = changed(suspect, register=register, registrar=sign(KEYS.secrets["registry"], told).hex())
    assert verify_bundle(forged, TRUST).reason == "the bundle's key register is not signed by the cluster's registrar"


def test_a_register_is_valid_only_for_its_document(cluster: Cluster) -> None:
    one, other = (json.loads(cluster.bundle(cluster.documents[request])) for request in ("d1", "d2"))
    mixed = rfc8785.dumps({**one, "register": other["register"], "registrar": other["registrar"]}) + b"\n"
    assert verify_bundle(mixed, TRUST).reason == "the bundle's key register belongs to another document"


def test_a_revocation_in_a_later_bundle_applies_to_an_earlier_one(cluster: Cluster) -> None:
    early = [cluster.bundle(cluster.documents[request]) for request in ("d0", "d4")]
    assert [found.verdict for found in verify_bundles(early, TRUST)] == ["VALID", "VALID"]
    cluster.tell("revoke", "registry", 103.5)
    late = cluster.bundle(cluster.documents["d1"])
    assert [found.verdict for found in verify_bundles([*early, b"garbage", late], TRUST)] == ["VALID", "SUSPECT", "INVALID_PROOF", "VALID"]


def test_a_revocation_after_a_restore_counts_though_an_older_bundle_has_a_higher_index(cluster: Cluster) -> None:
    checkpoint = cluster.ledger.snapshot()
    for time in range(200, 205):
        cluster.tell("clock", time)
    before = cluster.bundle(cluster.documents["d4"])
    cluster.ledger = Ledger.load(KEYS.public, checkpoint)
    cluster.tell("revoke", "registry", 103.5)
    after = cluster.bundle(cluster.documents["d4"])
    assert [found.verdict for found in verify_bundles([before, after], TRUST)] == ["SUSPECT", "SUSPECT"]


def test_only_the_registrar_can_vouch_for_a_later_issuer(cluster: Cluster) -> None:
    cluster.tell("register", "port-2", "port", public_of(SECOND), KEYS.seal("port-2", SECOND), 200.0)
    bundle = cluster.bundle(cluster.issue("ship", at=201.0, issuer="port"))
    assert verify_bundle(bundle, TRUST).verdict is DocumentVerdict.VALID
    assert verify_bundle(bundle, msgspec.structs.replace(TRUST, registrar=public_of(THIEF))).failed == "issuer"


def test_another_cluster_is_not_trusted(cluster: Cluster) -> None:
    good = cluster.bundle(cluster.documents["d1"])
    others = KeyRing(("registry",), "another passphrase")
    assert verify_bundle(good, msgspec.structs.replace(TRUST, issuers=others.public)).failed == "issuer"
    unknown = verify_bundle(good, msgspec.structs.replace(TRUST, issuers={}))
    assert unknown.reason == "the issuer registry is not among the trusted issuers"
    assert verify_bundle(good, msgspec.structs.replace(TRUST, registrar=others.registrar_public)).failed == "issuer"


def test_an_unlogged_document_has_no_bundle(cluster: Cluster) -> None:
    stray = issue_document(Document("stray", "court", "a deed", 1.0), KEYS.secrets["court"])
    with pytest.raises(ValueError, match="is not in the log"):
        make_bundle(stray, b"", cluster.ledger, cluster.keys)


def test_stored_documents_get_the_ledgers_verdict(cluster: Cluster) -> None:
    def forged(request: str, issuer: str, secret: bytes, key: str = "") -> Signed:
        return issue_document(Document(request, issuer, "a deed", 1.0, key), secret)

    cluster.tell("revoke", "registry", 103.5)
    court = KEYS.secrets["court"]
    stray = forged("stray", "court", court)
    verdicts = {
        DocumentVerdict.VALID: [cluster.documents["d0"], stray],
        DocumentVerdict.SUSPECT: [cluster.documents["d4"]],
        DocumentVerdict.REVOKED: [forged("late", "registry", KEYS.secrets["registry"])],
        DocumentVerdict.INVALID_SIGNATURE: [
            forged("a", "court", THIEF),
            forged("b", "nobody", court),
            forged("c", "registry", court, "court"),
        ],
        DocumentVerdict.INVALID_PROOF: [msgspec.structs.replace(stray, digest="00" * 32)],
    }
    for verdict, documents in verdicts.items():
        assert [verify_stored(signed, cluster.ledger).verdict for signed in documents] == [verdict] * len(documents)
