"""Select tests by their ids, and log their progress, so that a test that hangs or kills pytest is known.

This is a plugin of pytest.  It runs in the copy of another checkout, so it imports nothing from this one.
"""

import json
from pathlib import Path

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option that names the two files."""
    parser.addoption("--recorder", type=Path, help="the folder with selection.json, which gets events.jsonl")


def pytest_configure(config: pytest.Config) -> None:
    """Start recording."""
    config.pluginmanager.register(Recorder(config.getoption("--recorder")))


class Recorder:
    """Appends a line `[event, id]` for each event."""

    def __init__(self, folder: Path) -> None:
        self._log = folder / "events.jsonl"
        selection = json.loads((folder / "selection.json").read_text(encoding="utf-8"))
        self._only, self._skipped = set(selection["only"]), set(selection["skipped"])
        self._failed: set[str] = set()

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        """Keep the selected tests."""
        items[:] = [item for item in items if item.nodeid not in self._skipped and (not self._only or item.nodeid in self._only)]

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        """Log a module that cannot be imported as a failed test."""
        if report.failed:
            self._write("failed", report.nodeid)

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Log the number of selected tests."""
        self._write("collected", str(len(session.items)))

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        """Log the start of a test."""
        self._write("started", nodeid)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Note a failure of a test or of its fixtures."""
        if report.failed:
            self._failed.add(report.nodeid)

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        """Log the end of a test.  A skipped test counts as passed."""
        self._write("failed" if nodeid in self._failed else "passed", nodeid)

    def _write(self, event: str, subject: str) -> None:
        with self._log.open("a", encoding="utf-8") as log:
            log.write(json.dumps([event, subject]) + "\n")
