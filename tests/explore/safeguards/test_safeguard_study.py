"""The schedules that a removal gets."""

from types import SimpleNamespace

import pytest

from killpoint import Scenario
from killpoint.explore.campaign.remote import Campaign
from killpoint.explore.safeguards.finder import Need, Program
from killpoint.explore.safeguards.study import Study


@pytest.mark.parametrize(
    ("need", "searched", "expected"),
    [
        (Need.POWER_LOSS, range(20, 50), [28, 60, *range(50, 65)]),
        (Need.POWER_LOSS, range(4), [4, 5]),
        (Need.NOTHING, range(20, 50), [*range(50, 65)]),
    ],
)
def test_only_a_removed_sync_begins_with_the_schedules_that_aim_at_unsynced_writes(tmp_path, need, searched, expected):
    program = Program([], comparisons=False)
    study = Study(Scenario, Campaign("store", 0), program, searched.start, searched.stop, tmp_path, None)
    usage = SimpleNamespace(runs=[SimpleNamespace(number=number) for number in searched])
    chosen = study._choose_numbers(SimpleNamespace(need=need), usage)
    assert [number for numbers in chosen for number in numbers] == expected
