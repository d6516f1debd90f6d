"""Signal handlers neither import nor take a lock, because the code that they interrupt may hold that lock."""

import builtins
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from types import FrameType
from unittest.mock import patch

import pytest

from killpoint.cli.console import bind_stderr, tell, tell_progress
from killpoint.cli.heartbeat import Heartbeat
from killpoint.cli.interrupt import Interruptible
from killpoint.explore.campaign.abandon import interruptible


def list_hazards(call: Callable[[], object]) -> set[str]:
    """Return the modules that a call imports, and the kinds of lock and buffered stream that it uses."""
    owners = set()

    def note(_frame: FrameType, event: str, function: object) -> None:
        if event == "c_call" and function.__name__ in ("acquire", "__enter__", "__exit__", "write", "flush"):
            owners.add(type(function.__self__).__name__)

    with patch("builtins.__import__", wraps=builtins.__import__) as importing:
        sys.setprofile(note)
        try:
            call()
        finally:
            sys.setprofile(None)
    return (owners - {"module"}) | {each.args[0] for each in importing.call_args_list}


def test_a_progress_line_needs_no_import_and_no_lock(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("killpoint.cli.heartbeat.SILENCE", 0.0)
    monkeypatch.setattr("killpoint.cli.console._stderr.console", None)
    with Path("errors").open("w") as stream, patch("sys.stderr", stream):
        bind_stderr()
        heartbeat = Heartbeat(tell_progress)
        heartbeat.begin("schedule 0")
        assert not list_hazards(lambda: heartbeat.sampler.record_sample(sys._getframe()))
        assert list_hazards(lambda: tell("printed with rich"))
    assert Path("errors").read_text().startswith("schedule 0 for")


@pytest.mark.parametrize("handling", [Interruptible, interruptible])
def test_a_stop_request_needs_no_import_and_no_lock(handling: Callable) -> None:
    with Path("errors").open("w") as stream, patch("sys.stderr", stream), handling() as stop:
        assert not list_hazards(lambda: signal.raise_signal(signal.SIGINT))
        assert stop()
