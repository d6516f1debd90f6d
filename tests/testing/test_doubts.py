"""Doubts void or weaken a pass, can be waived, and fail a strict search, in every kind of search."""

# ruff: noqa: RUF012

import json
import re
from pathlib import Path

import msgspec
import pytest

from killpoint import Cluster, Failed, Scenario, ScenarioError, machine, operation, unique
from killpoint import properties as p
from killpoint.cli import main
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.base.doubts import CODES, Doubt, Severity
from killpoint.sim.interpose.c_code import c_calls, elf
from killpoint.testing.errors import UntestedError

pytest_plugins = ["pytester"]

ROOT = Path(__file__).parents[2]


async def forget(host):
    while True:
        (await host.receive()).reply(None)


class Bare(Scenario):
    hosts = {"db": forget}

    @operation()
    async def read(self, client):
        return await client.request("db", "read", timeout=1)


class Unwritten(Bare):
    properties = [p.Linearizable(p.Register())]


class Accepted(Unwritten):
    waive = ["never-written", "no-faults"]


class Refusing(Bare):
    @operation(cart=unique)
    async def place(self, client, cart):
        raise Failed("status 403")


def explore(scenario, examples=2, **options):
    """Run a machine's test, and return the codes of its doubts."""
    given = ExploreOptions(seed=1, **options)
    with use(given):
        machine(scenario, examples=examples).TestCase().runTest()
    return list_codes(json.loads(given.notes.get("doubts", "[]")))


def list_codes(doubts):
    return [doubt["code"] for doubt in doubts]


@pytest.mark.medium
def test_a_write_that_never_succeeds_fails_the_test_and_shows_its_error():
    with pytest.raises(UntestedError, match=r"(?s)unknown \[write-never-ok\]: No place was ok.*waive = .*status 403"):
        explore(Refusing, 10)


@pytest.mark.parametrize(
    ("schedules", "calls", "other", "status"),
    [(2, 99, 0, "valid"), (3, 30, 0, "unknown"), (50, 9, 0, "valid"), (10, 10, 0, "unknown"), (10, 29, 1, "valid"), (10, 30, 1, "unknown")],
)
def test_bad_luck_does_not_void_a_write(schedules, calls, other, status):
    operations = {"cas": {"fail": calls}, "write": {"ok": other}, "read": {"ok": 1}}
    assert Tally(schedules=schedules, operations=operations, writers=["cas", "write"]).status == status


@pytest.mark.parametrize(
    ("prop", "function", "argument", "severity"),
    [
        (p.Linearizable(p.Register()), "read", None, "unknown"),
        (p.Linearizable(p.Register("hello")), "read", None, "warning"),
        (p.Linearizable(p.Counter()), "read", None, "unknown"),
        (p.Linearizable(p.KeyValue()), "get", "x", "unknown"),
        (p.Linearizable(p.FifoQueue()), "dequeue", None, "unknown"),
        (p.Linearizable(p.MultiRegister()), "txn", (("read", "x", None),), "unknown"),
        (p.Linearizable(p.MultiRegister()), "txn", (("read", "x", None), ("write", "x", 1)), None),
        (p.Linearizable(p.CasRegister()), "cas", (None, 1), None),
        (p.Linearizable(p.Mutex()), "acquire", None, None),
        (p.UniqueIds(), "generate", None, None),
    ],
)
def test_an_object_that_is_only_read_is_in_doubt(prop, function, argument, severity):
    monitor = prop.start()
    monitor.feed(p.Invoke(index=0, time=0.0, operation=0, process="c1", function=function, argument=argument))
    monitor.feed(p.Complete(index=1, time=1.0, operation=0, process="c1", outcome=p.Outcome.OK, result=None))
    tally = Tally(schedules=10, judged={prop.name: monitor.count_judged()})
    assert {doubt.code: doubt.severity for doubt in tally.doubts}.get("never-written") == severity


@pytest.mark.parametrize(("valid", "codes"), [(0, ["never-decided"]), (1, ["undecided"])])
def test_a_property_that_no_run_decides_is_void(valid, codes):
    tally = Tally(schedules=11, needs_calls=False, judged={"P": p.Judged(1, "read")}, properties={"P": {"unknown": 10, "valid": valid}})
    assert [doubt.code for doubt in tally.blocking] == codes


@pytest.mark.medium
def test_missing_faults_and_properties_fail_only_a_strict_test():
    assert explore(Bare) == ["no-faults", "no-properties"]
    with pytest.raises(UntestedError, match=r'waive = \["no-faults", "no-properties"\]'):
        explore(Bare, strict=True)


@pytest.mark.medium
def test_a_waived_doubt_fails_no_test():
    with pytest.raises(UntestedError, match="never-written"):
        explore(Unwritten)
    assert explore(Accepted, strict=True) == []


def test_an_unknown_code_is_refused_with_a_suggestion():
    with pytest.raises(ScenarioError, match="did you mean 'no-faults'"):
        machine(type("Misspelt", (Bare,), {"waive": ["no_fault"]}))


def test_the_doubts_of_runs_survive_storage_and_merge_in_any_order():
    parts = [Tally(schedules=1), Tally(schedules=2)]
    parts[0].add_run_doubt(Doubt("unseen-files", Severity.WARNING, "a", "act"))
    parts[1].add_run_doubt(Doubt("unseen-files", Severity.UNKNOWN, "b", "act"))
    for ordered in (parts, parts[::-1]):
        total = Tally(needs_calls=False)
        for part in ordered:
            total.merge(msgspec.json.decode(msgspec.json.encode(part), type=Tally))
        assert list(map(str, total.blocking)) == ["unknown [unseen-files]: b (in 2 of 3 runs).  act."]


@pytest.mark.medium
@pytest.mark.parametrize(("supported", "remedy"), [(True, "Unset KILLPOINT_C_HOOKS"), (False, "on Linux too")])
def test_a_guard_that_is_off_fails_only_a_strict_test(monkeypatch, supported, remedy):
    monkeypatch.setattr(c_calls.HOOKS, "enabled", False)
    monkeypatch.setattr(elf, "SUPPORTED", supported)
    assert "guard-off" in explore(Bare)
    with use(ExploreOptions(strict=True)), pytest.raises(UntestedError, match=f"guard-off.*{remedy}"), Cluster(Bare):
        pass


def test_a_strict_script_fails_on_a_warning():
    with use(ExploreOptions(strict=True)), pytest.raises(UntestedError, match="need-unmet"), Cluster(Unwritten):
        pass


@pytest.mark.medium
@pytest.mark.parametrize(("name", "flags", "code"), [("Bare", [], 0), ("Bare", ["--strict"], 2), ("Unwritten", [], 2)])
def test_explore_reports_doubts_in_json_and_in_its_exit_code(capsys, name, flags, code):
    assert main(["explore", f"{__file__}:{name}", "--examples=2", "--jobs=1", "--json", *flags]) == code
    assert "no-faults" in list_codes(json.loads(capsys.readouterr().out)["doubts"])


@pytest.mark.smoke
@pytest.mark.slow
def test_a_resumed_campaign_keeps_its_doubts_and_waivers(tmp_path):
    file, page = str(tmp_path / "results.db"), tmp_path / "page.html"
    for examples in ("1", "2"):
        assert main(["explore", f"{__file__}:Accepted", "--examples", examples, "--jobs=1", "--results", file]) == 0
    assert main(["campaign", file, "--strict", "--html", str(page)]) == 0
    assert "<td>waived</td><td>never-written</td>" in page.read_text()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "flags", "code"), [("Refusing", [], 2), ("Unwritten", [], 2), ("Accepted", [], 0), ("Bare", ["--strict"], 2)]
)
def test_a_crash_sweep_has_doubts_too(capsys, name, flags, code):
    assert main(["crashes", f"{__file__}:{name}", "--json", *flags]) == code
    assert bool(json.loads(capsys.readouterr().out)["doubts"]) == bool(code)


@pytest.mark.slow
def test_a_plain_script_can_waive(tmp_path, capsys):
    script = tmp_path / "idle.py"
    script.write_text("waive = ['no-crashes']\ndef main(): ...\ndef check(): ...\n")
    assert main(["crashes", str(script), "--most=0"]) == 0
    assert "Waived: no-crashes" in capsys.readouterr().out


@pytest.mark.slow
def test_strictness_can_be_configured_and_the_marker_can_waive(pytester):
    pytester.makepyfile(
        """
        import pytest

        @pytest.mark.killpoint(examples=2)
        def test_doubted(): ...

        @pytest.mark.killpoint(examples=2, waive=["no-overlap"])
        def test_waived(): ...
        """
    )
    pytester.runpytest_subprocess("-n1").stdout.fnmatch_lines(["warning ?no-overlap?: *test_doubted: *", "*2 passed*"])
    pytester.makeini("[pytest]\nkillpoint_strict = true")
    pytester.runpytest_subprocess().assert_outcomes(passed=1, failed=1)


def test_every_code_can_be_waived_and_is_documented():
    source = "".join(
        path.read_text()
        for part in ("sim", "killpoint/report", "killpoint/explore", "killpoint/testing")
        for path in (ROOT / part).rglob("*.py")
    )
    assert set(re.findall(r'Doubt\(\s*(?:code=)?"([^"]+)"', source)) <= set(CODES)
    manual = (ROOT / "docs/reference/verdicts.md").read_text()
    assert [code for code in CODES if f"`{code}`" not in manual] == []
