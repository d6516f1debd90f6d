"""Run pytest on a sample of a project's tests, and append each result to a file of JSON lines.

`suites.py` starts this script in the project's folder, with the file, a mode and pytest's arguments.  The mode `collect` lists the
tests.  `plain` and `marked` run the tests whose ids are on the standard input.
"""

import json
import sys
from collections.abc import Generator
from pathlib import Path
from traceback import walk_tb
from typing import Any

import pytest

_LONGEST_REASON = 1500


class Sampler:
    """The pytest plugin of one session."""

    def __init__(self, results: Path, mode: str, tests: frozenset[str]) -> None:
        self._results, self._mode, self._tests = results, mode, tests
        self._outcome, self._reason = "passed", ""

    def _write(self, test: str, outcome: str, reason: str = "") -> None:
        with self._results.open("a", encoding="utf-8") as file:
            print(json.dumps({"test": test, "mode": self._mode, "outcome": outcome, "reason": reason}), file=file)

    @pytest.hookimpl(trylast=True)  # after `-k` and `--deselect`
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        """Keep the sampled tests, and mark them."""
        if self._mode == "collect":
            return
        items[:] = [item for item in items if item.nodeid in self._tests]
        if self._mode == "marked":
            for item in items:
                item.add_marker("killpoint")

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session, exitstatus: int) -> None:
        """List the test functions.  Doctests and other items cannot be marked."""
        if self._mode == "collect" and exitstatus == pytest.ExitCode.OK:
            for item in session.items:
                if isinstance(item, pytest.Function):
                    self._write(item.nodeid, "collected")

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        """Note that a test begins, in case it ends the process."""
        self._outcome, self._reason = "passed", ""
        self._write(nodeid, "started")

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, Any, Any]:
        """Keep the first outcome of a test that is not a pass."""
        report = yield
        if self._outcome != "passed" or report.passed:
            return report
        self._outcome, self._reason = report.outcome, str(report.longrepr)[-_LONGEST_REASON:]
        if call.excinfo is not None:
            self._reason = f"{call.excinfo.exconly()[:_LONGEST_REASON]}\n{self._reason}"
            if self._mode == "marked" and report.failed:
                self._outcome = classify_failure(call.excinfo.value, item)
        return report

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        """Write a test's result."""
        self._write(nodeid, self._outcome, self._reason)


def classify_failure(error: BaseException, item: pytest.Item) -> str:
    """Return `refused`, `failed` or `error` for an exception of a marked test."""
    from _killpoint_pytest import MARKED  # noqa: PLC0415  # a plain session must not load Killpoint
    from killpoint.sim.base.user_errors import SimulatorError  # noqa: PLC0415
    from killpoint.testing.errors import PropertyFailedError  # noqa: PLC0415
    from killpoint.testing.marked import NotExploredError  # noqa: PLC0415

    if isinstance(error, NotExploredError):
        return "error" if isinstance(error.__cause__, SimulatorError) else "refused"
    if isinstance(error, PropertyFailedError) or item.stash[MARKED].failure is not None:
        return "failed"
    modules = [str(frame.f_globals.get("__name__")) for frame, _ in walk_tb(error.__traceback__)]
    return "error" if any(name.startswith("killpoint.") for name in modules) else "failed"


if __name__ == "__main__":
    path, session_mode, *arguments = sys.argv[1:]
    sys.path[0] = str(Path.cwd())  # as `python -m pytest` does
    sampler = Sampler(Path(path), session_mode, frozenset(json.load(sys.stdin)))
    sys.exit(pytest.main(arguments, [sampler]))
