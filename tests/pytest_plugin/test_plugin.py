"""Test the pytest plugin in temporary projects."""

import re
import sys
from pathlib import Path
from typing import ClassVar

import pytest
import trio

from killpoint import Client, Failed, Host, Scenario, Schedule, operation
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import Linearizable, Register
from killpoint.sim import codec
from killpoint.sim.base.user_errors import AuthorError
from killpoint.testing.machines.scenario_machine import machine

pytest_plugins = ["pytester"]

REGISTER = Path(__file__).resolve().parents[1] / "explore" / "replicated_register.py"
EXAMPLE = """
from killpoint import machine
from replicated_register import ReplicatedRegister

TestRegister = machine(ReplicatedRegister).TestCase

def test_something_else():
    pass
"""
PASTED = re.compile(r"pytest (test_example\.py::TestRegister) (--killpoint-replay=\.killpoint/TestRegister-[0-9a-f]{8}\.json)")


async def idle(_: Host) -> None:
    """Does nothing."""
    await trio.sleep_forever()


class Refusing(Scenario):
    """Hosts nothing of interest."""

    hosts: ClassVar = {"n1": idle}
    properties: ClassVar = [Linearizable(Register())]
    waive = ("never-written",)

    @operation()
    async def read(self, client: Client) -> None:
        if client.random.random() < 0.5:
            raise Failed


@pytest.fixture(scope="module", autouse=True)
def everything_is_imported() -> None:
    """Import every module that a machine's test needs, before pytester runs in this process.

    pytester unloads the modules that a run imported.  Importing them again would create second copies of their classes, including
    Hypothesis's.
    """
    with use(ExploreOptions(examples=2)):
        machine(Refusing).TestCase("runTest").runTest()


SHORT_SHRINKING = "import killpoint.explore.shrink.shrinker\n\nkillpoint.explore.shrink.shrinker.BUDGET = 60\n"
"""A conftest.py that limits shrinking in subprocesses too.  These tests check the report of a failure, not its size."""


PRINTING = """
def pytest_runtest_logreport(report):
    if report.when == "call":
        for name, value in report.user_properties:
            print(f"{report.outcome}: {name} = {value}")
"""


@pytest.fixture
def project(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> pytest.Pytester:
    monkeypatch.setattr("killpoint.explore.shrink.shrinker.BUDGET", 60)  # also restores the budget after the test
    pytester.makeconftest(SHORT_SHRINKING)
    pytester.makepyfile(replicated_register=REGISTER.read_text(), test_example=EXAMPLE)
    # Recent releases of Hypothesis opt out of rewriting, so pytest warns in each further session of a process.
    ignored = "ignore:Module already imported so cannot be rewritten; hypothesis"
    pytester.makeini(f"[pytest]\naddopts = --strict-markers -p no:cacheprovider\nfilterwarnings =\n    error\n    {ignored}\n")
    return pytester


def failing_line(result: pytest.RunResult) -> tuple[str, str]:
    """Return the test and the option from the report's only replay command."""
    (found,) = PASTED.finditer(result.stdout.str())
    return found[1], found[2]


@pytest.mark.smoke
@pytest.mark.slow
def test_a_failure_has_a_replay_command_and_no_traceback(project: pytest.Pytester) -> None:
    result = project.runpytest_inprocess("--killpoint-seed=1")
    result.assert_outcomes(failed=1, passed=1)
    text = result.stdout.str()
    assert "killpoint: --killpoint-seed=1, profile default" in text
    assert "Linearizable(Register) fails: " in text
    assert "confirmed in a fresh process" in text
    assert "Traceback" not in text
    assert "hypothesis" not in text.partition("FAILURES")[2].lower()
    assert "killpoint.schedule" not in text, "the file's name is enough"
    test, option = failing_line(result)
    again = project.runpytest_inprocess(test, option)
    again.assert_outcomes(failed=1)
    assert "Replayed: .killpoint/TestRegister-" in again.stdout.str()


@pytest.mark.slow
def test_replay_commands_are_shown_even_without_tracebacks(project: pytest.Pytester) -> None:
    result = project.runpytest_inprocess("--killpoint-seed=1", "--tb=no")
    assert "Shrunk from" not in result.stdout.str().partition("short test summary")[0]
    assert "- killpoint -" in result.stdout.str()
    assert failing_line(result)[0] == "test_example.py::TestRegister"


@pytest.mark.slow
@pytest.mark.parametrize("how", [(), ("-n", "1")], ids=repr)
def test_the_summary_has_one_line_where_pytest_cuts_none_short(
    project: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, how: tuple[str, ...]
) -> None:
    monkeypatch.setenv("CI", "true")
    result = project.runpytest_subprocess("--killpoint-seed=1", *how)
    summary = result.outlines[-2:]
    reason = r"Linearizable\(Register\) fails: a read returned (\d+|None), and no order of the operations explains it\."
    assert re.match(f"FAILED test_example.py::TestRegister::runTest - {reason}", summary[0])
    assert "1 failed, 1 passed" in summary[1]
    assert failing_line(result)[0] == "test_example.py::TestRegister"


def never_replayed(result: pytest.RunResult) -> list[str]:
    return [line for line in result.outlines if line.startswith("never replayed: ")]


def saved(project: pytest.Pytester, place: str, scenario: str = "replicated_register.py:ReplicatedRegister") -> None:
    """Save an empty schedule, which passes."""
    codec.write(project.path / place, Schedule(scenario, seed=1))


@pytest.mark.slow
@pytest.mark.parametrize("how", [(), ("-k", "something_else"), ("-n", "1")], ids=repr)
def test_saved_schedules_that_no_test_replays_are_named_without_failing(project: pytest.Pytester, how: tuple[str, ...]) -> None:
    project.makepyfile(test_example=EXAMPLE.replace("TestRegister", "TestRenamed"))
    saved(project, ".killpoint/TestRegister-0123abcd.json")
    saved(project, ".killpoint/TestRenamed-0123abcd.json", "replicated_register.py:Forgotten")
    saved(project, ".killpoint/TestRenamed-4567cdef.json")
    saved(project, ".killpoint/ReplicatedRegister-0123abcd.json")  # by `killpoint explore`
    saved(project, ".killpoint/prefs-0123abcd.json", "prefs.py")  # by `killpoint crashes`
    saved(project, ".killpoint/prefs-4567cdef.json", "prefs.py:save,verify")
    (project.path / ".killpoint" / "notes.json").write_text("[]")
    saved(project, "tests/schedules/kept.json")
    saved(project, "tests/schedules/old.json", "gone.py:Gone")
    result = project.runpytest_subprocess("--killpoint-examples=1", "--killpoint-seed=1", *how)
    failures, corpus = never_replayed(result)
    assert failures == (
        "never replayed: .killpoint/TestRegister-0123abcd.json, .killpoint/TestRenamed-0123abcd.json: "
        "no test of that name explores that scenario any more; rename them after the test that does, or delete them"
    )
    assert corpus == (
        'never replayed: tests/schedules/old.json: no test explores that scenario any more; correct "scenario" in it, or delete it'
    )


@pytest.mark.medium
def test_a_partial_session_reports_no_orphaned_schedules(project: pytest.Pytester) -> None:
    saved(project, ".killpoint/TestOfAnotherFile-0123abcd.json")
    assert never_replayed(project.runpytest_inprocess("test_example.py", "-k", "something_else")) == []
    assert never_replayed(project.runpytest_inprocess("--ignore=elsewhere", "-k", "something_else")) == []
    assert len(never_replayed(project.runpytest_inprocess("-k", "something_else"))) == 1
    project.makepyfile(test_broken="import nothing_of_the_sort")
    assert never_replayed(project.runpytest_inprocess("-k", "something_else")) == []


@pytest.mark.medium
@pytest.mark.parametrize(
    ("place", "source", "warnings"),
    [
        pytest.param("examples", EXAMPLE, 0, id="exists"),
        pytest.param("examples", EXAMPLE.replace("TestRegister", "TestRegisterAgain"), 1, id="renamed"),
        pytest.param("examples", EXAMPLE.replace("ReplicatedRegister", "Other"), 2, id="other-scenario"),
        pytest.param("build", EXAMPLE, 2, id="only-a-copy"),
        pytest.param("tests", "# TestRegister explored ReplicatedRegister", 2, id="collected"),
    ],
)
def test_a_test_outside_testpaths_keeps_its_schedules(project: pytest.Pytester, place: str, source: str, warnings: int) -> None:
    (project.path / "test_example.py").unlink()
    project.makepyfile(**{f"{place}/test_moved": source, "tests/test_plain": "def test_plain(): pass"})
    saved(project, ".killpoint/TestRegister-0123abcd.json")
    saved(project, "tests/schedules/kept.json")
    result = project.runpytest_inprocess("-o", "testpaths=tests")
    result.assert_outcomes(passed=1)
    assert len(never_replayed(result)) == warnings


@pytest.mark.medium
def test_a_malformed_scenario_is_refused_when_its_machine_is_created(project: pytest.Pytester) -> None:
    slip = "class Slip(ReplicatedRegister):\n    fault = ReplicatedRegister.faults\n\nTestRegister"
    project.makepyfile(test_example=EXAMPLE.replace("TestRegister", slip).replace("machine(ReplicatedRegister)", "machine(Slip)"))
    result = project.runpytest_inprocess("-k", "invariants")
    result.assert_outcomes(errors=1)
    assert "Slip: `fault` means nothing to a scenario: did you mean `faults`?" in result.stdout.str()
    assert "validation.py" not in result.stdout.str()


@pytest.mark.slow
def test_the_same_seed_finds_the_same_and_a_line_to_paste_appears_under_xdist(project: pytest.Pytester) -> None:
    first = failing_line(project.runpytest_inprocess("--killpoint-seed=7"))
    for path in (project.path / ".killpoint").glob("*.json"):
        path.unlink()
    result = project.runpytest_subprocess("-n", "2", "--killpoint-seed=7")
    result.assert_outcomes(failed=1, passed=1)
    assert failing_line(result) == first


@pytest.mark.slow
def test_a_seed_is_chosen_and_shown(project: pytest.Pytester) -> None:
    def shown() -> str:
        result = project.runpytest_subprocess("--collect-only", "--hypothesis-profile=default")  # the `ci` profile fixes the seed
        found = re.search(r"killpoint: --killpoint-seed=(\d+)", result.stdout.str())
        assert found is not None
        return found[1]

    assert shown() != shown()


@pytest.mark.medium
def test_machines_are_selected_by_their_marker_and_its_keyword(project: pytest.Pytester) -> None:
    for option in ("-k", "-m"):
        result = project.runpytest_inprocess("--collect-only", "-q", option, "invariants")
        result.stdout.fnmatch_lines(["test_example.py::TestRegister::runTest", "1/2 tests collected*"])


@pytest.mark.slow
def test_properties_of_the_report_hold_schedule_and_command(project: pytest.Pytester) -> None:
    with (project.path / "conftest.py").open("a") as file:
        file.write(PRINTING)
    text = project.runpytest_inprocess("-s", "--killpoint-seed=1").stdout.str()
    assert re.search(r"failed: killpoint_schedule = \.killpoint/TestRegister-[0-9a-f]{8}\.json", text)
    assert re.search(r"failed: killpoint_replay = pytest test_example\.py::TestRegister --killpoint-replay=", text)
    assert re.search(r"failed: killpoint_summary = \d+ schedules?, ", text)


@pytest.mark.medium
def test_a_passing_test_shows_vacuity_warnings(project: pytest.Pytester) -> None:
    project.makepyfile(
        test_example="""
        from killpoint import Failed, Scenario, machine, operation
        from replicated_register import ReplicatedRegister

        class Refused(Scenario):
            hosts = ReplicatedRegister.hosts

            @operation()
            async def ask(self, client):
                raise Failed

            @operation()
            async def think(self, client):
                return 1

        TestRefused = machine(Refused).TestCase
        """
    )
    result = project.runpytest_inprocess("--killpoint-examples=2", "--killpoint-seed=1", "--killpoint-profile=nightly")
    result.assert_outcomes(passed=1)
    assert "--killpoint-examples=2" in result.stdout.str()
    assert "profile nightly" not in result.stdout.str()
    vacuous = r"warning \[write-never-ok\]: test_example\.py::TestRefused: No ask was ok of \d+\."
    assert re.search(vacuous, result.stdout.str())
    told = [r".*::TestRefused: 2 schedules, \d+ virtual seconds, 0 faults injected", r"    ask 0 of \d+ ok, think (\d+) of \1 ok"]
    result.stdout.re_match_lines([told[0], "    Checked: NoCrash", r"    longest history \d+ calls?$", "note: "], consecutive=True)
    project.runpytest_inprocess("--killpoint-examples=2", "--killpoint-seed=1", "-v").stdout.re_match_lines(told, consecutive=True)
    quiet = project.runpytest_inprocess("--killpoint-examples=2", "--killpoint-seed=1", "-q").stdout.str()
    assert re.search(vacuous, quiet)
    assert "2 schedules" not in quiet


@pytest.mark.medium
def test_a_system_that_does_nothing_fails_its_test(project: pytest.Pytester) -> None:
    project.makepyfile(
        test_example="""
        from killpoint import Scenario, machine, operation

        async def gone(host):
            return

        class Gone(Scenario):
            hosts = {"n1": gone}

            @operation()
            async def ask(self, client):
                return await client.request("n1", "ask", timeout=0.1)

        TestGone = machine(Gone).TestCase
        """
    )
    result = project.runpytest_inprocess("--killpoint-examples=2")
    result.assert_outcomes(failed=1)
    result.stdout.re_match_lines(
        [r".*NothingSucceededError: unknown \[nothing-ok\]: The system never served a client: none of \d+ operations"]
    )


class Misjudging:
    """A property that is its own monitor, and returns no verdict."""

    name = "Misjudging"

    def start(self) -> Misjudging:
        return self

    def feed(self, event: object) -> None:
        """Report no violation."""

    def finish(self) -> None:
        """Return None instead of a verdict, which is an error."""


class Misjudged(Refusing):
    properties: ClassVar = [Misjudging()]


@pytest.mark.medium
def test_a_property_that_raises_gets_a_short_error() -> None:
    with use(ExploreOptions(examples=2, test="TestIt")), pytest.raises(AuthorError) as refused:
        machine(Misjudged).TestCase("runTest").runTest()
    told = str(refused.value)
    assert told.startswith("finish() of the property Misjudging returned None (")
    assert told.endswith("a Verdict.  This was schedule 1 of TestIt; --killpoint-seed=0 --killpoint-examples=2 reproduces it")


@pytest.mark.medium
def test_a_property_that_raises_shows_the_seed_without_the_header(project: pytest.Pytester) -> None:
    silent = "class Silent:\n    name = 'Silent'\n    def start(self): return self\n    def feed(self, event): pass\n"
    silent += "    def finish(self): pass\n\n\nclass Broken(ReplicatedRegister):\n    properties = [Silent()]\n\n\nTestRegister"
    text = EXAMPLE.replace("TestRegister", silent).replace("machine(ReplicatedRegister)", "machine(Broken)")
    project.makepyfile(test_example=text)
    result = project.runpytest_inprocess("-q", "--killpoint-seed=41", "-k", "invariants")
    result.assert_outcomes(failed=1)
    assert "--killpoint-seed=41 reproduces it" in result.stdout.str()


@pytest.mark.slow
def test_the_corpus_is_replayed_first_wherever_it_lies(project: pytest.Pytester) -> None:
    _, option = failing_line(project.runpytest_inprocess("--killpoint-seed=1"))
    found = project.path / option.partition("=")[2]
    corpus = project.mkdir("tests") / "schedules"
    corpus.mkdir()
    found.rename(corpus / "kept.json")
    result = project.runpytest_inprocess("--killpoint-examples=1", "test_example.py")
    result.assert_outcomes(failed=1, passed=1)
    assert "A schedule of the regression corpus: " in result.stdout.str()
    corpus.rename(project.path / "kept-elsewhere")
    result = project.runpytest_inprocess("--killpoint-examples=1", "--killpoint-corpus=kept-elsewhere", "test_example.py")
    assert "A schedule of the regression corpus: kept-elsewhere/kept.json" in result.stdout.str()


@pytest.mark.parametrize(
    ("option", "complaint"),
    [
        ("--killpoint-replay=nowhere.json", "--killpoint-replay: there is no file nowhere.json"),
        ("--killpoint-corpus=nowhere", "--killpoint-corpus: there is no folder nowhere"),
        ("--killpoint-examples=0", "--killpoint-examples: 0 is not a positive number"),
        ("--killpoint-profile=lazy", "invalid choice: 'lazy'"),
    ],
)
def test_options_that_make_no_sense_are_usage_errors(project: pytest.Pytester, option: str, complaint: str) -> None:
    result = project.runpytest_inprocess(option)
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    assert complaint in result.stderr.str()


@pytest.mark.medium
def test_a_schedule_that_is_broken_fails_the_test_that_replays_it(project: pytest.Pytester) -> None:
    (project.path / "broken.json").write_text('{"format": "killpoint.schedule/1",\n')
    result = project.runpytest_inprocess("--killpoint-replay=broken.json", "-k", "invariants")
    result.assert_outcomes(failed=1)
    assert "broken.json, line 2: the file is cut off here" in result.stdout.str()
    assert "codec.py" not in result.stdout.str()


@pytest.mark.slow
def test_runs_that_differ_in_another_process_fail_the_test_that_asks(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> None:
    planted = Path(__file__).resolve().parents[1] / "explore" / "planted"
    for name in ("set_of_strings", "module_counter"):
        (pytester.path / f"{name}.py").write_text((planted / f"{name}.py").read_text(encoding="utf-8"), encoding="utf-8")
    scenarios = "from set_of_strings import SetOfStrings\nfrom killpoint import machine\nTestStrings = machine(SetOfStrings).TestCase\n"
    (pytester.path / "test_strings.py").write_text(scenarios, encoding="utf-8")
    assert pytester.runpytest_subprocess("--killpoint-examples=3").ret == 0
    monkeypatch.setenv("CI", "true")
    result = pytester.runpytest_subprocess("--killpoint-examples=3", "--killpoint-determinism=4")
    assert result.ret == 1
    result.stdout.fnmatch_lines(["set_of_strings.py:SetOfStrings: * in two processes under different hash seeds*differs."])
    result.stdout.fnmatch_lines(["Schedule * depends on the hash seed*", "*First event that differs:*", "*one *", "*other *"])
    assert result.stdout.str().count("First event that differs") == 1
    refused = pytester.runpytest_subprocess("--killpoint-determinism=-1")
    assert refused.ret == 4


@pytest.mark.medium
def test_a_machine_named_like_a_test_is_an_error_that_shows_the_fix(project: pytest.Pytester) -> None:
    project.makepyfile(test_example=EXAMPLE.replace(".TestCase", ""))
    result = project.runpytest_inprocess()
    result.stdout.fnmatch_lines(["TestRegister is a state machine, not a test: write TestRegister = machine(ReplicatedRegister).TestCase"])
    result.assert_outcomes(errors=1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("damage", "reason"),
    [
        ("import pytest; pytest.__version__ = '7.4.4'", "needs pytest 9"),
        ("sys.modules['killpoint.pytest_plugin.stale_schedules'] = None", "cannot be loaded"),
    ],
)
def test_a_plugin_that_cannot_load_stops_only_sessions_that_use_killpoint(project: pytest.Pytester, damage: str, reason: str) -> None:
    project.makepyfile(test_other="def test_other(record_property):\n    record_property(1, 2)\n")
    start = [sys.executable, "-c", f"import sys; {damage}; import pytest; sys.exit(pytest.main())"]
    project.run(*start, "test_other.py").assert_outcomes(passed=1)
    stopped = project.run(*start, "test_example.py")
    assert stopped.ret == pytest.ExitCode.USAGE_ERROR
    assert reason in stopped.stderr.str()


@pytest.mark.medium
@pytest.mark.parametrize(
    ("use", "warns"),
    [("", True), ("Rules.TestCase.settings = None", True), ("TestRules = Rules.TestCase", False), ("def test_it(): print(Rules)", False)],
)
def test_a_machine_that_nothing_runs_is_named(project: pytest.Pytester, use: str, warns: bool) -> None:
    project.makepyfile(test_example=f"{EXAMPLE}\nRules = machine(ReplicatedRegister)\n{use}\n")
    result = project.runpytest_inprocess("--collect-only", "-Werror::killpoint.KillpointWarning")
    assert result.ret == 0
    assert ("add `TestRules = Rules.TestCase`" in result.stdout.str()) == warns


@pytest.mark.medium
def test_odd_properties_and_exceptions_of_other_tests_are_left_alone(project: pytest.Pytester) -> None:
    odd = "class Odd(Exception):\n    @property\n    def path(self):\n        raise KeyError\n"
    project.makepyfile(test_other=f"{odd}def test_other(record_property):\n    record_property(1, 2)\n    raise Odd\n")
    project.runpytest_inprocess("test_other.py").assert_outcomes(failed=1)
