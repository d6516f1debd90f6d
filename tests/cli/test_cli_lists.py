"""The smaller commands: check, determinism, scenarios, mutants, faults, help."""

import re
import subprocess
import sys
from functools import cache
from pathlib import Path
from types import SimpleNamespace

import pytest
from cli_runs import Killpoint, interrupted_after

from killpoint import __version__
from killpoint.cli import determinism
from killpoint.explore.determinism.compare import check_determinism
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.sim import codec
from killpoint.sim.schedule import Schedule

LINEARIZABLE = """\
{:process 0, :type :invoke, :f :write, :value 1}
{:process 0, :type :ok, :f :write, :value 1}
{:process 1, :type :invoke, :f :read, :value nil}
{:process 1, :type :ok, :f :read, :value 1}
"""


def test_a_linearizable_history_is_valid(killpoint: Killpoint) -> None:
    Path("h.edn").write_text(LINEARIZABLE)
    ended = killpoint("check", "h.edn", "--model", "register")
    assert ended.code == 0
    assert ended.out.startswith("Linearizable(Register) holds")
    document = killpoint("check", "h.edn", "--model", "register", "--json").document
    assert (document["status"], document["model"], document["file"]) == ("valid", "register", "h.edn")


def test_a_missing_model_gets_suggestions(killpoint: Killpoint) -> None:
    Path("h.edn").write_text(LINEARIZABLE)
    ended = killpoint("check", "h.edn")
    assert ended.code == 3
    assert ended.err.endswith("say what h.edn is a history of, with one of register, cas-register, causal-reverse\n")


def test_a_mismatched_model_gets_suggestions(killpoint: Killpoint) -> None:
    Path("h.edn").write_text(LINEARIZABLE.replace("write", "broadcast"))
    assert killpoint("check", "h.edn").err.endswith("with one of set-final, set-full\n")
    assert killpoint("check", "h.edn", "--model", "set").err.endswith("is it a history of another model (set-final, set-full) than set?\n")
    ended = killpoint("check", "h.edn", "--model", "unique-ids")
    assert ended.err.endswith("is it a history of another model (set-final, set-full) than unique-ids?\n")


@pytest.mark.parametrize("model", [(), ("--model", "set"), ("--model", "unique-ids")])
@pytest.mark.parametrize(
    ("function", "words"),
    [
        ("shout", "no model knows shout, but one of your own may: --model file.py:Name (see docs/how-to/check-a-history.md)"),
        ("transfer", "no model knows all of enqueue, transfer, but you can give several, separated by commas"),
    ],
)
def test_where_no_model_fits_none_is_offered(killpoint: Killpoint, function: str, words: str, model: tuple[str, ...]) -> None:
    Path("h.edn").write_text(LINEARIZABLE.replace("write", "enqueue").replace("read", function))
    ended = killpoint("check", "h.edn", *model)
    assert (ended.code, ended.out) == (3, "")
    assert words in ended.err


@pytest.mark.parametrize(("put", "get"), [("put", "get"), ("SET", "GET")])
def test_the_log_of_the_guide_fails_the_suggested_model(killpoint: Killpoint, put: str, get: str) -> None:
    guide = (Path(__file__).parents[2] / "docs/how-to/check-a-history.md").read_text(encoding="utf-8")
    log = guide[guide.index("start,end,") :].partition("```")[0]
    Path("log.csv").write_text(log.replace("put", put).replace("get", get))
    assert killpoint("check", "log.csv").err.endswith("with one of kv\n")
    ended = killpoint("check", "log.csv", "--model", "kv")
    assert ended.code == 1
    assert "a get returned 'red'" in ended.out


def test_a_stale_read_is_invalid_and_explained(killpoint: Killpoint) -> None:
    Path("h.edn").write_text(LINEARIZABLE.replace(":f :read, :value 1", ":f :read, :value 7"))
    ended = killpoint("check", "h.edn", "--model", "cas-register")
    assert ended.code == 1
    assert "fails: " in ended.out
    assert "7" in ended.out


def test_a_history_is_drawn(killpoint: Killpoint) -> None:
    Path("h.edn").write_text(LINEARIZABLE)
    ended = killpoint("check", "h.edn", "--model", "register", "--html", "h.html")
    assert ended.code == 0
    assert ended.out.splitlines()[-1] == "The picture is in h.html"
    page = Path("h.html").read_text(encoding="utf-8")
    assert page.startswith("<!doctype html>")
    assert "<title>h.edn, register</title>" in page
    Path("h.edn").write_text(LINEARIZABLE.replace(":f :read, :value 1", ":f :read, :value 7"))
    ended = killpoint("check", "h.edn", "--model", "register", "--html", "h.html", "--json")
    assert (ended.code, ended.document["status"]) == (1, "invalid")
    assert "cannot be placed: the register holds 1, not 7" in Path("h.html").read_text(encoding="utf-8")
    Path("h.edn").write_text(WRITE_SKEW)
    assert killpoint("check", "h.edn", "--model", "list-append", "--html", "h.html").code == 1
    assert '<svg class="ring"' in Path("h.html").read_text(encoding="utf-8")
    assert sorted(path.name for path in Path().glob("*h.html*")) == ["h.html"], "no temporary file is left"


@pytest.mark.parametrize(
    ("out", "why"), [("nowhere/h.html", "there is no folder "), (".", "it is a folder"), ("full/h.html", "cannot be written: ")]
)
def test_a_picture_that_cannot_be_written_is_bad_usage(killpoint: Killpoint, out: str, why: str, monkeypatch: pytest.MonkeyPatch) -> None:
    Path("h.edn").write_text(LINEARIZABLE)
    Path("full").mkdir()
    if out == "full/h.html":  # root ignores permissions, so use a full disk

        def no_space(_file: int) -> None:
            raise OSError(28, "No space left on device")

        monkeypatch.setattr("os.fsync", no_space)
    ended = killpoint("check", "h.edn", "--model", "register", "--html", out)
    assert ended.code == 3
    assert ended.out == ""
    (line,) = ended.err.splitlines()
    assert f"--html: {out} cannot be written: " in line
    assert why in line
    assert list(Path("full").iterdir()) == []


BLIND = """
from killpoint.checking import limits
from killpoint.properties import Refusal, Specification

class Blind(Specification):
    initial = ()

    def step(self, state, call):
        limits.time.now += 0.1
        if call.function == "add":
            return (*state, call.argument)
        return state if not call.known or state == call.result else Refusal(f"it holds {{{state}}}")
"""


def test_an_undecided_history_is_drawn_as_far_as_the_search_came(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now, process_time=lambda: 0.0)  # only the steps of the model advance it
    monkeypatch.setattr("killpoint.checking.limits.time", clock)
    monkeypatch.setattr("killpoint.explore.support.time_limits.time", clock)
    monkeypatch.setattr("killpoint.visualize.time", clock)
    Path("blind.py").write_text(BLIND)
    lines = [f"{{:process {p}, :type :{kind}, :f :add, :value {p}}}" for kind in ("invoke", "ok") for p in range(12)]
    lines += ["{:process 0, :type :invoke, :f :read, :value nil}", "{:process 0, :type :ok, :f :read, :value [7 7]}"]
    Path("h.edn").write_text("\n".join(lines) + "\n")
    ended = killpoint("check", "h.edn", "--model", "blind.py:Blind", "--timeout", "60", "--html", "h.html")
    assert ended.code == 2
    assert "0 of 13 completed operations were placed in order" not in ended.out
    assert ended.out.rstrip().endswith("The picture is in h.html")
    assert "not decided: this is the longest order found" in Path("h.html").read_text(encoding="utf-8")


def test_a_deadline_that_is_too_short_gives_unknown_and_exit_code_2(killpoint: Killpoint) -> None:
    lines = [f"{{:process {p}, :type :invoke, :f :write, :value {p}}}" for p in range(20)]
    lines += [f"{{:process {p}, :type :ok, :f :write, :value {p}}}" for p in range(20)]
    for kind in ("invoke", "ok"):
        lines.append(f"{{:process 90, :type :{kind}, :f :cas, :value [5 5]}}")
    Path("h.edn").write_text("\n".join(lines) + "\n")
    ended = killpoint("check", "h.edn", "--model", "cas-register", "--timeout", "1e-9")
    assert ended.code == 2
    assert "is undecided" in ended.out


WRITE_SKEW = """\
{:process 0, :type :invoke, :f :txn, :value [[:append :x 1] [:r :y nil]]}
{:process 1, :type :invoke, :f :txn, :value [[:append :y 1] [:r :x nil]]}
{:process 0, :type :ok, :f :txn, :value [[:append :x 1] [:r :y nil]]}
{:process 1, :type :ok, :f :txn, :value [[:append :y 1] [:r :x nil]]}
"""


@pytest.mark.medium
def test_transactions_are_checked_at_an_isolation_level(killpoint: Killpoint) -> None:
    Path("h.edn").write_text(WRITE_SKEW)
    ended = killpoint("check", "h.edn", "--model", "list-append")
    assert ended.code == 1
    assert ended.out.splitlines() == [
        "Isolation(strict-serializable, list-append) fails: G2-item: transactions missed one another's writes in a cycle (write skew).",
        "    T0 (process 0, line 1): append 1 to x, read y = None -> ok",
        "    T1 (process 1, line 2): append 1 to y, read x = None -> ok",
        "    rw  T0 read y = None, so T0 came before T1, which appended 1",
        "    rw  T1 read x = None, so T1 came before T0, which appended 1",
        "    So the order would be T0, T1 and then T0 again, which is impossible.",
        "    Ruled out: repeatable-read, and every stronger level.",
        "    Still standing: strong-snapshot-isolation.",
    ]
    ended = killpoint("check", "h.edn", "--model", "list-append", "--isolation", "snapshot-isolation")
    assert (ended.code, "holds" in ended.out) == (0, True)
    Path("h.edn").write_text("[1 1]".join(WRITE_SKEW.replace(":append :y", ":append :x").rsplit("nil", 1)))
    ended = killpoint("check", "h.edn", "--model", "list-append", "--json")
    assert (ended.code, ended.document["status"]) == (2, "unknown")
    ended = killpoint("check", "h.edn", "--model", "list-append", "--isolation", "perfect")
    assert (ended.code, "there is no level of isolation 'perfect': choose one of strict-serializable" in ended.err) == (3, True)


def test_several_models_and_their_parameters(killpoint: Killpoint) -> None:
    reads = "{:process 0, :type :invoke, :f :read, :value nil}\n{:process 0, :type :ok, :f :read, :value {0 10, 1 -3}}\n"
    Path("h.edn").write_text(reads)
    ended = killpoint("check", "h.edn", "--model", "bank", "--model", "stats")
    assert ended.code == 1
    found = "Bank: negative-balance: process 0's read (operation 0, ok) shows a negative"
    assert ended.out.startswith(f"Compose(Bank, Stats) fails: {found}")
    assert "Stats is valid: 1 operation: read: 1 ok, 0 fail, 0 info" in ended.out
    ended = killpoint("check", "h.edn", "--model", "bank,stats", "--option", "negative=true", "--option", "total=7", "--json")
    assert (ended.code, ended.document["model"], ended.document["status"]) == (0, "bank,stats", "valid")
    ended = killpoint("check", "h.edn", "--model", "bank", "--option", "negative")
    assert (ended.code, "--option takes NAME=VALUE, not negative" in ended.err) == (3, True)
    ended = killpoint("check", "h.edn", "--model", "kafka")
    assert (ended.code, "there is no operation assign or poll or send or subscribe or txn here, only read" in ended.err) == (3, True)


FLAGS = """\
{:process 0, :type :invoke, :f :write, :value [:x 1], :time 1000000000}
{:process 0, :type :ok, :f :write, :value [:x 1], :time 1100000000}
{:process 1, :type :invoke, :f :write, :value [:y 1], :time 1200000000}
{:process 1, :type :ok, :f :write, :value [:y 1], :time 1300000000}
{:process 0, :type :invoke, :f :read, :value [:y nil], :time 1400000000}
{:process 0, :type :ok, :f :read, :value [:y nil], :time 1500000000}
{:process 1, :type :invoke, :f :read, :value [:x nil], :time 1600000000}
{:process 1, :type :ok, :f :read, :value [:x nil], :time 1700000000}
"""


@pytest.mark.parametrize(
    ("consistency", "code", "name"),
    [
        ("linearizable", 1, "Linearizable(Register by key)"),
        ("sequential", 1, "SequentiallyConsistent(Register by key)"),
        ("regular", 1, "Regular(Register by key)"),
        ("strong-regular", 1, "StronglyRegular(Register by key)"),
        ("safe", 1, "Safe(Register by key)"),
        ("k-atomic=1", 1, "KAtomic(Register by key, 1 version)"),
        ("k-atomic=2", 0, "KAtomic(Register by key, 2 versions)"),
        ("staleness=0.1", 1, "BoundedStaleness(Register by key, 0.1 s)"),
        ("staleness=0.5", 0, "BoundedStaleness(Register by key, 0.5 s)"),
        ("read-your-writes", 0, "SessionGuarantee(read-your-writes, Register by key)"),
        ("causal", 0, "SessionGuarantee(causal, Register by key)"),
    ],
)
def test_weaker_consistency_models_can_be_selected(killpoint: Killpoint, consistency: str, code: int, name: str) -> None:
    """Each process sets its flag and misses the other's.  Both reads are one version behind, by 0.1 s and 0.5 s."""
    Path("h.edn").write_text(FLAGS)
    ended = killpoint("check", "h.edn", "--model", "register", "--consistency", consistency)
    assert (ended.code, ended.out.split(" holds")[0].split(" fails")[0]) == (code, name)
    assert killpoint("check", "h.edn", "--model", "register", "--consistency", consistency, "--json").document["property"] == name


def test_sessions_have_guarantees_about_transactions_too(killpoint: Killpoint) -> None:
    Path("h.edn").write_text(WRITE_SKEW)
    ended = killpoint("check", "h.edn", "--model", "list-append", "--consistency", "causal")
    assert (ended.code, "SessionGuarantee(causal, list-append) holds" in ended.out) == (0, True)
    ended = killpoint("check", "h.edn", "--model", "list-append", "--isolation", "causal-consistency")
    assert (ended.code, "Isolation(causal-consistency, list-append) holds" in ended.out) == (0, True)


def test_models_are_listed(killpoint: Killpoint) -> None:
    ended = killpoint("check", "--list")
    assert ended.code == 0
    assert {"register", "cas-register", "kv", "fifo-queue", "list-append"} <= {line.split()[0] for line in ended.out.splitlines()}
    assert "[add, remove, contains]" in ended.out
    assert set(killpoint("check", "--list", "--json").document) == {line.split()[0] for line in ended.out.splitlines()}


def test_scenarios_are_listed_with_their_parts(killpoint: Killpoint) -> None:
    ended = killpoint("scenarios")
    assert ended.code == 0
    assert "civictrust" in ended.out
    assert "hosts       n1 n2 n3" in ended.out
    found = killpoint("scenarios", "--json").document["civictrust"]
    assert isinstance(found, dict)
    assert "issue" in found["operations"]
    assert "compromise-key" in found["faults"]


@pytest.mark.medium
def test_fault_kinds_are_listed_and_described(killpoint: Killpoint) -> None:
    ended = killpoint("faults")
    assert ended.code == 0
    listed = {line.split()[0] for line in ended.out.splitlines()}
    assert {"kill", "power-loss", "partition", "compromise-key", "delay", "hold"} <= listed
    document = killpoint("faults", "--json").document
    assert set(document) == listed
    assert all(told["about"] and "duration" in told["parameters"] for told in document.values())
    told = killpoint("faults", "loss").out
    assert told.startswith("loss\n")
    assert "default 0.3" in told
    assert "required" in told
    refused = killpoint("faults", "los")
    assert (refused.code, "did you mean loss?" in refused.err) == (3, True)


@pytest.mark.medium
def test_mutants_are_listed_with_story_and_trigger(killpoint: Killpoint) -> None:
    ended = killpoint("mutants", "civictrust")
    assert ended.code == 0
    assert "ack-before-fsync" in ended.out
    assert ended.out.count("minimal trigger: ") == len(CivicTrust.mutants) >= 8
    found = killpoint("mutants", "--json").document["civictrust"]
    assert isinstance(found, dict)
    assert list(found) == list(CivicTrust.mutants)
    assert all(mutant["minimal_actions"] >= 1 for mutant in found.values())


def test_a_scenario_without_mutants_says_so(killpoint: Killpoint) -> None:
    assert "has no planted bugs" in killpoint("mutants", "replicated_register.py:ReplicatedRegister").out


def test_one_mutant_is_one_planted_bug(killpoint: Killpoint) -> None:
    Path("planting.py").write_text(
        "from replicated_register import ReplicatedRegister\n\n"
        "class Planted(ReplicatedRegister):\n    mutants = {'deaf': 'planting:Deaf'}\n\n"
        'class Deaf(Planted):\n    """Hears nothing."""\n'
    )
    told = killpoint("mutants", "planting.py:Planted").out
    assert "has 1 planted bug; try it with killpoint explore planting.py:Planted --mutant NAME" in told


@pytest.mark.slow
def test_determinism_of_an_honest_scenario_is_exit_code_0(killpoint: Killpoint) -> None:
    ended = killpoint("determinism", "replicated_register.py:ReplicatedRegister", "--seeds", 5)
    assert ended.code == 0
    assert "5 schedules in two processes under different hash seeds, the second in reverse order: 0 differing digests." in ended.out


@pytest.mark.slow
def test_a_leak_is_exit_code_1_with_the_first_event_and_the_attribute(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    remembered = cache(check_determinism)  # the text and the JSON share one check, which starts a dozen processes
    monkeypatch.setattr(determinism, "check_determinism", lambda scenario, *, schedules, **_: remembered(scenario, schedules=schedules))
    planted = Path(__file__).resolve().parents[1] / "explore" / "planted" / "module_counter.py"
    ended = killpoint("determinism", f"{planted}:ModuleCounter", "--seeds", 6)
    assert ended.code == 1
    assert "something outlives a run" in ended.out
    assert "First event that differs:" in ended.out
    assert "    one " in ended.out
    assert "    other " in ended.out
    assert "module_counter.request_numbers: count(1) before the first run" in ended.out
    report = killpoint("determinism", f"{planted}:ModuleCounter", "--seeds", 6, "--json").document["report"]
    assert isinstance(report, dict)
    assert report["divergence"]["number"] in report["differing"]


def test_determinism_can_be_interrupted(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    with interrupted_after(2, monkeypatch):
        ended = killpoint("determinism", "replicated_register.py:ReplicatedRegister", "--seeds", 5000)
    assert ended.code == 130
    assert "(interrupted): 0 differing digests." in ended.out


def test_help_and_version_are_exit_code_0(killpoint: Killpoint) -> None:
    assert "explore" in killpoint("--help").out
    assert "--until" in killpoint("replay", "--help").out
    assert killpoint("--version").out == f"killpoint {__version__}\n"


@pytest.mark.medium
def test_help_lists_every_command_once_and_the_main_ones_first(killpoint: Killpoint) -> None:
    listed = re.findall(r"^  ([a-z]+)  ", killpoint("--help").out, re.MULTILINE)
    assert listed[:5] == ["explore", "replay", "ask", "crashes", "check"]
    assert sorted(listed) == sorted(re.search(r"missing: (.*);", killpoint().err)[1].split(", "))
    for name in listed:
        assert killpoint(name, "--help").out.startswith(f"usage: killpoint {name} ")


def test_the_help_of_a_command_sets_its_advanced_options_apart(killpoint: Killpoint) -> None:
    essential, advanced = killpoint("explore", "--help").out.split("long searches:")
    assert re.findall(r"^  --(\w+)", essential, re.MULTILINE) == ["seed", "examples", "verbose", "strict"]
    assert "--dask" in advanced


def test_help_imports_nothing_that_is_slow() -> None:
    heavy = ("trio", "hypothesis", "networkx", "rich", "msgspec")
    code = f"import sys; from killpoint.cli import main; main(['--help']); sys.exit(any(m in sys.modules for m in {heavy!r}))"
    assert subprocess.run([sys.executable, "-c", code], stdout=subprocess.DEVNULL, check=False).returncode == 0


@pytest.mark.slow
@pytest.mark.parametrize(("value", "code", "text"), [("1", 0, "0 differing digests"), ("hash('a')", 1, "The run depends on the hash seed")])
def test_determinism_checks_a_saved_schedule(killpoint: Killpoint, value: str, code: int, text: str) -> None:
    Path(f"saved{code}.py").write_text(
        f"from killpoint import Scenario\nasync def node(host): host.observe(value={value})\nclass One(Scenario): hosts = {{'n1': node}}\n"
    )
    codec.write(Path("one.json"), Schedule(f"saved{code}.py:One", 0, ()))
    ended = killpoint("determinism", "one.json")
    assert ended.code == code
    assert text in ended.out
    assert "--seeds does not apply" in killpoint("determinism", "one.json", "--seeds", 5).err
