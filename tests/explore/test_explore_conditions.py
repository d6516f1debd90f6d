"""`host.sometimes` conditions are counted over runs, including those in code that no run reaches."""

from functools import partial

import pytest

from killpoint import Scenario, operation
from killpoint.explore.campaign import search
from killpoint.explore.campaign.coverage import make_empty_tally
from killpoint.explore.generate import generate
from killpoint.explore.inspection.conditions import declared_conditions
from killpoint.sim.session import run


class Handler:
    def handle(self, host, message):
        host.sometimes("odd request", message.body % 2)
        host.sometimes("negative request", message.body < 0)
        host.sometimes(f"request from {message.sender}")
        if message.body > 100:
            host.sometimes("huge request")
        message.reply(None)


class SilentHandler(Handler):
    def handle(self, host, message):
        message.reply(None)


async def serve(host, handler):
    while True:
        handler().handle(host, await host.receive())


class Counting(Scenario):
    hosts = {"n1": partial(serve, handler=Handler)}  # noqa: RUF012

    @operation(number=range(4))
    async def ask(self, client, number):
        await client.request("n1", number, timeout=1.0)
        client.sometimes("answered")


class Silent(Counting):
    name = "Counting"
    hosts = {"n1": partial(serve, handler=SilentHandler)}  # noqa: RUF012


@pytest.mark.medium
def test_only_the_conditions_that_a_scenario_can_reach_are_declared():
    assert declared_conditions(Counting) == ("answered", "huge request", "negative request", "odd request")
    assert declared_conditions(Silent) == ("answered",)


@pytest.mark.medium
def test_conditions_that_were_false_or_never_reached_are_reported():
    tally = make_empty_tally(Counting)
    search(Counting, seed=1, examples=5, each=lambda _, record: tally.add(record))
    assert tally.never_held == ["huge request", "negative request"]
    assert tally.conditions["request from c1"] > 0
    assert 'The condition "huge request" never held.' in [doubt.message for doubt in tally.doubts]


def test_a_condition_does_not_change_the_digest():
    schedule = generate(Counting, 1, 0)
    assert run(schedule, Counting).digest == run(schedule, Silent).digest
