"""A subclass of a scenario can remove an operation."""

import pytest

from killpoint import Scenario, ScenarioError, Schedule, operation
from killpoint.sim.session import run


async def idle(host):
    await host.receive()


class Both(Scenario):
    hosts = {"a": idle}  # noqa: RUF012

    @operation()
    async def put(self, client):
        pass

    @operation()
    async def get(self, client):
        pass


def test_none_removes_an_operation():
    assert list(type("Fewer", (Both,), {"get": None}).operations()) == ["put"]


def test_another_value_in_place_of_an_operation_is_refused():
    with pytest.raises(ScenarioError, match="replaces the operation get with False"):
        run(Schedule("wrong", 0, ()), type("Wrong", (Both,), {"get": False, "loop": "asyncio"}))
