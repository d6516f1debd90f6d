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


def check_hosts(*steps, **options):
    """Judge steps of the form (host, observation), one second apart.  A step without a host is the theft of `online`."""
    theft = {"fault": "compromise-key", "target": "online", "effect": "struck", "thieves": ("thief",)}
    events = [
        Observe(index, float(index), host, 1, values) if host else Incident(index, float(index), "strike", None, theft | values)
        for index, (host, values) in enumerate(steps)
    ]
    return verdict_of(RevocationEnforced(**options), events)


def forge(key, token, outcome, verifier="v1"):
    return ("thief", {"signed": (key, token)}), (verifier, {outcome: (key, token)})


V1, V2, ISSUER = ((host, REVOKED) for host in ("v1", "v2", "issuer"))
STOLEN = (None, {})
PER_HOST = {"per_host": True}


@pytest.mark.parametrize(
    ("options", "steps", "status", "reason"),
    [
        (PER_HOST, (V2, *forge("k", 1, "accepted"), V1, *forge("k", 2, "rejected")), "valid", "no token"),
        (PER_HOST, (V2, V1, *forge("k", 1, "accepted")), "invalid", "v1 accepted"),
        (PER_HOST, (V2, *forge("k", 1, "rejected", "v2"), *forge("k", 2, "accepted")), "unknown", "set `within`"),
        ({"within": 3}, (ISSUER, *forge("k", 1, "accepted"), *forge("k", 2, "rejected")), "valid", "no token"),
        ({"within": 3}, (ISSUER, *forge("k", 1, "accepted"), *forge("k", 2, "accepted")), "invalid", "the limit is 3 s"),
        ({"within": 3}, (ISSUER, *forge("k", 1, "accepted"), *forge("k", 1, "accepted")), "invalid", "the limit is 3 s"),
        ({"within": 9}, (ISSUER, *forge("k", 1, "accepted"), *forge("k", 2, "rejected")), "unknown", "last longer"),
        ({"within": 1}, (V1, *forge("k", 1, "accepted")), "invalid", "the limit is 1 s"),
        ({"within": 0}, (ISSUER, *forge("k", 1, "accepted")), "invalid", "v1 accepted"),
        ({"within": 9, **PER_HOST}, (ISSUER, V1, *forge("k", 1, "accepted")), "invalid", "v1 accepted"),
        ({"within": 1, **PER_HOST}, (ISSUER, *forge("k", 1, "accepted")), "invalid", "the limit is 1 s"),
    ],
)
def test_a_revocation_applies_when_the_host_learns_of_it_or_the_limit_passes(options, steps, status, reason):
    verdict = check_hosts(*steps, **options)
    assert verdict.status == status
    assert reason in verdict.reason


FIRST_THEFT = (STOLEN, *forge("k", 1, "accepted"), V1, *forge("k", 2, "rejected"))


@pytest.mark.parametrize(
    ("steps", "status", "reason"),
    [
        ((), "valid", "no token"),
        (((None, {"effect": "nothing", "thieves": ()}),), "valid", "no token"),
        (forge("invented", 1, "rejected"), "valid", "no token"),
        ((STOLEN, ("v1", {"revoked": "k2"}), *forge("k2", 1, "rejected")), "valid", "no token"),
        ((STOLEN, ("v1", {"revoked": "k2"}), *forge("k2", 1, "accepted")), "invalid", "'k2' was revoked"),
        ((STOLEN, *forge("k2", 1, "accepted")), "unknown", "no host observed revoked='k2'"),
        ((STOLEN, *forge("k2", 1, "accepted"), ("v1", {"revoked": "k2"})), "unknown", "'k2' was not tested"),
        ((STOLEN, *forge("k", 3, "rejected")), "unknown", "signed with a valid key"),
    ],
)
def test_each_theft_of_a_rotated_key_needs_its_own_revocation(steps, status, reason):
    verdict = check_hosts(*FIRST_THEFT, *steps)
    assert verdict.status == status
    assert reason in verdict.reason


def test_the_evidence_suggests_per_host_if_another_verifier_revoked():
    verdict = check_hosts(*forge("k", 1, "accepted", "v2"), V2, *forge("k", 2, "accepted"))
    assert "per_host=True" in verdict.evidence.lines[-1]


@pytest.mark.parametrize("within", [-1, float("nan"), float("inf"), "1"])
def test_a_limit_that_is_not_a_duration_is_an_error(within):
    with pytest.raises(ValueError, match="`within` is a finite number"):
        RevocationEnforced(within=within)
