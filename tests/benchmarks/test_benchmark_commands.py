"""Each benchmark is in the index and has help, and each documented command parses."""

import re
import shlex
from importlib import import_module

import pytest

from benchmarks import ROOT
from benchmarks.support.command import Parser

FOLDER = ROOT / "benchmarks"
COMMANDS = sorted(f"{path.parent.name}.{path.stem}" for path in FOLDER.glob("*/[!_]*.py") if path.parent.name not in ("systems", "support"))
PAGES = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), FOLDER / "README.md"]
TEXT = "\n".join(page.read_text(encoding="utf-8") for page in PAGES)
DOCUMENTED = sorted(set(re.findall(r"(?:-m |`)benchmarks\.([^`\n]+)", TEXT)))


@pytest.fixture
def run_command(monkeypatch):
    def run(line):
        words = shlex.split(line)
        monkeypatch.setattr("sys.argv", words)
        return import_module(f"benchmarks.{words[0]}").main()

    return run


@pytest.fixture
def parse(run_command, monkeypatch):
    """Return a function that runs a command until it has parsed its arguments, and returns the exit code."""
    parse_args = Parser.parse_args

    def parse_and_exit(parser):
        parse_args(parser)
        parser.exit()

    def run(line):
        with pytest.raises(SystemExit) as ended:
            run_command(line)
        return ended.value.code

    monkeypatch.setattr(Parser, "parse_args", parse_and_exit)
    return run


def test_the_index_lists_every_command():
    rows = re.findall(r"(?m)^\| `(\w+)` \|(.*)", (FOLDER / "README.md").read_text(encoding="utf-8"))
    assert sorted(f"{folder}.{name}" for folder, cells in rows for name in re.findall(r"`(\w+)`", cells)) == COMMANDS


@pytest.mark.parametrize("command", COMMANDS)
def test_the_help_shows_how_to_run_the_command(command, parse, capsys):
    assert parse(f"{command} --help") == 0
    assert f"python -m benchmarks.{command}" in capsys.readouterr().out


@pytest.mark.parametrize("line", DOCUMENTED)
def test_a_documented_command_parses(line, parse):
    assert parse(line) == 0


def test_the_documented_files_exist():
    paths = re.findall(r"\bbenchmarks/[\w/]+\.(?:py|go)\b", TEXT)
    assert [path for path in paths if not (ROOT / path).exists()] == []


@pytest.mark.parametrize("arguments", ["twenty thirty", "--large", "--size 0"])
def test_a_wrong_case_or_option_is_refused(arguments, parse):
    assert parse(f"histories.checkers {arguments}") == 2


@pytest.mark.smoke("True-0")
@pytest.mark.slow
@pytest.mark.parametrize(("valid", "exit_code"), [(True, 0), (False, 1)])
def test_only_a_wrong_verdict_fails_the_benchmark_of_checkers(valid, exit_code, run_command, monkeypatch):
    from benchmarks.histories.checkers import CASES

    monkeypatch.setitem(CASES, "workloads/bank", CASES["workloads/bank"]._replace(valid=valid))
    assert run_command("histories.checkers --size 100 workloads/bank") == exit_code
