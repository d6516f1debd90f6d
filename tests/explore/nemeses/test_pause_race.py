"""The `pause-race` nemesis pauses leaderless hosts at one injection point, and resumes them in another order."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.explore.calibration import InjectionPoint
from killpoint.explore.generate import calibrate, generate
from killpoint.explore.nemeses.pause_race import PauseRace
from killpoint.sim.fault import AT_ONCE, Cast
from killpoint.sim.faults import Kill, Partition, Pause
from killpoint.sim.schedule import Call, Inject

HOSTS = ("a", "b", "c")
PREPARED = InjectionPoint("", "", "killpoint", "prepared")
SENT = InjectionPoint("", "", "message", "send")


def actions(number: int, kinds: faults.FaultMix) -> list[Call | Inject]:
    """Draw the actions of one round that begins at 10 s."""
    random = Random(number)

    def volley(first: float, gap: float, _random: Random) -> list[Call]:
        return [Call(first + place * gap, f"c{1 + place % 3}", "write") for place in range(6)]

    return PauseRace(random, Cast(HOSTS), 3, (PREPARED, SENT), list(kinds), volley, lambda _fault: True).next(10.0, random)


def test_hosts_are_paused_at_one_point_for_different_durations() -> None:
    for number in range(50):
        halts = [one for one in actions(number, faults.pauses() | faults.partitions()) if isinstance(one, Inject)]
        assert {type(one.fault) for one in halts} <= {Pause, Partition}
        assert {one.fault.target for one in halts} == {"any"}
        assert len({one.boundary.event for one in halts}) == 1
        assert len({one.fault.duration for one in halts}) == len(halts)


def test_a_host_crashes_during_the_race_and_restarts_at_once() -> None:
    crashes = []
    for number in range(50):
        struck = [one for one in actions(number, faults.kills() | faults.pauses()) if isinstance(one, Inject)]
        longest = max(one.fault.duration for one in struck if isinstance(one.fault, Pause))
        crashes += [one for one in struck if isinstance(one.fault, Kill)]
        assert all(one.at <= 10.0 + longest for one in struck)
    assert {one.fault.target for one in crashes} == set(HOSTS)
    assert {one.fault.duration for one in crashes} == {AT_ONCE}


def test_all_clients_call_at_about_the_same_time() -> None:
    for number in range(50):
        soon = {one.client for one in actions(number, faults.pauses()) if isinstance(one, Call) and one.at <= 10.02}
        assert soon == {"c1", "c2", "c3"}


async def peer(host: Host) -> None:
    host.observe(role="peer")
    while True:
        message = await host.receive()
        await host.killpoint("asked")
        message.reply("done")


class Peers(Scenario):
    """All hosts have the role, so there is no single leader."""

    hosts = dict.fromkeys(HOSTS, peer)
    roles = ("peer",)
    faults = faults.kills() | faults.pauses()

    @operation(value=unique)
    async def write(self, client: Client, value: int) -> None:
        await client.request(client.random.choice(tuple(self.hosts)), ("write", value), timeout=1.0)


class OneHost(Peers):
    hosts = dict.fromkeys("a", peer)


def raced(scenario: type[Scenario]) -> int:
    """Count the schedules, out of 100, that repeatedly pause several hosts at the kill point."""

    def together(number: int) -> int:
        schedule = generate(scenario, 1, number, nemesis="pause-race")
        struck = [one for one in schedule.actions if isinstance(one, Inject) and type(one.fault) is Pause]
        times = Counter(one.at for one in struck if one.boundary is not None and one.boundary.event == "asked")
        return sum(hosts > 1 for hosts in times.values())

    return sum(together(number) > 1 for number in range(100))


@pytest.mark.medium
@pytest.mark.usefixtures("without_director")
def test_the_nemesis_needs_several_hosts_without_a_leader() -> None:
    assert calibrate(Peers).failover is None
    assert raced(Peers) > 8
    assert raced(OneHost) == 0
