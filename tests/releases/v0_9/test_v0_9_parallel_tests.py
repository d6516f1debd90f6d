"""A machine has the same verdict with `--killpoint-jobs`."""

import subprocess
import sys

TESTS = """
from killpoint import Scenario, faults, machine, operation, unique
from killpoint.properties import Durable


async def keep_items(host, is_stored=True):
    items = set(await host.disk.list())
    while True:
        message = await host.receive()
        if message.body is not None:
            if is_stored:
                await host.disk.write(message.body, b"")
            items.add(message.body)
        message.reply(tuple(sorted(items)))


async def forget_items(host):
    await keep_items(host, is_stored=False)


class Keeps(Scenario):
    hosts = {"db": keep_items}
    faults = faults.kills()
    properties = [Durable("add", "items")]

    @operation(item=unique.text("item-{}"))
    async def add(self, client, item):
        await client.request("db", item, timeout=0.2)

    @operation(final=True)
    async def items(self, client):
        return await client.request("db", None, timeout=0.2)


class Forgets(Keeps):
    hosts = {"db": forget_items}


TestKeeps = machine(Keeps, examples=12).TestCase
TestForgets = machine(Forgets, examples=100).TestCase
"""


def test_only_the_broken_system_fails(tmp_path, monkeypatch):
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    (tmp_path / "test_items.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest", "-v", "--killpoint-seed=1", "--killpoint-jobs=2"]
    report = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    assert "TestKeeps::runTest PASSED" in report, report
    assert "TestForgets::runTest FAILED" in report
    assert "Durable(add) fails" in report
