"""A release runs a job at its turn, and waits for its success."""

import json
import re
import sys

import pytest
import trio

from killpoint import Call, Inject, Scenario, Schedule, app, faults, operation, unique
from killpoint.cli import main
from killpoint.explore.generate import generate
from killpoint.properties import Durable, Status
from killpoint.sim import codec
from killpoint.sim.base.user_errors import AuthorError
from killpoint.sim.session import run

DEPLOY = Inject(1.0, faults.RollingRestart(version="v2", gap=0.1))


async def prepare(_host):
    await trio.sleep(0.2)


async def migrate(_host):
    await trio.sleep(5)


async def serve(host):
    items = []
    while True:
        message = await host.receive()
        if message.body != "list":
            items.append(message.body)
        message.reply(tuple(items))


def declare(job=migrate, first=prepare, **settings):
    class Release(Scenario):
        tolerates = 1
        faults = faults.rolling_restarts() | faults.kills(hosts=["job"])
        properties = (Durable("add", "items"),)

        @operation(item=unique)
        async def add(self, client, item):
            await client.request("db", item, timeout=1.0)

        @operation(final=True)
        async def items(self, client):
            return await client.request("db", "list", timeout=1.0)

    hosts = {"before": serve, "job": first, "after": serve}
    members = {"hosts": hosts, "versions": {"v2": {"job": job}}, "outsiders": {"db": serve}, "release_jobs": ["job"]}
    return type("Release", (Release,), members | settings)


def play(scenario, *actions, **header):
    return run(Schedule("Release", 1, actions, **header), scenario)


def replay_older_file(*programs):
    """Replay a deployment as a script of 0.12.0 saved it without `release_jobs`."""
    stored = json.loads(codec.encode(Schedule("Release", 1, (DEPLOY,)))) | {"format": "killpoint.schedule/1", "jobs": None}
    scenario = declare(*programs, release_jobs=None, properties=(), recovery_time=10)
    return run(codec.decode(json.dumps(stored).encode(), "file").schedule, scenario)


def list_steps(record):
    return ", ".join(f"{event.kind} {event.host}" for event in record.history if getattr(event, "kind", "") in ("restart", "exit"))


RELEASED = "exit job, restart before, restart job, exit job, restart after"


def test_later_hosts_and_the_recovery_phase_wait_for_the_job():
    assert list_steps(play(declare(), DEPLOY)) == RELEASED


def test_a_release_waits_for_the_first_run_of_a_listed_job():
    record = play(declare(first=migrate), Inject(0.0, DEPLOY.fault), jobs=("job",))
    assert list_steps(record) == "restart before, exit job, restart job, exit job, restart after"


def test_a_rollback_follows_the_release_and_runs_no_job():
    record = play(declare(), Inject(1.0, faults.RollingRestart(version="v2", duration=0.1)), calm_at=20.0)
    assert list_steps(record) == f"{RELEASED}, restart before, restart after"


def test_releases_do_not_overlap():
    assert list_steps(play(declare(), DEPLOY, Inject(2.0, DEPLOY.fault))) == RELEASED


@pytest.mark.parametrize("kind", [faults.Kill, faults.GracefulStop])
@pytest.mark.parametrize("duration", [0.0, 0.5])
def test_an_interrupted_job_runs_again_before_the_next_host(kind, duration):
    record = play(declare(), DEPLOY, Inject(2.0, kind(target="job", duration=duration)))
    assert list_steps(record) == "exit job, restart before, restart job, restart job, exit job, restart after"


def test_a_job_does_not_run_if_the_budget_keeps_an_earlier_host_on_its_old_code():
    assert list_steps(play(declare(tolerates=None), DEPLOY, jobs=("job",))) == "exit job"


def test_a_release_ends_with_the_removal_of_its_job():
    assert "after" not in list_steps(play(declare(), DEPLOY, Inject(2.0, faults.RemoveHost(target="job"))))


FAILS_ONCE = "if not os.path.exists('tried'): open('tried', 'w').close(); sys.exit(1)"
AS_PROCESS = pytest.param(True, marks=[pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs process hosts")])


@pytest.mark.medium
@pytest.mark.parametrize("process", [False, AS_PROCESS])
@pytest.mark.parametrize(
    ("source", "restart", "verdicts"),
    [
        ("time.sleep(3); sys.exit(0)", "no", {}),
        (FAILS_ONCE, "on-failure", {}),
        (FAILS_ONCE, "no", {"NoCrash": Status.INVALID}),
        ("sys.exit(1)", "on-failure", {"NoCrash": Status.INVALID}),
        ("time.sleep(1e6)", "no", {"Returns": Status.UNKNOWN}),
    ],
)
def test_only_a_successful_job_lets_the_release_continue(tmp_path, process, source, restart, verdicts):
    script = tmp_path / "job.py"
    script.write_text(f"import os, sys, time\n{source}")
    record = play(declare(app(script, process=process, restart=restart), properties=()), DEPLOY)
    assert {each.name: each.status for each in record.verdicts if each.status is not Status.VALID} == verdicts
    assert ("restart after" in list_steps(record)) == (not verdicts)


@pytest.mark.parametrize("jobs", [None, ("job",)])
@pytest.mark.parametrize("actions", [(), (DEPLOY,)])
def test_a_file_keeps_its_jobs(jobs, actions):
    assert codec.decode(codec.encode(Schedule("Release", 1, actions, jobs=jobs)).encode(), "file").schedule.jobs == jobs


def test_a_file_without_jobs_leaves_a_returned_host_to_the_recovery_phase():
    stored = json.loads(codec.encode(Schedule("Release", 1, (DEPLOY,), budget="unlimited")))
    stored["format"] = "killpoint.schedule/1"
    record = run(codec.decode(json.dumps(stored).encode(), "file").schedule, declare(prepare))
    assert list_steps(record) == "exit job, restart before, restart after, restart job, exit job"


@pytest.mark.medium
def test_the_search_begins_with_one_deployment_under_steady_calls():
    scenario = declare(tolerates=None)
    schedule = generate(scenario, 0, 0)
    (deployment,) = (action.fault for action in schedule.actions if isinstance(action, Inject))
    assert (deployment.version, deployment.duration, schedule.jobs) == ("v2", 0.0, ("job",))
    restarts = [event.time for event in run(schedule, scenario).history if getattr(event, "kind", "") == "restart"]
    assert len(restarts) == 3
    for time in restarts:
        assert sum(isinstance(action, Call) and time < action.at < time + 0.5 for action in schedule.actions) >= 5


async def answer_nothing(_host):
    await trio.sleep_forever()


@pytest.mark.parametrize(("program", "status"), [(serve, Status.VALID), (answer_nothing, Status.INVALID)])
def test_a_quick_release_owes_recovery(program, status):
    class Pair(Scenario):
        hosts = dict.fromkeys("ab", serve)
        versions = {"v2": dict.fromkeys("ab", program)}  # noqa: RUF012  # as users write it
        tolerates = 1
        recovery_time = 5

        @operation()
        async def items(self, client):
            return await client.request("a", "list", timeout=1.0)

    assert play(Pair, Call(0.1, "c1", "items"), Inject(1.0, faults.RollingRestart(version="v2"))).status == status


async def mark_twice(host):
    """Fail after a kill between the two marks."""
    marks = await host.request("db", "list", timeout=1.0)
    assert ("begun" in marks) == ("done" in marks)
    await host.request("db", "begun", timeout=1.0)
    await host.request("db", "done", timeout=1.0)


Correct, Fragile = declare(), declare(mark_twice, properties=())


@pytest.mark.slow
@pytest.mark.parametrize(("name", "options", "code"), [("Correct", [], 0), ("Fragile", ["--nemesis", "single-faults"], 1)])
def test_the_search_kills_a_job_at_each_step_and_accepts_its_return(name, options, code, tmp_path, capsys):
    assert main(["explore", f"{__file__}:{name}", "--examples", "40", "--jobs", "1", "--out", str(tmp_path), *options]) == code
    assert "host-exited" not in capsys.readouterr().out


async def retry_forever(host):
    while True:
        await host.request("db", "list", timeout=1.0)
        await trio.sleep(1)


@pytest.mark.parametrize("program", [serve, retry_forever])
def test_a_listed_job_never_becomes_a_service(program):
    assert play(declare(program, properties=(), recovery_time=10), DEPLOY, jobs=("job",)).status is Status.UNKNOWN


async def await_lock(host):
    while "unlocked" not in await host.request("db", "list", timeout=1.0):  # noqa: ASYNC110  # it polls another host
        await trio.sleep(1)


async def await_confirmation(host):
    await host.request("db", "begun", timeout=1.0)
    await host.receive()


async def listen(_host):
    await trio.serve_tcp(trio.aclose_forcefully, 9100)


async def start_worker(host):
    await retry_forever(host)


@pytest.mark.parametrize(
    ("first", "program", "status"),
    [
        (prepare, await_lock, Status.UNKNOWN),
        (prepare, await_confirmation, Status.UNKNOWN),
        (mark_twice, listen, Status.UNKNOWN),
        (mark_twice, retry_forever, Status.UNKNOWN),
        (prepare, start_worker, Status.VALID),
    ],
)
def test_a_job_that_hangs_is_not_taken_for_a_service(first, program, status):
    assert replay_older_file(program, first).status is status


async def write_report(host):
    await host.disk.write("report", b"x")


async def report_forever(host):
    while True:
        await trio.sleep(50)
        await write_report(host)


async def start_reporter(host):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(report_forever, host)


async def hang_with_heartbeat(host):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(report_forever, host)
        await trio.Event().wait()
        nursery.cancel_scope.cancel()


async def exit_when_unlocked(host):
    while True:
        await trio.sleep(50)
        if await host.disk.exists("unlocked"):
            sys.exit(0)


@pytest.mark.parametrize(
    ("first", "program", "status"),
    [
        (prepare, report_forever, Status.VALID),
        (prepare, start_reporter, Status.VALID),
        (write_report, report_forever, Status.UNKNOWN),
        (prepare, hang_with_heartbeat, Status.UNKNOWN),
        (prepare, exit_when_unlocked, Status.UNKNOWN),
    ],
)
def test_only_an_endless_worker_is_a_service_without_traffic(first, program, status):
    assert replay_older_file(program, first).status is status


@pytest.mark.parametrize("source", ["while True: time.sleep(50)", "async def f():\n while True: await asyncio.sleep(50)\nasyncio.run(f())"])
def test_an_app_can_be_a_worker_without_traffic(tmp_path, source):
    (tmp_path / "worker.py").write_text(f"import asyncio, time\n{source}")
    assert replay_older_file(app(tmp_path / "worker.py")).status is Status.VALID


@pytest.mark.parametrize("program", [serve, listen, retry_forever, report_forever])
def test_a_declared_job_must_return_however_much_it_looks_like_a_service(program):
    record = play(declare(program, release_jobs=["job"], properties=(), recovery_time=10), DEPLOY)
    assert (record.status, record.schedule.jobs, record.doubts) == (Status.UNKNOWN, ("job",), ())


@pytest.mark.medium
@pytest.mark.parametrize(("jobs", "program", "status"), [((), await_lock, Status.VALID), (("job",), serve, Status.UNKNOWN)])
def test_a_search_takes_the_declared_jobs(jobs, program, status):
    scenario = declare(program, release_jobs=jobs, properties=(), recovery_time=10)
    record = run(generate(scenario, 0, 0), scenario)
    assert (record.status, record.schedule.jobs, record.doubts) == (status, jobs, ())


@pytest.mark.parametrize("start", [lambda scenario: play(scenario, DEPLOY), lambda scenario: generate(scenario, 0, 0)])
def test_an_undeclared_job_is_an_error_with_the_line_to_add(start):
    with pytest.raises(AuthorError, match=re.escape("add `release_jobs = ['job']`")):
        start(declare(release_jobs=None))


def test_a_release_of_services_needs_no_declaration():
    assert play(declare(serve, serve, release_jobs=None), DEPLOY).status is Status.VALID


@pytest.mark.parametrize(("program", "doubts"), [(migrate, []), (serve, ["guessed-intent"]), (retry_forever, ["guessed-intent"])])
def test_an_older_file_with_undeclared_jobs_replays_also_after_it_is_saved_again(program, doubts):
    record = replay_older_file(program)
    assert (record.status, [doubt.code for doubt in record.doubts]) == (Status.VALID, doubts)
    saved = codec.decode(codec.encode(record.schedule).encode(), "file").schedule
    assert run(saved, declare(program, release_jobs=None, properties=(), recovery_time=10)).digest == record.digest


async def lock_with_heartbeat(host):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(retry_forever, host)
        await await_lock(host)
        nursery.cancel_scope.cancel()


async def start_lock_and_heartbeat(host):
    async def work():
        await await_lock(host)
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(retry_forever, host)
        nursery.start_soon(work)


async def start_workers(host):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(retry_forever, host)
        nursery.start_soon(report_forever, host)


async def work_with_helper(host):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(await_lock, host)
        await retry_forever(host)


@pytest.mark.parametrize(
    ("program", "status"),
    [(lock_with_heartbeat, "unknown"), (start_lock_and_heartbeat, "unknown"), (start_workers, "valid"), (work_with_helper, "valid")],
)
def test_the_main_task_distinguishes_a_worker_from_a_job_with_a_heartbeat(program, status):
    assert replay_older_file(program).status == status


BEATING = """
import signal, socket, threading, time
def beat():
    sender = socket.socket(type=socket.SOCK_DGRAM)
    while True:
        sender.sendto(b"alive", ("db", 8125))
        time.sleep(1)
signal.signal(signal.SIGTERM, print)
threading.Thread(target=beat, daemon=True).start()
time.sleep({})
"""


@pytest.mark.medium
@pytest.mark.parametrize("process", [False, AS_PROCESS])
@pytest.mark.parametrize(("seconds", "status"), [(3, Status.VALID), (1e6, Status.UNKNOWN)])
def test_a_signal_handler_and_a_heartbeat_do_not_excuse_an_app(tmp_path, process, seconds, status):
    (tmp_path / "job.py").write_text(BEATING.format(seconds))
    assert replay_older_file(app(tmp_path / "job.py", process=process)).status is status
