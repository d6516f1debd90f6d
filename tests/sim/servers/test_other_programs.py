"""The servers of docs/reference/programs.md run as process hosts, and their examples fail or pass as their docstrings say."""

import importlib.util
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.usefixtures("preloaded_library")]

ROOT = Path(__file__).resolve().parents[3]
COMMANDS = {
    "memcached": ["memcached"],
    "haproxy": ["haproxy", "nginx"],
    "nginx": ["nginx"],
    "mosquitto": ["mosquitto"],
    "node": ["node"],
    "mariadb": ["mariadbd", "mariadb-install-db"],
    "rabbitmq": ["/usr/lib/rabbitmq/bin/rabbitmq-server"],
    "zookeeper": ["java", "/usr/share/zookeeper/bin/zkServer.sh"],
    "etcd": ["etcd"],
    "nats": ["nats-server"],
}
SCHEDULES = dict.fromkeys(COMMANDS, 20) | {"mariadb": 8, "zookeeper": 8, "nats": 5}  # these are slow
CLIENTS = ["kazoo", "paho", "pymysql"]


def require(program):
    missing = [command for command in COMMANDS[program] if not shutil.which(command, path="/usr/local/bin:/usr/bin:/usr/sbin")]
    missing += [module for module in CLIENTS if importlib.util.find_spec(module) is None]
    if not missing:
        return
    reason = f"{', '.join(missing)} must be installed: see docs/reference/programs.md"
    if os.environ.get("KILLPOINT_REQUIRE_SERVERS") == "1":
        pytest.fail(reason, pytrace=False)
    pytest.skip(reason)


def run_python(folder, *arguments):
    return subprocess.run(
        [sys.executable, *arguments], cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )


def explore(folder, program, scenario):
    schedules = SCHEDULES[program]
    return run_python(folder, "-m", "killpoint", "explore", ROOT / "examples" / scenario, f"--examples={schedules}", "--jobs=1")


@pytest.mark.parametrize(
    ("program", "scenario", "failure"),
    [
        ("mosquitto", "mosquitto_consumer.py:CleanSession", "Durable"),
        ("mariadb", "mariadb_lost_update.py:Deposits", "Linearizable"),
        ("zookeeper", "zookeeper_lock.py:Tickets", "NoDuplicates"),
        ("etcd", "etcd_register.py:SerializableReads", "Linearizable"),
    ],
)
def test_the_default_search_finds_the_bug(program, scenario, failure, tmp_path):
    require(program)
    done = explore(tmp_path, program, scenario)
    assert done.returncode == 1, done.stdout
    assert f"failed: {failure}" in done.stdout
    assert "confirmed in a fresh process" in done.stdout


@pytest.mark.parametrize(
    ("program", "scenario"),
    [
        ("mosquitto", "mosquitto_consumer.py:PersistentSession"),
        ("zookeeper", "zookeeper_lock.py:FencedTickets"),
    ],
)
def test_the_correction_passes(program, scenario, tmp_path):
    """The last test of this module explores the corrections for MariaDB and etcd."""
    require(program)
    done = explore(tmp_path, program, scenario)
    assert done.returncode == 0, done.stdout


@pytest.mark.parametrize(("scenario", "fails"), [("Tickets", True), ("FencedTickets", False)])
def test_a_paused_holder_of_a_zookeeper_lock_repeats_a_ticket_unless_it_is_fenced(scenario, fails, tmp_path):
    require("zookeeper")
    pause = {"at": 0.0, "fault": "pause", "target": "w1", "duration": 3.0, "boundary": {"host": "w1", "event": "counted"}}
    schedule = {
        "format": "killpoint.schedule/1",
        "scenario": f"examples/zookeeper_lock.py:{scenario}",
        "seed": 0,
        "actions": [pause, {"at": 7.0, "client": "c1", "operation": "tickets", "arguments": {}}],
    }
    path = tmp_path / "pause.json"
    path.write_text(json.dumps(schedule))
    done = run_python(ROOT, "-m", "killpoint", "replay", path)
    assert done.returncode == int(fails), done.stdout
    assert "injected on w1" in done.stdout
    assert ("NoDuplicates(tickets) fails" in done.stdout) == fails


def test_the_saved_schedule_loses_a_message_in_nats():
    require("nats")
    if "v2.9.10" not in subprocess.run(["/usr/sbin/nats-server", "--version"], capture_output=True, text=True, check=True).stdout:
        pytest.skip("the schedule is for NATS 2.9.10")
    done = run_python(ROOT, "-m", "killpoint", "replay", "examples/schedules/nats-lost-message.json")
    assert done.returncode == 1, done.stdout
    assert "Durable(add) fails" in done.stdout


def test_rabbitmq_survives_a_kill_and_its_run_repeats(tmp_path):
    """A search would start the server dozens of times, and each start takes many CPU seconds."""
    require("rabbitmq")
    kill = {"at": 5.0, "fault": "kill", "target": "broker", "duration": 0.1}
    scenario = "benchmarks/servers/_program_scenarios.py:RabbitMQ"
    path = tmp_path / "kill.json"
    path.write_text(json.dumps({"format": "killpoint.schedule/1", "scenario": scenario, "seed": 0, "actions": [kill]}))
    command = [sys.executable, "-m", "killpoint", "replay", path, "--json"]
    first, second = (json.loads(subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout) for _ in range(2))
    assert first["digest"] == second["digest"]


@pytest.mark.parametrize("program", [program for program in COMMANDS if program != "rabbitmq"])
def test_the_server_survives_crashes_and_its_runs_repeat(program):
    require(program)
    done = run_python(ROOT, "-m", "benchmarks.servers.programs", program, f"--schedules={SCHEDULES[program]}", "--seeds=3")
    assert done.returncode == 0, done.stdout
