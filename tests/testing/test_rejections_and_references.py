"""A machine's report gives no advice that hides a rejection, and its program is Python."""

import pytest
from hypothesis import Phase, settings
from hypothesis.stateful import rule

from killpoint import Call, ClusterMachine, Failed, Scenario, Schedule, earlier, operation
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.sim.schedule import Load
from killpoint.testing.machines.replays.program import Program

pytestmark = pytest.mark.medium


class NoSeatError(Exception):
    pass


async def box_office(host):
    while True:
        (await host.receive()).reply(17)


class Seats(Scenario):
    hosts = dict.fromkeys(["office"], box_office)

    @operation()
    async def book(self, client):
        return await client.request("office", "book", timeout=1)

    @operation(seat=earlier("book"))
    async def show(self, client, seat):
        return seat

    @operation(raises=NoSeatError)
    async def cancel(self, client):
        raise NoSeatError

    @operation()
    async def queue(self, client):
        raise Failed("closed")


class Visitor(ClusterMachine):
    scenario = Seats


@pytest.mark.parametrize(("name", "advises_to_suppress"), [("cancel", False), ("queue", True)])
def test_only_an_outcome_that_faults_can_cause_may_be_suppressed(name, advises_to_suppress):
    class Careless(Visitor):
        @rule()
        def visit(self):
            self.cluster.call(name)

    Careless.TestCase.settings = settings(database=None, phases=[Phase.generate])
    with use(ExploreOptions(seed=1, seed_source="killpoint", examples=20)), pytest.raises(Failed) as raised:
        Careless.TestCase("runTest").runTest()
    note = raised.value.__notes__[0]
    assert ("suppress" in note) == advises_to_suppress
    assert ("rejection NoSeatError" in note) != advises_to_suppress


def test_a_program_with_earlier_results_rebuilds_its_actions():
    show = Call(0.2, "c1", "show", {"seat": earlier("book")[-1]})
    actions = [Call(0.1, "c1", "book"), show, Load(0.3, "c2", "show", show.arguments, count=2, others=(show,))]
    program = Program(Visitor)
    for action in actions:
        program.add_action(action)
    namespace = {"Visitor": Visitor}
    exec("\n".join(program.list_lines(Schedule("seats", 1))[:-1]), namespace)
    record = namespace["state"].cluster.finish().record
    assert list(record.schedule.actions)[:2] == actions[:2]
    assert {call.result for call in record.history.operations if call.function == "show"} == {17}
