"""A scenario without operations runs until its programs return, or for `run_for` virtual seconds."""

import asyncio
import socket
import threading
import time
from pathlib import Path

import pytest
import trio

from killpoint import Cluster, Scenario, faults, operation
from killpoint.explore.campaign.coverage import make_empty_tally
from killpoint.explore.campaign.preflight import find_declaration_doubts
from killpoint.explore.generate import generate
from killpoint.properties import Linearizable, Register
from killpoint.properties.history import Incident
from killpoint.properties.verdict import Status
from killpoint.report.text import failing_lines
from killpoint.sim import codec
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.scenario.validation import first_scenario_problem
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run
from killpoint.sim.workload import duration


@pytest.fixture(autouse=True)
def short_limit(monkeypatch):
    monkeypatch.setattr(duration, "MAX_INSTANTS", 2000)


def make(program, **attributes):
    return type("Alone", (Scenario,), {"hosts": {"a": program}, "tolerates": 1, **attributes})


def runs(scenario, count):
    return (run(generate(scenario, 0, number), scenario) for number in range(count))


def first_failure(scenario, count=60):
    return next((record for record in runs(scenario, count) if record.failure is not None), None)


def tally_of(scenario, count=12):
    tally = make_empty_tally(scenario)
    for record in runs(scenario, count):
        tally.add(record)
    return tally


def incidents(record, kind):
    return [event for event in record.history if isinstance(event, Incident) and event.kind == kind]


async def tick(host):
    while True:  # noqa: ASYNC110
        await trio.sleep(0.5)


def count_in_place(host, *, atomic=False):
    file = Path("count")
    for number in range(int(file.read_text()) if file.exists() else 0, 5):
        with Path("new" if atomic else file).open("w") as stream:
            time.sleep(0.0001)
            stream.write(str(number))
        if atomic:
            Path("new").replace(file)


def test_faults_hit_a_program_that_returns_within_a_millisecond():
    assert first_failure(make(count_in_place, faults=faults.kills())).failure.evidence.kind == "crash:ValueError"


@pytest.mark.smoke
@pytest.mark.slow
def test_the_corrected_program_passes_without_clients_or_warnings():
    scenario = make(lambda host: count_in_place(host, atomic=True), faults=faults.kills())
    tally = tally_of(scenario, 20)
    assert tally.status is Status.VALID
    assert [warning for warning in tally.warnings if "slow-disk" not in warning] == []
    assert all(record.hosts == ("a",) for record in runs(scenario, 2))


def test_a_run_waits_for_a_slow_program_and_does_not_start_it_again():
    async def slow(host):
        await trio.sleep(500)

    record = next(runs(make(slow), 1))
    assert record.status is Status.VALID
    assert [len(incidents(record, kind)) for kind in ("exit", "restart")] == [1, 0]


def test_a_program_that_a_late_fault_restarts_is_waited_for():
    async def slow(host):
        await trio.sleep(500)

    scenario = make(slow)
    kill = Inject(499.0, faults.Kill(target="a"))
    record = run(generate(scenario, 0, 0).replace(actions=(kill,)), scenario)
    assert record.status is Status.VALID
    assert incidents(record, "exit")[0].time > 1000


def stuck_thread(host):
    time.sleep(100)
    done = threading.Event()
    done.wait()


async def stuck_on_asyncio(host):
    done = asyncio.Event()
    await done.wait()


async def stuck_on_trio(host):
    done = trio.Event()
    await done.wait()


@pytest.mark.parametrize("others", [{}, {"b": lambda host: time.sleep(1e6)}])
@pytest.mark.parametrize(("program", "loop"), [(stuck_thread, "trio"), (stuck_on_asyncio, "asyncio"), (stuck_on_trio, "trio")])
def test_a_stuck_program_fails_with_its_wait(program, loop, others):
    record = next(runs(make(program, loop=loop, outsiders=others), 1))
    text = "\n".join(failing_lines(record))
    assert "the program of a can never return" in text
    assert "Event `done` to be set" in text
    assert "set `run_for`" in text


def test_without_the_check_for_hangs_a_stuck_program_is_undecided():
    assert next(runs(make(stuck_on_trio, check_hangs=False), 1)).status is Status.UNKNOWN


def test_a_program_that_waits_for_a_lost_message_fails_with_the_waits_of_both_hosts():
    async def ask(host):
        for _ in range(20):
            host.send("b", "question")
            await host.receive()

    async def answer(host):
        for _ in range(20):
            (await host.receive()).reply("answer")

    text = "\n".join(failing_lines(first_failure(make(ask, hosts={"a": ask, "b": answer}))))
    assert "ask waits for a message" in text
    assert "b: task" in text


async def serve_messages(host):
    while True:
        await host.receive()


def serve_socket(host):
    with socket.create_server(("0.0.0.0", 80)) as listener:
        listener.accept()


async def sleep_for_ever(host):
    await trio.sleep_forever()


@pytest.mark.parametrize("program", [tick, serve_messages, serve_socket, sleep_for_ever])
def test_a_server_is_undecided_until_the_scenario_has_a_duration(program):
    record = next(runs(make(program), 1))
    assert record.status is Status.UNKNOWN
    assert "set `run_for`" in record.verdicts[-1].reason
    assert next(runs(make(program, run_for=2), 1)).status is Status.VALID


@pytest.mark.medium
@pytest.mark.parametrize("seconds", [0.01, 2, 600])
def test_faults_are_drawn_all_over_the_duration(seconds):
    scenario = make(serve_messages, run_for=seconds, faults=faults.kills())
    times = [action.at for number in range(30) for action in generate(scenario, 0, number).actions]
    assert {min(int(4 * at / seconds), 3) for at in times} == {0, 1, 2, 3}
    assert max(times) <= seconds
    assert all(incidents(record, "calm")[0].time >= seconds for record in runs(scenario, 3))


@pytest.mark.medium
def test_a_duration_finds_a_late_crash_and_keeps_the_calls_within_it():
    async def late(host):
        await trio.sleep(250)
        raise OverflowError

    class Served(Scenario):
        hosts = {"a": late}  # noqa: RUF012
        run_for = 300

        @operation()
        async def nothing(self, client):
            return None

    calls = [action.at for number in range(20) for action in generate(Served, 0, number).actions if isinstance(action, Call)]
    assert 100 < max(calls) <= 300
    assert next(runs(Served, 1)).failure.evidence.kind == "crash:OverflowError"


def test_the_times_of_a_users_nemesis_are_kept_within_the_duration():
    def kills(ctx):
        return [ctx.inject(at, "kill") for at in (1.0, 2.0, 9.0)]

    scenario = make(tick, run_for=5, faults=faults.kills(), nemesis=kills)
    assert {tuple(action.at for action in generate(scenario, 0, number).actions) for number in range(10)} == {(1.0, 2.0)}


def test_a_final_operation_is_called_after_the_duration():
    class Read(Scenario):
        hosts = {"a": tick}  # noqa: RUF012
        run_for = 20

        @operation(final=True)
        async def read(self, client):
            return 1

    (called,) = next(runs(Read, 1)).history.operations
    assert called.invoked_at > 20


@pytest.mark.medium
def test_a_property_that_needs_operations_is_untested():
    tally = tally_of(make(tick, run_for=1, properties=[Linearizable(Register())]))
    assert [doubt.code for doubt in tally.blocking] == ["need-unmet"]
    assert "No operation was called." not in tally.warnings


def test_a_saved_schedule_keeps_how_its_run_ends(tmp_path):
    scenario = make(tick, hosts={"a": tick, "b": stuck_on_trio})
    schedule = generate(scenario, 0, 0)
    codec.write(tmp_path / "run.json", schedule)
    assert (schedule.until_return, schedule.servers) == (True, ("a",))
    assert codec.read(tmp_path / "run.json", scenario).schedule == schedule


def test_a_schedule_without_the_field_keeps_its_clients_and_does_not_wait():
    record = run(Schedule("Alone", 0), make(stuck_on_trio))
    assert (record.status, record.hosts) == (Status.VALID, ("a", "c1", "c2", "c3"))


def test_a_cluster_runs_for_the_duration_and_refuses_calls():
    with Cluster(make(tick, run_for=50)) as cluster:
        assert (cluster.clients, cluster.down) == ((), ())
        with pytest.raises(ScenarioError, match="has no operations"):
            cluster.call("read")
        cluster.advance(1.0)
        assert cluster.finish().record.ended >= 50


@pytest.mark.parametrize(
    ("attributes", "complaint"),
    [
        *(({"run_for": value}, "`run_for` is a number") for value in (0, -1, "5", True, float("nan"), float("inf"))),
        ({"preempt_packages": "redis"}, "write ['redis']"),
        ({"preempt_exclude": None}, "`preempt_exclude` is a sequence"),
        ({"preempt_exclude": ["python-socketio"]}, "the name that `import` takes"),
        ({"preempt_packages": ["queue"]}, "standard library"),
        ({"preempt_packages": ["no_such_package"]}, "not installed"),
    ],
)
def test_a_bad_value_is_refused(attributes, complaint):
    assert complaint in first_scenario_problem(make(tick, **attributes))


@pytest.mark.parametrize(("mix", "is_noted"), [(faults.bit_rot(), True), (faults.bit_rot() | faults.kills(), False)])
def test_damage_to_files_without_a_restart_gets_a_note(mix, is_noted):
    codes = [doubt.code for doubt in find_declaration_doubts(make(tick, faults=mix))]
    assert ("fault-ineffective" in codes) == is_noted


def test_an_attribute_that_resembles_a_setting_is_refused():
    assert "did you mean `run_for`" in first_scenario_problem(make(tick, runs_for=5))
