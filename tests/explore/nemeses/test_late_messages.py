"""The `late-messages` nemesis delays messages or their duplicates."""

from math import inf
from random import Random

import pytest
import trio
from explore_scenarios import OneServer

from killpoint import faults, operation, unique
from killpoint.explore.campaign import search
from killpoint.explore.catalog import with_faults
from killpoint.explore.generate import generate_named
from killpoint.explore.nemeses.default import find_share
from killpoint.explore.nemeses.late_messages import LEAST, MOST, inject_late_messages
from killpoint.explore.shrink import shrink
from killpoint.explore.shrink.ordering import has_noise
from killpoint.sim.faults import Duplicate, Reorder
from killpoint.sim.schedule import Inject


def draw_schedules(scenario):
    """Return those of the first schedules that can have a background.  The lists have none, and `overlaps` reorders messages by itself."""
    drawn = [generate_named(scenario, 3, number) for number in range(120)]
    return [each.schedule for each in drawn if each.nemeses[0] not in ("overlaps", "short-runs", "single-faults")]


def late_faults(schedules):
    injected = [action.fault for schedule in schedules for action in schedule.actions if isinstance(action, Inject)]
    return [fault for fault in injected if isinstance(fault, Duplicate | Reorder)]


@pytest.mark.medium
def test_a_share_of_the_schedules_has_late_messages_or_late_copies():
    schedules = draw_schedules(OneServer)
    found, expected = late_faults(schedules), len(schedules) * find_share("late-messages").share
    assert expected / 2 < len(found) < expected * 2
    assert all(LEAST <= fault.seconds <= MOST for fault in found)


def test_both_messages_and_their_copies_are_late():
    drawn = [inject_late_messages(("a", "b"), 3.0, 3.0, Random(number)) for number in range(50)]
    assert {type(action.fault) for action in drawn} == {Duplicate, Reorder}


@pytest.mark.medium
def test_no_message_is_late_if_other_faults_or_none_were_chosen():
    assert late_faults(draw_schedules(with_faults(OneServer, "kill"))) == []
    assert late_faults(draw_schedules(type("Undisturbed", (OneServer,), {"faults": faults.FaultMix()}))) == []


def test_a_short_recovery_phase_limits_the_delay():
    assert max(inject_late_messages(("a", "b"), 3.0, 0.3, Random(number)).fault.seconds for number in range(50)) == 0.1


async def remembers_briefly(host):
    """A register that recognises a repeated write for 50 ms, which is enough for the copies that noise makes."""
    value, seen = None, {}
    while True:
        message = await host.receive()
        if message.body[0] == "write" and trio.current_time() - seen.get(message.body, -inf) > 0.05:
            value, seen[message.body] = message.body[1], trio.current_time()
        message.reply(value if message.body[0] == "read" else None)


class BriefMemory(OneServer):
    hosts = {"n1": remembers_briefly}  # noqa: RUF012  # read only
    faults = faults.partitions()  # a single server cannot be partitioned

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("n1", ("write", value), timeout=1.0)


@pytest.mark.slow
def test_a_bug_that_needs_a_late_copy_is_found_and_shrinks_to_a_fault_that_says_how_late():
    # A search needs about 85 schedules on average, so about one seed in ten misses the bug.
    records = [search(BriefMemory, seed=seed, examples=200) for seed in range(4)]
    found = [record for record in records if record is not None]
    assert len(found) >= 3
    small = shrink(BriefMemory, found[0]).schedule
    (fault,) = (action.fault for action in small.actions if isinstance(action, Inject))
    assert isinstance(fault, Duplicate)
    assert fault.seconds >= LEAST
    assert (len(small.actions), has_noise(small)) == (4, False)
