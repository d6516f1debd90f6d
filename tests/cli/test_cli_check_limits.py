"""Test the time and memory limits of `killpoint check`, and custom specifications."""

import contextlib
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest
from cli_runs import Killpoint

from killpoint.checking import check
from killpoint.checking.limits import DEFAULT_TIMEOUT, Limits, available_megabytes, resident_megabytes
from killpoint.properties import Status
from killpoint.properties._support.interruption import Interrupted

HISTORY = """\
{:process 0, :type :invoke, :f :write, :value 1}
{:process 0, :type :ok, :f :write, :value 1}
{:process 1, :type :invoke, :f :read, :value nil}
{:process 1, :type :ok, :f :read, :value 1}
"""

OWN = """\
import time
from killpoint.properties import Refusal, Specification


class Mine(Specification):
    initial = None

    def step(self, state, call):
        if call.function == "write":
            return call.argument
        return state if state == call.result else Refusal("it holds {}", state)


class Sleeps(Mine):
    def step(self, state, call):
        time.sleep(100)


class Counts(Mine):
    def step(self, state, call):
        return sum(range(10**12))


class Stubborn(Mine):
    def step(self, state, call):
        while True:
            try:
                time.sleep(100)
            except Exception:
                pass


class Once(Mine):
    def step(self, state, call):
        try:
            time.sleep(100)
        except BaseException:
            pass
        while True:
            time.sleep(0.01)


class SleepsBefore(Mine):
    def in_hindsight(self, operations):
        time.sleep(100)


class SleepsReducing(Mine):
    def reducer(self, calls):
        return lambda state: time.sleep(100)


class Eats(Mine):
    def step(self, state, call):
        held = []
        while True:
            held.append(bytearray(1 << 20))


class Fails(Mine):
    def step(self, state, call):
        return {}[call.function]


class Needs(Mine):
    def __init__(self, limit):
        self.limit = limit


class Breaks(Mine):
    def __init__(self):
        raise ValueError("no luck")


class Half(Specification):
    initial = None


class Nothing:
    pass


made = Needs(3)
"""


@pytest.fixture(autouse=True)
def files(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, "own", raising=False)  # other tests in this process import a module of that name
    Path("h.edn").write_text(HISTORY)
    Path("own.py").write_text(OWN)


@pytest.mark.parametrize("name", ["Mine", "made"])
def test_a_custom_specification_is_found_by_its_path(killpoint: Killpoint, name: str) -> None:
    for reference in (f"own.py:{name}", f"own:{name}"):
        ended = killpoint("check", "h.edn", "--model", reference)
        assert (ended.code, ended.err) == (0, "")
        assert ended.out.startswith("Linearizable(Mine) holds" if name == "Mine" else "Linearizable(Needs) holds")
    Path("h.edn").write_text(HISTORY.replace(":f :read, :value 1", ":f :read, :value 7"))
    ended = killpoint("check", "h.edn", "--model", f"own.py:{name}")
    assert ended.code == 1
    assert "cannot be placed: it holds 1" in ended.out


@pytest.mark.medium
@pytest.mark.parametrize("model", ["register", "own.py:Mine"])
def test_an_error_in_standard_input_does_not_name_the_temporary_copy(killpoint: Killpoint, model: str) -> None:
    command = [sys.executable, "-m", "killpoint", "check", "-", "--model", model]
    ended = subprocess.run(command, input='{"process":0,"type":"invoke"}', capture_output=True, text=True, check=False)
    assert ended.returncode == 3
    assert ended.stderr.startswith("killpoint: -, line 1: ")


def test_the_specification_in_the_documentation_works(killpoint: Killpoint) -> None:
    Path("highest.py").write_text((Path(__file__).parents[2] / "examples/extension/acme_checker.py").read_text(encoding="utf-8"))
    text = HISTORY.replace(":write", ":offer").replace(":read", ":best")
    Path("h.edn").write_text(text)
    assert killpoint("check", "h.edn", "--model", "highest.py:Highest").code == 0
    Path("h.edn").write_text(text.replace(":f :best, :value 1", ":f :best, :value 2"))
    ended = killpoint("check", "h.edn", "--model", "highest.py:Highest")
    assert (ended.code, "the best is 1, not 2" in ended.out) == (1, True)


@pytest.mark.parametrize(
    ("reference", "words"),
    [
        ("own.py:Nope", "own.py has nothing called 'Nope'; its specifications: Breaks, Counts, Eats, Fails, Half, Mine, "),
        ("own.py", "'own.py' does not name a class: give your specification as file.py:Name or package.module:Name"),
        ("own.py:", "'own.py:' does not name a class"),
        ("gone.py:X", "the model 'gone.py:X' cannot be loaded: ImportError: there is no file gone.py"),
        ("no_such_module:X", "the model 'no_such_module:X' cannot be loaded: ModuleNotFoundError: No module named 'no_such_module'"),
        ("own.py:Needs", "Needs needs arguments: create an instance, such as `mine = Needs(...)`, and name that instead: TypeError"),
        ("own.py:Breaks", "Breaks() fails: ValueError: no luck ("),
        ("own.py:Half", "Half is not a specification, because it has no step: define it in the class"),
        ("own.py:Nothing", "Nothing is not a specification, because it has no initial and no step"),
        ("own.py:time", "time is not a specification, because it has no initial and no step"),
        ("broken.py:X", "broken.py, line 2)"),
        ("own.py:Fails", "Fails.step failed, asked for 0 write(1) -> 1 (invoked at event 0) in the state None: KeyError: 'write' ("),
    ],
)
def test_a_broken_custom_specification_gets_a_short_error(killpoint: Killpoint, reference: str, words: str) -> None:
    Path("broken.py").write_text("x = 1\nx / 0\n")
    ended = killpoint("check", "h.edn", "--model", reference)
    assert (ended.code, ended.out) == (3, "")
    assert words in ended.err
    assert len(ended.err.splitlines()) == 1


@pytest.mark.smoke("Sleeps")
@pytest.mark.slow
@pytest.mark.parametrize("name", ["Sleeps", "Stubborn", "Once", "SleepsBefore", "SleepsReducing"])
def test_the_timeout_stops_any_custom_specification(killpoint: Killpoint, name: str) -> None:
    began = time.monotonic()
    ended = killpoint("check", "h.edn", "--model", f"own.py:{name}", "--timeout", "0.2")
    assert time.monotonic() - began < 50
    assert ended.code == 2
    assert f"Linearizable({name}) is undecided: not decided within 0.2 s, before the deadline" in ended.out
    assert signal.getitimer(signal.ITIMER_REAL) == (0.0, 0.0)


@pytest.mark.medium
def test_the_memory_limit_stops_a_check(killpoint: Killpoint) -> None:
    ended = killpoint("check", "h.edn", "--model", "own.py:Eats", "--memory", str(int(resident_megabytes() + 60)))
    assert ended.code == 2
    assert "Linearizable(Eats) is undecided: not decided within" in ended.out
    assert "MB of memory, which depends on the machine" in ended.out


def test_a_pipe_without_a_writer_does_not_block(killpoint: Killpoint) -> None:
    os.mkfifo("pipe")
    ended = killpoint("check", "pipe", "--model", "register", "--json")
    assert (ended.code, "this is a pipe, not a file" in ended.err) == (3, True)


@pytest.mark.slow
@pytest.mark.parametrize("model", ["register", "own.py:Mine"])
def test_a_history_may_come_through_standard_input(model: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    kept = tmp_path / "kept"
    kept.mkdir()
    monkeypatch.setenv("TMPDIR", str(kept))
    stale = HISTORY.replace(":f :read, :value 1", ":f :read, :value 7")
    code, out, err = in_a_process_of_its_own("check", "-", "--model", model, given=stale)
    assert (code, "line 3" in out, err) == (1, True, "")
    code, out, err = in_a_process_of_its_own("check", "-", "--model", model, given="{:type :invoke")
    assert (code, out) == (3, "")
    assert err.startswith("killpoint: -, line 1: ")
    assert [*kept.iterdir()] == []


def test_standard_input_that_does_not_end_is_not_waited_for(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    ours, theirs = os.pipe()
    with os.fdopen(ours) as nothing, os.fdopen(theirs, "w"):
        monkeypatch.setattr(sys, "stdin", nothing)
        ended = killpoint("check", "-", "--model", "register", "--timeout", "0.2")
    assert (ended.code, "register is undecided: not decided within 0.2 s" in ended.out) == (2, True)


@pytest.mark.parametrize("wrong", [["--timeout", "0"], ["--memory", "-1"], ["--memory", "much"], ["--memory", "nan"]])
def test_invalid_limits_are_refused(killpoint: Killpoint, wrong: list[str]) -> None:
    ended = killpoint("check", "h.edn", "--model", "register", *wrong)
    assert ended.code == 3
    assert "is not a positive number of" in ended.err


def in_a_process_of_its_own(*arguments: str, given: str | None = None) -> tuple[int, str, str]:
    """Run a command in a new process, where no other test's thread prevents a fork.  `given` is its standard input."""
    code = "import killpoint.cli.check as check; check.GRACE = 0.5; from killpoint.cli import main; raise SystemExit(main())"
    command = [sys.executable, "-c", code, *arguments]
    ended = subprocess.run(command, input=given, capture_output=True, text=True, timeout=60, check=False)
    return ended.returncode, ended.stdout, ended.stderr


@pytest.mark.slow
@pytest.mark.parametrize("name", ["Counts", "Bare"])
def test_a_check_that_ignores_signals_is_killed(name: str) -> None:
    """The checks are a C call that never handles signals, and a bare `except:` in a loop."""
    Path("own.py").write_text(OWN.replace("class Stubborn", "class Bare").replace("except Exception:", "except:"))
    code, out, _err = in_a_process_of_its_own("check", "h.edn", "--model", f"own.py:{name}", "--timeout", "0.3")
    assert code == 2
    assert out == (f"own.py:{name} is undecided: not decided within 0.3 s, before the deadline, and the specification had to be killed.\n")


@pytest.mark.real_time
def test_models_that_time_out_leave_the_next_one_its_time() -> None:
    Path("own.py").write_text(OWN + "\nclass SleepsToo(Sleeps): pass\n")
    Path("h.edn").write_text(HISTORY.replace(":read, :value 1", ":read, :value 2"))
    code, out, _err = in_a_process_of_its_own("check", "h.edn", "--model", "own.py:Sleeps,own.py:SleepsToo,own.py:Mine", "--timeout", "2")
    assert code == 1, out


@pytest.mark.medium
@pytest.mark.parametrize(
    ("death", "how"), [("os._exit(0)", "ended with exit code 0"), ("os.kill(os.getpid(), 9)", "was ended by signal 9")]
)
def test_a_child_that_exits_early_gives_no_verdict(death: str, how: str) -> None:
    Path("own.py").write_text("import os\n" + OWN.replace("return {}[call.function]", death))
    code, out, err = in_a_process_of_its_own("check", "h.edn", "--model", "own.py:Fails")
    assert (code, out) == (3, "")
    assert err == f"killpoint: the process that ran the specification {how}, without an answer\n"


def test_in_another_thread_the_deadline_is_polled() -> None:
    """Only the main thread can handle signals."""
    lines = [f"{{:process {p}, :type :{kind}, :f :add, :value 1}}" for kind in ("invoke", "ok") for p in range(30)]
    lines[30:30] = [f"{{:process {90 + p}, :type :{kind}, :f :read, :value {99 + p}}}" for kind in ("invoke", "ok") for p in range(3)]
    Path("h.edn").write_text("\n".join(lines) + "\n")
    Path("own.py").write_text(
        "from killpoint.properties import Refusal, Specification\n"
        "class Sums(Specification):\n"
        "    initial = ()\n"
        "    def step(self, state, call):\n"
        "        if call.function == 'add':\n"
        "            return (*state, len(state))\n"
        "        return state if call.result in state else Refusal('no')\n"
    )
    found = []
    thread = threading.Thread(target=lambda: found.append(check("h.edn", "own.py:Sums", 1e-6)))
    thread.start()
    thread.join(60)
    assert [verdict.status for verdict in found] == [Status.UNKNOWN]


def test_limits_may_be_nested() -> None:
    with pytest.raises(Interrupted, match=r"within 0\.1 s"), Limits(0.1), Limits(30.0):
        time.sleep(20)
    with pytest.raises(Interrupted, match="MB of memory"), Limits(30.0, resident_megabytes() / 2), Limits(20.0):
        time.sleep(20)
    assert signal.getitimer(signal.ITIMER_REAL) == (0.0, 0.0)
    assert signal.getsignal(signal.SIGALRM) is signal.SIG_DFL


def test_a_swallowed_interrupt_is_raised_again_silently(capfd: pytest.CaptureFixture[str]) -> None:
    """The first tick after the limit falls into `__del__`, where nothing can be raised."""

    class Slow:
        def __del__(self) -> None:
            time.sleep(20)

    class Broken:
        def __del__(self) -> None:
            raise ValueError("told as ever")

    def collected_slowly() -> None:
        Broken()
        Slow()
        time.sleep(20)

    told: list[sys.UnraisableHookArgs] = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "unraisablehook", told.append)
        patch.setattr("killpoint.checking.limits.AGAIN", 1000.0)
        for inner in (contextlib.nullcontext(), Limits(30.0)):
            with pytest.raises(Interrupted, match=r"within 0\.1 s"), Limits(0.1), inner:
                collected_slowly()
        assert sys.unraisablehook == told.append
    assert [str(raised.exc_value) for raised in told] == ["told as ever", "told as ever"]
    assert capfd.readouterr().err == ""


def test_memory_is_measured() -> None:
    assert 5 < resident_megabytes() < 100_000
    assert (available_megabytes() or 1) > 0


@pytest.mark.medium
@pytest.mark.parametrize(("wider", "limit"), [(0.1, 0.2), (0.2, 0.1)])
def test_handling_one_limit_is_not_interrupted_by_another(wider: float, limit: float) -> None:
    """A result must not be lost while the memory of a long search is freed."""
    with Limits(wider, grace=0.1):
        began = time.monotonic()
        with Limits(limit) as limits:
            with contextlib.suppress(Interrupted):
                try:
                    while True:
                        limits.expired()
                except Interrupted as stop:
                    stop.heard = True
                    raise
            while time.monotonic() < began + 0.25:
                pass
        while time.monotonic() < began + 0.35:  # the wider limit has passed as well
            pass


def test_an_existing_alarm_still_fires_on_time() -> None:
    """A test runner may have set an alarm as its timeout."""
    heard: list[int] = []
    before = signal.signal(signal.SIGALRM, lambda number, _frame: heard.append(number))
    try:
        signal.setitimer(signal.ITIMER_REAL, 1000.0)
        with Limits(1000.0):
            signal.raise_signal(signal.SIGALRM)  # triggers a check of the time and memory limits
        assert heard == []
        assert 900.0 < signal.getitimer(signal.ITIMER_REAL)[0] <= 1000.0
        signal.setitimer(signal.ITIMER_REAL, 1e-6)
        while not heard:  # the alarm may fire before or after `Limits` takes it over
            with Limits(1000.0):
                signal.raise_signal(signal.SIGALRM)
        assert signal.getitimer(signal.ITIMER_REAL)[0] == 0.0
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0.0)
        signal.signal(signal.SIGALRM, before)


@pytest.mark.parametrize(("seconds", "passed", "is_over"), [(DEFAULT_TIMEOUT, 70, False), (DEFAULT_TIMEOUT, 301, True), (60.0, 70, True)])
def test_only_the_default_limit_lets_an_idle_process_go_on(monkeypatch, seconds, passed, is_over):
    real = time.monotonic
    with pytest.raises(Interrupted) if is_over else contextlib.nullcontext(), monkeypatch.context() as patch, Limits(seconds) as limits:
        patch.setattr(time, "monotonic", lambda: real() + passed)
        limits.expired()


def test_the_errors_of_faults_can_be_declared(killpoint: Killpoint) -> None:
    Path("cards.py").write_text("class Card:\n    def pay(self, amount):\n        if amount > 9:\n            raise ValueError\n")
    row = '{"process": 1, "f": "pay", "value": 5, "call": %d, "return": %d%s}\n'
    Path("h.jsonl").write_text(row % (1, 2, "") + row % (3, 4, ', "status": "fail", "error": "not leader: n2"'))
    ended = killpoint("check", "h.jsonl", "--model", "cards.py:Card", "--json")
    assert (ended.code, "--fault-error='not leader'" in ended.document["reason"]) == (2, True)
    assert killpoint("check", "h.jsonl", "--model", "cards.py:Card", "--fault-error=not leader").code == 0
