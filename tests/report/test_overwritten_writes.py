"""The warning about overwritten writes spares an even mix of reads and writes."""

import pytest

from killpoint.report.campaigns.key_use import find_key_doubts
from killpoint.sim.record import KeyUse


@pytest.mark.parametrize(("overwritten", "codes"), [(50, []), (60, []), (70, ["unread-writes"])])
def test_only_a_share_well_above_half_is_doubted(overwritten, codes):
    assert [doubt.code for doubt in find_key_doubts(KeyUse(writes=100, overwritten=overwritten))] == codes
