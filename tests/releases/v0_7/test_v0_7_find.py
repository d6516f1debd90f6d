"""A misspelt name in `find` fails a strict script."""

import pytest

SCRIPT = """
from killpoint import Cluster, Scenario

async def node(host):
    host.observe(state="up", locked=False)
    await host.receive()
    host.observe(blocked=True)

class Node(Scenario):
    hosts = {"node": node}

def test_health():
    with Cluster(Node) as cluster:
        cluster.run_until(lambda: cluster.find(state="up"))
        assert not cluster.find(stat="down")
"""


def test_the_strict_script(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "test_misspelt_name.py").write_text(SCRIPT)
    assert pytest.main(["test_misspelt_name.py", "--killpoint-strict", "--import-mode=importlib"]) == 1
