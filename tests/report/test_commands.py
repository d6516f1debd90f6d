"""The commands of a report are Python in an interactive session."""

import shlex
import sys
from pathlib import Path
from types import ModuleType

import pytest

from killpoint import Cluster, PropertyFailedError, Scenario
from killpoint.report.commands import format_ask, format_look, format_replay, format_shrink

FILE = Path("it's here/a.json")
LOAD = f"import killpoint; killpoint.load({str(FILE)!r})"


@pytest.fixture
def enter_prompt(monkeypatch):
    monkeypatch.setitem(sys.modules, "__main__", ModuleType("__main__"))
    monkeypatch.delattr(sys, "ps1", raising=False)
    return lambda: monkeypatch.setattr(sys, "ps1", ">>> ", raising=False)


@pytest.mark.parametrize(
    ("format_command", "shell", "python"),
    [
        (format_replay, "killpoint replay {}", LOAD),
        (format_look, "killpoint replay {} --html run.html", f"{LOAD}.timeline()"),
        (format_shrink, "killpoint shrink {}", f"{LOAD}.shrink()"),
        (lambda path: format_ask(path, "trace"), "killpoint ask {} trace", f"{LOAD}.ask('trace')"),
    ],
)
def test_a_command_is_python_only_at_a_prompt(format_command, shell, python, enter_prompt):
    assert format_command(FILE) == shell.format(shlex.quote(str(FILE)))
    enter_prompt()
    assert format_command(FILE) == python


async def complain(host):
    raise ValueError("-v shows the cause")


class Complaining(Scenario):
    hosts = {"db": complain}  # noqa: RUF012


@pytest.mark.medium
def test_the_text_of_a_program_stays_as_it_is_at_a_prompt(enter_prompt, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    enter_prompt()
    with pytest.raises(PropertyFailedError) as raised, Cluster(Complaining) as cluster:
        cluster.advance(1.0)
    assert "ValueError: -v shows the cause" in str(raised.value)
    assert "Replay:   import killpoint; killpoint.load(" in str(raised.value)
