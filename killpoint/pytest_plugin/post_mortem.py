"""Make `pytest --pdb` stop inside the failing host.

A failed Killpoint test raises its error long after the run has ended, so the traceback shows only reporting code.  This plugin replays the
saved schedule, and hands the host's frames to pytest's own debugger while the run is stopped at the failure.  `--pdbcls` and output
capturing therefore work as usual.

The error must have the path of the schedule in `path`.  It may have the scenario class in `scenario`.
"""

import sys
from copy import copy
from pathlib import Path
from typing import Any
lazy import pdb

import pytest

from ..errors import is_bad_input
lazy from ..debugging.debugger import NoStopError, Stop, add_commands, stop_at_failure
lazy from ..run import load
lazy from ..sim.engines.debugging import ignoring_breakpoints
lazy from .marked_item import MarkedItem

_BUILT_IN = "pdbinvoke"
"""The name of the plugin with which pytest implements `--pdb`."""


def wrap_debugger(config: pytest.Config, marked_key: pytest.StashKey[MarkedItem]) -> None:
    """Put `_HostPostMortem` in front of pytest's post-mortem debugger, if `--pdb` is given."""
    built_in = config.pluginmanager.get_plugin(_BUILT_IN)
    if built_in is not None:
        config.pluginmanager.unregister(built_in)
        config.pluginmanager.register(_HostPostMortem(built_in, marked_key), _BUILT_IN)


class _HostPostMortem:
    def __init__(self, built_in: Any, marked_key: pytest.StashKey[MarkedItem]) -> None:
        self._built_in = built_in
        self._marked_key = marked_key
        self._stop: Stop | None = None

    def pytest_exception_interact(self, node: pytest.Item | pytest.Collector, call: pytest.CallInfo[Any], report: Any) -> None:
        if not self._debug_in_host(node, call, report):
            self._built_in.pytest_exception_interact(node, call, report)

    def pytest_internalerror(self, excinfo: pytest.ExceptionInfo[BaseException]) -> None:
        self._built_in.pytest_internalerror(excinfo)

    def pytest_enter_pdb(self, pdb: pdb.Pdb) -> None:
        if self._stop is not None:
            add_commands(pdb, self._stop.world)
            pdb.message(self._stop.header)

    def _debug_in_host(self, node: pytest.Item | pytest.Collector, call: pytest.CallInfo[Any], report: Any) -> bool:
        """Open the debugger in the failing host.  Return False if the error does not come from a schedule that fails."""
        error = call.excinfo.value if call.excinfo is not None else None
        if self._marked_key in node.stash:
            error = node.stash[self._marked_key].failure or error
        path = getattr(error, "path", None)
        if not isinstance(path, Path | str) or not str(path).endswith(".json") or "killpoint.sim.session" not in sys.modules:
            return False

        def interact(stop: Stop) -> None:
            in_host = copy(call)
            in_host.excinfo = pytest.ExceptionInfo.from_exception(AssertionError(stop.header).with_traceback(stop.traceback))
            self._stop = stop
            try:
                self._built_in.pytest_exception_interact(node, in_host, report)
            finally:
                self._stop = None

        try:
            with ignoring_breakpoints():
                run = load(path, getattr(error, "scenario", None))
                stop_at_failure(run.record, run.scenario, interact)
        except Exception as problem:
            if not isinstance(problem, NoStopError) and not is_bad_input(problem):
                raise
            node.config.get_terminal_writer().line(f"\nkillpoint: the debugger stops in the test, not in a host: {problem}")
            return False
        return True
