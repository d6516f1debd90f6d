"""The README's example is pasted into an empty folder and does what the README says; its links and commands exist."""

import os
import re
import shlex
import subprocess
from itertools import takewhile
from pathlib import Path

import pytest
from hypothesis import Phase, settings
from project_files import ROOT, named, project_files

from killpoint import PropertyFailedError
from killpoint.cli.arguments import parse
from killpoint.explore.support.options import ExploreOptions, use

pytestmark = pytest.mark.usefixtures("short_reports")

README = (ROOT / "README.md").read_text(encoding="utf-8")
PAGES = [path for path in project_files() if path.suffix == ".md"]


def blocks(language: str, text: str) -> list[str]:
    """Return the fenced blocks in a language."""
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)


def example() -> str:
    """Return the scenario that the README shows."""
    return next(block for block in blocks("python", README) if "class " in block and "Scenario" in block)


def test_the_example_is_short() -> None:
    assert len(example().splitlines()) <= 40


def test_the_example_is_the_file_in_the_examples_folder() -> None:
    assert example() == (ROOT / "examples" / "test_register_invariants.py").read_text(encoding="utf-8")


def test_the_first_two_commands_are_one_line_each_and_install_killpoint() -> None:
    for command in blocks("console", README)[:2]:
        assert re.fullmatch(r"python3 -m venv \.venv && .* && pip install .* && pytest .*\n", command)


class Paste:
    """An empty folder with the README's example in it, and the built wheel to run it with."""

    def __init__(self, folder: Path, python: Path) -> None:
        self.folder = folder
        self.python = python
        name = example().partition("\n")[0].removeprefix("# ")
        assert re.fullmatch(r"test_\w*invariants\w*\.py", name), "the example's first line names its file"
        (folder / "examples").mkdir()
        (folder / "examples" / name).write_text(example(), encoding="utf-8")

    def run(self, line: str, *, hash_seed: int) -> subprocess.CompletedProcess[str]:
        """Run a line as a user would paste it."""
        command, *arguments = shlex.split(line)
        for index, argument in enumerate(arguments):
            if "*" in argument:
                (arguments[index],) = map(str, self.folder.glob(argument))
        program = [str(self.python), "-m", "pytest"] if command == "pytest" else [str(self.python.with_name(command))]
        environment = {**os.environ, "PYTHONHASHSEED": str(hash_seed)}
        for name in ("PYTHONPATH", "PYTEST_ADDOPTS", "COVERAGE_PROCESS_START"):
            environment.pop(name, None)
        return subprocess.run(
            [*program, *arguments],
            cwd=self.folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )


def reason(output: str) -> list[str]:
    """Return the reason of a failure: the lines from the property's name to the schedule."""
    told = output[output.index("Linearizable(Register) fails: ") :].splitlines()
    return list(takewhile(lambda line: not line.startswith(("Shrunk ", "Replayed: ")), told))


def actions(output: str) -> list[str]:
    """Return the actions of the timeline."""
    schedule = re.split(r"\n(?:Shrunk|Replayed:) ", output)[1]
    rows = re.findall(r"^ +\d+\.\d+ s  .*$", schedule, re.MULTILINE)
    return [row for row in rows if not re.match(r" +\S+ s    \S", row)]  # a step is indented by two columns


@pytest.mark.smoke
@pytest.mark.slow
def test_the_example_fails_shrinks_replays_and_is_drawn(installed: Path, tmp_path: Path) -> None:
    paste = Paste(tmp_path, installed)
    (transcript,) = blocks("text", README)
    found = paste.run(blocks("console", README)[0].rpartition(" && ")[2], hash_seed=1)
    assert found.returncode == 1, found.stdout + found.stderr
    assert "Linearizable(Register) fails" in found.stdout
    shrunk = re.search(
        r"Shrunk from \d+ actions.*? to (\d+) .*?\(\d+ runs, .*?\), confirmed in a fresh process", " ".join(found.stdout.split())
    )
    assert shrunk, found.stdout
    assert int(shrunk[1]) == len(actions(found.stdout)) <= 4
    assert any("cannot be placed" in line for line in reason(found.stdout))

    replay, look = (re.search(rf"^{word}: +(.*)$", found.stdout, re.MULTILINE) for word in ("Replay", "Look"))
    assert replay
    assert look
    assert re.sub(r"-\w+\.json", "-....json", look[0]) in transcript
    again = paste.run(replay[1], hash_seed=2)
    assert again.returncode == 1, again.stdout + again.stderr
    assert reason(again.stdout) == reason(found.stdout)
    assert actions(again.stdout) == actions(found.stdout)
    assert f"--killpoint-replay={replay[1].partition('--killpoint-replay=')[2]}" in again.stdout

    question = blocks("console", README)[2].partition("\n")[0]
    asked = paste.run(question.removeprefix("$ "), hash_seed=4)
    assert asked.returncode == 0, asked.stdout + asked.stderr
    assert "n1 > n3  ('copy', " in asked.stdout

    drawn = paste.run(look[1], hash_seed=3)
    assert drawn.returncode == 1, drawn.stdout + drawn.stderr
    assert "Same failure, the identical run" in drawn.stdout
    page = (tmp_path / "run.html").read_text(encoding="utf-8")
    assert page.lower().startswith("<!doctype html>")
    assert not re.search(r"""(?:src|href)=["']?https?:""", page)


@pytest.mark.slow
def test_the_rules_catch_the_planted_bug_and_pass_without_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    (source,) = [block for block in blocks("python", README) if "ClusterMachine" in block]

    def run_rules(code: str, examples: int) -> None:
        names = {"__name__": "test_theft"}
        exec(code, names)
        test = names["TestTheft"]
        test.settings = settings(max_examples=examples, phases=[Phase.generate], database=None)
        with use(ExploreOptions(seed=1, folder=tmp_path / str(examples))):
            test("runTest").runTest()

    with pytest.raises(PropertyFailedError, match=r"^RevocationHolds fails"):
        run_rules(source, 150)
    run_rules(re.sub(r" +mutant = .*\n", "", source), 25)


def test_each_figure_is_on_the_page_that_it_links_to() -> None:
    figures = re.findall(r"\[(\d.*?)\]\((docs/benchmarks/[\w-]+\.md)", README)
    assert len(figures) == 4
    assert [figure for figure, page in figures if figure not in (ROOT / page).read_text(encoding="utf-8")] == []


@pytest.mark.parametrize("page", PAGES, ids=named)
def test_links_lead_somewhere(page: Path) -> None:
    text = page.read_text(encoding="utf-8")
    for target in re.findall(r"\]\(([^)\s]+)\)", text):
        if not re.match(r"https?://|#", target):
            assert (page.parent / target.partition("#")[0]).exists(), f"{named(page)} links to {target}"


@pytest.mark.parametrize("page", PAGES, ids=named)
def test_commands_are_accepted_by_the_command_line(page: Path) -> None:
    for block in blocks("console", page.read_text(encoding="utf-8")):
        for arguments in re.findall(r"(?:^|[$&] ?|/)killpoint ([a-z].*?)(?=$| &&| \|)", block.replace("\\\n", ""), re.MULTILINE):
            if not re.search(r"\b(SCENARIO|FILE|NAME|N)\b", arguments):
                parse(shlex.split(arguments, comments=True))
