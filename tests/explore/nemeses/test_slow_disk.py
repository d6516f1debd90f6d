"""In some schedules the disk of one host is slow all the time."""

from random import Random

import pytest

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.explore.catalog import with_faults
from killpoint.explore.generate import generate
from killpoint.explore.nemeses.default import find_share
from killpoint.explore.nemeses.slow_disk import LEAST, MOST, inject_slow_disk
from killpoint.sim.faults import SlowDisk
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run

SEED = 3


async def store(host: Host) -> None:
    """Write each message to disk."""
    while True:
        message = await host.receive()
        await host.disk.write("value", str(message.body).encode())
        message.reply("ok")


async def memory(host: Host) -> None:
    """Reply without using the disk."""
    while True:
        message = await host.receive()
        message.reply(message.body)


class Stores(Scenario):
    """Two hosts with disks."""

    hosts = {"a": store, "b": store}  # noqa: RUF012  # read only
    faults = faults.kills()
    tolerates = 1

    @operation(value=unique)
    async def write(self, client: Client, value: int) -> None:
        """Send the value to one of the hosts."""
        await client.request("a" if value % 2 else "b", value, timeout=1.0)


class Memories(Stores):
    """Two hosts that use no disk."""

    hosts = {"a": memory, "b": memory}  # noqa: RUF012  # read only


def slow_disks(scenario: type[Scenario]) -> list[Inject]:
    """Return the slow-disk faults of sixty schedules.  Assert that each is the first action of its schedule."""
    found = []
    for number in range(60):
        actions = generate(scenario, SEED, number).actions
        slow = [action for action in actions if isinstance(action, Inject) and isinstance(action.fault, SlowDisk)]
        assert slow == [action for action in actions[:1] if action in slow]
        found += slow
    return found


@pytest.mark.medium
@pytest.mark.usefixtures("without_director")
def test_in_a_share_of_the_schedules_one_disk_is_slow_to_the_end() -> None:
    found = slow_disks(Stores)
    assert 60 * find_share("slow-disk").share / 2 < len(found) < 60 * find_share("slow-disk").share * 2
    assert {action.fault.target for action in found} == {"a", "b"}
    assert all(LEAST <= action.fault.seconds <= MOST for action in found)


@pytest.mark.medium
@pytest.mark.usefixtures("without_director")
def test_no_disk_is_slow_where_none_is_used_or_other_faults_or_none_were_chosen() -> None:
    assert slow_disks(Memories) == []
    assert slow_disks(with_faults(Stores, "kill")) == []
    assert slow_disks(type("Undisturbed", (Stores,), {"faults": faults.FaultMix()})) == []


def test_requests_take_longer_on_the_host_with_the_slow_disk() -> None:
    slow = inject_slow_disk(("a",), 3.0, Random(1))
    calls = (Call(0.1, "c1", "write", {"value": 1}), Call(0.1, "c2", "write", {"value": 2}))
    record = run(Schedule(Stores.label(), 1, (slow, *calls)), Stores)
    took = {operation.argument: operation.completed_at - operation.invoked_at for operation in record.history.operations}
    assert took[2] < LEAST < slow.fault.seconds < took[1]
