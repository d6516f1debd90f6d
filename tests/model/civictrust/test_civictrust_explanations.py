"""What CivicTrust's invariants say is what the record shows, and names who is meant."""

import pytest

from killpoint.model.civictrust.invariants import (
    Anchored,
    CopiesEverywhere,
    FilesIntact,
    LoggedIsStored,
    NothingPartial,
    OnePlacePerRequest,
    RevocationHolds,
    RevocationIsLogged,
    WorksAgain,
)
from killpoint.model.civictrust.proofs import ForgedIsSuspect, Proof, ReceiptsVerify
from killpoint.properties.history import Complete, Incident, Invoke, Observe, Outcome
from killpoint.properties.verdict import Status, verdict_of


def judged(prop, *lines):
    """The verdict on (host, values) observations, names of faults, and functions with what they returned."""
    events = []
    for line in lines:
        index, time = len(events), len(events) / 10
        match line:
            case str(fault):
                events.append(Incident(index, time, "strike", None, {"fault": fault}))
            case (str(host), dict(values)):
                events.append(Observe(index, time, host, 1, values))
            case (str(function), argument, outcome, result):
                events += [Invoke(index, time, "c1", index, function, argument), Complete(index + 1, time, "c1", index, outcome, result)]
    return verdict_of(prop, events)


def accepts(host, index, request="d1", **more):
    return host, {"accepted": (index, request, "court", "ab" * 32), **more}


def inventory(*rows):
    return "inventory", None, Outcome.OK, rows


def test_two_nodes_that_have_a_request_at_different_places_are_not_said_to_have_two_documents_in_one_log():
    verdict = judged(OnePlacePerRequest(), accepts("n1", 4), accepts("n2", 5))
    assert verdict.reason == "n1 accepted a document for request d1 at log index 4, and n2 one at 5"
    verdict = judged(OnePlacePerRequest(), accepts("n2", 4), accepts("n1", 4), accepts("n1", 5))
    assert verdict.reason == "n1 accepted a document for request d1 at log index 4, and another at 5"


def test_successors_are_not_counted_as_requests():
    verdict = judged(OnePlacePerRequest(), accepts("n1", 4), accepts("n1", 7, "d2", replaced="ab" * 32))
    assert verdict.reason == "2 requests have one place each, and so have 1 successors"


def test_a_damaged_copy_that_no_log_speaks_of_is_not_said_to_be_in_the_log():
    roles = [(host, {"role": "follower"}) for host in ("n1", "n2", "n3")]
    lacking = [(host, {"absent": ("cd" * 32,)}) for host in ("n1", "n2")]
    verdict = judged(LoggedIsStored(), *roles, *lacking)
    assert verdict.reason == "2 of 3 nodes lack document cdcdcdcd: n1, n2"
    lacking = [(host, {"absent": ("ab" * 32,)}) for host in ("n1", "n2")]
    verdict = judged(LoggedIsStored(), *roles, accepts("n3", 4), *lacking)
    assert verdict.reason == "2 of 3 nodes lack document abababab, which n3 accepted at log index 4: n1, n2"


def test_a_document_that_no_node_stores_is_said_so():
    rows = (("n1", ("ab",), (), 0), ("n2", (), (), 0), ("n3", (), (), 0))
    assert judged(LoggedIsStored(), inventory(*rows)).reason == "document ab is in the log of n1, and no node had it in store"
    rows = (("n1", ("ab",), ("ab",), 0), *rows[1:])
    assert judged(LoggedIsStored(), inventory(*rows)).reason == "document ab is in the log of n1, and 1 of 3 nodes (n1) had it in store"


@pytest.mark.parametrize("prop", [LoggedIsStored(), NothingPartial(), CopiesEverywhere()])
def test_an_inventory_that_failed_is_not_said_to_be_in_order(prop):
    verdict = judged(prop, ("inventory", None, Outcome.FAIL, None))
    assert (verdict.status, verdict.reason) == (Status.UNKNOWN, "the inventory failed")
    assert judged(prop).reason == "no inventory was taken"
    assert judged(prop, inventory(("n1", ("ab",), ("ab",), 0))).reason.startswith("in the inventory ")


def test_after_damage_nothing_is_said_of_copies_and_files():
    missing = inventory(("n1", ("ab",), (), 0), ("n2", ("ab",), ("ab",), 0), ("n3", ("ab",), ("ab",), 0))
    assert judged(CopiesEverywhere(), missing).status is Status.INVALID
    assert judged(CopiesEverywhere(), "bit-rot", missing).reason == "nothing is demanded after bit-rot"
    found = ("n1", {"damaged": ("raft.wal", "a record is damaged")})
    assert judged(FilesIntact(), found).reason == "n1 could not use raft.wal, though no fault had damaged what was durable"
    assert judged(FilesIntact(), "disk-swap", found).reason == "nothing is demanded after disk-swap"


def test_a_node_that_waits_for_repair_is_not_said_to_work():
    verdict = judged(WorksAgain(), ("n1", {"mode": "normal"}), ("n2", {"mode": "read-only"}))
    assert verdict.status is Status.VALID
    assert verdict.reason == "n2 is in the mode read-only, which lasts until somebody mends it"
    assert judged(WorksAgain(), ("n1", {"mode": "normal"})).reason == "no node refuses to work"


def test_a_revocation_that_stands_at_another_place_is_told_with_that_place():
    told = ("operator", {"acknowledged": ("court", 5)})
    verdict = judged(RevocationIsLogged(), ("n2", {"revoked": ("court", 6)}), told)
    assert verdict.reason == "operator was told that the key court is revoked at log index 5, and no node has told of such an entry"
    assert verdict.evidence.lines[1:] == ("0.000 s   n2 has it at log index 6",)
    assert judged(RevocationIsLogged()).reason == "no revocation was acknowledged"


def test_without_a_revocation_nothing_is_said_to_be_revoked():
    assert judged(RevocationHolds(), accepts("n1", 4)).reason == "no key was revoked"


def test_a_transparency_log_that_published_nothing_is_not_said_to_be_missing():
    assert judged(Anchored(), accepts("n1", 4)).reason == "no transparency log has published anything"


def test_receipts_that_nobody_has_looked_at_are_not_said_to_be_in_order():
    def proofs(*rows):
        return "proofs", None, Outcome.OK, rows

    assert judged(ReceiptsVerify(), proofs()).reason == "no document was looked at"
    verdict = judged(ReceiptsVerify(), proofs(Proof("d1", "court", "VALID", "")))
    assert verdict.reason == "1 documents, and no receipt that was looked at is wrong"
    verdict = judged(ReceiptsVerify(), proofs(Proof("d1", "court", "VALID", "hash")))
    assert verdict.reason == "the receipt of d1 proves nothing: it is for another document"
    stolen = ("operator", {"acknowledged": ("court", 5)})
    verdict = judged(ForgedIsSuspect(), stolen, proofs(Proof("forged-1", "court", "VALID", "")))
    assert verdict.reason == "the thief of the key court had forged-1 issued, and it is VALID after the key was replaced"
