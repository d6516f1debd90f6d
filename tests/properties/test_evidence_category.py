"""Reports choose their explanations by the category of the evidence, which combined properties keep."""

import msgspec
import pytest

from killpoint.properties import Compose, Evidence, History, Incident, NoCrash, Status, Verdict, verdict_of
from killpoint.properties.workloads.compose import composed


@pytest.mark.parametrize(("kind", "category"), [("lost", "lost"), ("in-flight", "in-flight"), ("vote-lost", "other"), ("fell", "other")])
def test_evidence_without_a_category_still_works(kind, category):
    assert Evidence(kind, ("line",), (1,), (2,), ("n1",), (3,)).category == category
    assert msgspec.convert({"kind": kind}, Evidence) == Evidence(kind, category=category)


def test_an_unknown_category_is_refused():
    with pytest.raises(ValueError, match="'loss': choose from crash, "):
        Evidence("gone", category="loss")


def test_compose_keeps_the_category():
    verdict = composed([Verdict("Mine", Status.INVALID, "gone", Evidence("gone", category="lost"))])
    assert (verdict.evidence.kind, verdict.evidence.category) == ("Mine: gone", "lost")
    crash = History([Incident(1, 0.0, "crash", "n1", {"error": "KeyError"})])
    assert verdict_of(Compose(NoCrash()), crash).evidence.category == "crash"
