"""A results file decides only the schedules that it has stored, and each of them once."""

import pytest

from killpoint.explore.campaign.remote import Campaign, LoadedCode
from killpoint.explore.campaign.results import Results
from killpoint.explore.campaign.tasks import Finished
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.base.doubts import Doubt, Severity


@pytest.fixture
def results(tmp_path):
    with Results.of(tmp_path / "results.db", Campaign("Store", 1), "") as results:
        yield results


def make_batch(first, *statuses):
    tallies = [Tally(schedules=1, operations={"get": {"ok": 1}}, properties={"NoCrash": {status: 1}}) for status in statuses]
    return {number: Finished(tally, LoadedCode()) for number, tally in enumerate(tallies, first)}, Tally()


@pytest.mark.parametrize(
    ("seed", "first", "status"), [(1, 2, "unknown"), (1, 3, "valid"), (1, 4, "valid"), (1, 5, "unknown"), (2, 4, "unknown")]
)
def test_only_the_batch_of_a_suspect_decides_it(results, seed, first, status):
    results.store_suspects(1, {4: Doubt("suspected", Severity.WARNING, "Schedule 4.", "", "NoHang")}, ())
    results.add(seed, *make_batch(first, "valid", "valid"))
    results.store_suspects(2, {}, [4])
    results.add(1, *make_batch(0, "valid"))
    assert results.tally().status == status


@pytest.mark.parametrize("status", ["valid", "unknown", "invalid"])
@pytest.mark.parametrize("seed", [1, 2])
def test_each_schedule_of_each_seed_counts_once(results, seed, status):
    for _ in range(2):
        results.add(seed, *make_batch(0, "valid", status))
        results.add(3 - seed, *make_batch(0, "valid"))
    assert (results.tally().schedules, results.tally().status) == (3, status)


def test_a_resumed_campaign_runs_each_schedule_that_its_seed_lacks(results):
    results.add(1, *make_batch(1, "valid", "valid"))
    results.add(1, *make_batch(6, "valid"))
    results.add(2, *make_batch(3, "valid"))
    assert list(results.missing(1, 0, 8)) == [0, 3, 4, 5, 7]


def test_a_schedule_that_two_commands_store_counts_once(results):
    results.add(1, *make_batch(1, "valid", "valid"))
    results.add(1, *make_batch(0, "valid", "valid", "valid", "valid"))
    assert (results.seeds(), results.tally().schedules) == ({1: 4}, 4)
