"""A script's own variables are not state that hosts share, unless a host uses them."""

import subprocess
import sys

import pytest

SCRIPT = """
from killpoint import Cluster, Scenario, operation

hits = 0

async def server(host):
    global {name}
    while True:
        message = await host.receive()
        {statement}
        message.reply(1)

class One(Scenario):
    hosts = {{"db": server}}

    @operation()
    async def ask(self, client):
        return await client.request("db", None, timeout=1)

with Cluster(One) as cluster:
    answer = cluster.call("ask")
"""


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.parametrize(("name", "statement"), [("unused", "pass"), ("hits", "hits += 1")])
def test_neither_a_variable_of_the_script_nor_a_counter_fails_it(tmp_path, name, statement):
    (tmp_path / "script.py").write_text(SCRIPT.format(name=name, statement=statement))
    ended = subprocess.run([sys.executable, "script.py"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (ended.returncode, "shared-state" in ended.stderr) == (0, False), ended.stderr
