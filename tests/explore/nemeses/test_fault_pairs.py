"""The `fault-pairs` nemesis injects related faults and then calls that observe them, on the system's own time scale."""

from collections import Counter
from itertools import pairwise
from random import Random
from typing import ClassVar

import pytest
import trio
from explore_scenarios import OneServer, Rough

from killpoint import Client, Host, Scenario, faults, operation
from killpoint.explore.calibration import measure_failover
from killpoint.explore.campaign import search
from killpoint.explore.generate import generate
from killpoint.explore.nemeses.fault_pairs import FaultPairs
from killpoint.properties import Event, Evidence, Observe, Status, Verdict
from killpoint.sim.fault import Cast, Fault, FaultMix
from killpoint.sim.faults import PowerLoss
from killpoint.sim.schedule import Action, Call, Inject
from killpoint.sim.session import run

CAST = Cast(("n1", "n2", "n3"), ("leader",))
EVERY = faults.kills() | faults.power_losses() | faults.pauses() | faults.partitions() | faults.delays()


def drawn(number: int, scale: float = 1.0) -> list[Action]:
    """Draw a round that begins at 5 s, with one call in each burst."""
    random = Random(number)

    def place(at: float, fault: Fault, _random: Random) -> Inject:
        return Inject(at, fault)

    def volley(first: float, _gap: float, _random: Random) -> list[Call]:
        return [Call(first, "c1", "read")]

    return FaultPairs(random, list(EVERY), CAST, scale, place, volley, lambda _fault: True).next(5.0, random)


def test_faults_of_a_round_mostly_hit_one_host_in_quick_succession() -> None:
    several = [blows for number in range(300) if len(blows := [a for a in drawn(number) if isinstance(a, Inject)]) > 1]
    assert 150 < len(several) < 280
    alike = sum(len({getattr(blow.fault, "target", None) for blow in blows}) == 1 for blows in several)
    assert alike > len(several) * 0.6
    soon = sum(later.at - earlier.at < 0.9 for blows in several for earlier, later in pairwise(blows))
    assert soon > len(several) * 0.6


def test_late_messages_are_followed_by_a_cut_more_often_than_by_anything_else() -> None:
    pairs: Counter[tuple[str, ...]] = Counter()
    for number in range(400):
        pairs[tuple(action.fault.kind() for action in drawn(number) if isinstance(action, Inject))] += 1
    (often, _), *_ = [(kinds, times) for kinds, times in pairs.most_common() if len(kinds) > 1]
    assert often in (("pause", "partition"), ("delay", "partition"))


def test_durations_follow_the_systems_time_scale() -> None:
    def longest(scale: float) -> float:
        return max(a.fault.duration for number in range(100) for a in drawn(number, scale) if isinstance(a, Inject))

    assert 5 < longest(10.0) / longest(1.0) < 15


@pytest.mark.medium
def test_a_fault_for_an_external_host_keeps_its_target() -> None:
    drawn = FaultMix([("elsewhere", lambda random, _cast: PowerLoss(target="registry", duration=random.random()))])
    outside = type("Outside", (Leased,), {"faults": drawn | faults.kills()})
    actions = [
        action
        for number in range(60)
        for action in generate(outside, 2, number, nemesis="fault-pairs").actions
        if isinstance(action, Inject)
    ]
    losses = [action for action in actions if isinstance(action.fault, PowerLoss)]
    assert len(losses) > 100
    assert {action.fault.target for action in losses if isinstance(action.fault, PowerLoss)} == {"registry"}


async def member(host: Host) -> None:
    """Lead if this host has the first name among those heard from in the last 0.4 s."""
    heard = {host.name: float("inf")}
    async with trio.open_nursery() as nursery:
        nursery.start_soon(beat, host, heard)
        while True:
            heard[(await host.receive()).sender] = trio.current_time()


async def beat(host: Host, heard: dict[str, float]) -> None:
    leads = False
    await trio.sleep(0.3)
    while True:
        for peer in host.peers:
            host.send(peer, "here")
        first = min(name for name, when in heard.items() if when > trio.current_time() - 0.4)
        if leads is not (first == host.name):
            leads = not leads
            host.observe(role="leader" if leads else "follower")
        await trio.sleep(0.1)


class Alphabet(Scenario):
    """Three hosts of which one leads."""

    hosts: ClassVar = dict.fromkeys(("n1", "n2", "n3"), member)
    roles: ClassVar = ("leader", "follower")
    faults = faults.kills()

    @operation()
    async def nothing(self, client: Client) -> None:
        pass


def test_the_failover_time_is_measured() -> None:
    found = measure_failover(Alphabet)
    assert found is not None
    assert 0.3 < found.seconds < 0.6


def test_there_is_no_failover_time_without_roles_or_a_successor() -> None:
    assert measure_failover(OneServer) is None
    assert measure_failover(type("Alone", (Alphabet,), {"hosts": {"n1": member}})) is None
    assert measure_failover(Rough) is None


# -- bugs that the nemesis finds ------------------------------------------------------------------------

TERM = 0.5


async def registry(host: Host) -> None:
    """Grant a lease to one host at a time."""
    holder, until = "", 0.0
    while True:
        message = await host.receive()
        now = trio.current_time()
        if now >= until and holder != message.sender:
            holder = message.sender
            host.observe(granted=holder)
        if holder == message.sender:
            until = now + TERM
        message.reply(holder == message.sender)


async def keeper(host: Host) -> None:
    """Work while holding the lease."""
    until = 0.0

    async def renew() -> None:
        nonlocal until
        while True:
            asked = trio.current_time()
            with trio.move_on_after(0.3):
                if await host.request("registry", "lease", timeout=1.0):
                    until = (asked if host.settings["counts"] == "from the question" else trio.current_time()) + TERM
            await trio.sleep(0.1)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(renew)
        while True:
            await trio.sleep(0.05)
            if trio.current_time() < until:
                host.observe(role="leader", works=True)


class OneWorks:
    """A property: no host works after the lease was granted to another."""

    name = "OneWorks"

    def start(self) -> OneWorks:
        monitor = OneWorks()
        monitor.holder = ""
        return monitor

    holder = ""

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Observe) and "granted" in event.values:
            self.holder = str(event.values["granted"])
        if isinstance(event, Observe) and "works" in event.values and event.host != self.holder:
            return Verdict(self.name, Status.INVALID, f"{event.host} works", Evidence("two-work", (f"{self.holder} has the lease",)))
        return None

    def finish(self) -> Verdict:
        return Verdict(self.name, Status.VALID, "one at a time")


class Leased(Scenario):
    """Two hosts that wrongly count their lease from the arrival of the grant."""

    hosts: ClassVar = {"n1": keeper, "n2": keeper}
    outsiders: ClassVar = {"registry": registry}
    roles: ClassVar = ("leader",)
    tolerates = 1
    faults = faults.pauses()
    settings: ClassVar = {"counts": ("from the answer",)}
    properties: ClassVar = [OneWorks()]

    @operation()
    async def nothing(self, client: Client) -> None:
        pass


@pytest.mark.slow
def test_a_lease_that_is_counted_from_the_answer_is_found() -> None:
    record = search(Leased, seed=0, examples=100)
    assert record is not None
    assert record.failure is not None
    assert record.failure.name == "OneWorks"
    right = type("Right", (Leased,), {"settings": {"counts": ("from the question",)}})
    assert search(right, seed=0, examples=30) is None


@pytest.mark.medium
def test_many_power_losses_find_unsynced_data() -> None:
    told = [strike.detail for number in range(30) for strike in run(generate(Writing, 1, number), Writing).strikes if strike.struck]
    assert len(told) > 100
    assert sum(" of 0 units" not in detail for detail in told) > len(told) / 5


async def writer(host: Host) -> None:
    """Write periodically, and sync at once."""
    while True:
        message = await host.receive()
        await host.disk.append("log", b"entry")
        await host.disk.fsync("log")
        await host.disk.fsync_directory()
        message.reply("done")


class Writing(Scenario):
    """A host that has unsynced data only for an instant."""

    hosts: ClassVar = {"n1": writer}
    tolerates = 1
    faults = faults.power_losses()

    @operation()
    async def write(self, client: Client) -> None:
        await client.request("n1", "write", timeout=0.5)
