"""Test the guide's examples: their bugs are found, the fixes work, and the custom property and specification catch their violations."""

import ast
import re
import runpy
import sys
from functools import reduce
from pathlib import Path

import pytest
from project_files import ROOT

from killpoint.checking import check
from killpoint.explore.campaign import search
from killpoint.explore.catalog import find_scenario
from killpoint.explore.shrink import shrink
from killpoint.properties import Status
from killpoint.sim import codec
from killpoint.sim.fault import Fault
from killpoint.sim.faults import PowerLoss
from killpoint.sim.net.network import LATENCY
from killpoint.sim.noise import NoiseSource
from killpoint.sim.scenario import Scenario
from killpoint.sim.schedule import Call, Inject, Noise
from killpoint.sim.session import run

PAGES = ["tutorial/write-ahead-log", "reference/fault-injection", "how-to/write-checks"]
PAGES += ["reference/history-formats", "reference/schedules"]
GUIDE = "\n".join((ROOT / "docs" / f"{page}.md").read_text(encoding="utf-8") for page in PAGES)


def blocks(language: str) -> list[str]:
    """Return the fenced blocks in a language."""
    return re.findall(rf"^```{language}\n(.*?)^```$", GUIDE, re.DOTALL | re.MULTILINE)


EXAMPLE, BUG, FIX, PLANTED, OUTAGE, GROWS, FIFO = blocks("python")
(SCHEDULE,) = blocks("json")
SERVICE = (ROOT / "examples" / "trio_store.py").read_text(encoding="utf-8")
OWN_CHECKS = ROOT / "examples" / "own_checks"
JOBS = (OWN_CHECKS / "jobs.py").read_text(encoding="utf-8")
HISTORY = [block for block in blocks("text") if "invoke" in block][-1]


@pytest.fixture
def corrected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> type[Scenario]:
    """Return the example with the fix applied, and with the planted bug of the last section."""
    assert EXAMPLE.count(BUG) == 1
    assert BUG.count("\n") == FIX.count("\n") == 1
    return pasted(tmp_path, monkeypatch, EXAMPLE.replace(BUG, FIX) + PLANTED)


def pasted(folder: Path, monkeypatch: pytest.MonkeyPatch, text: str) -> type[Scenario]:
    """Write this text to a file and load its scenario as the command line does.  The module is unloaded after the test."""
    path = folder / "guide_store.py"
    path.write_text(text, encoding="utf-8")
    monkeypatch.syspath_prepend(str(folder))
    monkeypatch.setitem(sys.modules, path.stem, sys)  # so that monkeypatch removes the module afterwards
    return find_scenario(f"{path}:Store")


@pytest.mark.slow
def test_the_bug_of_the_example_is_found_and_comes_out_small(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = pasted(tmp_path, monkeypatch, EXAMPLE)
    record = search(store, seed=0, examples=100)
    assert record is not None
    small = shrink(store, record).record
    assert small.failure is not None
    assert small.failure.name in ("Durable(put)", "Linearizable(KeyValue)")
    actions = small.schedule.actions
    assert len(actions) <= 4
    assert any(isinstance(action, Call) and action.operation == "put" for action in actions)
    assert any(isinstance(action, Inject) and isinstance(action.fault, PowerLoss) for action in actions)


@pytest.mark.slow
def test_the_fix_of_the_example_removes_it(corrected: type[Scenario]) -> None:
    assert search(corrected, seed=0, examples=100) is None


@pytest.mark.slow
def test_a_service_that_knows_nothing_of_killpoint_is_killed_in_the_middle_of_a_write(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = pasted(tmp_path, monkeypatch, SERVICE)
    record = search(store, seed=0, examples=100)
    assert record is not None
    small = shrink(store, record).record
    assert small.failure is not None
    assert small.failure.signature == ("NoCrash", "crash:JSONDecodeError")
    kill, put = sorted(small.schedule.actions, key=lambda action: isinstance(action, Call))
    assert isinstance(put, Call)
    assert put.operation == "put"
    assert isinstance(kill, Inject)
    assert kill.boundary is not None
    assert kill.boundary.event in ("disk:write_at", "disk")


MIX = "faults.kills() | faults.power_losses()"


@pytest.mark.slow
def test_the_custom_fault_is_injected_and_finds_the_bug(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Fault, "registry", dict(Fault.registry))
    for fixed in (False, True):
        text = (EXAMPLE.replace(BUG, FIX) if fixed else EXAMPLE).replace(MIX, "outages")
        assert "outages" in text
        record = search(pasted(tmp_path, monkeypatch, f"{OUTAGE}\n\n{text}"), seed=0, examples=40, budget="unlimited")
        assert (record is None) is fixed
        if record is not None:
            assert "outage" in {strike.fault for strike in record.strikes if strike.struck}


@pytest.mark.medium
def test_the_planted_bug_is_found(corrected: type[Scenario]) -> None:
    assert list(corrected.mutants) == ["name-not-synced"]
    record = search(corrected, seed=0, examples=40, mutant="name-not-synced")
    assert record is not None
    assert record.failure is not None
    assert record.failure.name in ("Durable(put)", "Linearizable(KeyValue)")


def test_every_bug_of_the_track_record_can_still_be_planted_in_the_guides_examples() -> None:
    for example in runpy.run_path(str(ROOT / "benchmarks" / "search" / "_guide_mutants.py"))["EXAMPLES"].values():
        programs = {example.source(mutant) for mutant in (None, *example.mutants)}
        assert len(programs) == 1 + len(example.mutants)
        for program in programs:
            compile(program, example.files[-1], "exec")


def test_the_page_shows_the_classes_of_the_example() -> None:
    def dump_classes(source: str) -> list[str]:
        return [ast.dump(node) for node in ast.parse(source).body if isinstance(node, ast.ClassDef)]

    for name, shown in {"grows.py": GROWS, "fifo.py": FIFO}.items():
        assert dump_classes(shown) == dump_classes((OWN_CHECKS / name).read_text(encoding="utf-8"))


def jobs(folder: Path, monkeypatch: pytest.MonkeyPatch, *changes: tuple[str, str]) -> type[Scenario]:
    """Write the guide's queue example with these replacements, and load its scenario.  The modules are unloaded after the test."""
    for old, _ in changes:
        assert (GROWS + FIFO + JOBS).count(old) == 1
    for name, text in {"grows.py": GROWS, "fifo.py": FIFO, "jobs.py": JOBS}.items():
        changed = reduce(lambda before, change: before.replace(*change), changes, text)
        (folder / name).write_text(changed, encoding="utf-8")
        monkeypatch.setitem(sys.modules, Path(name).stem, sys)  # so that monkeypatch removes the module afterwards
        monkeypatch.delitem(sys.modules, Path(name).stem)
    monkeypatch.syspath_prepend(str(folder))
    return find_scenario(f"{folder / 'jobs.py'}:Jobs")


@pytest.mark.slow
def test_the_queue_keeps_its_promises(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert search(jobs(tmp_path, monkeypatch), seed=0, examples=30) is None


@pytest.mark.smoke
@pytest.mark.slow
def test_the_custom_property_catches_a_decrease(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    falling = jobs(tmp_path, monkeypatch, ("len(answers)", "len(jobs)"))
    record = search(falling, seed=0, examples=30)
    assert record is not None
    assert record.failure is not None
    assert record.failure.signature == ("Grows(served)", "fell")
    assert len(shrink(falling, record).record.schedule.actions) == 2


@pytest.mark.medium
def test_the_custom_specification_catches_a_lost_job(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    forgetful = jobs(tmp_path, monkeypatch, ("faults.pauses()", "faults.pauses() | faults.kills()"))
    record = search(forgetful, seed=0, examples=30)
    assert record is not None
    assert record.failure is not None
    assert record.failure.name == "Linearizable(Queue)"
    assert "the oldest job is" in "\n".join(record.failure.evidence.lines if record.failure.evidence else ())


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.parametrize("aware", [True, False])
def test_the_custom_property_resets_after_a_restart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, aware: bool) -> None:
    unaware = (" or before.incarnation != event.incarnation", "")
    killed = ("faults.pauses()", "faults.kills()")
    forgetful = jobs(tmp_path, monkeypatch, killed, *([] if aware else [unaware]))
    monkeypatch.setattr(forgetful, "properties", forgetful.properties[1:])
    assert (search(forgetful, seed=0, examples=20) is None) is aware, "each life begins at 0 and grows"


def test_the_recorded_history_is_invalid_as_the_guide_says(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    path.write_text(HISTORY, encoding="utf-8")
    assert check(path, "kv").status is Status.INVALID


def test_the_schedule_that_was_written_by_hand_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = pasted(tmp_path, monkeypatch, EXAMPLE)
    path = tmp_path / "mine.json"
    path.write_text(SCHEDULE, encoding="utf-8")
    (strike,) = run(codec.read(path, store).schedule, store).strikes
    assert strike.struck


def test_a_schedule_written_by_hand_is_quorum_safe_unless_it_says_otherwise(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = pasted(tmp_path, monkeypatch, EXAMPLE.replace("tolerates = 1", "tolerates = 0"))
    (unlimited,) = re.findall(r'`("budget": "\w+")`', GUIDE)
    effects = []
    for more in ("", f"{unlimited}, "):
        path = tmp_path / "mine.json"
        path.write_text(SCHEDULE.replace('"seed": 1,', f'"seed": 1, {more}'), encoding="utf-8")
        effects += [strike.effect for strike in run(codec.read(path, store).schedule, store).strikes]
    assert effects == ["over-budget", "struck"]


def test_the_override_of_the_guide_delivers_the_put_twice(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = pasted(tmp_path, monkeypatch, EXAMPLE)
    (message,) = re.findall(r'(?m)^\{"noise": "message".*', GUIDE)
    override = f'"overrides": [{message}]'
    path = tmp_path / "mine.json"
    path.write_text(SCHEDULE.replace('"seed": 1,', f'"seed": 1, {override},'), encoding="utf-8")
    trace = run(codec.read(path, store).schedule, store, trace=True).trace
    puts = [event.time for event in trace or () if event.kind in ("deliver", "drop") and event.detail["body"] == ("put", "x", 1)]
    assert puts == pytest.approx([0.1 + LATENCY, 0.6 + LATENCY])


def test_second_copies_and_overtaken_messages_are_as_late_as_the_guide_says() -> None:
    (told,) = re.findall(r"second copy of a message comes (\d+) to (\d+) ms .*? is held\s+back by (\d+) to (\d+) ms", GUIDE, re.DOTALL)
    noise = Noise(duplicate=0.5, reorder=0.5)
    source = NoiseSource(1, noise)
    fates = [source.message("a", "b", 1, number / 1000, 0, LATENCY, noise) for number in range(5000)]
    copies = [copy for _, _, copy in fates if copy is not None]
    delays = [delay for delay, _, _ in fates if delay]
    assert [round(1000 * time) for time in (min(copies), max(copies), min(delays), max(delays))] == [int(number) for number in told]
