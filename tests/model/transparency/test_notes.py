"""Signed notes, checkpoints and receipts follow their specifications.  Malformed ones give a one-sentence error."""

from base64 import b64encode
from hashlib import sha256

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from killpoint.model.transparency.checkpoint import Checkpoint, open_checkpoint, parse_checkpoint, parse_decimal, sign_checkpoint
from killpoint.model.transparency.merkle import MerkleTree
from killpoint.model.transparency.note import NoteError, VerifierKey, open_note, parse_note, public_key, sign_note
from killpoint.model.transparency.receipts import Receipt, ReceiptError, verify_receipt

SECRET, OTHER = bytes(range(32)), bytes(32)
PUBLIC = public_key(SECRET)

# The examples of the specifications.
EXAMPLE_KEY = "example.com/foo+530d903a+AekyeRrm56hApGFkyQR4ZCbV54Id2LKaANYcrnKv3U2k"
EXAMPLE_SIGNATURE = "Uw2QOkn8srV1yJGh2VYRlL1Tnagv1YEq6TfXppzi2ONncAlTgK7Ztg1ERYNZXsYjOBH3mFXmRKuwHjG1Yu72IneyaQM="
EXAMPLE = f"This is an example message.\n\n\u2014 example.com/foo {EXAMPLE_SIGNATURE}\n"
CHECKPOINT = "example.com/behind-the-sofa\n20852163\nCsUYapGGPo4dkMgIAUqom/Xajj7h2fB2MPA3j2jxq2I=\n"


def test_the_published_note_is_signed_with_the_published_key() -> None:
    key = VerifierKey.decode(EXAMPLE_KEY)
    assert open_note(EXAMPLE, [key]) == "This is an example message.\n"
    assert key.encode() == EXAMPLE_KEY
    with pytest.raises(NoteError, match="does not belong to this text"):
        open_note(EXAMPLE.replace("example message", "example massage"), [key])


def test_the_published_checkpoint() -> None:
    found = parse_checkpoint(CHECKPOINT)
    assert (found.origin, found.size, found.root.hex()[:8]) == ("example.com/behind-the-sofa", 20852163, "0ac5186a")
    assert found.text() == CHECKPOINT


def test_a_note_matches_the_specification_byte_for_byte() -> None:
    key = Ed25519PrivateKey.from_private_bytes(SECRET)
    public = key.public_key().public_bytes_raw()
    key_id = sha256(b"log.example\x0a\x01" + public).digest()[:4]
    signature = b64encode(key_id + key.sign(b"one\n\ntwo\n")).decode()
    assert sign_note("one\n\ntwo\n", "log.example", SECRET) == f"one\n\ntwo\n\n\u2014 log.example {signature}\n"


def test_signatures_by_unknown_keys_are_ignored() -> None:
    note = sign_note("text\n", "log", SECRET) + sign_note("text\n", "witness", OTHER).partition("\n\n")[2]
    log, witness = VerifierKey("log", PUBLIC), VerifierKey("witness", public_key(OTHER))
    assert open_note(note, [log]) == open_note(note, [witness]) == open_note(note, [log, witness]) == "text\n"
    # The same name with another key, and the same key with another name, are other signers.
    for stranger in (VerifierKey("log", public_key(OTHER)), VerifierKey("log2", PUBLIC)):
        with pytest.raises(NoteError, match=r"signed by log, witness, and no signature is by a key that is known here"):
            open_note(note, [stranger])


def test_one_wrong_signature_by_a_known_key_refuses_the_note() -> None:
    right = sign_note("text\n", "log", SECRET)
    wrong = sign_note("test\n", "witness", OTHER).partition("\n\n")[2]
    with pytest.raises(NoteError, match="the signature by witness"):
        open_note(right + wrong, [VerifierKey("log", PUBLIC), VerifierKey("witness", public_key(OTHER))])


SIGNED = sign_note("text\n", "log", SECRET)


@pytest.mark.parametrize(
    ("note", "sentence"),
    [
        ("", "an empty line"),
        ("text\n", "an empty line"),
        (SIGNED[:-1], "cut off"),
        (SIGNED.replace("text", "te\rxt"), "control characters"),
        (SIGNED.replace("text", "te\udc00xt"), "UTF-8"),
        (SIGNED.replace("\u2014", "-"), "a signature line must be a dash"),
        (SIGNED + "\u2014 log\n", "a signature line must be a dash"),
        (SIGNED.replace(" log ", " l+g "), "cannot be the name of a key"),
        (SIGNED.replace(" log ", " l\u00a0g "), "cannot be the name of a key"),
        (SIGNED.replace(" log ", " log !"), "is not base64"),
        (SIGNED + "\u2014 log AAAAAA==\n", "too few for"),
        (SIGNED + "\u2014 log AAAAAAB=\n", "is not base64"),  # a non-canonical encoding that decoders accept
        ("x" * 1_000_001, "is too long"),
    ],
)
def test_a_malformed_note_is_refused(note: str, sentence: str) -> None:
    with pytest.raises(NoteError, match=sentence):
        parse_note(note)


@pytest.mark.parametrize(
    ("key", "sentence"),
    [
        ("log", "not a verifier key"),
        (EXAMPLE_KEY.replace("foo", "bar"), "was not copied completely"),
        (EXAMPLE_KEY.replace("+Ae", "+Be"), "only Ed25519"),
        ("log+00000000+AQ==", "has 0 bytes"),
    ],
)
def test_a_malformed_key_is_refused(key: str, sentence: str) -> None:
    with pytest.raises(NoteError, match=sentence):
        VerifierKey.decode(key)


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        (CHECKPOINT[:-1], "cut off"),
        ("log\n3\n", "at least three lines"),
        (CHECKPOINT + "\n", "no empty line"),
        (CHECKPOINT.replace("\n2085", "\n02085"), "without leading zeros"),
        (CHECKPOINT.replace("\n2085", "\n-2085"), "without leading zeros"),
        (CHECKPOINT.replace("\n2085", "\n\u0662085"), "without leading zeros"),
        (CHECKPOINT.replace("2I=", "2I"), "not base64"),
        ("log\n3\nAAAA\n", "has 3 bytes"),
    ],
)
def test_a_malformed_checkpoint_is_refused(text: str, sentence: str) -> None:
    with pytest.raises(NoteError, match=sentence):
        parse_checkpoint(text)


def test_a_checkpoint_is_signed_under_its_origin() -> None:
    checkpoint = Checkpoint("log", 3, sha256(b"root").digest(), ("extension",))
    note = sign_checkpoint(checkpoint, SECRET)
    assert open_checkpoint(note, PUBLIC, "log") == checkpoint
    with pytest.raises(NoteError, match="belongs to the log 'log', not to 'civictrust'"):
        open_checkpoint(note, PUBLIC)
    with pytest.raises(NoteError, match="no signature is by a key"):
        open_checkpoint(sign_note(checkpoint.text(), "another", SECRET), PUBLIC, "log")


# -- receipts --------------------------------------------------------------------------------------------

DIGESTS = tuple(sha256(bytes([number])).digest() for number in range(11))
TREE = MerkleTree(DIGESTS)
NOTE = sign_checkpoint(Checkpoint("civictrust", 11, TREE.root()), SECRET)
RECEIPTS = tuple(Receipt(index, digest, TREE.inclusion_proof(index), NOTE) for index, digest in enumerate(DIGESTS))


def test_receipts_verify_after_a_round_trip() -> None:
    for digest, receipt in zip(DIGESTS, RECEIPTS, strict=True):
        assert Receipt.decode(receipt.encode()) == receipt
        assert verify_receipt(receipt, digest, PUBLIC) is None


def test_the_first_failed_receipt_check_is_named() -> None:
    good = RECEIPTS[4]
    other_log = Receipt(5, good.digest, good.proof, sign_checkpoint(Checkpoint("civictrust", 11, TREE.root()), OTHER))
    assert verify_receipt(other_log, DIGESTS[5], PUBLIC) == "checkpoint"
    assert verify_receipt(good, DIGESTS[4], PUBLIC, "example.com/staging") == "checkpoint"
    assert verify_receipt(Receipt(4, good.digest, good.proof, "no note"), DIGESTS[4], PUBLIC) == "checkpoint"
    assert verify_receipt(Receipt(5, good.digest, good.proof, NOTE), DIGESTS[5], PUBLIC) == "inclusion"
    assert verify_receipt(Receipt(4, DIGESTS[5], good.proof, NOTE), DIGESTS[5], PUBLIC) == "inclusion"
    assert verify_receipt(good, DIGESTS[5], PUBLIC) == "hash"


@pytest.mark.parametrize(
    ("old", "new", "sentence"),
    [
        (b"tlog-proof@v1", b"tlog-proof@v2", "or has another version"),
        (b"extra ", b"", "line 2 of a receipt must begin"),
        (b"index 4", b"index 04", "without leading zeros"),
        (b"index 4\n", b"index 4\nAAAA\n", "hash 1 of the receipt's proof has 3 bytes"),
        (b"index 4\n", b"index 4\n?\n", "is not base64"),
        (b"index", b"\xff", "UTF-8"),
    ],
)
def test_a_malformed_receipt_is_refused(old: bytes, new: bytes, sentence: str) -> None:
    with pytest.raises(ReceiptError, match=sentence):
        Receipt.decode(RECEIPTS[4].encode().replace(old, new))


@pytest.mark.medium
@seed(3)
@settings(max_examples=300, deadline=None, database=None)
@given(st.data())
def test_a_changed_receipt_does_not_verify(data: st.DataObject) -> None:
    whole = bytearray(RECEIPTS[9].encode())
    place = data.draw(st.integers(0, len(whole) - 1))
    whole[place] = data.draw(st.integers(0, 255).filter(lambda byte: byte != whole[place]))
    try:
        found = Receipt.decode(bytes(whole))
    except ReceiptError:
        return
    assert verify_receipt(found, DIGESTS[9], PUBLIC) is not None


def test_a_number_has_at_most_eighteen_digits_so_that_it_fits_into_64_bits() -> None:
    assert parse_decimal("9" * 18, "the size") == 10**18 - 1
    with pytest.raises(NoteError, match="the size must be a decimal number"):
        parse_decimal("9" * 19, "the size")
