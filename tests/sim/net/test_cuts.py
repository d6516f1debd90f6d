"""Cuts that are stored by blocks count like single links."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st
from sim_worlds import STEADY

from killpoint.sim.net.cuts import Block, Cuts, LinkSet

pytestmark = pytest.mark.medium

HOSTS = "abcd"
SIDES = st.lists(st.sampled_from(HOSTS), unique=True)
LINK_SETS = st.lists(st.builds(Block, SIDES, SIDES, st.booleans()), max_size=2).map(LinkSet)


@STEADY
@given(st.lists(st.tuples(st.booleans(), LINK_SETS), max_size=6))
def test_cuts_agree_with_a_counter_of_links(steps):
    cuts, model = Cuts(), Counter()
    for is_cut, links in steps:
        (cuts.add if is_cut else cuts.remove)(links)
        model = model + Counter(links.listed) if is_cut else model - Counter(links.listed)
        assert cuts.list_links() == tuple(sorted(model))
        assert bool(cuts.receivers) == bool(model)
        for host in HOSTS:
            assert [cuts.has(host, other) for other in HOSTS] == [(host, other) in model for other in HOSTS]
            assert cuts.find_separated(host) == {other for other in HOSTS if (host, other) in model or (other, host) in model}
