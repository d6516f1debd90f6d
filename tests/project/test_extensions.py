"""Another package can add a checker, a fault kind, a nemesis and a scenario, as docs/how-to/extend.md shows."""

import os
import re
import shlex
import shutil
import subprocess
import sys
import tomllib

import pytest
from project_files import ROOT

from killpoint import Recorder, check
from killpoint.checking import UnknownModelError, models
from killpoint.explore.catalog import find_scenario, with_faults
from killpoint.explore.nemeses.selection import select
from killpoint.properties.registry import BUILT_IN
from killpoint.sim.fault import FaultError
from killpoint.sim.scenario import ScenarioError

EXAMPLE = ROOT / "examples/extension"
BROKEN = {"broken": "acme_missing:Thing", "unsuitable": "math:pi"}
COMMANDS = {
    "killpoint scenarios": "forgetful      One register in the memory of one server.",
    "killpoint faults": "reboot           The process is killed and restarts at once.",
    "killpoint explore forgetful --faults reboot --seed 1": "reboot n1",
    "killpoint nemeses": "Write, crash a host, and read after it has restarted.",
    "killpoint explore forgetful --nemesis crash-then-read --seed 1": "kill n1",
    "killpoint check --list": "highest          An auction: `offer(n)`, and `best()`, which returns the highest offer.",
    "killpoint check auction.jsonl --model highest": "the best is 5, not 7",
    "killpoint check auction.jsonl --model highest --option initial=7": "Linearizable(Highest) holds",
}


def install(folder, groups):
    """Create the metadata of an installed package that has these entry points."""
    info = folder / "acme-1.0.dist-info"
    info.mkdir()
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: acme\nVersion: 1.0\n")
    sections = [f"[{group}]\n" + "".join(f"{name} = {value}\n" for name, value in points.items()) for group, points in groups.items()]
    (info / "entry_points.txt").write_text("".join(sections))


@pytest.fixture
def shell(tmp_path):
    """Install the example's package, plus broken entry points in each group, and return a function that runs a command."""
    shutil.copytree(EXAMPLE, tmp_path, dirs_exist_ok=True)
    groups = tomllib.loads((EXAMPLE / "pyproject.toml").read_text(encoding="utf-8"))["project"]["entry-points"]
    install(tmp_path, {group: points | BROKEN for group, points in groups.items()})

    def run(line):
        path = os.pathsep.join(filter(None, [str(tmp_path), os.environ.get("PYTHONPATH")]))
        command = [sys.executable, "-m", *shlex.split(line)]
        return subprocess.run(command, cwd=tmp_path, env=os.environ | {"PYTHONPATH": path}, capture_output=True, text=True, check=False)

    return run


@pytest.mark.slow
@pytest.mark.parametrize(("command", "shown"), COMMANDS.items(), ids=list(COMMANDS))
def test_each_command_finds_its_extension(shell, command, shown, tmp_path):
    done = shell(command)
    assert shown in done.stdout, done.stderr
    assert "Traceback" not in done.stderr
    assert done.returncode == int("explore" in command or command.endswith("--model highest"))
    if command in ("killpoint faults", "killpoint nemeses", "killpoint check --list"):
        assert [line.split("'")[1] for line in done.stderr.splitlines()] == list(BROKEN)
    if "--faults" in command:
        (saved,) = tmp_path.glob(".killpoint/*.json")
        assert '"reboot"' in saved.read_text()
        replayed = shell(f"killpoint replay {shlex.quote(str(saved))}")
        assert (replayed.returncode, shown in replayed.stdout) == (1, True), replayed.stderr


def test_the_page_shows_whole_files_of_the_example():
    page = (ROOT / "docs/how-to/extend.md").read_text(encoding="utf-8")
    shown = dict(re.findall(r"```python\n# (\S+)\n(.*?)```", page, re.DOTALL))
    (project,) = map(tomllib.loads, re.findall(r"```toml\n(.*?)```", page, re.DOTALL))
    assert list(shown) == [f"{module}.py" for module in project["tool"]["setuptools"]["py-modules"]]
    for name, source in shown.items():
        assert (EXAMPLE / name).read_text(encoding="utf-8").partition("\n\n")[2] == source
    groups = tomllib.loads((EXAMPLE / "pyproject.toml").read_text(encoding="utf-8"))["project"]["entry-points"]
    assert project["project"]["entry-points"].items() <= groups.items()


def test_naming_a_broken_entry_point_raises_one_sentence(tmp_path, monkeypatch):
    install(tmp_path, dict.fromkeys(("killpoint.checkers", "killpoint.faults", "killpoint.nemeses"), BROKEN))
    monkeypatch.syspath_prepend(tmp_path)
    scenario = find_scenario("civictrust")
    for name in BROKEN:
        message = rf"^the entry point '{name}' in killpoint\.\w+ \(\S+\) cannot be used: [^\n]+$"
        with pytest.raises(UnknownModelError, match=message):
            check(Recorder(), name)
        with pytest.raises(FaultError, match=message):
            with_faults(scenario, name)
        with pytest.raises(ScenarioError, match=message):
            select(scenario, name)


def test_an_installed_checker_can_split_by_key_but_cannot_replace_a_built_in_one(tmp_path, monkeypatch):
    source = (EXAMPLE / "acme_checker.py").read_text(encoding="utf-8")
    entry = 'from killpoint.properties.registry import Checker\nkeyed = Checker("highest", Highest, keyless=["best"])\n'
    (tmp_path / "acme_keyed.py").write_text(source + entry)
    install(tmp_path, {"killpoint.checkers": {"highest": "acme_keyed:keyed", "register": "acme_keyed:keyed"}})
    monkeypatch.syspath_prepend(tmp_path)
    assert list(models()) == [*BUILT_IN, "highest"]
    assert "auction" not in models()["register"]
    for best, status in ((5, "valid"), (9, "invalid")):
        log = Recorder()
        for key, offer in (("a", 5), ("b", 9)):
            with log.call(1, "offer", (key, offer)):
                pass
        with log.call(1, "best", ("a", None)) as attempt:
            attempt.result = ("a", best)
        assert check(log, "highest").status.value == status


def test_every_built_in_checker_has_a_one_line_description():
    assert [name for name, checker in BUILT_IN.items() if not 20 < len(checker.description) < 200] == []


@pytest.mark.medium
def test_the_registry_is_lazy_and_built_in_names_need_no_scan_of_packages():
    code = (
        "import sys, killpoint.properties.registry as registry; assert 'killpoint.properties.models.queues' not in sys.modules;"
        "from killpoint.checking import Question; Question.of('register,bank');"
        "from killpoint.properties._support.plugins import _scan_entry_points; assert not _scan_entry_points.cache_info().misses"
    )
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
