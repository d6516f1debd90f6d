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
@pytest.mark.parametrize(("name", "statement", "is_shared"), [("unused", "pass", False), ("hits", "hits += 1", True)])
def test_only_a_global_that_a_host_uses_is_shared(tmp_path, name, statement, is_shared):
    (tmp_path / "script.py").write_text(SCRIPT.format(name=name, statement=statement))
    ended = subprocess.run([sys.executable, "script.py"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (ended.returncode != 0, "Runs changed __main__.hits," in ended.stderr) == (is_shared, is_shared), ended.stderr
