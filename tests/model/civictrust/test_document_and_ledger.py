"""Canonical documents, signatures and the ledger's basic commands."""

from random import Random

import pytest

from killpoint.model.civictrust.document import Document, canonical_text, content_of, digest_of, issue_document, parse_signed
from killpoint.model.civictrust.keys import KeyRing, verify
from killpoint.model.civictrust.ledger import Ledger
from killpoint.model.civictrust.recovery import issue_command

KEYS = KeyRing(("registry", "court"))


def signed(request: str, issuer: str = "registry", at: float = 1.0):
    return issue_document(Document(request, issuer, f"subject of {request}", at), KEYS.secrets[issuer])


def test_a_document_has_one_canonical_form_whatever_the_order_of_its_fields() -> None:
    document = Document(request="d1", issuer="court", subject='é"\n', issued_at=1.0)
    assert document.to_canonical_json() == b'{"issued_at":1,"issuer":"court","request":"d1","subject":"\xc3\xa9\\"\\n"}'


def test_issuing_the_same_request_twice_makes_the_same_bytes() -> None:
    assert content_of(signed("d1")) == content_of(signed("d1"))


def test_content_round_trips_with_its_digest() -> None:
    one = signed("d1")
    again = parse_signed(content_of(one))
    assert again == one
    assert digest_of(again.document) == one.digest


def test_content_from_before_documents_named_their_key_keeps_its_bytes() -> None:
    old = (
        b'{"document":{"issued_at":1.5,"issuer":"registry","request":"d1","subject":"\xc3\xa9\\"\\n"},"signature":"3e9ab72601a398d049a94f2d'
        b'11b98fc8bec230cce9141dcfcadbe8929a763467f04096d55322437107424b28485ab8faaf8c2b6ca962f008a10cfb9e170f6709"}'
    )
    parsed = parse_signed(old)
    assert content_of(parsed) == old
    assert (parsed.key, parsed.document.signer) == ("", "registry")
    assert parsed == issue_document(Document("d1", "registry", 'é"\n', 1.5), KEYS.secrets["registry"])


def test_the_digest_covers_the_id_of_the_key() -> None:
    document = signed("d1").document
    assert document.with_signing_key("registry") == document
    second = document.with_signing_key("registry-2")
    assert digest_of(second) != digest_of(document)
    assert parse_signed(content_of(issue_document(second, KEYS.secrets["court"]))).key == "registry-2"


def test_a_stored_document_must_be_canonical() -> None:
    content = content_of(signed("d1"))
    for other in (
        content + b"\n",
        content.replace(b'"issued_at":1', b'"issued_at":1.0'),
        content.replace(b'{"document"', b'{"a":0,"document"'),
    ):
        with pytest.raises(ValueError, match="its bytes are not in canonical form"):
            parse_signed(other)


@pytest.mark.parametrize("typed", [b'{"b": 1.0,\n "a": "\xc3\xa9"}', b'\xef\xbb\xbf{"b": 1,\r\n "a": "\\u00e9"}\r\n'])
def test_user_json_has_one_canonical_text(typed: bytes) -> None:
    assert canonical_text(typed) == '{"a":"é","b":1}'


@pytest.mark.parametrize("number", ["1234567890123456.78", "0.123456789012345678", "9007199254740990.5", "1e-400", "1e-" + "9" * 30])
def test_a_number_whose_value_would_change_is_refused(number: str) -> None:
    with pytest.raises(ValueError, match=r"which would be signed as .*; write it as a string"):
        canonical_text(b'{"a": [%b]}' % number.encode())


def test_a_number_whose_value_is_kept_is_accepted() -> None:
    assert canonical_text(b'{"a": [0.1, 19.90, 1E2, 0.30000000000000004]}') == '{"a":[0.1,19.9,100,0.30000000000000004]}'


def test_brackets_in_strings_and_the_largest_number_are_accepted() -> None:
    assert canonical_text(b'{"a": "' + b"[" * 1000 + b'\\"{"}').startswith('{"a":"[[[')
    assert canonical_text(b'{"a": [-9007199254740991, 1e-7]}') == '{"a":[-9007199254740991,1e-7]}'
    assert canonical_text(b'{"a":' + b"[" * 63 + b"]" * 63 + b"}").count("[") == 63


@pytest.mark.parametrize(
    ("typed", "why"),
    [
        (b"", "the document is empty"),
        (b"\xef\xbb\xbf \r\n", "the document is empty"),
        (b" " * 100_000_000, "the document has 100,000,000 bytes; at most 1,048,576 can be issued"),
        (b'{"a": "\xe9"}', "the document is not UTF-8: byte 7 cannot be read; save it as UTF-8"),
        (b'{"a":' + b"[" * 64 + b"]" * 64 + b"}", "the document is nested more than 64 levels deep"),
        (b"[" * 1_000_000, "the document is nested more than 64 levels deep"),
        (b'{"a": {"b": 1, "b": 2}}', 'the document has the key "b" twice in one object; readers would disagree on which one counts'),
        (b'{"a": NaN}', "the document has NaN where a number should be; JSON has no such number"),
        (b'{"a": -Infinity}', "the document has -Infinity where a number should be; JSON has no such number"),
        (b'{"a": 9007199254740993}', 'the document has the number "9007199254740993", which is beyond 2^53 and would not be kept exactly'),
        (b'{"a": 1e400}', 'the document has the number "1e400", which is beyond 2^53 and would not be kept exactly'),
        (
            b'{"a": ' + b"9" * 9999 + b"}",
            f'the document has the number "{"9" * 40}...", which is beyond 2^53 and would not be kept exactly',
        ),
        (b'{"a" 1}', "the document is not JSON: line 1, column 6: "),
        (b"[1]", "the document is not a JSON object: write it as {...}"),
        (b'{"a": "\\ud800"}', "the document has an unpaired surrogate: an escape \\ud800 to \\udfff without its other half"),
    ],
    ids=lambda value: value[:12].decode(errors="replace") if isinstance(value, bytes) else "",
)
def test_a_bad_document_is_refused_with_its_cause(typed: bytes, why: str) -> None:
    with pytest.raises(ValueError) as refused:
        canonical_text(typed)
    assert str(refused.value).startswith(why)
    assert "\n" not in str(refused.value)


@pytest.mark.medium
def test_damaged_content_is_refused_or_has_another_digest() -> None:
    # 20,000 inputs.  The store checks the digest, so damaged bytes must either raise ValueError or change the digest.
    content, random = content_of(signed("d1")), Random(1)
    for _ in range(20_000):
        damaged = bytearray(content)
        for _ in range(random.randint(1, 4)):
            place = random.randrange(len(damaged))
            match random.randrange(3):
                case 0:
                    damaged[place] = random.randrange(256)
                case 1:
                    del damaged[place:]
                    damaged += b" "
                case _:
                    damaged.insert(place, random.randrange(256))
        try:
            parsed = parse_signed(bytes(damaged))
        except ValueError:
            continue
        intact = parsed.document == signed("d1").document
        assert intact or parsed.digest != signed("d1").digest


def test_a_signature_holds_for_its_document_only() -> None:
    one, other = signed("d1"), signed("d2")
    assert verify(KEYS.public["registry"], bytes.fromhex(one.digest), one.signature)
    assert not verify(KEYS.public["registry"], bytes.fromhex(other.digest), one.signature)
    assert not verify(KEYS.public["court"], bytes.fromhex(one.digest), one.signature)


def test_a_logged_document_gets_its_index() -> None:
    ledger = Ledger(KEYS.public)
    assert ledger.apply(3, issue_command(signed("d1"))) == ("issued", 3)
    entry = ledger.find("d1")
    assert entry is not None
    assert entry.index == 3
    assert ledger.has_document(signed("d1").digest)


@pytest.mark.parametrize("claimed", [0.0, 1.0, 1e9])
def test_a_revoked_key_is_rejected_whatever_time_it_claims(claimed: float) -> None:
    ledger = Ledger(KEYS.public)
    assert ledger.apply(1, issue_command(signed("before", at=claimed)))[0] == "issued"
    assert ledger.apply(2, ("revoke", "registry")) == ("revoked", 2)
    assert ledger.apply(3, issue_command(signed("behind", at=claimed))) == ("rejected", "the key of registry is revoked")
    assert ledger.apply(4, issue_command(signed("other", "court", at=claimed)))[0] == "issued"
    assert [entry.request for entry in ledger.entries] == ["before", "other"]


def test_a_second_revocation_does_not_move_the_first() -> None:
    ledger = Ledger(KEYS.public)
    ledger.apply(2, ("revoke", "registry"))
    assert ledger.apply(9, ("revoke", "registry")) == ("revoked", 2)


def test_an_aborted_request_is_never_issued_and_an_issued_one_never_aborted() -> None:
    ledger = Ledger(KEYS.public)
    assert ledger.apply(1, ("abort", "d1", signed("d1").digest)) == ("aborted", 1)
    assert ledger.apply(2, issue_command(signed("d1"))) == ("rejected", "the request was aborted")
    assert ledger.apply(3, issue_command(signed("d2")))[0] == "issued"
    assert ledger.apply(4, ("abort", "d2", signed("d2").digest)) == ("rejected", "already issued")


def test_state_hashes_are_equal_only_for_the_same_commands() -> None:
    one, same, other = (Ledger(KEYS.public) for _ in range(3))
    for ledger, requests in ((one, ("a", "b")), (same, ("a", "b")), (other, ("b", "a"))):
        for index, request in enumerate(requests, 1):
            ledger.apply(index, issue_command(signed(request)))
    assert one.state_hash == same.state_hash != other.state_hash


def test_an_unknown_command_changes_the_hash_but_issues_nothing() -> None:
    ledger = Ledger(KEYS.public)
    before = ledger.state_hash
    assert ledger.apply(1, ("issue", "too", "few")) == ("rejected", "unknown command")
    assert ledger.state_hash != before
    assert not ledger.entries
