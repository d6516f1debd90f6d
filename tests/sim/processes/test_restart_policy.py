"""A restart policy restarts an app of either kind, and hides neither a failed assertion nor a crash loop."""

import socket
import time

import pytest

from killpoint import Cluster, Scenario, app, servers
from killpoint.properties.history import Incident
from killpoint.real.run import run_for_real
from killpoint.report.handled import describe_errors, label_error
from killpoint.sim.faults import Kill, Partition
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.schedule import Inject, Schedule
from killpoint.sim.session import run

WORKER = """
time.sleep(0.01)
while True:
    socket.create_connection(("db", 80), timeout=0.2).close()
    time.sleep(0.5)
"""
ONCE = "if os.path.exists('ran'): time.sleep(1000)\nopen('ran', 'w').close()\n"
OUTAGES = [Kill("db", duration=40.0), Partition("db", duration=40.0)]


@pytest.fixture(params=[False, pytest.param(True, marks=pytest.mark.slow)], ids=["simulated", "process"])
def play(request, tmp_path):
    def play(source, restart="on-failure", fault=None, listens_at=0.0, seconds=1.0):
        def serve(_host):
            time.sleep(listens_at)
            with socket.create_server(("", 80)) as server:
                while True:
                    server.accept()[0].close()

        script = tmp_path / "worker.py"
        script.write_text(f"import asyncio, os, socket, sys, threading, time\n{source}")

        class Jobs(Scenario):
            hosts = {"worker": app(script, restart=restart, process=request.param, preload=not request.param)}  # noqa: RUF012
            outsiders = {"db": serve}  # noqa: RUF012
            run_for = seconds
            tolerated_errors = (*Scenario.tolerated_errors, ZeroDivisionError)

        if fault:
            Jobs.hosts, Jobs.outsiders = Jobs.hosts | Jobs.outsiders, {}
        actions = (Inject(1.0, fault),) if fault else ()
        return run(Schedule(scenario="Jobs", seed=0, actions=actions, budget="unlimited", until_return=seconds is None), Jobs)

    return play


def list_restarts(record):
    incidents = [event for event in record.history if isinstance(event, Incident)]
    return [event.time for event in incidents if (event.kind, event.host) == ("restart", "worker")]


@pytest.mark.smoke("process-fault0")
@pytest.mark.parametrize("fault", OUTAGES)
def test_exits_during_an_outage_are_counted_and_are_not_a_loop(play, fault):
    record = play(WORKER, fault=fault, seconds=42.0)
    assert record.failure is None
    (error,) = record.errors
    assert error.times == len(list_restarts(record)) > 8
    assert describe_errors({error.handling: {label_error(error): error.times}})[0].startswith("Restarted: worker, after ")


@pytest.mark.parametrize("fault", OUTAGES)
def test_a_crash_after_an_outage_proposes_the_policy(play, fault):
    assert 'restart="on-failure"' in str(play(WORKER, "no", fault).failure.evidence)


def test_a_crash_without_a_fault_proposes_nothing(play):
    assert "restart=" not in str(play("1 / 0", "no").failure.evidence)


@pytest.mark.parametrize("source", ["1 / 0", "sys.exit(3)", "os._exit(3)", "time.sleep(3); 1 / 0"])
def test_a_crash_loop_fails_even_in_a_short_run(play, source):
    assert play(source).failure.evidence.kind == "crash:CrashLoop"


@pytest.mark.parametrize(
    ("source", "error"),
    [
        ("totl", "NameError"),
        ("os.pth", "AttributeError"),
        ("import jsn", "ModuleNotFoundError"),
        ("raise ExceptionGroup('tasks', [NameError()])", "NameError"),
    ],
)
def test_a_restart_hides_no_typo(play, source, error):
    assert play(f"time.sleep(12); {source}", "always", seconds=15.0).failure.evidence.kind == f"crash:{error}"


@pytest.mark.medium
def test_a_fault_excuses_a_missing_value_but_not_a_missing_name(play):
    assert play(ONCE + "time.sleep(2); None.close()", fault=OUTAGES[0], seconds=3.0).failure is None
    assert play(ONCE + "time.sleep(2); totl", fault=OUTAGES[0], seconds=3.0).failure.evidence.kind == "crash:NameError"


@pytest.mark.parametrize(("source", "codes"), [("sys.exit(12)", []), ("raise RuntimeError", ["restart-without-fault"])])
def test_stable_starts_are_not_a_loop(play, source, codes):
    record = play(f"time.sleep(10); {source}", fault=Kill("db", duration=0.1), seconds=95.0)
    assert record.failure is None
    assert [doubt.code for doubt in record.doubts] == codes


@pytest.mark.medium
def test_a_loop_that_outlasts_its_fault_fails(play):
    source = f"os.mkdir('lock')\n{WORKER}"
    assert play(source, fault=OUTAGES[0], seconds=20.0).failure.evidence.kind == "crash:CrashLoop"


@pytest.mark.medium
def test_waiting_for_a_slow_server_is_not_a_loop(play):
    record = play(WORKER, listens_at=6.0)
    assert record.failure is None
    assert list_restarts(record)[-1] > 6.0


@pytest.mark.parametrize(
    ("source", "error"),
    [
        ("assert False", "AssertionError"),
        ("try:\n  assert False\nfinally:\n  1 / 0", "ZeroDivisionError"),
        ("try:\n  assert False\nfinally:\n  raise KeyError from OSError()", "KeyError"),
        ("raise ExceptionGroup('both', [KeyError(), AssertionError()])", "ExceptionGroup"),
        ("threading.Thread(target=lambda: {}[0]).start(); time.sleep(9)", "KeyError"),
    ],
)
def test_a_restart_hides_no_assertion_and_no_dead_thread(play, source, error):
    assert play(ONCE + source, "always").failure.evidence.kind == f"crash:{error}"


@pytest.mark.parametrize("play", [False], indirect=True)
def test_a_restart_hides_no_call_of_pytest_fail(play):
    assert play(ONCE + "import pytest; pytest.fail('wrong')").failure.evidence.kind == "crash:Failed"


def test_a_trio_program_restarts_after_a_failure_but_not_after_status_0(play):
    record = play("import trio\nasync def main():\n  if os.path.exists('ran'): sys.exit(0)\n  os.mkdir('ran'); 1 / 0\ntrio.run(main)")
    assert record.failure is None
    assert len(list_restarts(record)) == 1


def test_the_delay_doubles_until_the_restarts_are_used_up(play):
    record = play("async def main(): 1 / 0\nasyncio.run(main())", "on-failure:3")
    assert list_restarts(record) == pytest.approx([0.1, 0.3, 0.7], abs=0.01)
    assert "used all restarts" in str(record.failure.evidence)


@pytest.mark.parametrize(("restart", "count"), [("on-failure", 0), ("always", 1), ("unless-stopped", 1)])
@pytest.mark.parametrize("source", ["sys.exit(0)", "os._exit(0)"])
def test_success_restarts_only_if_the_policy_says_so(play, source, restart, count):
    record = play(ONCE + source, restart)
    assert record.failure is None
    assert len(list_restarts(record)) == count


def test_a_run_waits_for_a_job_that_is_retried(play):
    record = play("time.sleep(20)\nif not os.path.exists('ran'): os.mkdir('ran'); 1 / 0\nprint('done')", seconds=None)
    assert record.failure is None
    assert record.logs[-1].text == "done"


@pytest.mark.parametrize("restart", [True, None, "on_failure", "always:3", "on-failure:-1"])
def test_an_unknown_policy_is_refused(restart):
    with pytest.raises(ScenarioError, match="`restart` must be"):
        app("worker", restart=restart)


@pytest.mark.medium
def test_a_killed_app_stays_down_and_a_real_run_is_refused(tmp_path):
    (tmp_path / "worker.py").write_text(f"import os, time\n{ONCE}1 / 0")

    class Jobs(Scenario):
        hosts = {"worker": app(tmp_path / "worker.py", restart="always")}  # noqa: RUF012
        run_for = 1.0
        tolerated_errors = (ZeroDivisionError,)

    with Cluster(Jobs) as cluster:
        cluster.advance(1.0)
        assert cluster.down == ()
        cluster.kill("worker")
        cluster.advance(5.0)
        assert cluster.down == ("worker",)
    with pytest.raises(ScenarioError, match="restart policy"):
        run_for_real(Schedule(scenario="Jobs", seed=0), Jobs, tmp_path / "real", reference="Jobs")


def test_a_schema_cannot_restart():
    with pytest.raises(ValueError, match="runs once"):
        servers.postgres(schema=app("migrate", restart="always"))
