"""Partitions cut hosts off from the system, from outsiders and from clients."""

from random import Random
from typing import ClassVar

import pytest
import trio

from killpoint import Scenario, faults, operation
from killpoint.explore.campaign.preflight import preflight_warnings
from killpoint.explore.generate import generate
from killpoint.explore.shrink.ordering import size
from killpoint.explore.shrink.simplify import simpler_faults
from killpoint.report.text import action_text
from killpoint.sim.schedule import Inject, Schedule
from killpoint.sim.session import Session, run


async def echo(host):
    while True:
        (await host.receive()).reply("pong")


async def worker(host):
    missed = 0
    while True:
        await trio.sleep(0.1)
        try:
            await host.request("broker", "ping", timeout=0.1)
            missed = 0
        except trio.TooSlowError:
            missed += 1
            assert missed < 4, "cut off from the broker"


class Trio(Scenario):
    hosts = dict.fromkeys(("n1", "n2", "n3"), echo)
    outsiders: ClassVar = {"broker": echo}
    clients = 1

    @operation()
    async def idle(self, client):
        pass


class Alone(Trio):
    hosts: ClassVar = {"n1": worker}
    faults = faults.partitions()


def both_ways(*others):
    return {link for other in others for link in (("n1", other), (other, "n1"))}


@pytest.mark.parametrize(
    ("fault", "links"),
    [
        (faults.Partition(target="n1"), both_ways("n2", "n3")),
        (faults.Partition(target="n1", outsiders=True), both_ways("n2", "n3", "broker")),
        (faults.Partition(target="n1", system=False, clients=True), both_ways("c1")),
        (faults.Partition(target="n1", shape="outbound", system=False, outsiders=True), {("n1", "broker")}),
        (faults.Flap(target="n1", system=False, outsiders=True), both_ways("broker")),
        (faults.Swizzle(targets=("n1",), system=False, clients=True), both_ways("c1")),
    ],
)
def test_the_groups_select_the_links(fault, links):
    session = Session(Trio)
    session.apply(Inject(0.1, fault))
    assert set(session.world.network.cuts) == links
    session.close()


def test_a_host_without_its_clients_counts_against_the_budget_until_it_is_healed():
    cut = faults.Partition(target="n1", system=False, clients=True, duration=0.5)
    other = faults.Partition(target="n2", system=False, outsiders=True)
    record = run(Schedule("test", 1, (Inject(0.1, cut), Inject(0.2, other), Inject(0.7, other))), Trio)
    assert [strike.effect for strike in record.strikes] == ["struck", "over-budget", "struck"]


def test_the_default_nemesis_cuts_a_single_worker_off_from_its_broker():
    assert preflight_warnings(Alone) == []
    assert any("cut off from the broker" in str(run(generate(Alone, 1, number), Alone).failure) for number in range(20))


def test_the_mix_draws_each_group_that_exists():
    def draw_groups(cast):
        ((_, draw),) = faults.partitions()
        return {draw(Random(number), cast).groups() for number in range(300)}

    assert draw_groups(faults.Cast(("a",))) == {("clients",)}
    assert draw_groups(faults.Cast(("a", "b"))) == {("system",), ("clients",), ("system", "clients")}
    assert len(draw_groups(faults.Cast(("a", "b"), outsiders=("db",)))) == 7


def test_the_shrinker_prefers_a_cut_from_fewer_groups():
    def size_of(fault):
        return size(Schedule("test", 1, (Inject(0.1, fault),)), Trio)

    wide = faults.Partition(target="n1", outsiders=True)
    assert [(fault.groups(), size_of(fault) < size_of(wide)) for fault in simpler_faults(wide)] == [
        (("system",), True),
        (("outsiders",), True),
    ]


def test_a_report_names_the_groups():
    action = Inject(0.1, faults.Partition(target="n1", clients=True))
    assert action_text(action, at_length=True)[0] == "partition n1 from the other hosts and the clients"


@pytest.mark.parametrize(("options", "message"), [({"system": False}, "cuts no link"), ({"shape": "bridge", "clients": True}, "within")])
def test_a_partition_that_cannot_cut_what_it_names_is_refused(options, message):
    with pytest.raises(ValueError, match=message):
        faults.Partition(target="n1", **options)
