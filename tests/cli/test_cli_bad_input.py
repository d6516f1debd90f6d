"""Bad input gives exit code 3 and a one-sentence error with its location.  Nothing is printed on standard output or written."""

import gc
import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from cli_runs import REGISTER, Killpoint

from killpoint import Call, Inject, Schedule, faults
from killpoint.sim import codec
from killpoint.sim.fault import Fault

GOOD = Schedule(
    "explore_scenarios.py:Forgetful",
    seed=1,
    actions=(
        Call(0.1, "c1", "write", {"value": 4}),
        Inject(0.2, faults.Kill(target="n1", duration=0.1)),
        Call(0.4, "c1", "read"),
    ),
)


REGISTERS = ("check", "replicated_register.py", "--model", "register", "--consistency")
LISTS = ("check", "replicated_register.py", "--model", "list-append", "--consistency")


@pytest.fixture(autouse=True)
def nothing_is_written(folder: Path) -> Iterator[None]:
    """Assert that a command that rejects its input creates no file."""
    yield
    allowed = {"replicated_register.py", "explore_scenarios.py", "__pycache__", "bad.json", "bad.edn", "folder", "broken.py"}
    assert {path.name for path in folder.iterdir()} <= allowed
    assert list(folder.glob("folder/*")) == []


def complaint(killpoint: Killpoint, *arguments: object) -> str:
    ended = killpoint(*arguments)
    assert ended.code == 3
    assert ended.out == ""
    assert "Traceback" not in ended.err
    (line,) = ended.err.splitlines()
    return line


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (
            "schedule/9",
            "schedule/10",
            "bad.json, line 2: made by a newer Killpoint (format 10, this one reads 1 to 9): upgrade killpoint",
        ),
        ("killpoint.schedule/9", "jepsen.history/1", "bad.json, line 2: format 'jepsen.history/1' is not killpoint.schedule/9"),
        ("explore_scenarios.py:Forgetful", "atlantis", "bad.json, line 3: there is no scenario 'atlantis'"),
        ("explore_scenarios.py:Forgetful", "explore_scenarios.py:Forgetfull", "has nothing called 'Forgetfull'; its scenarios: "),
        ("explore_scenarios.py:Forgetful", "no_such.py:X", "bad.json, line 3: the scenario 'no_such.py:X' cannot be loaded"),
        ('"mutant": null', '"mutant": "lazy"', "bad.json, line 4: Forgetful has no mutant 'lazy'; there are deaf"),
        ('"n1"', '"n7"', "bad.json, line 14: action 1: there is no host or role 'n7'; there are n1, c1, c2"),
        ('"kill"', '"earthquake"', "bad.json, line 14: action 1: unknown fault 'earthquake'; known are "),
        ('"write"', '"erase"', "bad.json, line 13: action 0: there is no operation 'erase'; there are write, read"),
        ('"c1"', '"c9"', "bad.json, line 13: action 0: there is no client 'c9'; there are c1, c2"),
        ('"value": 4', '"colour": 4', "bad.json, line 13: action 0: operation write takes value, not colour"),
        ('"at": 0.1', '"at": 0.3', "bad.json, line 14: action 1 is at 0.2 s, before the one above it at 0.3 s"),
        ('"at": 0.1', '"at": -1', "bad.json, line 13: action 0 is at -1.0 s, but times must be at least 0 and below 1e9"),
        ('"at": 0.1', '"at": NaN', "bad.json: not a schedule: NaN is not a number that a schedule may hold"),
        (
            '"duration": 0.1',
            '"length": 0.1',
            "bad.json, line 14: action 1: fault kill has no field 'length'; it has target, duration",
        ),
        ('"seed": 1', '"seed": "one"', 'bad.json, line 5: "seed": Expected `int`, got `str`'),
        ('"seed": 1', f'"seed": {2**70}', "bad.json, line 5: the seed must fit into 64 bits"),
        ('"quorum-safe"', '"reckless"', "bad.json, line 6: budget 'reckless' is neither quorum-safe nor unlimited"),
        ('"settings": {}', '"settings": {"x": 1}', "bad.json, line 8: Forgetful has no setting 'x'"),
        ('"noise": {}', '"noise": {"loss": -1}', "bad.json, line 9: noise loss must be a small number"),
    ],
)
def test_a_schedule_that_cannot_be_run_is_refused_with_the_line(killpoint: Killpoint, old: str, new: str, expected: str) -> None:
    text = codec.encode(GOOD)
    assert old in text
    Path("bad.json").write_text(text.replace(old, new, 1))
    assert expected in complaint(killpoint, "replay", "bad.json", "--html", "folder/run.html")


@pytest.mark.medium
def test_every_truncation_of_a_schedule_is_refused(killpoint: Killpoint) -> None:
    text = codec.encode(GOOD).rstrip()
    for end in range(1, len(text), 13):
        Path("bad.json").write_text(text[:end])
        assert "bad.json, line " in complaint(killpoint, "replay", "bad.json")


@pytest.mark.parametrize("content", [b"", b"\xff\xfe\x00", b"[]", b"null", b"3", b'"text"', b"{}", b"[" * 100_000, b"\x00" * 5000])
def test_a_file_that_is_not_a_schedule_is_refused(killpoint: Killpoint, content: bytes) -> None:
    gc.collect()  # the finalizers of other tests would fail at the depth that nested brackets reach
    Path("bad.json").write_bytes(content)
    assert "bad.json" in complaint(killpoint, "replay", "bad.json")


def test_a_device_that_never_ends_is_refused_unread(killpoint: Killpoint) -> None:
    ended = killpoint("replay", "/dev/zero")
    assert (ended.code, "is a device or a pipe" in ended.err) == (3, True)


def test_two_hundred_megabytes_of_something_else_are_refused_unread(killpoint: Killpoint) -> None:
    with Path("bad.json").open("wb") as file:
        file.truncate(200_000_000)
    expected = "bad.json has 200,000,000 bytes: too large for a schedule (20,000,000 at most); is it another file?"
    assert expected in complaint(killpoint, "replay", "bad.json")
    assert "bad.json" in complaint(killpoint, "check", "bad.json", "--model", "register")


@pytest.mark.parametrize("command", [("replay",), ("check", "--model", "register")])
def test_files_that_cannot_be_read_are_refused(killpoint: Killpoint, command: tuple[str, ...]) -> None:
    Path("folder").mkdir()
    assert "cannot be read: No such file or directory" in complaint(killpoint, *command, "nowhere.json")
    assert "cannot be read: Is a directory" in complaint(killpoint, *command, "folder")


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ("{:process 0, :type :ok, :f :read, :value 1}", "bad.edn"),
        ("{:process 0, :type :invoke, :f :read, :value nil}\n{:process 0, :type :invoke, :f :read, :value nil}", "bad.edn"),
        ("{:process 0, :type :invoke, :f :read", "bad.edn, line 1: the '{' that is opened here is never closed"),
        ("{:process 0, :type :invoke, :f :dance, :value nil}", "dance"),
    ],
)
def test_a_history_that_cannot_have_happened_is_refused(killpoint: Killpoint, lines: str, expected: str) -> None:
    Path("bad.edn").write_text(lines + "\n")
    assert expected in complaint(killpoint, "check", "bad.edn", "--model", "register")


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (
            (),
            "a command is missing: explore, campaign, run, drill, crashes, states, replay, ask, diff, shrink, check, convert, determinism",
        ),
        (("dance",), "invalid choice: 'dance'"),
        (("explore",), "the following arguments are required: SCENARIO"),
        (("explore", REGISTER, "--seed", "x"), "argument --seed: 'x' is not a whole number"),
        (("explore", REGISTER, "--seed", str(2**64)), "does not fit into 64 bits"),
        (("explore", REGISTER, "--examples", "-3"), "-3 is negative"),
        (("explore", REGISTER, "--examples", "5", "--start", "5"), "--start 5 leaves nothing to run"),
        (("explore", REGISTER, "--examples", "0"), "--examples 0 leaves nothing to run: give the number of schedules, at least 1"),
        (("explore", REGISTER, "--examples", "-1"), "-1 is negative"),
        (("explore", REGISTER, "--seed", "abc"), "argument --seed: 'abc' is not a whole number"),
        (("explore", REGISTER, "--out", "/proc/killpoint"), "--out: the folder /proc/killpoint cannot be written to: "),
        (("explore", REGISTER, "--budget", "none"), "invalid choice: 'none'"),
        (("explore", REGISTER, "--mutant", "lazy"), "ReplicatedRegister has no mutant 'lazy'; it has none"),
        (("explore", "atlantis"), "there is no scenario 'atlantis'; installed are"),
        (("explore", "replicated_register.py"), f"say which of its scenarios: {REGISTER}"),
        (("explore", "explore_scenarios.py"), "explore_scenarios.py:OneServer, explore_scenarios.py:"),
        (("explore", "nowhere.py"), "there is no file nowhere.py"),
        (("explore", "explore_scenarios.py:store"), "is not a Scenario class"),
        (("explore", REGISTER, "--out", "replicated_register.py"), "the folder replicated_register.py cannot be written to"),
        (("explore", REGISTER, "--faults", "kil"), "no faults of the kind 'kil' can be drawn for this scenario; choose from all, kill,"),
        (("determinism", REGISTER, "--faults", "compromise-key"), "no faults of the kind 'compromise-key' can be drawn for this scenario"),
        (("determinism", REGISTER, "--python", "nowhere"), "--python: there is no file nowhere"),
        (("run", "atlantis"), "there is no scenario 'atlantis'; installed are"),
        (("run", "nowhere.json"), "nowhere.json"),
        (("run", REGISTER, "--html", "no/where.html"), "--html: no/where.html cannot be written: there is no folder"),
        (("run", REGISTER, "--real", "."), ". is not empty: give a new or empty folder for a real run"),
        (("determinism", REGISTER, "--seeds", "0"), "--seeds 0 leaves nothing to compare"),
        (("determinism", "atlantis"), "there is no scenario 'atlantis'"),
        (("mutants", "atlantis"), "there is no scenario 'atlantis'"),
        (("check",), "check needs a FILE and --model NAME; models are "),
        (("check", "replicated_register.py"), "--model is missing: say what replicated_register.py is a history of, with one of "),
        (("check", "nowhere.edn"), "nowhere.edn cannot be read: No such file or directory"),
        (("check", "nowhere.edn", "--model", "abacus"), "nowhere.edn cannot be read: No such file or directory"),
        (("check", "replicated_register.py", "--model", "abacus"), "there is no model 'abacus': choose one of "),
        (("check", "x", "--timeout", "soon"), "soon is not a positive number of seconds"),
        (("check", "x", "--timeout", "0"), "0 is not a positive number of seconds"),
        ((*REGISTERS, "eventual"), "there is no consistency 'eventual': choose one of linearizable, sequential, "),
        ((*REGISTERS, "k-atomic"), "k-atomic needs a number of versions, such as k-atomic=2, not 'k-atomic'"),
        ((*REGISTERS, "k-atomic=0"), "k-atomic needs a number of versions, such as k-atomic=2, not 'k-atomic=0'"),
        ((*REGISTERS, "staleness=soon"), "staleness needs a number of seconds, such as staleness=0.5, not 'staleness=soon'"),
        ((*REGISTERS, "safe=1"), "safe takes no number"),
        ((*LISTS, "causal", "--isolation", "serializable"), "give one of the two"),
        ((*LISTS, "regular"), "or an isolation level: regular is neither"),
    ],
)
def test_usage_that_makes_no_sense_is_refused(killpoint: Killpoint, arguments: tuple[str, ...], expected: str) -> None:
    assert expected in complaint(killpoint, *arguments)


def test_a_malformed_time_is_refused(killpoint: Killpoint) -> None:
    Path("bad.json").write_text(codec.encode(GOOD))
    assert "--until: 'soon' is not a time: write 3.2s, 350ms or a" in complaint(killpoint, "replay", "bad.json", "--until", "soon")


@pytest.mark.medium
def test_a_page_that_cannot_be_written_is_refused(killpoint: Killpoint) -> None:
    Path("bad.json").write_text(codec.encode(GOOD))
    place = "replicated_register.py/run.html"
    assert f"--html: {place} cannot be written" in complaint(killpoint, "replay", "bad.json", "--html", place)
    expected = f"--html: nowhere/run.html cannot be written: there is no folder {Path('nowhere').absolute()}"
    assert expected in complaint(killpoint, "replay", "bad.json", "--html", "nowhere/run.html")


def test_a_file_without_scenarios_is_refused(killpoint: Killpoint) -> None:
    Path("broken.py").write_text("from killpoint import Scenario\n")
    assert "broken.py defines no class that derives from Scenario" in complaint(killpoint, "explore", "broken.py")


def test_an_operation_without_brackets_is_named_with_its_line(killpoint: Killpoint) -> None:
    text = "from killpoint import Scenario, operation\n\n\nclass Bare(Scenario):\n    @operation\n    async def read(self, client): ...\n"
    Path("broken.py").write_text(text)
    said = complaint(killpoint, "explore", "broken.py:Bare")
    assert "write @operation() and not @operation (" in said
    assert "broken.py:5 in Bare.read)" in said


def test_an_empty_file_is_called_empty(killpoint: Killpoint) -> None:
    Path("bad.json").write_text("")
    assert complaint(killpoint, "replay", "bad.json") == "killpoint: bad.json: the file is empty"


def test_a_scenario_that_fails_to_import_is_named_with_the_line(killpoint: Killpoint) -> None:
    Path("broken.py").write_text("import nothing_of_the_sort\n")
    said = complaint(killpoint, "explore", "broken.py:X")
    assert "ModuleNotFoundError: No module named 'nothing_of_the_sort'" in said
    assert f"{os.sep}broken.py, line 1)" in said


MISJUDGING = """
from explore_scenarios import Forgetful as Sound


class Monitor:
    def feed(self, event):
        return {}["nothing"] if type(event).__name__ == "Invoke" else None

    def finish(self):
        return None


class Broken:
    name = "Broken"

    def start(self):
        return Monitor()


class Misjudged(Sound):
    properties = [Broken()]
"""


@pytest.mark.medium
def test_a_property_that_fails_is_named_with_its_line_and_with_the_schedule(killpoint: Killpoint) -> None:
    Path("broken.py").write_text(MISJUDGING)
    told = complaint(killpoint, "explore", "broken.py:Misjudged", "--seed", 0, "--start", 2, "--examples", 4)
    assert "the property Broken failed to check the run: KeyError: 'nothing'" in told
    assert "broken.py:7 in feed), when it was fed the invocation" in told
    again = "killpoint explore broken.py:Misjudged --seed 0 --examples 3 --start 2"
    assert f"This was schedule 2 of seed 0; to run it again: {again}" in told


FAULTY = """
from killpoint.sim.fault import Fault, FaultOutcome
from killpoint.sim.faults import FaultMix
from explore_scenarios import Forgetful as Sound


class Flood(Fault, frozen=True):
    how: str

    def strike(self, world):
        if self.how == "strike":
            return world.rivers
        if self.how == "end":
            world.end_later(0.01, lambda: world.rivers)
        self.how == "called" and world.end_later(0.01, None)
        return FaultOutcome(*{"outcome": ("wet",), "host": ("struck", ("n9",))}.get(self.how, ("struck", ("n1",))))


def flood(how):
    return FaultMix([("flood", lambda random, cast: {}["rivers"] if how == "draw" else None if how == "none" else Flood(how=how))])


class Flooded(Sound):
    faults = Flood.mix() if "HOW" == "default" else flood("HOW")
"""


@pytest.mark.medium
@pytest.mark.parametrize(
    ("how", "told"),
    [
        ("draw", ["no fault of the kind 'flood' can be drawn: KeyError: 'rivers' (", "broken.py:20 in <lambda>)"]),
        ("none", ["drawing a fault of the kind 'flood' made None (", "it must be a Fault"]),
        ("strike", ["the fault flood strike (action ", " failed to strike: AttributeError: ", "broken.py:12 in strike)"]),
        ("outcome", ["the fault flood outcome (action ", "returned FaultOutcome(effect='wet'", "broken.py:10 in Flood.strike)"]),
        ("host", ["hosts=('n9',)", "with one of struck, nothing, over-budget as its effect and names of hosts"]),
        ("called", ["end_later takes a function", "broken.py:15 in strike)"]),
        ("default", ["Missing required argument 'how'", "override Flood.draw"]),
        ("end", ["the fault flood end failed to end at ", "AttributeError: ", "broken.py:14 in <lambda>)"]),
    ],
)
def test_a_fault_that_fails_is_named_with_its_line(
    killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch, how: str, told: list[str]
) -> None:
    monkeypatch.setattr(Fault, "registry", dict(Fault.registry))
    Path("broken.py").write_text(FAULTY.replace("HOW", how))
    said = complaint(killpoint, "explore", "broken.py:Flooded", "--seed", 5, "--examples", 20)
    for part in told:
        assert part in said
    if how not in ("draw", "none", "default"):
        assert "of seed 5; to run it again: killpoint explore broken.py:Flooded --seed 5 " in said


SHORT_OF_BREATH = """
from killpoint.properties import Status, Verdict
from explore_scenarios import Forgetful as Sound


class Monitor:
    def __init__(self):
        self.reads = 0

    def feed(self, event):
        self.reads += getattr(event, "function", "") == "read"

    def finish(self):
        return [][self.reads] if self.reads < 1 else Verdict("Breath", Status.VALID, "it has read enough")


class Breath:
    name = "Breath"

    def start(self):
        return Monitor()


class Misjudged(Sound):
    properties = [*Sound.properties, Breath()]
"""


@pytest.mark.medium
def test_a_property_that_fails_while_shrinking_is_named_with_the_schedule_that_was_shrunk(killpoint: Killpoint) -> None:
    Path("broken.py").write_text(SHORT_OF_BREATH)
    ended = killpoint("explore", "broken.py:Misjudged", "--seed", 0)
    saved, _reason, told = ended.err.splitlines()
    assert ended.code == 3
    (file,) = Path(".killpoint").glob("*.json")
    assert str(file) in saved
    shutil.rmtree(file.parent)
    assert "the property Breath failed to check the run: IndexError" in told
    assert "Raised while shrinking schedule " in told
    assert "to run it again: killpoint explore broken.py:Misjudged --seed 0 --examples " in told


def test_json_does_not_change_how_bad_input_is_answered(killpoint: Killpoint) -> None:
    Path("bad.json").write_text("{")
    assert "bad.json, line 1" in complaint(killpoint, "replay", "bad.json", "--json")
    with pytest.raises(json.JSONDecodeError):
        _ = killpoint("replay", "bad.json", "--json").document


@pytest.mark.medium
def test_the_input_file_is_not_overwritten(killpoint: Killpoint) -> None:
    Path("bad.edn").write_text("{:process 0, :type :invoke, :f :read}\n{:process 0, :type :ok, :f :read, :value nil}\n")
    codec.write(Path("bad.json"), GOOD)
    before = Path("bad.edn").read_text(), Path("bad.json").read_text()
    assert "bad.edn is also the input file" in complaint(killpoint, "check", "bad.edn", "--model", "register", "--html", "bad.edn")
    assert "bad.json is also the input file" in complaint(killpoint, "replay", "bad.json", "--html", "bad.json")
    assert "bad.json is also the input file" in complaint(killpoint, "run", "bad.json", "--html", "bad.json")
    assert "cannot be written: it is a folder" in complaint(killpoint, "replay", "bad.json", "--html", ".")
    assert (Path("bad.edn").read_text(), Path("bad.json").read_text()) == before
