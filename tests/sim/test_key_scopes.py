"""A key that is valid at only some verifiers is a warning.  A key or a verifier that was never tested voids the search."""

import pytest

from killpoint import KeyTheft, faults
from killpoint.explore.campaign import search
from killpoint.explore.campaign.coverage import make_empty_tally
from killpoint.properties import RevocationEnforced

pytestmark = pytest.mark.medium


async def verify(host):
    revoked = set()
    while True:
        message = await host.receive()
        kind, key = message.body
        if kind == "revoke":
            revoked.add(key)
        message.reply(key in host.world.scenario.trusted[host.name] and key not in revoked)


class Scoped(KeyTheft):
    hosts = dict.fromkeys("ab", verify)
    keys = ("x", "y")
    run_for = 1.0
    message_noise = ()
    extra_faults = False
    faults = faults.key_compromise()
    properties = (RevocationEnforced(),)

    async def steal(self, host, name):
        return name, None

    async def present(self, host, verifier, key, secret, claim):
        return await host.request(verifier, ("verify", key), timeout=0.2)

    async def revoke(self, host, revoker, key):
        await host.request(revoker, ("revoke", key), timeout=0.2)


def list_doubts(examples, **members):
    scenario = type("Varied", (Scoped,), members)
    tally = make_empty_tally(scenario)
    assert search(scenario, seed=1, examples=examples, each=lambda _number, record: tally.add(record)) is None
    return [(doubt.code, doubt.severity) for doubt in tally.doubts if doubt.prevents_pass(strict=True)]


@pytest.mark.parametrize(
    ("at_a", "at_b", "doubts"),
    [
        ("xy", "xy", []),
        ("x", "y", [("combination-untested", "warning")]),
        ("xy", "", [("need-unmet", "unknown")]),
        ("x", "x", [("need-unmet", "unknown")]),
    ],
)
def test_only_a_wholly_untested_key_or_verifier_is_unknown(at_a, at_b, doubts):
    assert list_doubts(12, trusted={"a": at_a, "b": at_b}) == doubts


def test_a_thief_that_is_neither_started_nor_judged_is_a_doubt():
    assert ("theft-not-judged", "unknown") in list_doubts(1, faults=faults.partitions(), properties=())
