"""Which of the programs that have returned the recovery phase restarts."""

from killpoint import Scenario, operation
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run


def test_recovery_restarts_a_returned_system_host_but_not_an_outsider():
    starts = []

    async def note_start(host):
        starts.append(host.name)

    class Returning(Scenario):
        hosts = {"server": note_start}  # noqa: RUF012
        outsiders = {"admin": note_start}  # noqa: RUF012

        @operation()
        async def call(self, client):
            return client.name

    run(Schedule(scenario="Returning", seed=0), Returning)
    assert sorted(starts) == ["admin", "server", "server"]
