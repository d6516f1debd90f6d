"""The `disk:unsynced` boundary matches whenever a host has unsynced changes."""

from typing import ClassVar

import pytest
import trio

from killpoint import Client, Host, Scenario, faults, operation
from killpoint.sim.faults import PowerLoss
from killpoint.sim.injecting.targeting import UNSYNCED
from killpoint.sim.record import Strike
from killpoint.sim.scenario.schedule_validation import find_unknown_names
from killpoint.sim.schedule import Boundary, Inject, Schedule
from killpoint.sim.session import run


async def careful(host: Host) -> None:
    """Write at 1 s and sync 10 ms later, while `alive` keeps hitting boundaries."""
    host.observe(role="writer" if host.name == "n2" else "reader")
    if host.incarnation == 1 and host.name == "n2":
        async with trio.open_nursery() as nursery:
            nursery.start_soon(write, host)
            await tick(host)
    await tick(host)


async def write(host: Host) -> None:
    await trio.sleep(1.0)
    await host.disk.write("file", b"x" * 2000)
    await trio.sleep(0.01)
    await host.disk.fsync("file")
    await host.disk.fsync_directory()


async def tick(host: Host) -> None:
    while True:
        await trio.sleep(0.003)
        await host.killpoint("alive")


class Careful(Scenario):
    """Two hosts, of which one writes."""

    hosts: ClassVar = {"n1": careful, "n2": careful}
    roles: ClassVar = ("writer", "reader")
    faults = faults.power_losses()
    tolerates = 2

    @operation()
    async def nothing(self, client: Client) -> None:
        pass


def struck(host: str, ordinal: int = 1) -> Strike:
    action = Inject(0.5, PowerLoss(target="any" if host == "any" else host, duration=0.1), Boundary(host, UNSYNCED, ordinal))
    schedule = Schedule("Careful", 0, (action,))
    assert not list(find_unknown_names(schedule, Careful))
    (strike,) = run(schedule, Careful).strikes
    return strike


@pytest.mark.parametrize("host", ["any", "n2", "writer"])
def test_the_unsynced_boundary_finds_a_host_with_unsynced_data(host: str) -> None:
    strike = struck(host)
    assert strike.hosts == ("n2",)
    assert 1.0 <= strike.time < 1.01
    assert strike.detail == "kept 0 of 5 units not yet synced"


@pytest.mark.medium
def test_later_boundaries_count_while_data_is_unsynced() -> None:
    assert struck("any").time < struck("any", 2).time < struck("any", 4).time <= 1.01


@pytest.mark.parametrize(("host", "ordinal"), [("n1", 1), ("reader", 1), ("any", 40)])
def test_the_unsynced_boundary_is_never_hit_if_everything_is_durable(host: str, ordinal: int) -> None:
    assert struck(host, ordinal).effect == "never-reached"
