"""`RevocationEnforced` fails on a late token that is accepted, and does not pass a theft whose revocation went untested."""

import pytest

from killpoint.properties import HistoryError, Incident, Observe, RevocationEnforced, verdict_of

THEFT, REVOKED = "theft", {"revoked": "k"}
SIGNED, ACCEPTED, REJECTED = ({name: ("k", 1)} for name in ("signed", "accepted", "rejected"))


def check(*steps, prop=RevocationEnforced()):  # noqa: B008
    theft = {"fault": "compromise-key", "target": "k"}
    events = [
        Incident(index, index / 10, "strike", None, theft) if step is THEFT else Observe(index, index / 10, "n1", 1, step)
        for index, step in enumerate(steps)
    ]
    return verdict_of(prop, events)


@pytest.mark.parametrize(
    ("steps", "status", "reason"),
    [
        ((), "valid", "no key was stolen"),
        ((SIGNED, REVOKED, ACCEPTED), "valid", "no token"),
        ((SIGNED, REVOKED, SIGNED, ACCEPTED), "valid", "no token"),
        ((THEFT, REVOKED, SIGNED, REJECTED), "valid", "no token"),
        (({"revoked": "other"}, SIGNED, ACCEPTED), "valid", "no token"),
        ((REVOKED, SIGNED, ACCEPTED), "invalid", "n1 accepted a token that was signed after the key 'k' was revoked"),
        ((REVOKED, SIGNED, REJECTED, REVOKED, ACCEPTED), "invalid", "accepted a token"),
        ((REVOKED, ACCEPTED), "unknown", "no host observed signed=('k', 1)"),
        ((THEFT, SIGNED, ACCEPTED), "unknown", "no host observed revoked='k'"),
        ((THEFT, SIGNED, REVOKED, REJECTED), "unknown", "was not tested"),
    ],
)
def test_the_order_of_observations_decides(steps, status, reason):
    verdict = check(*steps)
    assert verdict.status == status
    assert reason in verdict.reason


def test_the_evidence_names_the_revocation_the_signature_and_the_acceptance():
    verdict = check({"off": "k"}, SIGNED, ACCEPTED, prop=RevocationEnforced(revoked="off"))
    assert (verdict.evidence.kind, verdict.evidence.events) == ("accepted-after-revocation", (0, 1, 2))


def test_an_observation_that_is_not_a_pair_is_an_error():
    with pytest.raises(HistoryError, match=r"observed signed='k1', but RevocationEnforced needs a pair"):
        check({"signed": "k1"})
