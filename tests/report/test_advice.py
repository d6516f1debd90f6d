"""An idle kind of fault is always reported, but fails a strict search only if chance does not explain it."""

import pytest

from killpoint.report.campaigns.single_faults import SingleFaultCounts
from killpoint.report.campaigns.stats import Tally


def miss(times):
    return {"struck": {"loss": {"no phase": times}}, "ineffective": {"loss": times}}


@pytest.mark.parametrize(
    ("counts", "status"),
    [
        ({}, "valid"),
        ({"schedules": 100}, "unknown"),
        ({"single_faults": SingleFaultCounts()}, "unknown"),
        ({"boundaries": {"send": 0}}, "unknown"),
        ({"idle": {"loss": {"nothing": 4, "never-reached": 9}}}, "valid"),
        ({"idle": {"loss": {"nothing": 5}}}, "unknown"),
        (miss(14), "valid"),
        (miss(15), "unknown"),
    ],
)
def test_the_evidence_decides(counts, status):
    usual = {"schedules": 25, "struck": {"loss": {}}, "boundaries": {"send": 9}, "single_faults": SingleFaultCounts(["kill db"])}
    tally = Tally(is_strict=True, needs_calls=False, **usual | counts)
    assert len(tally.doubts) == 1
    assert tally.status == status
