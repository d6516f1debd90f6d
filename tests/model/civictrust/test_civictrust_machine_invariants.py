"""CivicTrust holds under `ClusterMachine`, which finds a planted bug with each of kills, partitions and key compromise."""

import pytest
from civictrust_machine import CivicTrustMachine
from hypothesis import Phase, settings

from killpoint import PropertyFailedError
from killpoint.explore.support.options import ExploreOptions, use


class Correct(CivicTrustMachine):
    examples = 25


TestCivicTrustMachineInvariants = pytest.mark.medium(Correct.TestCase)

FAULT_RULES = ("kill", "kill_at", "power_loss", "pause", "partition", "compromise_key", "inject", "inject_at", "hand_over")


@pytest.mark.smoke("kill-copies-not-fetched-CopiesEverywhere")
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
