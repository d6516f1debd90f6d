"""`killpoint replay` under the debugger, `killpoint diff`, `Run.at`, and schedules whose faults are not injected."""

import io
import json
import os
import pty
import subprocess
import sys
from pathlib import Path

import pytest
from cli_runs import Ended, Killpoint

import killpoint as api
from killpoint import Boundary, Call, Inject, Schedule, faults
from killpoint.sim import codec
from killpoint.sim.schedule import MessageNoise

SOURCE = '''
import time
import trio
from killpoint import Scenario, faults, operation, planted
from killpoint.properties import Linearizable, Progress, Register


class Store:
    def __init__(self):
        self.value, self.note = None, "<b>\\x1b"

    def content(self):
        return b"right"

    async def save(self, host):
        await host.disk.write("file", self.content())
        await host.killpoint("saved")

    async def serve(self, host):
        while True:
            message = await host.receive()
            if message.body == "divide":
                divisor = 0
                1 / divisor
            elif message.body == "stop":
                breakpoint()
            elif message.body != "read":
                self.value = message.body
                await self.save(host)
                print("saved")
            message.reply(self.value)


def nap(seconds):
    time.sleep(seconds)


async def server(host, kind=Store):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(kind().serve, host)
        nursery.start_soon(lambda: trio.to_thread.run_sync(nap, 100, abandon_on_cancel=True))


class Kept(Scenario):
    """A register in memory."""

    hosts = {"n1": server}
    tolerates = 1
    killpoints = ("saved",)
    faults = faults.kills()
    properties = [Linearizable(Register(), functions=("write", "read"))]
    mutants = planted(__name__, "OtherBytes")

    @operation(value=(1, 2))
    async def write(self, client, value):
        await client.request("n1", value, timeout=0.1)

    @operation()
    async def read(self, client):
        return await client.request("n1", "read", timeout=0.1)

    @operation(word=("divide", "stop"), weight=0)
    async def send(self, client, word):
        await client.request("n1", word, timeout=0.1)


class Other(Store):
    def content(self):
        return b"wrong"


async def other(host):
    await server(host, Other)


class OtherBytes(Kept):
    """Writes other bytes."""

    hosts = {"n1": other}


class Stuck(Kept):
    """Never answers in the end."""

    liveness = [Progress()]

    @operation(final=True)
    async def probe(self, client):
        await trio.sleep_forever()
'''
WRITE, READ = Call(0.1, "c1", "write", {"value": 1}), Call(0.6, "c1", "read")
KILL = faults.Kill(target="n1", duration=0.1)
LOST = (WRITE, Inject(0.15, KILL, Boundary("n1", "saved")), Call(0.2, "c1", "write", {"value": 2}), READ)


@pytest.fixture(autouse=True)
def scenario(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (folder / "kept.py").write_text(SOURCE)
    monkeypatch.setitem(sys.modules, "kept", sys)  # so that the imported scenario is removed after the test


def saved(*actions: Call | Inject, name: str = "s.json", scenario: str = "Kept", **more: object) -> str:
    codec.write(Path(name), Schedule(f"kept.py:{scenario}", seed=1, actions=actions).replace(**more))
    return name


@pytest.fixture
def debug(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> Killpoint:
    def replay(commands: str, *arguments: str) -> Ended:
        monkeypatch.setattr("sys.stdin", io.StringIO(commands.replace("; ", "\n") + "\n"))
        return killpoint("replay", *arguments)

    return replay


# -- the debugger -------------------------------------------------------------------------------------


@pytest.mark.medium
def test_pdb_stops_in_the_frames_of_a_crash(debug: Killpoint) -> None:
    ended = debug("p divisor + 42; quit", saved(Call(0.1, "c1", "send", {"word": "divide"})), "--pdb")
    assert "Stopped in n1 at 0.101000 s, where n1 crashes with ZeroDivisionError" in ended.out
    assert "-> 1 / divisor\n(Pdb) 42\n" in ended.out
    assert ended.code == 1


@pytest.mark.medium
def test_pdb_stops_in_the_chosen_host_and_refuses_unknown_tasks(debug: Killpoint) -> None:
    ended = debug("task n9; task n1 7; tasks n1; continue", saved(*LOST), "--pdb", "--host", "c1")
    assert '-> return await client.request("n1", "read"' in ended.out
    assert "there is no host 'n9'" in ended.out
    assert "n1 has no task 7" in ended.out
    assert "kept.Store.serve  kept.py:31 in Store.serve" in ended.out


@pytest.mark.medium
def test_pdb_stops_in_a_run_that_makes_no_progress(debug: Killpoint) -> None:
    ended = debug("continue", saved(scenario="Stuck"), "--pdb")
    assert "Stopped in " in ended.out
    assert "The debugged run was the identical run" in ended.out


def test_pdb_on_a_passing_run_says_that_there_is_nothing_to_stop_at(debug: Killpoint) -> None:
    ended = debug("", saved(WRITE), "--pdb")
    assert (ended.code, "no failure to stop at" in ended.out) == (0, True)


def test_stepping_follows_awaits_into_a_coroutine_and_out_of_it(debug: Killpoint) -> None:
    ended = debug("until 29; step; next; next; next; continue", saved(WRITE), "--break-at", "101ms", "--host", "n1")
    stops = [line[3:] for line in ended.out.splitlines() if line.startswith("-> ")]
    assert stops == [
        'if message.body == "divide":',
        "await self.save(host)",
        "async def save(self, host):",
        'await host.disk.write("file", self.content())',
        'await host.killpoint("saved")',
        'print("saved")',
    ]
    assert "The debugged run was the identical run" in ended.out


def test_a_change_at_the_prompt_is_reported(debug: Killpoint) -> None:
    ended = debug("!self.value = 7; continue", saved(WRITE, READ), "--break-at", "0.601")
    assert "The debugged run was another run" in ended.out


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (("--break-at", "soon"), "--break-at: 'soon' is not a time"),
        (("--break-at", "2", "--host", "n1"), "n1 runs no code between 2.000000 s and the end of the run"),
        (("--break-at", "0", "--host", "n7"), "there is no host 'n7'; there are n1, c1"),
        (("--host", "n1"), "add --break-at T or --pdb"),
        (("--pdb", "--json"), "--json cannot be combined"),
        (("--mutant", "none"), "has no mutant 'none'; it has other-bytes"),
        (("--save", "s.json"), "is also the input file"),
    ],
)
def test_options_that_cannot_apply_are_refused(debug: Killpoint, arguments: tuple[str, ...], complaint: str) -> None:
    ended = debug("", saved(WRITE), *arguments)
    assert ended.code == 3
    assert complaint in ended.err


def on_a_terminal(typed: str, *arguments: str) -> str:
    """Run a Python module on a pseudo-terminal, and type one line at each prompt."""
    ours, theirs = pty.openpty()
    lines, output = typed.split("; "), b""
    with subprocess.Popen([sys.executable, "-m", *arguments], stdin=theirs, stdout=theirs, stderr=theirs), open(ours, "r+b", 0) as terminal:  # noqa: PTH123
        os.close(theirs)
        answered = 0
        try:
            while chunk := terminal.read(4096):
                output += chunk
                if output.count(b"(Pdb) ") > answered:
                    terminal.write((lines.pop(0) if lines else "quit").encode() + b"\n")
                    answered += 1
        except OSError:  # the process has closed the terminal
            pass
    return output.decode()


@pytest.mark.medium
def test_a_breakpoint_prompts_on_a_terminal_and_keeps_the_digest(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    path = saved(Call(0.05, "c1", "send", {"word": "stop"}), WRITE)
    digest = killpoint("replay", path, "--json").document["digest"]
    monkeypatch.delenv("PYTHONBREAKPOINT", raising=False)
    output = on_a_terminal("print(6 * 7); list; continue", "killpoint", "replay", path)
    assert "n1 at 0.051000 s" in output
    assert "42\r\n" in output
    assert f"digest {digest}" in output


PYTEST_FILE = """
import pathlib, pytest, killpoint

def test_breakpoint():
    assert killpoint.load("stop.json").digest == {digest!r}

def fail(path):
    error = AssertionError("a property fails")
    error.path = pathlib.Path(path)
    raise error

def test_failing_schedule():
    fail("lost.json")

def test_passing_schedule():
    fail("passes.json")
"""


@pytest.mark.medium
def test_pytest_prompts_in_the_host_while_it_captures_output(monkeypatch: pytest.MonkeyPatch) -> None:
    saved(*LOST, name="lost.json")
    saved(WRITE, name="passes.json")
    with monkeypatch.context() as patch:
        patch.setattr(sys, "breakpointhook", lambda: None)
        digest = api.load(saved(Call(0.05, "c1", "send", {"word": "stop"}), WRITE, name="stop.json")).digest
    Path("test_kept.py").write_text(PYTEST_FILE.format(digest=digest))
    monkeypatch.delenv("PYTHONBREAKPOINT", raising=False)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    typed = "print(6 * 7); continue; p message.body * 2; tasks c1; continue; p path * 2; continue"
    output = on_a_terminal(typed, "pytest", "-p", "killpoint", "--pdb", "--color=no", "test_kept.py")
    assert "42\r\n" in output
    assert "Stopped in n1 at 0.601000 s" in output
    assert "'readread'" in output
    assert "Kept.read" in output
    assert "the debugger stops in the test, not in a host" in output
    assert "'passes.jsonpasses.json'" in output
    assert "2 failed, 1 passed" in output


# -- a moment -----------------------------------------------------------------------------------------


def test_a_moment_has_tasks_threads_and_variables_as_escaped_text() -> None:
    moment = api.load(saved(*LOST)).at(0.15)
    main, serve, thread = moment.hosts["n1"].tasks
    assert [task.frames[-1].function for task in (main, serve, thread)] == ["server", "Store.serve", "nap"]
    assert serve.frames[-1].variables["self.value"] == "1"
    assert thread.frames[-1].variables == {"seconds": "100"}
    assert "kept.py:21 in Store.serve: message = await host.receive()" in str(moment)
    assert "self.note" in moment._repr_html_()
    assert "'<b>" not in moment._repr_html_().replace("&#x27;", "'")
    assert "\x1b" not in str(moment)
    assert "0x" not in str(moment)


def test_a_dead_host_has_no_tasks() -> None:
    assert api.load(saved(*LOST)).at(0.25).hosts["n1"].tasks == ()


# -- diff ---------------------------------------------------------------------------------------------


def test_a_run_equals_itself(killpoint: Killpoint) -> None:
    ended = killpoint("diff", saved(*LOST), "s.json")
    assert (ended.code, "The runs are identical" in ended.out) == (0, True)
    assert killpoint("diff", "s.json").code == 3


@pytest.mark.medium
def test_a_write_of_other_bytes_of_the_same_size_is_the_first_difference(killpoint: Killpoint) -> None:
    ended = killpoint("diff", saved(*LOST), "--mutant", "other-bytes", "--json")
    first = ended.document["first"]
    assert ended.code == 1
    assert [(event["kind"], event["time"]) for event in first.values()] == [("disk", 0.101)] * 2


@pytest.mark.medium
def test_a_missing_fault_is_shown_with_what_follows(killpoint: Killpoint) -> None:
    ended = killpoint("diff", saved(*LOST), saved(WRITE, *LOST[2:], name="b.json"))
    lines = [" ".join(line.split()) for line in ended.out.splitlines()]
    assert "only in A: 0.150 s kill n1 when n1 reaches saved the 1st time, for 0.1 s" in lines
    assert "A 0.201000 s strike kill n1" in lines
    assert "A 0.301000 s n1 restart incarnation=2" in lines
    assert "0.600 s c1 read() A -> None B -> 2" in lines
    assert "more)" in killpoint("diff", "s.json", "b.json", "--limit", "1").out


@pytest.mark.medium
def test_a_saved_variant_replays_from_another_folder(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    Path("project").mkdir()
    Path("kept.py").rename("project/kept.py")
    killpoint("replay", saved(*LOST, name="project/s.json"), "--mutant", "other-bytes", "--save", "variant.json")
    document = killpoint("replay", "variant.json", "--json").document
    assert (document["mutant"], document["comparison"], document["identical"]) == ("other-bytes", "same failure", True)


# -- schedules whose faults are no longer injected ----------------------------------------------------


def save_failure(*actions: Call | Inject) -> Path:
    run = api.load(saved(*actions))
    assert run.failure is not None
    run.save(".killpoint/failure.json")
    return Path(".killpoint/failure.json")


def change_scenario(old: str, new: str) -> None:
    Path("kept.py").write_text(SOURCE.replace(old, new))
    del sys.modules["kept"]


def edit(path: Path, **fields: object) -> None:
    path.write_text(json.dumps(json.loads(path.read_text()) | fields))


@pytest.mark.medium
def test_replay_and_explore_warn_when_a_change_makes_the_fault_miss(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    path = save_failure(*LOST)
    change_scenario('await host.killpoint("saved")', "pass")
    monkeypatch.setattr("killpoint.cli.explore._Campaign.search", lambda *_: None)
    for ended in (killpoint("replay", path), killpoint("explore", "kept.py:Kept")):
        assert "no longer tests anything: it passes, but none of its faults is injected (kill n1 when n1 reaches saved" in ended.out
        assert "The scenario's code has changed, and Killpoint's simulator is unchanged" in ended.out
        assert "had failed before, and passed" not in ended.out
        assert "saved failure passed" not in ended.out


@pytest.mark.medium
@pytest.mark.parametrize(("waive", "code", "verdict"), [((), 2, "unknown"), (("stale-schedule",), 0, "valid")])
def test_a_stale_replay_is_unknown_unless_that_is_waived(killpoint: Killpoint, waive: tuple[str, ...], code: int, verdict: str) -> None:
    path = save_failure(*LOST)
    change_scenario('await host.killpoint("saved")', "pass")
    Path("kept.py").write_text(f"{Path('kept.py').read_text()}\nKept.waive = {waive}\n")
    ended = killpoint("replay", path, "--json")
    assert (ended.code, ended.document["verdict"]) == (code, verdict)


@pytest.mark.medium
def test_a_saved_failure_that_became_unknown_does_not_count_as_passed(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    save_failure(*LOST)
    refusal = 'with __import__("contextlib").suppress(Exception): await host.killpoint("saved"); __import__("os").fork()'
    change_scenario('await host.killpoint("saved")', refusal)
    monkeypatch.setattr("killpoint.cli.explore._Campaign.search", lambda *_: None)
    assert "This schedule no longer fails, but" in killpoint("explore", "kept.py:Kept").out


@pytest.mark.medium
def test_a_variant_that_passes_because_its_fault_misses_gets_a_warning(killpoint: Killpoint) -> None:
    path = save_failure(*LOST)
    assert api.load(path).with_mutant("other-bytes").stale is None
    change_scenario('return b"wrong"', 'return b"wrong"\n\n    async def save(self, host):\n        pass')
    warning = killpoint("replay", path, "--mutant", "other-bytes", "--json").document["stale"]
    assert "faults of the schedule are not injected (kill n1 when n1 reaches saved" in warning
    assert api.load(path).with_mutant("other-bytes").stale == warning


@pytest.mark.medium
def test_a_fixed_bug_gets_no_warning_even_if_a_fault_was_never_injected() -> None:
    path = save_failure(Inject(0.0, KILL, Boundary("n1", "saved", ordinal=9)), *LOST)
    change_scenario("message.reply(self.value)", "message.reply(self.value or 1)")
    run = api.load(path)
    assert (run.comparison, run.stale) == ("passes now", None)


@pytest.mark.medium
@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"made_by": {"behaviour": "0"}}, "is unchanged, and Killpoint's simulator has changed (behaviour version 0 then, "),
        ({"made_by": {"killpoint": "0.1.0"}}, "(behaviour version 1"),
        ({"made_by": {"behaviour": str(codec.BEHAVIOUR), "trio": "0.1"}}, "Look for a change in trio (0.1 then, "),
        ({"made_by": {}, "code": ""}, "does not record the scenario's code, and the file does not record which Killpoint saved it"),
    ],
)
def test_the_warning_names_the_cause_as_far_as_the_file_records_it(fields: dict[str, object], cause: str) -> None:
    path = save_failure(*LOST)
    actions = json.loads(path.read_text())["actions"]
    actions[1]["boundary"]["ordinal"] = 5
    edit(path, actions=actions, **fields)
    run = api.load(path)
    assert "no longer tests anything" in run.stale
    assert cause in run.stale
    assert run.stale in str(run)


@pytest.mark.medium
def test_one_missing_fault_of_two_gets_a_warning() -> None:
    path = save_failure(Inject(0.0, faults.Pause(target="n1", duration=0.01)), *LOST)
    change_scenario('await host.killpoint("saved")', "pass")
    assert "no longer tests what it was saved for" in api.load(path).stale
    edit(path, made_by={"killpoint": "0.1.0"})
    assert "does not record whether they were injected" in api.load(path).stale


@pytest.mark.parametrize(("sent", "warns"), [(0.1, False), (0.11, True)])
def test_noise_that_names_no_message_gets_a_warning(sent: float, warns: bool) -> None:
    path = Path(saved(WRITE, overrides=(MessageNoise("c1", "n1", 1, sent, 0, delay=0.01),)))
    assert api.load(path).stale is None, "the file never failed"
    edit(path, failure={"property": "P", "kind": "k", "reason": "", "digest": "0"})
    assert (api.load(path).stale is not None) is warns
