"""The reasons in CivicTrust's verdicts match the history and name the right hosts."""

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


def check(prop, *lines):
    """Return the verdict for a history of (host, values) observations, fault names and operations with their results."""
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


def test_diverged_nodes_are_not_reported_as_a_duplicate_in_one_log():
    verdict = check(OnePlacePerRequest(), accepts("n1", 4), accepts("n2", 5))
    assert verdict.reason == "n1 accepted a document for request d1 at log index 4, and n2 one at 5"
    verdict = check(OnePlacePerRequest(), accepts("n2", 4), accepts("n1", 4), accepts("n1", 5))
    assert verdict.reason == "n1 accepted a document for request d1 at log index 4, and another at 5"


def test_successors_are_not_counted_as_requests():
    verdict = check(OnePlacePerRequest(), accepts("n1", 4), accepts("n1", 7, "d2", replaced="ab" * 32))
    assert verdict.reason == "2 requests have one place each, and so have 1 successors"


def test_a_damaged_unlogged_copy_is_not_reported_as_logged():
    roles = [(host, {"role": "follower"}) for host in ("n1", "n2", "n3")]
    lacking = [(host, {"absent": ("cd" * 32,)}) for host in ("n1", "n2")]
    verdict = check(LoggedIsStored(), *roles, *lacking)
    assert verdict.reason == "2 of 3 nodes lack document cdcdcdcd: n1, n2"
    lacking = [(host, {"absent": ("ab" * 32,)}) for host in ("n1", "n2")]
    verdict = check(LoggedIsStored(), *roles, accepts("n3", 4), *lacking)
    assert verdict.reason == "2 of 3 nodes lack document abababab, which n3 accepted at log index 4: n1, n2"


def test_a_document_that_no_node_stores_is_reported():
    rows = (("n1", ("ab",), (), 0), ("n2", (), (), 0), ("n3", (), (), 0))
    assert check(LoggedIsStored(), inventory(*rows)).reason == "document ab is in the log of n1, and no node had it in store"
    rows = (("n1", ("ab",), ("ab",), 0), *rows[1:])
    assert check(LoggedIsStored(), inventory(*rows)).reason == "document ab is in the log of n1, and 1 of 3 nodes (n1) had it in store"


@pytest.mark.parametrize("prop", [LoggedIsStored(), NothingPartial(), CopiesEverywhere()])
def test_a_failed_inventory_is_not_reported_as_valid(prop):
    verdict = check(prop, ("inventory", None, Outcome.FAIL, None))
    assert (verdict.status, verdict.reason) == (Status.UNKNOWN, "the inventory failed")
    assert check(prop).reason == "no inventory was taken"
    assert check(prop, inventory(("n1", ("ab",), ("ab",), 0))).reason.startswith("in the inventory ")


def test_copies_and_files_are_not_checked_after_corruption():
    missing = inventory(("n1", ("ab",), (), 0), ("n2", ("ab",), ("ab",), 0), ("n3", ("ab",), ("ab",), 0))
    assert check(CopiesEverywhere(), missing).status is Status.INVALID
    assert check(CopiesEverywhere(), "bit-rot", missing).reason == "nothing is demanded after bit-rot"
    found = ("n1", {"damaged": ("raft.wal", "a record is damaged")})
    assert check(FilesIntact(), found).reason == "n1 could not use raft.wal, though no fault had corrupted durable data"
    assert check(FilesIntact(), "disk-swap", found).reason == "nothing is demanded after disk-swap"


def test_a_read_only_node_is_not_reported_as_working():
    verdict = check(WorksAgain(), ("n1", {"mode": "normal"}), ("n2", {"mode": "read-only"}))
    assert verdict.status is Status.VALID
    assert verdict.reason == "n2 is in the mode read-only, which lasts until it is repaired"
    assert check(WorksAgain(), ("n1", {"mode": "normal"})).reason == "no node refuses to work"


def test_a_revocation_at_another_index_is_reported_with_that_index():
    told = ("operator", {"acknowledged": ("court", 5)})
    verdict = check(RevocationIsLogged(), ("n2", {"revoked": ("court", 6)}), told)
    assert verdict.reason == "operator was told that the key court is revoked at log index 5, but no node logged that revocation"
    assert verdict.evidence.lines[1:] == ("0.000 s   n2 has it at log index 6",)
    assert check(RevocationIsLogged()).reason == "no revocation was acknowledged"


def test_a_run_without_revocations_reports_none():
    assert check(RevocationHolds(), accepts("n1", 4)).reason == "no key was revoked"


def test_a_silent_transparency_log_is_not_reported_as_missing():
    assert check(Anchored(), accepts("n1", 4)).reason == "no transparency log has published anything"


def test_unchecked_receipts_are_not_reported_as_valid():
    def proofs(*rows):
        return "proofs", None, Outcome.OK, rows

    assert check(ReceiptsVerify(), proofs()).reason == "no document was looked at"
    verdict = check(ReceiptsVerify(), proofs(Proof("d1", "court", "VALID", "")))
    assert verdict.reason == "1 documents, and no sampled receipt is invalid"
    verdict = check(ReceiptsVerify(), proofs(Proof("d1", "court", "VALID", "hash")))
    assert verdict.reason == "the receipt of d1 proves nothing: it is for another document"
    stolen = ("operator", {"acknowledged": ("court", 5)})
    verdict = check(ForgedIsSuspect(), stolen, proofs(Proof("forged-1", "court", "VALID", "")))
    assert verdict.reason == "forged-1 was forged with the key court, but it is VALID after the key was replaced"
