"""Crash sweeps of plain scripts: printed lines count as acknowledgements, and only files survive a crash."""

from pathlib import Path

import pytest
from crash_runs import JOURNAL, Written, failed, surveyed

from killpoint.explore.catalog import UnknownScenarioError, find_scenario
from killpoint.explore.crashes.script import is_script
from killpoint.explore.crashes.workload import workload
from killpoint.sim.session import run

TORN = """    there = set()
    for line in lines:
        try:
            there.add(json.loads(line)[0])
        except ValueError:
            break
"""
RIGHT = JOURNAL.replace('("a") as file:\n', '("a") as file:\n        os.fsync(os.open(".", os.O_RDONLY))\n').replace(
    "    there = {json.loads(line)[0] for line in lines}\n", TORN
)


@pytest.mark.medium
def test_the_journal_loses_an_entry_and_is_torn(written: Written) -> None:
    outcomes = surveyed(written("journal", JOURNAL), 0)
    assert {outcome.kind for outcome in outcomes if outcome.verdict == "invalid"} == {"reason", "JSONDecodeError"}
    assert "[1] had been printed, and is gone" in {outcome.reason for outcome in outcomes}


@pytest.mark.smoke
@pytest.mark.slow
def test_the_corrected_journal_survives_two_crashes(written: Written) -> None:
    outcomes = surveyed(written("journal", RIGHT), 0, again=True)
    assert any(len(outcome.crashes) == 2 for outcome in outcomes)
    assert failed(outcomes) == set()


def test_memory_does_not_outlive_a_crash_and_async_functions_work(written: Written) -> None:
    text = "import trio\nseen = []\nasync def main():\n    seen.append(1)\n    await trio.Path('f').write_text('x')\n"
    script = written("memory", text + "async def check():\n    assert not seen, 'memory is left'\n")
    assert failed(surveyed(script, 0)) == set()


@pytest.mark.parametrize(
    ("check", "said"),
    [
        ("return True", "check() returned True: let it return nothing if all is well, and otherwise the reason"),
        ("assert 1 > 2", "AssertionError at assert 1 > 2"),
        ("raise KeyError('x')", "KeyError: 'x'"),
        ("return 'it is gone'", "it is gone"),
    ],
)
def test_the_result_of_check_is_reported(written: Written, check: str, said: str) -> None:
    script = written("found", f"def main(): pass\ndef check():\n    {check}\n")
    failure = run(workload(script, 0), script).failure
    assert failure is not None
    assert (failure.name, failure.reason) == ("check", said)


def test_only_a_file_with_both_functions_is_a_script(written: Written) -> None:
    written("journal", JOURNAL)
    assert is_script("journal.py")
    assert find_scenario("journal.py:main") is find_scenario("journal.py")
    with pytest.raises(UnknownScenarioError, match=r"does not define the functions main\(\) and check\(\)"):
        written("half", "def main(): pass\n")


BESIDE = """
import os
from pathlib import Path
import dotenv
dotenv.load_dotenv()
folder = Path(__file__).resolve(strict=True).parent
def main():
    assert os.listdir(folder) == []
    with open(folder / "state", "w") as file:
        file.write("saved")
        file.flush()
        os.fsync(file.fileno())
    os.fsync(os.open(folder, os.O_RDONLY))
    print("saved")
def check(printed):
    assert not printed or (folder / "state").read_text() == "saved"
"""


@pytest.mark.medium
@pytest.mark.parametrize(("sync", "failures"), [("os.fsync(os.open", set()), ("os.close(os.open", {"check"})])
def test_the_folder_of_a_script_is_empty_and_durable(written: Written, tmp_path: Path, sync: str, failures: set[str]) -> None:
    pytest.importorskip("dotenv")
    (tmp_path / "state").write_text("from a real run")
    assert failed(surveyed(written("beside", BESIDE.replace("os.fsync(os.open", sync)), 0)) == failures
    assert (tmp_path / "state").read_text() == "from a real run"


def test_a_relative_path_does_not_lead_to_the_folder_of_a_script(written: Written, tmp_path: Path) -> None:
    folder = tmp_path.relative_to("/")
    script = written("relative", f"import os\ndef main(): os.makedirs('{folder}')\ndef check(): return 'made'\n")
    failure = run(workload(script, 0), script).failure
    assert failure is not None
    assert failure.reason == "made"
