"""The default nemeses keep to their shares of the work, and a rewrite keeps their aim."""

from collections import Counter
from itertools import accumulate

import pytest

from killpoint import Inject, Noise, Scenario, faults, operation
from killpoint.explore.generate import calibrate, find_turn, generate_named
from killpoint.explore.nemeses.base import Nemesis
from killpoint.explore.nemeses.default import SHARES
from killpoint.explore.nemeses.long_runs.plans import FIRST_PLANS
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


def make_row(name, share, cost, *, applies=True, is_list=False, **floor):
    return Share(Nemesis(list, name), share, lambda _earlier: applies, cost, is_list, **floor)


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


def count_turns(allocator, numbers):
    return Counter(allocator.find_turn(number).name for number in numbers)


@pytest.mark.parametrize("others", [1, 4, 20])
def test_further_rows_push_no_row_below_its_floor(others):
    rows = [make_row("half", 8, lambda _: 1, floor=1 / 2), make_row("quarter", 2, lambda _: 1, floor=1 / 4)]
    rows += [make_row(f"other {each}", 3, lambda _: 1) for each in range(others)]
    turns = count_turns(make_allocator(*rows), range(1, 801))
    assert turns["half"] >= 395
    assert turns["quarter"] == pytest.approx(200, abs=5)
    assert len(turns) == len(rows)


def test_a_floor_ends_after_its_turns_and_ignores_rows_that_do_not_apply():
    def allocate(is_list):
        floored = make_row("floored", 1, lambda _: 1, floor=1 / 2, floor_turns=50)
        unsuited = make_row("unsuited", 90, lambda _: 1, applies=False, floor=1 / 4)
        return make_allocator(floored, make_row("other", 9, lambda _: 1, is_list=is_list), unsuited)

    stepping, skipping = allocate(is_list=True), allocate(is_list=False)
    assert skipping.find_turn(10**30).earlier > 10**28
    assert count_turns(skipping, range(1, 101))["floored"] == 50
    assert count_turns(skipping, range(101, 601))["floored"] == pytest.approx(50, abs=1)
    assert [skipping.find_turn(number) for number in range(600)] == [stepping.find_turn(number) for number in range(600)]


@pytest.mark.long_runs
def test_long_runs_get_a_quarter_of_a_protocols_work_until_each_plan_has_had_a_turn():
    calibration = calibrate(Service)
    turns = [find_turn(Service, 1, number).name for number in range(UNMEASURED, 1000)]
    places = [place for place, name in enumerate(turns) if name == "long-runs"]
    directed = turns[: places[len(FIRST_PLANS)]].count("hand-overs") * calibration.directed_work / calibration.ordinary_work
    long = len(FIRST_PLANS) * calibration.count_runs(max(12 * calibration.usual_work, 16_000))
    assert long / directed == pytest.approx(1 / 2, rel=0.1)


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
    assert 0.1 < works["overlaps"] / works.total() < 0.3
    del works["overlaps"], works["short-runs"]  # their shares are fractions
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
