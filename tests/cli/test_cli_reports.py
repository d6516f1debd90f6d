"""Every command and every kind of test prints the same report, and the report survives errors around it."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from killpoint import Cluster, Schedule, machine
from killpoint.explore.catalog import find_scenario
from killpoint.explore.determinism.confirm import confirm_meanwhile
from killpoint.explore.explain import failure
from killpoint.explore.storage.schedule_files import save
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.sim.schedule import Call
from killpoint.sim.session import run
from killpoint.testing.errors import NothingSucceededError, PropertyFailedError

SYSTEMS = """
import logging
import sys

import trio

from killpoint import Failed, Scenario, Unknown, faults, operation, unique
from killpoint.properties import Durable, Progress

STARTS = {}

async def echo(host):
    while True:
        message = await host.receive()  # idle
        message.reply(message.body)

class Echo(Scenario):
    hosts = {"n1": echo}

    @operation()
    async def ping(self, client):
        return await client.request("n1", "ping", timeout=1)

async def count_starts(host):
    STARTS[host.name] = STARTS.get(host.name, 0) + 1 if host.incarnation > 1 else 1
    try:
        int("five")
    except ValueError:
        logging.exception("no port")
    assert STARTS[host.name] == 1
    await echo(host)

class Shared(Echo):
    hosts = {"n1": count_starts}
    tolerates = 1
    faults = faults.kills()

class Wrong(Echo):
    @operation()
    async def ping(self, client):
        raise AssertionError("a finding")

class Refused(Echo):
    @operation(n=unique)
    async def ping(self, client, n):
        await client.request("n1", "ping", timeout=1)
        raise Unknown("reset") if n % 5 == 0 else Failed("status 403 \\x1b[2J")

class Fragile(Echo):
    faults = faults.kills()
    liveness = [Progress()]

    @operation(final=True)
    async def last(self, client):
        return await client.request("n1", "ping", timeout=1)

async def keep(host, smallest=2):
    items = []
    while True:
        message = await host.receive()
        if message.body != "list" and message.body >= smallest and len(items) < 6:
            items.append(message.body)
        message.reply(tuple(items))

class TwoBugs(Scenario):
    hosts = {"n1": keep}
    properties = [Durable("put", "list")]

    @operation(n=unique)
    async def put(self, client, n):
        await client.request("n1", n, timeout=1)

    @operation(final=True)
    async def list(self, client):
        return await client.request("n1", "list", timeout=1)
"""


def confirm(path, record):
    with confirm_meanwhile(path, record) as wait:
        return wait()


@pytest.fixture(autouse=True)
def systems(folder, monkeypatch):
    (folder / "systems.py").write_text(SYSTEMS)
    monkeypatch.delitem(sys.modules, "systems", raising=False)


def fail_as_test(scenario, **options):
    with use(ExploreOptions(seed=0, examples=5, **options)), pytest.raises((PropertyFailedError, NothingSucceededError)) as caught:
        machine(scenario).TestCase("runTest").runTest()
    return str(caught.value)


@pytest.mark.slow
def test_all_ways_to_meet_a_failure_give_the_same_causes(killpoint):
    first = killpoint("explore", "systems.py:Shared", "--out", "my out").out
    second = killpoint("explore", "systems.py:Shared", "--out", "my out").out
    (path,) = Path("my out").glob("*.json")
    scenario = find_scenario("systems.py:Shared")
    with pytest.raises(PropertyFailedError) as scripted, Cluster(scenario) as cluster:  # noqa: PT012
        cluster.advance(0.1)
        cluster.kill("n1")
        cluster.restart("n1")
    commands = [killpoint(command, path).out for command in ("replay", "run", "shrink")]
    line = SYSTEMS.split("# idle", maxsplit=1)[0].count("\n") + 1
    for report in (first, second, *commands, str(scripted.value), fail_as_test(scenario), fail_as_test(scenario)):
        assert "Shared state causes this failure" in report
        assert "Last error in the log, from n1" in report
        assert f"injected on n1, at systems.py:{line} in echo" in report
    assert f"Replay:   killpoint replay {shlex.quote(str(path))}\n" in second
    assert killpoint("replay", path, "--json").document["shared_cause"]["names"] == ["systems.STARTS"]
    killpoint("replay", path, "--html", "run.html")
    assert "Shared state causes this failure" in Path("run.html").read_text()


def save_failure(name, *actions):
    scenario = find_scenario(f"systems.py:{name}")
    record = run(Schedule(f"systems.py:{name}", 0, actions=actions), scenario)
    return save(record, scenario, Path(".killpoint"), name), record


@pytest.mark.slow
def test_a_failure_that_shrinks_to_another_bug_is_kept_and_replayed_after_the_fix(killpoint, monkeypatch):
    path, _ = save_failure("TwoBugs", *(Call(n / 10, "c1", "put", {"n": n}) for n in range(2, 12)))
    path.rename(path.with_suffix(".unshrunk.json"))
    report = killpoint("explore", "systems.py:TwoBugs").out
    assert "Shrunk from 10 actions to 1 " in report
    assert "may be another bug than the one that was found, because deleting actions left 7" in report
    (original,) = re.findall(r"^    killpoint replay (.*)", report, re.MULTILINE)
    assert "4 of 10 acknowledged" in killpoint("replay", original).out
    monkeypatch.setattr(sys.modules["systems"].keep, "__defaults__", (0,))
    report = killpoint("explore", "systems.py:TwoBugs").out
    assert "Shrunk from 10 actions to 7 " in report
    assert "another bug" not in report
    assert Path(original).exists()


@pytest.mark.medium
def test_an_explanation_that_raises_does_not_cost_the_report(killpoint, monkeypatch):
    path, _ = save_failure("Wrong", Call(0.1, "c1", "ping"))
    monkeypatch.setattr(failure, "explain_races", lambda *_: {}["oops"])
    ended = killpoint("replay", path)
    assert ended.code == 1
    assert "AssertionError: a finding" in ended.out
    assert "The report lacks the interleaving, because of an error: KeyError: 'oops'" in ended.out


@pytest.mark.slow
@pytest.mark.parametrize(
    ("at_import", "words"),
    [
        ("os.write(2, b'no \\xff license\\n'); os._exit(1)", "could not replay it (it exited with 1: no \ufffd license)"),
        ("print('{}', flush=True); os._exit(0)", "could not replay it (it exited with 0: no error message)"),
        ("os.kill(os.getpid(), 9)", "could not replay it (it was ended by signal 9"),
        ("print('{ starting'); atexit.register(print, 'bye')", "confirmed in a fresh process"),
    ],
)
def test_a_confirmation_has_a_result_whatever_its_process_does(at_import, words):
    path, record = save_failure("Wrong", Call(0.1, "c1", "ping"))
    Path("systems.py").write_text(f"{SYSTEMS}\nimport atexit, os\n{at_import}\n")
    assert words in confirm(path, record).words


def test_a_confirmation_that_cannot_start_says_so(monkeypatch):
    path, record = save_failure("Wrong", Call(0.1, "c1", "ping"))
    monkeypatch.setattr(sys, "executable", "/no/python")
    assert confirm(path, record).words.startswith("NOT confirmed: a fresh process could not be started")


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--jobs", 2), ("--results", "found.db")])
def test_a_search_that_tested_nothing_shows_the_messages_and_one_call(killpoint, options):
    ended = killpoint("explore", "systems.py:Refused", "--examples", 3, *options)
    assert ended.code == 2
    assert re.search(r"ping ended with Failed: status 403 \\x1b\[2J \(\d+ times\)\s+ping ended with Unknown: reset", ended.out)
    (command,) = re.findall(r"To see one call: killpoint (.*)", ended.out)
    (operation,) = killpoint(*command.split(), "--json").document["operations"]
    assert operation["error"].startswith("status 403")


@pytest.mark.slow
def test_a_crash_sweep_whose_calls_all_fail_is_unknown(killpoint):
    ended = killpoint("crashes", "systems.py:Refused", "--operations", 2)
    assert ended.code == 2
    assert "ping ended with Failed: status 403" in ended.out
    assert "To see one call: " in ended.out


@pytest.mark.medium
def test_a_test_that_tested_nothing_shows_the_messages_and_one_call():
    report = fail_as_test(find_scenario("systems.py:Refused"))
    assert "ping ended with Failed: status 403" in report
    assert "To see one call: killpoint replay .killpoint/calls/Refused-ping.json --all" in report


@pytest.mark.medium
@pytest.mark.parametrize(
    ("options", "warning"),
    [(("--budget", "quorum-safe"), "kill was always over budget ("), ((), "kill was always over budget in quorum-safe runs")],
)
def test_a_fault_kind_that_was_always_over_budget_gets_a_warning(killpoint, options, warning):
    summary = killpoint("explore", "systems.py:Fragile", "--examples", 6, "--json", *options).document["summary"]
    assert any(line.startswith(warning) for line in summary["warnings"])


@pytest.mark.medium
def test_a_fault_kind_within_the_budget_gets_no_warning(killpoint, monkeypatch):
    monkeypatch.setattr(find_scenario("systems.py:Fragile"), "tolerates", 1)
    assert "budget" not in killpoint("explore", "systems.py:Fragile", "--examples", 6).out


@pytest.mark.medium
@pytest.mark.parametrize("error", [TypeError("ours"), BaseExceptionGroup("ours", [GeneratorExit()])])
def test_an_error_in_killpoint_has_its_own_exit_code(killpoint, monkeypatch, error):
    def fail(*_):
        raise error

    monkeypatch.setattr("killpoint.report.campaigns.stats.Tally.add", fail)
    ended = killpoint("explore", "systems.py:Echo", "--examples", 1)
    assert ended.code == 4
    assert "Traceback" in ended.err
    assert "this is an error in Killpoint" in ended.err


@pytest.mark.medium
def test_an_error_in_killpoint_is_not_a_failed_drill(killpoint, monkeypatch):
    monkeypatch.setattr("killpoint.explore.drills.runner.Session", None)
    assert killpoint("drill", "civictrust", "node-crash").code == 4


@pytest.mark.parametrize("code", [0, 1])
def test_an_exit_in_the_scenarios_module_is_not_a_verdict(killpoint, code):
    Path("systems.py").write_text(f"import sys\nsys.exit({code})\n")
    ended = killpoint("explore", "systems.py:Echo")
    assert ended.code == 3
    assert "systems.py:2 calls sys.exit outside a host" in ended.err


@pytest.mark.slow
@pytest.mark.parametrize(
    "command", ["explore --examples 2 --jobs 2", "explore --examples 2 --results r.db", "crashes --operations 1", "determinism --seeds 2"]
)
def test_an_error_in_a_worker_does_not_exit_with_1(command):
    Path("systems.py").write_text(f"{SYSTEMS}\nfrom killpoint.sim.session import records\nrecords.Statistics = None\n")
    name, *options = command.split()
    ended = subprocess.run(
        [sys.executable, "-m", "killpoint", name, "systems.py:Echo", *options], capture_output=True, text=True, check=False
    )
    assert ended.returncode in (3, 4)
    assert "'NoneType' object is not callable" in ended.stderr
