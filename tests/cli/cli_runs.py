"""Run the command line inside a test, and capture its output, errors and exit code."""

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from killpoint.cli import main
from killpoint.cli.interrupt import Interruptible
from killpoint.explore.campaign.driver import Search

SCENARIOS = Path(__file__).resolve().parents[1] / "explore"
REGISTER = "replicated_register.py:ReplicatedRegister"


class Ended(NamedTuple):
    """The exit code and the output of a command."""

    code: int
    out: str
    err: str

    @property
    def document(self) -> dict[str, object]:
        """Return the only JSON document on standard output."""
        found = json.loads(self.out)
        assert isinstance(found, dict)
        return found


Killpoint = Callable[..., Ended]


def copy_scenarios(folder: Path) -> None:
    """Copy the scenarios of the exploration tests into a folder, as if they were a user's."""
    for name in ("replicated_register.py", "explore_scenarios.py"):
        (folder / name).write_text((SCENARIOS / name).read_text())


def in_process(capsys: pytest.CaptureFixture[str]) -> Killpoint:
    """Return a function that runs the command line in this process."""

    def killpoint(*arguments: object) -> Ended:
        capsys.readouterr()
        code = main([str(argument) for argument in arguments])
        printed = capsys.readouterr()
        return Ended(code, printed.out, printed.err)

    return killpoint


@contextmanager
def interrupted_after(calls: int, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Simulate Ctrl-C when a command checks for an interrupt for the `calls`-th time."""
    asked = 0
    real, enter, advance, entered = Interruptible.__call__, Interruptible.__enter__, Search._advance, []

    def ask(self: Interruptible) -> bool:
        nonlocal asked
        asked += 1
        if asked == calls:
            self._handle_signal(2, None)
        return real(self)

    with monkeypatch.context() as patch:
        patch.setattr(Interruptible, "__call__", ask)
        patch.setattr(Interruptible, "__enter__", lambda self: entered.append(self) or enter(self))
        patch.setattr(Search, "_advance", lambda self: not ask(entered[-1]) and advance(self))
        yield
