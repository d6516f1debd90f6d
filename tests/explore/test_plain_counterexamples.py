"""A counterexample has all that its failure shows, and no needless waits, power losses or unexplained names."""

from typing import ClassVar

import pytest

from killpoint import Scenario, Schedule, faults, operation, unique
from killpoint.explore.shrink.passes.details import replace_harmless_power_losses
from killpoint.explore.shrink.passes.idle_time import remove_idle_time
from killpoint.explore.shrink.shrinker import Shrinker
from killpoint.properties import Durable, NoDuplicates
from killpoint.report.text import failing_lines
from killpoint.sim.schedule import Call, Inject
from killpoint.sim.session import run


async def serve(host):
    items = []
    while True:
        message = await host.receive()
        if message.body is not None:
            items += [message.body] * host.incarnation
        message.reply(tuple(items))


class Log(Scenario):
    hosts: ClassVar = {"n1": serve}
    tolerates = 1
    properties: ClassVar = [Durable("add", "items"), NoDuplicates("items")]

    @operation(item=unique)
    async def add(self, client, item):
        await client.request("n1", item, timeout=0.2)

    @operation(final=True)
    async def items(self, client):
        return await client.request("n1", None, timeout=0.2)


class Reversed(Log):
    properties: ClassVar = Log.properties[::-1]


KILL = Inject(1.0, faults.Kill("n1", duration=0.5))


def add(at, item):
    return Call(at, "c1", "add", {"item": item})


def run_actions(*actions, scenario=Log):
    return run(Schedule("Log", 0, actions), scenario)


@pytest.mark.parametrize("scenario", [Log, Reversed])
@pytest.mark.parametrize(("before", "kinds"), [([add(0.1, 1)], ["duplicate", "lost"]), ([], ["duplicate"])])
def test_a_duplicate_does_not_hide_a_loss_in_the_same_read(scenario, before, kinds):
    record = run_actions(*before, KILL, add(2.0, 2), scenario=scenario)
    assert [verdict.evidence.kind for verdict in record.verdicts if verdict.evidence] == kinds


def test_idle_time_is_cut_before_during_and_after_a_fault():
    shrinker = Shrinker(Log, run_actions(Inject(9.0, faults.Kill("n1", duration=7.0)), add(30.0, 1)))
    remove_idle_time(shrinker)
    assert shrinker.schedule.actions[-1].at < 1


def test_a_power_loss_that_lost_nothing_becomes_a_kill_in_one_run():
    shrinker = Shrinker(Log, run_actions(add(0.1, 1), Inject(1.0, faults.PowerLoss("n1", duration=0.5))))
    replace_harmless_power_losses(shrinker)
    assert (shrinker.schedule.actions[-1], shrinker.runs) == (KILL, 1)


def test_the_new_name_of_a_client_is_explained_where_it_appears():
    assert "c1.2 is the client c1" in failing_lines(run_actions(add(0.1, 1), KILL, add(1.1, 2)))[-1]
    assert "is the client" not in failing_lines(run_actions(add(0.1, 1), KILL))[-1]
