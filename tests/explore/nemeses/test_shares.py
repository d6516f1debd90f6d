"""The default nemeses keep to their shares of the work, and a rewrite keeps their aim."""

from types import SimpleNamespace

import pytest

from killpoint import Inject, Noise, Scenario, faults, operation
from killpoint.explore.generate import generate_named
from killpoint.explore.nemeses.single_faults import turns
from killpoint.explore.nemeses.single_faults.cases import Case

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


@pytest.mark.parametrize(
    ("works", "expected"),
    [
        ([500, 500, 500], [0, 1, 2, 3]),
        ([20_000, 20_000, 20_000], [0, 1, 10, 20]),
        ([20_000, 500, 500], [0, 1, 10, 11]),
    ],
)
def test_each_case_has_one_turn_and_a_costly_one_delays_the_next(monkeypatch, works, expected):
    cases = [Case("timed", None, work=50_000), *(Case("point", None, 0, work=work) for work in works)]
    monkeypatch.setattr(turns, "list_cases", lambda _ctx, place: cases if place > 0 else cases[:1])
    header, calibration = SimpleNamespace(mutant=None), SimpleNamespace(usual_work=2_000)
    taken = []
    for turn in range(40):
        ctx = SimpleNamespace(kinds=["kill"], scenario=Service, header=header, calibration=calibration, earlier=turn, turn=7 + turn)
        if turns.select_case(ctx):
            taken.append((ctx.earlier, turn))
        assert ctx.turn - ctx.earlier == 7
    assert taken == list(enumerate(expected))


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
