"""The verdicts of Shardex's invariants match the history, and name the relevant postings and operations."""

import pytest

from killpoint.model.shardex.invariants import (
    AcknowledgedIsFound,
    ExactIsBruteForce,
    FilesIntact,
    GapsAreReported,
    RefusedStaysAway,
    RemovedStaysAway,
    WholeTransactions,
    make_posting_vector,
)
from killpoint.properties.history import Complete, Incident, Invoke, Observe, Outcome
from killpoint.properties.verdict import Status, verdict_of

RULES = (AcknowledgedIsFound(), RemovedStaysAway(), WholeTransactions(), RefusedStaysAway(), ExactIsBruteForce())


def judged(prop, *lines):
    """Return the verdict on a history of fault names, host observations and (function, argument, result) operations."""
    events = []
    for line in lines:
        index, time = len(events), len(events) / 10
        if isinstance(line, str):
            events.append(Incident(index, time, "strike", None, {"fault": line}))
        elif isinstance(line, dict):
            events.append(Observe(index, time, "index", 1, line))
        else:
            function, argument, result = line
            events.append(Invoke(index, time, "c1", index, function, argument))
            events.append(Complete(index + 1, time, "c1", index, Outcome.OK, result))
    return verdict_of(prop, events)


def cosine(probe, posting):
    return sum(one * other for one, other in zip(make_posting_vector(probe, 0), make_posting_vector(*posting), strict=True))


def search(probe, *postings):
    return "search", probe, (probe, postings, tuple(cosine(probe, posting) for posting in postings))


def test_a_phantom_document_is_reported_as_never_added():
    verdict = judged(WholeTransactions(), search(1, (7, 0), (7, 1)))
    assert verdict.reason == "no client added document 7, and 2 postings of it are found"


def test_a_partial_transaction_is_reported_with_its_writer():
    verdict = judged(WholeTransactions(), ("add", (7, 3), 1), search(1, (7, 0)))
    assert verdict.reason == "document 7 has 3 postings in one transaction, and 1 are found"
    assert verdict.evidence.operations == (0, 2)


def test_a_wrong_order_names_the_postings():
    nearer, farther = sorted([(1, 0), (2, 0)], key=lambda posting: -cosine(3, posting))
    assert judged(ExactIsBruteForce(), search(3, nearer, farther)).status is Status.VALID
    reason = judged(ExactIsBruteForce(), search(3, farther, nearer)).reason
    assert reason.startswith(f"the search for vector 3 shows posting {nearer}, with score ")
    assert f"behind posting {farther}, with " in reason


@pytest.mark.parametrize("prop", [*RULES, GapsAreReported(), FilesIntact()])
def test_no_guarantee_is_claimed_after_an_unrecoverable_fault(prop):
    lost = ("add", (7, 3), 1), search(1)
    assert judged(prop, "disk-loss", *lost).reason == "nothing is demanded after disk-loss"


@pytest.mark.parametrize("prop", RULES)
def test_each_valid_verdict_has_a_specific_reason(prop):
    assert judged(prop).reason == "no search succeeded"
    assert judged(prop, ("add", (7, 1), 1), search(1, (7, 0))).reason == f"1 searches, and {prop.held}"


@pytest.mark.parametrize(
    ("row", "what"),
    [((3, 5, 0), "transactions 3 to 5"), ((3, 0, 0), "transaction 3 and all later ones"), ((0, 0, 9), "9 postings")],
)
def test_dropped_data_is_named(row, what):
    verdict = judged(FilesIntact(), {"lost": (row,), "refused": "a file is damaged"})
    assert verdict.reason == f"index has given up {what}, though no disk was made to damage its files"
    assert verdict.evidence.lines == (f"0.000 s   index gives up {what}", "a file is damaged")


def test_a_dropped_file_is_named_with_its_damage():
    files = ("index/shards/7.shard", "it is missing"), ("index/log/1.log", "at offset 9: it was cut")
    verdict = judged(FilesIntact(), {"lost": ((0, 0, 1), (4, 4, 0)), "files": files})
    assert verdict.reason == "index has given up 1 posting in index/shards/7.shard, though no disk was made to damage its files"
    assert verdict.evidence.lines == (
        "0.000 s   index gives up 1 posting in index/shards/7.shard: it is missing",
        "0.000 s   index gives up transaction 4 in index/log/1.log: at offset 9: it was cut",
    )


def test_a_gap_names_the_transaction_that_is_missing():
    verdict = judged(GapsAreReported(), ("add", (7, 1), 1), {"transactions": 0})
    assert verdict.reason == "index came back with transaction 0 as the last, and 1 was acknowledged"
    assert verdict.evidence.operations == (0,)
