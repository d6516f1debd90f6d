"""A failure is saved as soon as it is found, so it survives the death of the process."""

import signal
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest
from explore_scenarios import Forgetful

from killpoint.explore.campaign import search
from killpoint.explore.determinism.confirm import Confirmation
from killpoint.explore.findings import finding
from killpoint.explore.findings.finding import UNSHRUNK, Finding, format_saved_notice, read_shrink_limit, shrink_and_save
from killpoint.explore.shrink import Shrinker
from killpoint.explore.shrink.shrinker import Shrunk
from killpoint.explore.storage import schedule_files
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.sim import codec
from killpoint.sim.record import Record
from killpoint.sim.schedule import DiskNoise, Noise
from killpoint.sim.session import run
from killpoint.testing.machines.scenario_machine import PropertyFailedError, machine


def failing() -> Record:
    record = search(Forgetful, seed=1, examples=50)
    assert record is not None
    return record


@pytest.mark.smoke
@pytest.mark.slow
def test_the_failure_is_saved_before_during_and_after_shrinking(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(finding, "SAVE_EVERY", 0.0)
    record = failing()
    told: list[Path] = []
    sizes: list[int] = []

    def look() -> None:
        """Record the files that would remain if the process died now."""
        (path,) = tmp_path.glob("*.json")
        assert [path] == told
        filed = codec.read(path, Forgetful)
        assert filed.failure is not None
        sizes.append(len(filed.schedule.actions))

    shrinker = Shrinker(Forgetful, record, budget=60, each=look)
    done = shrink_and_save(Forgetful, shrinker, folder=tmp_path, name="TestIt", saved=told.append)
    assert sizes[0] == len(record.schedule.actions)
    assert sizes == sorted(sizes, reverse=True)
    assert sizes[-1] < sizes[0]
    assert sorted(tmp_path.rglob("*.json")) == [done.path, done.original]
    assert codec.read(done.original, Forgetful).schedule == record.schedule
    assert done.path.name == f"TestIt-{done.record.digest[:8]}.json"


@pytest.mark.slow
def test_the_summary_counts_removed_noise_decisions(tmp_path: Path) -> None:
    slow = tuple(DiskNoise("n1", number, 0.001) for number in (1, 2))
    record = run(failing().schedule.replace(overrides=slow), Forgetful)
    done = shrink_and_save(Forgetful, Shrinker(Forgetful, record), folder=tmp_path, name="TestIt")
    (line,) = (line for line in done.lines() if line.startswith("Shrunk"))
    assert line.startswith(f"Shrunk from {len(record.schedule.actions)} actions and 2 random decisions to {done.shrunk.actions} (")


@pytest.mark.parametrize(
    ("overrides", "start"), [((), "Shrunk to an empty schedule ("), ((DiskNoise("n1", 1, 0.001),), "Shrunk to 1 decision (")]
)
def test_the_summary_of_a_schedule_that_had_only_noise_counts_no_actions(overrides, start, tmp_path: Path) -> None:
    record = run(failing().schedule.replace(actions=(), overrides=overrides, noise=Noise()), Forgetful)
    (line, *_) = Finding(Shrunk(record, 5, before=0), tmp_path, 0.1, Confirmation(same=True, words="confirmed")).summary_lines()
    assert line.startswith(start)
    assert "noise" not in line


async def crashes_at_once(_host):
    raise RuntimeError("no configuration")


class NeverStarts(Forgetful):
    hosts = dict.fromkeys(Forgetful.hosts, crashes_at_once)


@pytest.mark.slow
def test_a_failure_without_actions_is_reported_as_such(tmp_path: Path) -> None:
    done = shrink_and_save(NeverStarts, Shrinker(NeverStarts, search(NeverStarts, seed=1, examples=1)), folder=tmp_path, name="TestIt")
    lines = done.lines()
    (shrunk,) = [place for place, line in enumerate(lines) if line.startswith("Shrunk to an empty schedule")]
    assert lines[shrunk + 1] == "    (no action is needed)"


SHRINKS_FOR_EVER = """
import signal
import sys
from pathlib import Path
sys.path.insert(0, sys.argv[1])
import pytest
from explore_scenarios import Forgetful
from killpoint.cli import main
from killpoint.explore.shrink import runner

real = runner.execute


def slow(*given, **named):
    # Goes on when a signal has been handled.
    signal.pause()
    return real(*given, **named)


runner.execute = slow

if sys.argv[2] == "explore":
    sys.exit(main(["explore", f"{sys.argv[1]}/explore_scenarios.py:Forgetful", "--seed", "1"]))
sys.exit(pytest.main(["-q", "-p", "no:cacheprovider", "--killpoint-seed=1", "test_it.py"]))
"""


TEST = """
from explore_scenarios import Forgetful
from killpoint import machine
TestIt = machine(Forgetful).TestCase
"""


def ended_while_shrinking(folder: Path, way: str, end: signal.Signals) -> tuple[int, str, str]:
    """Signal a process while it shrinks.  Return its exit code and its output before and after the signal."""
    (folder / "test_it.py").write_text(TEST)
    command = [sys.executable, "-c", SHRINKS_FOR_EVER, str(Path(__file__).parent), way]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        assert process.stdout is not None
        line = next((line for line in process.stdout if "is saved in" in line), "")
        process.send_signal(end)
        said = process.stdout.read()
    return process.returncode, line, said


@pytest.mark.slow
@pytest.mark.parametrize(("way", "end"), [("explore", signal.SIGKILL), ("pytest", signal.SIGTERM), ("pytest", signal.SIGKILL)])
def test_a_process_that_is_ended_while_it_shrinks_leaves_a_file_that_fails_again(tmp_path: Path, way: str, end: signal.Signals) -> None:
    code, line, _ = ended_while_shrinking(tmp_path, way, end)
    assert code == -end
    (path,) = (tmp_path / ".killpoint").glob("*.json")
    assert str(path.relative_to(tmp_path)) in line
    filed = codec.read(path, Forgetful)
    record = run(filed.schedule, Forgetful)
    assert record.failure is not None
    assert filed.failure is not None
    assert record.digest == filed.failure.digest


@pytest.mark.slow
@pytest.mark.parametrize(("way", "end", "exit_code"), [("explore", signal.SIGTERM, 1), ("pytest", signal.SIGINT, 2)])
def test_an_interruption_reports_the_best_schedule_so_far(tmp_path: Path, way: str, end: signal.Signals, exit_code: int) -> None:
    code, _, said = ended_while_shrinking(tmp_path, way, end)
    assert code == exit_code
    assert "interrupted, continue with `killpoint shrink`" in said
    assert "\nTimeline, from" in said
    assert "Explaining was interrupted" in said
    (path,) = (tmp_path / ".killpoint").glob("*.json")
    assert not path.name.endswith(UNSHRUNK)
    assert f"Replay:   killpoint replay {path.relative_to(tmp_path)}" in said


@pytest.mark.slow
def test_the_report_distinguishes_no_shrinking_from_its_time_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    record = failing()
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    done = shrink_and_save(Forgetful, Shrinker(Forgetful, record), folder=tmp_path, name="TestIt")
    assert done.shrunk.runs == 0
    assert done.record is record
    report = "".join(done.lines())
    assert f"Not shrunk: {len(record.schedule.actions)} actions (shrinking is off; set KILLPOINT_SHRINKING above 0), " in report
    assert "time limit" not in report
    assert "reached the time limit minus the reserve for explaining" in " ".join(
        " ".join(msgspec.structs.replace(done, is_off=False).lines()).split()
    )
    assert f"Shrink:   killpoint shrink {done.path}" in done.lines()
    monkeypatch.setenv("KILLPOINT_SHRINKING", "soon")
    with pytest.raises(ValueError, match="KILLPOINT_SHRINKING is 'soon': give the seconds"):
        read_shrink_limit()
    monkeypatch.delenv("KILLPOINT_SHRINKING")
    assert read_shrink_limit() == finding.LIMIT


def test_the_resume_step_applies_only_to_the_saved_run() -> None:
    record = failing()
    same = codec.Failure("it", "lost", "", record.digest)
    noted = codec.Filed(record.schedule, same, {schedule_files.STEP: "7"})
    assert schedule_files.next_step(noted, record) == 7
    assert schedule_files.next_step(codec.Filed(record.schedule, same, {}), record) == 0
    assert schedule_files.next_step(codec.Filed(record.schedule, same, {schedule_files.STEP: "soon"}), record) == 0
    assert (
        schedule_files.next_step(codec.Filed(record.schedule, codec.Failure("it", "lost", "", "00"), {schedule_files.STEP: "7"}), record)
        == 0
    )
    assert schedule_files.next_step(codec.Filed(record.schedule, None, {schedule_files.STEP: "7"}), record) == 0


@pytest.mark.slow
def test_a_test_resumes_interrupted_shrinking(tmp_path: Path) -> None:
    record = failing()
    left = finding.save(record, Forgetful, tmp_path, "TestForgetful")
    left = left.rename(left.with_suffix(".unshrunk.json"))
    kind = machine(Forgetful, examples=1)
    codec.write(left, record.schedule.replace(scenario=kind.reference))
    with use(ExploreOptions(folder=tmp_path)), pytest.raises(PropertyFailedError, match=r"Shrunk from \d+ actions to [1-9] ") as caught:
        kind.TestCase("runTest").runTest()
    assert list(tmp_path.glob("*.json")) == [caught.value.path]


@pytest.mark.medium
def test_with_shrinking_off_no_step_is_called_shrinking(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    steps: list[str] = []
    shrinker = Shrinker(NeverStarts, search(NeverStarts, seed=1, examples=1))
    done = shrink_and_save(NeverStarts, shrinker, folder=tmp_path, name="TestIt", begin=steps.append)
    assert [step.split()[0] for step in steps] == ["saving", "saving", "explaining", "confirming"]
    assert format_saved_notice(done.path).endswith("while it is being confirmed.")
