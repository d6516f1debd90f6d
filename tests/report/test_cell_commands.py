"""The commands of a report become Python in an interactive session."""

from __future__ import annotations

import shlex
import sys
from types import ModuleType

import pytest

from killpoint.report.cell_commands import translate_commands

FILE = "it's here/a.json"
LOAD = f"import killpoint; killpoint.load({FILE!r})"


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("Replay:   killpoint replay {}", f"Replay:   {LOAD}"),
        ("    killpoint replay {} --all", f"    {LOAD}.timeline()"),
        ("Shrink:   killpoint shrink {}", f"Shrink:   {LOAD}.shrink()"),
        ("Ask: killpoint ask {} lines Log.add --host 'n 1'", f"Ask: {LOAD}.ask('lines', 'Log.add', host='n 1')"),
        ("log: killpoint replay isn't a command", "log: killpoint replay isn't a command"),
    ],
)
def test_a_command_is_translated_only_at_a_prompt(line: str, expected: str, monkeypatch: pytest.MonkeyPatch) -> None:
    line = line.format(shlex.quote(FILE))
    monkeypatch.setitem(sys.modules, "__main__", ModuleType("__main__"))
    monkeypatch.delattr(sys, "ps1", raising=False)
    assert translate_commands(line) == line
    monkeypatch.setattr(sys, "ps1", ">>> ", raising=False)
    assert translate_commands(line) == expected
    assert translate_commands(expected) == expected
