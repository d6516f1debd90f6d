"""The check of recovery repeats the calls that may explain a stall, and spends no more than its limit on waiting."""

from itertools import product
from types import SimpleNamespace

import pytest
import trio
from sim_worlds import open_world

from killpoint import Scenario, any_key, operation
from killpoint.properties import Operation, Outcome
from killpoint.sim.recovery.caller import Caller, Result
from killpoint.sim.recovery.comparison import compare
from killpoint.sim.recovery.control import list_changes
from killpoint.sim.recovery.probes import Probes
from killpoint.sim.recovery.rounds import Round, Rounds, Size
from killpoint.sim.recovery.table import Table


class Store(Scenario):
    @operation(key=any_key)
    async def put(self, client, key):
        pass


def put(key, outcome=Outcome.OK, invoked=0, completed=1):
    completed = None if outcome is Outcome.INFO else completed
    return Operation(invoked, "c1", "put", key, outcome, None, None, invoked, completed, 0.0, None)


@pytest.mark.parametrize(("outcome", "is_overlapped"), list(product(Outcome, [False, True])))
def test_a_call_may_be_the_last_change_if_it_is_unknown_or_overlapped(outcome, is_overlapped):
    calls = [put("k1", outcome, 0, 4 if is_overlapped else 1), put("k2", Outcome.OK, 2, 3)]
    changes = list_changes(Probes(Store.operations(), calls), ["k1", "k2"])
    is_uncertain = outcome is Outcome.INFO or (outcome is Outcome.OK and is_overlapped)
    assert [probe.arguments["key"] for probe in changes] == (["k1"] if is_uncertain else [])


@pytest.mark.parametrize(("has_worked", "has_same_error"), list(product([False, True], repeat=2)))
def test_a_failed_probe_is_contested_unless_it_never_worked_and_fails_alike_without_faults(has_worked, has_same_error):
    call = put("k1", Outcome.OK if has_worked else Outcome.INFO)
    probes = Probes(Store.operations(), [call])
    probe = probes.copy(call)
    errors = "stuck", "stuck" if has_same_error else "busy"
    faulty, control = (Table((Round([Result(probe, Outcome.INFO, error)]),)) for error in errors)
    assert compare(faulty, control).list_contested([probe.identity] * has_worked) == ([probe] if has_worked or not has_same_error else [])


@pytest.mark.parametrize("has_ended", [False, True])
def test_a_round_in_which_the_control_run_has_stopped_excuses_no_stall(has_ended):
    call = put("k1")
    stalled = Round([Result(Probes(Store.operations(), [call]).copy(call), Outcome.INFO, "timeout")])
    control = Table((stalled._replace(is_complete=has_ended, size=Size.LONG),))
    assert compare(Table((stalled,)), control).is_settled is has_ended


@pytest.mark.parametrize(("work", "is_complete"), [(10, False), (10_000, True)])
def test_a_wait_ends_early_if_it_costs_more_than_its_work(work, is_complete):
    async def ticks(host):
        while True:
            host.observe(alive=True)
            await trio.sleep(1)

    with open_world(ticks) as world, world.drive:
        caller = Caller(world, SimpleNamespace(operations={}), list)
        assert caller.wait(100, work) is is_complete
        assert (world.now == 100) is is_complete


@pytest.mark.parametrize(
    ("outcomes", "since", "expected"),
    [("ok", 1.0, ["put"]), ("ok fail", 1.0, ["put"]), ("ok", 0.0, []), ("fail", 1.0, []), ("ok fail ok", 1.0, [])],
    ids=["worked before", "refused at last", "has worked since", "never worked", "refused between successes"],
)
def test_a_success_is_expected_of_a_reliable_operation_until_it_has_worked_again(outcomes, since, expected):
    calls = [put("k1", Outcome(name), 2 * number, 2 * number + 1) for number, name in enumerate(outcomes.split())]
    refused = {call.id for call in calls if not call.ok}
    assert Rounds(Probes(Store.operations(), calls), ["c1"], since, refused).expected == expected
