"""The ledger's later commands: suspect documents and their successors, anchoring, old logs, and snapshots that lose nothing."""

from functools import cache

import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from killpoint.model.civictrust.document import Document, Signed, issue_document
from killpoint.model.civictrust.keys import KeyRing, public_of
from killpoint.model.civictrust.ledger import Entry, Ledger

KEYS = KeyRing(("registry", "court"))
SECOND = b"2" * 32


@cache
def signed(request: str, key: str = "registry", replaces: str = "") -> Signed:
    document = Document(request, "court" if key == "court" else "registry", f"subject of {request}", 1.0, replaces=replaces)
    return issue_document(document.with_signing_key(key), KEYS.secrets.get(key, SECOND))


def issue(request: str, key: str = "registry", at: float | None = None, replaces: str = "") -> tuple[object, ...]:
    one = signed(request, key, replaces)
    return ("issue", request, key, one.digest, one.signature, *(() if at is None else (at, replaces)))


def rotate(at: float, overlap: float = 0.0) -> tuple[object, ...]:
    return ("rotate", "registry", "second", public_of(SECOND), KEYS.seal("second", SECOND), overlap, at)


def ledger_after(*commands: tuple[object, ...], kind: type[Ledger] = Ledger) -> Ledger:
    ledger = kind(KEYS.public)
    for index, command in enumerate(commands, 1):
        ledger.apply(index, command)
    return ledger


def test_an_old_log_leads_to_the_hash_that_it_always_had() -> None:
    # Computed by the version that knew these commands only.
    bad = signed("bad")
    old = (
        issue("a"),
        issue("b", "court"),
        ("abort", "x", signed("x").digest),
        issue("x"),
        ("abort", "a", signed("a").digest),
        ("revoke", "registry"),
        issue("late"),
        ("revoke", "registry"),
        ("revoke", "nobody"),
        ("issue", "too", "few"),
        ("issue", "bad", "court", bad.digest, bad.signature),
        ("issue", "who", "stranger", bad.digest, bad.signature),
    )
    assert ledger_after(*old).state_hash == "36a9c828e10e575c"


# -- a stolen key -------------------------------------------------------------------------------------


def stolen(kind: type[Ledger] = Ledger) -> Ledger:
    """Documents at 10, 20, 30 and 40 s; the key was stolen at 25 s, and revoked and replaced after that."""
    documents = [issue(f"d{number}", at=10.0 * number) for number in range(1, 5)]
    return ledger_after(*documents, ("revoke", "registry", 25.0), rotate(50.0), kind=kind)


def test_documents_since_the_theft_are_suspect_and_earlier_ones_valid() -> None:
    ledger = stolen()
    assert [(request, verdict) for request, _, _, _, verdict in ledger.documents("registry")] == [
        ("d1", "VALID"),
        ("d2", "VALID"),
        ("d3", "SUSPECT"),
        ("d4", "SUSPECT"),
    ]
    assert ledger.suspect_since("registry") == 3
    assert ledger.documents("second") == ()
    assert ledger.apply(7, issue("late", at=1.0)) == ("rejected", "the key of registry is revoked")


def test_a_repeated_revocation_never_clears_suspect_documents() -> None:
    ledger = stolen()
    assert ledger.apply(7, ("revoke", "registry", 15.0)) == ("revoked", 5)
    assert ledger.suspect_since("registry") == 2
    assert ledger.apply(8, ("revoke", "registry", 1000.0)) == ("revoked", 5)
    assert ledger.suspect_since("registry") == 2


def test_undated_documents_are_suspect_unless_a_later_time_clears_them() -> None:
    old = (issue("a"), issue("b"), ("clock", 100.0))
    for since, verdict in ((99.0, "SUSPECT"), (100.0, "SUSPECT"), (101.0, "VALID")):
        ledger = ledger_after(*old, ("revoke", "registry", since))
        assert {row[4] for row in ledger.documents()} == {verdict}
    assert {row[4] for row in ledger_after(issue("a"), ("revoke", "registry", 5.0)).documents()} == {"SUSPECT"}


def test_a_suspect_document_gets_exactly_one_successor() -> None:
    ledger = stolen()
    old = signed("d3").digest
    assert ledger.apply(7, issue("again", "second", 60.0, old)) == ("issued", 7)
    assert ledger.apply(8, issue("once more", "second", 61.0, old)) == ("issued", 7)
    successor = ledger.successor(old)
    assert successor is not None
    assert (successor.request, successor.replaces) == ("again", old)
    assert [entry.request for entry in ledger.entries] == ["d1", "d2", "d3", "d4", "again"]


def test_only_suspect_documents_are_replaced() -> None:
    ledger = stolen()
    for index, digest in enumerate((signed("d1").digest, "ab" * 32), 7):
        assert ledger.apply(index, issue("again", "second", 60.0, digest)) == (
            "rejected",
            f"there is no suspect document {digest[:16]} to replace",
        )


def test_reissuing_is_deterministic() -> None:
    old = signed("d3").document
    successor = old.make_successor("second")
    assert successor == old.make_successor("second")
    assert (successor.request, successor.replaces, successor.signer) == (f"reissue/{signed('d3').digest}", signed("d3").digest, "second")


def test_a_retry_after_a_rotation_gets_the_first_document() -> None:
    ledger = ledger_after(issue("a", at=1.0), rotate(2.0, overlap=5.0))
    assert ledger.apply(3, issue("a", "second", 3.0)) == ("issued", 1)
    assert len(ledger.entries) == 1
    assert ledger.can_never_be_issued("a", "second", signed("a", "second").digest)
    assert not ledger.can_never_be_issued("a", "registry", signed("a").digest)


def test_a_document_is_hopeless_when_its_key_has_ended_or_its_request_was_aborted() -> None:
    ledger = ledger_after(rotate(2.0), ("abort", "b", ""))
    assert ledger.can_never_be_issued("a", "registry")
    assert ledger.can_never_be_issued("b", "second")
    assert not ledger.can_never_be_issued("a", "second")


def test_a_key_signs_for_its_own_issuer_only() -> None:
    ledger = Ledger(KEYS.public)
    assert ledger.objection(signed("a")) is None
    foreign = issue_document(Document("a", "registry", "a deed", 1.0, "court"), KEYS.secrets["court"])
    assert ledger.objection(foreign) == "the key court belongs to court, not to registry"
    assert ledger.objection(issue_document(signed("a").document, SECOND)) == "bad signature"


# -- variants that forget one rule ----------------------------------------------------------------------


def test_each_rule_is_a_method_that_a_planted_bug_can_break() -> None:
    class TrustsClaims(Ledger):
        def place(self, index: int, at: float) -> int:
            return self.index_at(at) or 0

    class SecondSuccessor(Ledger):
        def repeated(self, entry: Entry) -> Entry | None:
            return None

    class Forgetful(Ledger):
        def kept_revocations(self) -> dict[str, int]:
            return {}

    assert stolen(TrustsClaims).apply(7, issue("late", at=1.0)) == ("issued", 7)
    careless = stolen(SecondSuccessor)
    replaced = signed("d3").digest
    assert [careless.apply(index, issue(f"s{index}", "second", 60.0, replaced))[1] for index in (7, 8)] == [7, 8]
    restored = Forgetful.load(KEYS.public, stolen(Forgetful).snapshot())
    assert "registry" not in restored.revocations


# -- the transparency log -------------------------------------------------------------------------------


def test_documents_wait_for_a_leaf_in_the_order_of_the_log_and_get_one() -> None:
    a, b, c = (signed(request).digest for request in "abc")
    ledger = ledger_after(issue("a"), issue("b"), issue("c"))
    assert ledger.unanchored_digests() == (a, b, c)
    assert ledger.apply(4, ("anchored", ((b, 0), (a, 1)))) == ("anchored", 2)
    assert ledger.apply(5, ("anchored", ((b, 0),))) == ("anchored", 0)
    assert ledger.apply(6, ("anchor-failed", c, "the log is gone")) == ("anchor-failed", 6)
    assert (ledger.unanchored_digests(), ledger.leaf_index(a), ledger.leaf_index(c), ledger.anchoring_failure(c)) == (
        (),
        1,
        None,
        "the log is gone",
    )


def test_anchoring_is_final_and_a_bad_row_rejects_its_batch() -> None:
    a, b, c = (signed(request).digest for request in "abc")
    ledger = ledger_after(issue("a"), issue("b"), issue("c"), ("anchored", ((a, 0),)), ("anchor-failed", b, "no"))
    for index, command in enumerate(
        [
            ("anchored", ((c, 2), (a, 1))),
            ("anchored", ((c, 2), (b, 1))),
            ("anchored", ((c, 2), ("ab" * 32, 1))),
            ("anchored", ((c, 2), c)),
            ("anchor-failed", a, "no"),
        ],
        6,
    ):
        assert ledger.apply(index, command)[0] == "rejected"
    assert (ledger.unanchored_digests(), ledger.leaf_index(a)) == ((c,), 0)


# -- snapshots ------------------------------------------------------------------------------------------

times = st.sampled_from((0.0, 1.0, 5.0, 20.0, 21.0, 60.0, float("nan"), float("inf")))
requests = st.sampled_from("abcdef")
digests = st.sampled_from([signed(request, key).digest for request in "abc" for key in ("registry", "second")] + [""])
known = st.sampled_from(("registry", "court", "second"))
commands = st.one_of(
    st.builds(issue, requests, known),
    st.builds(issue, requests, known, times, digests),
    st.builds(rotate, times, st.sampled_from((0.0, 10.0, 30.0))),
    st.tuples(st.just("revoke"), known),
    st.tuples(st.just("revoke"), known, times),
    st.tuples(st.just("abort"), requests, digests),
    st.tuples(st.just("clock"), times),
    st.tuples(st.just("anchored"), st.tuples(st.tuples(digests, st.integers(0, 3)))),
    st.tuples(st.just("anchor-failed"), digests, st.just("why")),
    st.tuples(st.just("register"), st.just("port"), st.just("port"), st.just(public_of(b"p" * 32)), st.just(b""), times),
)


def views(ledger: Ledger) -> tuple[object, ...]:
    """Return the results of all of a ledger's queries."""
    digests = [entry.digest for entry in ledger.entries]
    return (
        (ledger.state_hash, ledger.index, ledger.time, ledger.entries, ledger.keys(), ledger.documents(), ledger.unanchored_digests()),
        (ledger.next_deadline(), ledger.revocations, ledger.sealed_secrets()),
        [ledger.suspect_since(key) for key in ("registry", "court", "second")],
        [(ledger.leaf_index(digest), ledger.anchoring_failure(digest), ledger.successor(digest)) for digest in digests],
        [(ledger.find(request), ledger.is_aborted(request)) for request in "abcdef"],
    )


@pytest.mark.medium
@seed(7)
@settings(max_examples=300, deadline=None, database=None)
@given(st.lists(commands, max_size=12), st.lists(commands, max_size=8))
def test_a_loaded_ledger_behaves_like_the_original(before: list[tuple[object, ...]], after: list[tuple[object, ...]]) -> None:
    ledger = ledger_after(*before)
    loaded = Ledger.load(KEYS.public, ledger.snapshot())
    assert views(loaded) == views(ledger)
    assert loaded.snapshot() == ledger.snapshot()
    for index, command in enumerate(after, len(before) + 1):
        assert loaded.apply(index, command) == ledger.apply(index, command)
    assert views(loaded) == views(ledger)


def test_a_snapshot_is_whole_or_refused() -> None:
    data = stolen().snapshot()
    for length in range(len(data)):
        with pytest.raises(ValueError, match=r"^(this snapshot of a ledger|the data is not a ledger snapshot)"):
            Ledger.load(KEYS.public, data[:length])
    for place in range(len(data)):
        damaged = bytearray(data)
        damaged[place] ^= 1 << place % 8
        with pytest.raises(ValueError, match=r"^(this snapshot of a ledger|the data is not a ledger snapshot)"):
            Ledger.load(KEYS.public, bytes(damaged))


def test_a_snapshot_of_another_version_or_installation_is_named_as_such() -> None:
    data = stolen().snapshot()
    with pytest.raises(ValueError, match="has version 2, and this program reads version 1"):
        Ledger.load(KEYS.public, data[:3] + b"\x02" + data[4:])
    with pytest.raises(ValueError, match="from another installation: its key for registry differs from the configured key"):
        Ledger.load(KeyRing(("registry",), "another").public, data)


def test_an_issuer_that_was_configured_later_is_known_after_loading() -> None:
    ledger = Ledger.load(KeyRing(("registry", "court", "port")).public, stolen().snapshot())
    assert ledger.active_key("port") == "port"
