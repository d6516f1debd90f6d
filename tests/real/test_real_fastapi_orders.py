"""The tutorial's order service works in a real run."""

import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest

from killpoint.sim import codec
from killpoint.sim.faults import Kill
from killpoint.sim.schedule import Call, Inject, Schedule

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="hosts need their own loopback addresses")]

ORDER_THEN_KILL = (Call(0.0, "c1", "place", {"cart": 1}), Inject(4.0, Kill(target="shop", duration=0.1)))

WAITING = """
import scenario
from killpoint import set_up

class Orders(scenario.Orders):
    @set_up(timeout=60)
    def wait_for_the_service(self, client):
        client.http.get("http://shop:8000/orders")
"""
"""Time 0 is the service's first answer.  On a busy machine its imports outlast the client's retries, and no order would be placed."""


@pytest.fixture
def folder(request, tmp_path):
    shutil.copytree(request.config.rootpath / "examples/fastapi_orders", tmp_path, dirs_exist_ok=True)
    (tmp_path / "waiting.py").write_text(WAITING)
    codec.write(tmp_path / "kill.json", Schedule("waiting.py:Orders", 0, ORDER_THEN_KILL))
    return tmp_path


def run_command(folder):
    command = [sys.executable, "-m", "killpoint", "run", "kill.json", "--real", "out"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


@pytest.mark.real_time
@pytest.mark.smoke
def test_an_order_survives_a_kill(folder):
    done = run_command(folder)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "Holds: NoCrash, NoDuplicates(carts), Durable(place), Progress." in done.stdout
    with closing(sqlite3.connect(folder / "out/shop/disk/var/lib/orders.db")) as db:
        assert db.execute("select cart from orders").fetchall() == [(1,)]


@pytest.mark.real_time
def test_a_database_in_memory_loses_the_order(folder):
    scenario = folder / "scenario.py"
    scenario.write_text(scenario.read_text().replace("/var/lib/orders.db", "file:orders?mode=memory&cache=shared&uri=true"))
    done = run_command(folder)
    assert done.returncode == 1, done.stdout + done.stderr
    assert "Durable(place) fails" in done.stdout
