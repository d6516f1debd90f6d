"""The delays that a search adds hold no message for longer than the mix's own stalls."""

import pytest

from killpoint import Scenario, faults
from killpoint.sim.faults import Delay
from killpoint.sim.faults.contract import Contract
from killpoint.sim.schedule import Boundary, Inject


class Pair(Scenario):
    hosts = dict.fromkeys("ab", id)


def hold(at, target, seconds, boundary=None):
    return Inject(at, Delay(target=target, seconds=seconds, duration=0.001), boundary)


@pytest.mark.parametrize(
    ("actions", "kept"),
    [
        ([hold(0, "a", 5), hold(0, "a", 5)], [5]),
        ([hold(0, "a", 3), hold(0, "b", 3)], [3, 2]),
        ([hold(0, "a", 2), hold(0, "b", 2), hold(0, "a", 2)], [2, 2, 1]),
        ([hold(0, "a", 5, Boundary("a", "send", 1)), hold(1, "a", 5)], [5]),
        ([hold(0, "a", 5), hold(1, "a", 5)], [5, 5]),
    ],
)
@pytest.mark.parametrize("mix", [faults.pauses, faults.partitions, faults.losses])
def test_simultaneous_delays_share_the_bound(mix, actions, kept):
    contract = Contract(mix(longest=5.0), Pair.cast())
    fitted = contract.enforce(actions)
    assert [action.fault.seconds for action in fitted] == kept
    assert contract.enforce(fitted) == fitted


def test_a_mix_with_an_unlimited_stall_allows_any_delays():
    actions = (hold(0, "a", 50), hold(0, "a", 50))
    assert Contract(faults.pauses(longest=5.0) | faults.partitions(), Pair.cast()).enforce(actions) == actions
