"""Reports and scripts say what a twin or a rollback did, and give advice that can help."""

import re

import pytest

from killpoint import Cluster, Scenario, faults, operation, unique
from killpoint.properties import Agreement
from killpoint.report.campaigns.stats import Tally
from killpoint.report.formatting import describe_loss
from killpoint.report.text import strike_text
from killpoint.testing.errors import PropertyFailedError

pytestmark = pytest.mark.medium


async def number_tickets(host):
    while True:
        message = await host.receive()
        number = len(await host.disk.list("tickets"))
        await host.disk.write(f"tickets/{number}", b"")
        await host.disk.fsync_directory("tickets")
        host.observe(ticket=(number, message.body))
        message.reply(number)


class Tickets(Scenario):
    hosts = dict.fromkeys(["desk", "spare"], number_tickets)
    tolerates = 2
    properties = (Agreement("ticket"),)

    @operation(person=unique)
    async def take(self, client, person):
        return await client.request("desk", person, timeout=0.5)


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    cluster = Cluster(Tickets)
    cluster.advance(0.1)
    yield cluster
    cluster.close()


def test_a_story_shows_the_copy_and_the_restore_around_the_calls_between_them(cluster):
    cluster.inject(faults.DiskRollback("desk", duration=0.5))
    cluster.call("take")
    cluster.advance(1.0)
    with pytest.raises(PropertyFailedError) as failed:
        cluster.call("take")
    story = str(failed.value).partition("Timeline, from")[2]
    assert re.search(r"0\.100 s .*disk-rollback.*take\(\).*0\.600 s .*gets back its disk of 0\.100 s", story, re.DOTALL)


@pytest.mark.parametrize("fault", [faults.Twin("desk", ("c1",), duration=1.0), faults.DiskRollback("desk", duration=1.0)])
@pytest.mark.parametrize("is_used", [False, True])
def test_the_finished_run_shows_whether_a_fork_was_effective(cluster, fault, is_used):
    cluster.inject(fault)
    if is_used:
        cluster.call("take", client="c1")
    cluster.advance(1.1)
    assert cluster.finish().record.strikes[0].effective == is_used


def test_a_second_twin_is_not_blamed_on_the_quorum(cluster):
    cluster.inject(faults.Twin("desk"))
    text = strike_text(cluster.inject(faults.Twin("spare")), at_length=True)
    assert text == "did nothing: over budget (more faulty hosts than `max_faulty_hosts` allows)"


def test_a_message_to_the_other_side_is_explained():
    assert describe_loss(["apart"]) == "lost (linked to the other copy)"


def find_remedy(code, **counts):
    return next(doubt.remedy for doubt in Tally(schedules=20, **counts).doubts if doubt.code == code)


@pytest.mark.parametrize(("boundaries", "advice"), [({}, "Remove it"), ({"disk": 3}, "Run more schedules")])
def test_more_rollbacks_are_advised_only_if_a_host_uses_its_disk(boundaries, advice):
    counts = {"struck": {"disk-rollback": {"idle": 20}}, "ineffective": {"disk-rollback": 20}, "boundaries": boundaries}
    assert find_remedy("fault-ineffective", **counts).startswith(advice)


def test_twins_that_are_always_over_budget_name_both_limits():
    remedy = find_remedy("fault-over-budget", struck={"twin": {}}, idle={"twin": {"over-budget": 20}})
    assert "tolerates" in remedy
    assert "max_faulty_hosts" in remedy
