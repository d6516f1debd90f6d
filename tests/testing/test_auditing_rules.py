"""A rule that compares a read with the history is the only check, and the standard calls write."""
# ruff: noqa: RUF012

from contextlib import suppress

import pytest
import trio
from hypothesis import Phase, seed, settings
from hypothesis.stateful import rule, run_state_machine_as_test

from killpoint import ClusterMachine, Scenario, Unknown, faults, operation, unique

pytestmark = pytest.mark.medium


async def keep_entries(host):
    """Append entries, and rewrite the file after every third.  A kill in between loses all."""
    disk = host.disk
    entries = (await disk.read("journal")).decode().split() if await disk.exists("journal") else []
    while True:
        message = await host.receive()
        if message.body is not None and message.body not in entries:
            await disk.append("journal", f"{message.body} ".encode())
            entries.append(message.body)
            if len(entries) % 3 == 0:
                content = await disk.read("journal")
                await disk.remove("journal")
                await disk.write("new", content)
                await disk.rename("new", "journal")
        message.reply(tuple(entries))


async def ask(client, body):
    try:
        return await client.request("journal", body, timeout=0.2)
    except trio.TooSlowError:
        raise Unknown("no reply") from None


class Journal(Scenario):
    hosts = {"journal": keep_entries}
    faults = faults.kills()

    @operation(entry=unique.text("e{}"))
    async def add(self, client, entry):
        await ask(client, entry)

    @operation(final=True, weight=1)
    async def read(self, client):
        return await ask(client, None)


class Auditor(ClusterMachine):
    scenario = Journal

    @rule()
    def audit(self):
        added = {call.argument for call in self.cluster.history.operations if call.function == "add" and call.outcome == "ok"}
        with suppress(Unknown):
            assert added <= set(self.cluster.call("read")), "an entry was lost"


def test_the_rule_finds_a_loss_that_a_schedule_has_caused(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(AssertionError, match="an entry was lost"):
        run_state_machine_as_test(seed(1)(Auditor), settings=settings(max_examples=30, database=None, phases=[Phase.generate]))
