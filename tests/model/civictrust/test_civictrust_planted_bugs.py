"""Kills, partitions, key compromise and the history graph each reveal a planted bug of CivicTrust."""

import pytest
from civictrust_machine import CivicTrustMachine
from hypothesis import Phase, settings

from killpoint import Cluster, PropertyFailedError, faults
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.model.civictrust.causality import find_late_acceptances
from killpoint.model.civictrust.scenario import CivicTrust

FAULT_RULES = ("kill", "kill_at", "power_loss", "pause", "partition", "compromise_key", "inject", "inject_at", "hand_over")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "mutant", "violated"),
    [
        ("kill", "copies-not-fetched", "CopiesEverywhere"),
        ("partition", "minority-for-ever", "WorksAgain"),
        ("compromise_key", "revocation-off-by-one", "RevocationHolds"),
    ],
)
def test_each_kind_of_fault_finds_a_planted_bug_by_itself(rule, mutant, violated, tmp_path):
    removed = [name for name in FAULT_RULES if name != rule]
    if rule == "compromise_key":  # these calls show the bug without a theft
        removed += ["call_revoke", "call_rotate"]
    planted = type("Planted", (CivicTrustMachine,), {"mutant": mutant} | dict.fromkeys(removed))
    planted.TestCase.settings = settings(max_examples=150, phases=[Phase.generate], database=None)
    with use(ExploreOptions(seed=1, folder=tmp_path)), pytest.raises(PropertyFailedError, match=f"^{violated} fails") as caught:
        planted.TestCase("runTest").runTest()
    assert rule.replace("_", "-") in {action.fault.kind() for action in caught.value.record.schedule.actions if hasattr(action, "fault")}


@pytest.mark.parametrize(("mutant", "failed"), [(None, []), ("revocation-postdated", ["RevocationIsFinal"])])
def test_only_the_history_graph_shows_a_postdated_revocation(mutant: str | None, failed: list[str]) -> None:
    with Cluster(CivicTrust, mutant=mutant, check=False) as cluster:
        cluster.call("issue", issuer="court")
        cluster.inject(faults.CompromiseKey(issuer="court", duration=0.1))
        cluster.advance(0.5)
        cluster.kill("n1")  # it will apply the first document again, after it has seen the revocation
        cluster.restart("n1")
        cluster.advance(1.0)
        assert len([*find_late_acceptances(cluster.graph)]) == len(failed)
        assert [verdict.name for verdict in cluster.finish().record.verdicts if verdict.status == "invalid"] == failed
