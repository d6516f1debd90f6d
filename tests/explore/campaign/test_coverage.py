"""Counting the new situations that a campaign reaches."""

import pytest
from explore_scenarios import OneServer

from killpoint.explore.campaign import search
from killpoint.explore.campaign.coverage import Novelty, make_empty_tally, situations
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.record import Record


def tally(**struck: dict[str, int]) -> Tally:
    return Tally(struck=struck, operations={"read": {"ok": 3}}, boundaries={"send": 5})


def test_situations_are_fault_pairs_by_phase_and_operation_outcomes() -> None:
    found = set(situations(tally(kill={"busy": 2, "idle": 0}, pause={"idle": 1})))
    kill, pause = ("kill", "busy"), ("pause", "idle")
    assert found == {(kill,), (pause,), (kill, pause), ("read", "ok", 2), ("send", 3)}


def test_boundaries_count_by_order_of_magnitude() -> None:
    few, more, many = (set(situations(Tally(boundaries={"disk": number}))) for number in (33, 60, 400))
    assert few == more != many


def test_a_repeated_situation_is_not_new() -> None:
    novelty = Novelty()
    assert str(novelty) == ""
    assert novelty.add(tally(kill={"busy": 1})) == 3
    assert novelty.add(tally(kill={"busy": 7})) == 0
    assert novelty.add(tally(kill={"busy": 1}, pause={"busy": 1})) == 2
    assert novelty.add(tally(pause={"busy": 1})) == 0
    assert novelty.lately == (2, 1)
    assert str(novelty).startswith("1 schedule of the last 2 reached a new situation")
    novelty.add(tally(pause={"busy": 1}))
    novelty.add(tally(pause={"busy": 1}))
    assert str(novelty).startswith("None of the last 3 reached a new situation")


@pytest.mark.smoke
@pytest.mark.slow
def test_a_small_system_soon_shows_nothing_new() -> None:
    novelty = Novelty()

    def count(_number: int, record: Record) -> None:
        alone = make_empty_tally(OneServer)
        alone.add(record)
        novelty.add(alone)

    search(OneServer, seed=0, examples=60, each=count)
    schedules, fresh = novelty.lately
    assert schedules == 30
    assert fresh <= 10
