"""The `leader-pause` nemesis pauses a leader in the middle of its work until another host takes over."""

from __future__ import annotations

from contextlib import suppress
from random import Random
from typing import ClassVar

import pytest
import trio

from killpoint import Client, Host, Scenario, faults, nemeses, operation
from killpoint.explore.calibration import InjectionPoint
from killpoint.explore.campaign import search
from killpoint.explore.generate import generate
from killpoint.explore.nemeses.leader_pause import LeaderPause
from killpoint.properties import NoDuplicates
from killpoint.sim.fault import Cast
from killpoint.sim.faults import Partition, Pause
from killpoint.sim.schedule import Call, Inject

FAILOVER, LEASE = 0.5, 0.4


def rounds(number: int) -> list[tuple[Inject, list[Call]]]:
    """Draw the fault and the calls of each round that begins after ten seconds."""
    random = Random(number)

    def volley(first: float, _gap: float, _random: Random) -> list[Call]:
        return [Call(first, "c1", "write")]

    crossings = (InjectionPoint("", "leader", "killpoint", "counted"), InjectionPoint("", "standby", "killpoint", "asked"))
    halts = list(faults.pauses() | faults.partitions())
    made = LeaderPause(random, Cast(("a", "b"), ("leader", "standby")), FAILOVER, crossings, halts, volley, lambda _fault: True)
    actions = [made.next(10.0, random) for _ in range(4)]
    return [
        (next(one for one in several if isinstance(one, Inject)), [one for one in several if isinstance(one, Call)]) for several in actions
    ]


def test_a_leader_is_paused_for_longer_than_a_failover_mostly_at_its_own_points() -> None:
    struck = [inject for number in range(50) for inject, _ in rounds(number)]
    assert {type(one.fault) for one in struck} == {Pause, Partition}
    assert {one.fault.target for one in struck} == {"leader"}
    assert min(one.fault.duration for one in struck) > FAILOVER
    assert {one.boundary and (one.boundary.host, one.boundary.event) for one in struck} == {("leader", "counted"), None}


def test_clients_call_at_the_pause_the_failover_and_the_resumption() -> None:
    for inject, calls in (one for number in range(50) for one in rounds(number)):
        if len(calls) == 3:
            asleep, replaced, back = (call.at - 10.0 for call in calls)
            assert asleep == 0.0
            assert min(replaced, back) >= 0.8 * FAILOVER
            assert any(0.0 < call.at - 10.0 - inject.fault.duration <= 0.11 for call in calls)


async def lock(host: Host) -> None:
    """Grant the lease to the requester, unless another host has asked within the last `LEASE` seconds."""
    holder, expires = None, 0.0
    while True:
        message = await host.receive()
        if message.sender != holder and trio.current_time() < expires:
            message.reply(False)
            continue
        holder, expires = message.sender, trio.current_time() + LEASE
        message.reply(True)


async def store(host: Host) -> None:
    """Accept every write, without a fencing token."""
    kept = 0
    while True:
        message = await host.receive()
        kept = message.body if message.body is not None else kept
        message.reply(kept)


async def counter(host: Host) -> None:
    """Hand out numbers while the lease appears to be valid."""
    until = 0.0

    async def lead() -> None:
        nonlocal until
        while True:
            asked = trio.current_time()
            with trio.move_on_after(0.1):
                if await host.request("lock", "lease", timeout=1.0):
                    until = asked + LEASE
            host.observe(role="leader" if trio.current_time() < until else "standby")
            await trio.sleep(0.1)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(lead)
        while True:
            message = await host.receive()
            if trio.current_time() >= until:
                message.reply(None)
                continue
            with suppress(trio.TooSlowError):
                number = 1 + await host.request("store", None, timeout=1.0)
                await host.killpoint("counted")
                await host.request("store", number, timeout=1.0)
                message.reply(number)


class Tickets(Scenario):
    """The textbook bug: a host that is paused past the end of its lease still writes."""

    hosts: ClassVar = {"a": counter, "b": counter, "lock": lock, "store": store}
    roles: ClassVar = ("leader", "standby")
    killpoints: ClassVar = ("counted",)
    faults = faults.kills() | faults.pauses() | faults.partitions()
    properties: ClassVar = [NoDuplicates(lambda op: (op.result,) if op.ok and op.result is not None else None, across=True)]

    @operation(timeout=1.0)
    async def ticket(self, client: Client) -> int | None:
        return await client.request(client.random.choice(("a", "b")), "ticket", timeout=1.0)


@pytest.mark.smoke
@pytest.mark.slow
def test_a_write_after_an_expired_lease_is_found_quickly() -> None:
    found = [search(Tickets, seed=seed, examples=400, nemesis="leader-pause") for seed in range(3)]
    assert [record is not None and record.failure.name for record in found] == ["NoDuplicates(<lambda>)"] * 3


class Killed(Tickets):
    faults = faults.kills()


@pytest.mark.medium
def test_the_nemesis_needs_a_leader_that_can_be_paused() -> None:
    before = [generate(Killed, 1, number, nemesis=nemeses.poisson) for number in range(10)]
    assert [generate(Killed, 1, number, nemesis=nemeses.leader_pause) for number in range(10)] == before
    schedules = [generate(Tickets, 1, number, nemesis=nemeses.leader_pause) for number in range(10)]
    struck = [one.fault for schedule in schedules for one in schedule.actions if isinstance(one, Inject)]
    assert {(type(fault), fault.target) for fault in struck} == {(Pause, "leader"), (Partition, "leader")}
