"""The report of a failure after a rollback shows the restore, and does not blame the restart."""

import pytest

from killpoint import Cluster, Scenario, faults, operation, unique
from killpoint.properties import Agreement
from killpoint.testing.errors import PropertyFailedError

pytestmark = pytest.mark.medium


async def number_tickets(host):
    issued = ["start", *await host.disk.list("tickets")]
    while True:
        message = await host.receive()
        issued.append(f"person-{message.body}")
        await host.disk.write(f"tickets/{issued[-1]}", b"")
        await host.disk.fsync_directory("tickets")
        host.observe(ticket=(len(issued), message.body))
        message.reply(len(issued))


class Tickets(Scenario):
    hosts = dict.fromkeys(["desk"], number_tickets)
    tolerates = 1
    properties = (Agreement("ticket"),)

    @operation(person=unique)
    async def take(self, client, person):
        return await client.request("desk", person, timeout=0.5)


def test_a_story_does_not_ask_to_keep_a_variable_across_a_rollback(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    cluster = Cluster(Tickets)
    cluster.advance(0.1)
    cluster.inject(faults.DiskRollback("desk", duration=0.5))
    cluster.call("take")
    cluster.advance(1.0)
    with pytest.raises(PropertyFailedError, match="an old disk on desk") as failed:
        cluster.call("take")
    cluster.close()
    assert "Timeline, from" in str(failed.value)
    assert "across its restart" not in str(failed.value)
