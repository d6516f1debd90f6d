"""The search of an application shows a wrong setting at once, and spends few starts."""

import socket

import pytest

from killpoint import Failed, Scenario, app, faults, operation
from killpoint.explore.campaign.loop import search
from killpoint.explore.explain.failed_start import is_failed_start, list_crash_cause
from killpoint.explore.generate import generate
from killpoint.explore.nemeses.starts import MAX_CRASHES
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.schedule import Inject
from killpoint.sim.session import run

SERVER = """
import socket, time
{start}
listener = socket.create_server(("", 80))
for count in range(10**6):
    with listener.accept()[0] as peer:
        peer.sendall(b"y" if {serves} else b"n")
"""
COMPLAIN = "print('ERROR: no database')"


def make_scenario(folder, start="", serves="True", **options):
    (folder / "server.py").write_text(SERVER.format(start=start, serves=serves))

    class Service(Scenario):
        hosts = {"web": app(str(folder / "server.py"), **options)}  # noqa: RUF012
        faults = faults.kills()

        @operation()
        def ask(self, _client):
            try:
                with socket.create_connection(("web", 80)) as peer:
                    answer = peer.recv(1)
            except OSError as error:
                raise Failed("down") from error
            if answer != b"y":
                raise Failed("refused")

    return Service


@pytest.mark.medium
def test_a_wrong_setting_stops_the_search_with_the_hosts_output(tmp_path):
    with pytest.raises(ScenarioError, match="last output of web:\n    ERROR: no database"):
        search(make_scenario(tmp_path, COMPLAIN, "False"), seed=0, examples=1)


@pytest.mark.medium
@pytest.mark.parametrize(("start", "serves"), [(f"{COMPLAIN}; time.sleep(30)", "True"), (COMPLAIN, "count > 5"), ("", "False")])
def test_a_slow_start_or_a_proper_refusal_does_not_stop_the_search(tmp_path, start, serves):
    assert search(make_scenario(tmp_path, start, serves), seed=0, examples=1) is None


@pytest.mark.medium
def test_a_crash_in_the_first_run_replays(tmp_path):
    scenario = make_scenario(tmp_path, serves="1 / 0")
    record = search(scenario, seed=0, examples=1)
    assert len(record.schedule.actions) == 1
    assert not is_failed_start(record, scenario)
    assert run(record.schedule, scenario).failure.signature == record.failure.signature


@pytest.mark.medium
@pytest.mark.parametrize("prefix", ["", "web.1 | "])
def test_a_launchers_shutdown_does_not_hide_the_exception(tmp_path, prefix):
    rows = ["Traceback (most recent call last):", '  File "child.py", line 1', "KeyError: 'PORT'", *["stopping"] * 9]
    start = "; ".join(f"print({prefix + row!r})" for row in rows)
    with pytest.raises(ScenarioError, match="KeyError: 'PORT'"):
        search(make_scenario(tmp_path, start, "False"), seed=0, examples=1)


@pytest.mark.medium
@pytest.mark.parametrize("restart", ["no", "always"])
@pytest.mark.parametrize("source", ["import absent", "open('absent')", "print('absent'); raise SystemExit(2)"])
def test_an_app_without_clients_fails_its_start_before_any_fault(tmp_path, source, restart):
    (tmp_path / "worker.py").write_text(source)

    class Worker(Scenario):
        hosts = {"worker": app(str(tmp_path / "worker.py"), restart=restart)}  # noqa: RUF012
        faults = faults.kills()
        run_for = 1.0

    record = search(Worker, seed=0, examples=1)
    assert not record.schedule.actions
    assert is_failed_start(record, Worker)
    assert any("absent" in line for line in list_crash_cause(record))


def test_only_real_processes_get_fewer_crashes(tmp_path):
    def count_most_crashes(scenario):
        schedules = [generate(scenario, 0, number, where=()) for number in range(20)]
        return max(sum(isinstance(action, Inject) for action in schedule.actions) for schedule in schedules)

    assert count_most_crashes(make_scenario(tmp_path, process=True)) == MAX_CRASHES
    assert count_most_crashes(make_scenario(tmp_path)) > MAX_CRASHES
