"""The default nemeses keep to their shares of the work, and a rewrite keeps their aim."""

from collections import Counter
from itertools import accumulate

import pytest

from killpoint import Inject, Noise, Scenario, faults, operation
from killpoint.explore.generate import find_turn, generate_named
from killpoint.explore.nemeses.base import Nemesis
from killpoint.explore.nemeses.default import SHARES
from killpoint.explore.nemeses.shares import UNMEASURED, Allocator, Share
from killpoint.sim.session import Session

pytestmark = pytest.mark.medium


async def serve(host):
    while True:
        message = await host.receive()
        await host.killpoint("received")
        message.reply(None)


class Service(Scenario):
    hosts = dict.fromkeys("ab", serve)
    faults = faults.kills() | faults.power_losses() | faults.pauses() | faults.partitions()

    @operation()
    async def ask(self, client):
        for name in "ab":
            await client.request(name, "ask", timeout=0.5)


def list_injections(schedule):
    return [action for action in schedule.actions if isinstance(action, Inject)]


def make_row(name, share, cost, *, applies=True, is_list=False):
    return Share(Nemesis(list, name), share, lambda _earlier: applies, cost, is_list)


def make_allocator(*rows):
    return Allocator(rows, {0: ""}, lambda earlier: earlier)


def test_each_case_has_one_turn_and_a_costly_one_delays_the_next():
    costs = [1, 20, 1, 1, 30, 1, 0]
    allocator = make_allocator(make_row("list", 1, costs.__getitem__, is_list=True), make_row("other", 1, lambda _: 1))
    turns = {number: turn.earlier for number in range(200) if (turn := allocator.find_turn(number)).name == "list"}
    assert list(turns.values()) == list(range(6))
    assert list(turns) == list(accumulate((cost + 1 for cost in costs[:5]), initial=1))


def test_skipping_gives_the_same_turns_as_stepping_and_reaches_any_number():
    def make_rows(is_list):
        rows = [make_row("a", 3, lambda _: 0.7, is_list=is_list), make_row("b", 5, lambda _: 12), make_row("c", 1, lambda _: 1)]
        return [*rows, make_row("unsuited", 9, lambda _: 1, applies=False)]

    stepping, skipping = make_allocator(*make_rows(True)), make_allocator(*make_rows(False))
    assert skipping.find_turn(10**30).earlier > 10**28
    assert [skipping.find_turn(number) for number in range(500)] == [stepping.find_turn(number) for number in range(500)]


def test_a_turn_does_not_depend_on_the_turns_that_were_asked_for_before():
    one, other = type("Fresh", (Service,), {}), type("Fresh", (Service,), {})
    backwards = [find_turn(one, 1, number) for number in reversed(range(400))]
    assert [find_turn(other, 1, number) for number in range(400)] == backwards[::-1]


def measure_work(schedule):
    session = Session.under(schedule, Service, judge=False)
    for action in schedule.actions:
        session.apply(action)
    session.finish()
    return session.world.event_log.work


def test_the_measured_work_follows_the_shares():
    works = Counter()
    for number in range(UNMEASURED, 100):
        generated = generate_named(Service, 1, number)
        works[generated.nemeses[0]] += measure_work(generated.schedule)
    del works["single-faults"]  # the list ends on the way
    shares = {name: max(row.share for row in SHARES if row.nemesis.name == name) for name in works}
    ratios = {name: works[name] / works.total() / (shares[name] / sum(shares.values())) for name in works}
    assert len(ratios) >= 5
    assert 0.7 < ratios["hand-overs"] < 1.3
    assert max(ratios.values()) < 2  # a row with a fixed cost can spend much less


@pytest.mark.parametrize("seed", range(3))
def test_a_service_with_a_long_list_gets_noise_and_combined_faults_within_20_schedules(seed):
    scenario = type(
        "Wide", (Service,), {"outsiders": dict.fromkeys("uvwxyz", serve), "faults": faults.kills(hosts=list("abuvwxyz")) | Service.faults}
    )
    schedules = [generate_named(scenario, seed, number).schedule for number in range(20)]
    assert any(schedule.noise != Noise() for schedule in schedules)
    assert any(len(list_injections(schedule)) > 1 for schedule in schedules)


@pytest.mark.parametrize("main", ["targeted", "fault-pairs"])
def test_sparing_a_host_moves_no_aimed_fault(main):
    kept = 0
    for number in range(20):
        before = list_injections(generate_named(Service, 0, number, nemesis=main).schedule)
        after = list_injections(generate_named(Service, 0, number, nemesis=f"{main},spared-host").schedule)
        aimed = [action for action in after if action.boundary is not None or main == "fault-pairs"]
        assert all(action in before for action in aimed)
        kept += len(aimed)
    assert kept


def test_no_seed_loses_a_nemesis_because_the_mix_also_crashes_an_outsider():
    async def store(host):
        await host.disk.append("log", b"started")
        await serve(host)

    class WithOutsiders(Service):
        hosts = dict.fromkeys("abc", store)
        outsiders = dict.fromkeys("xyz", serve)
        faults = (faults.kills() | faults.power_losses()).limit(hosts=list("abcxyz")) | faults.partitions()

    for seed in range(12):
        names = {find_turn(WithOutsiders, seed, number, without=["single-faults"]).name for number in range(100)}
        assert names >= {"double-crash", "bridge-restart"}, seed
