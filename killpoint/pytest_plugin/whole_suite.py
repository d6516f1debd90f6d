"""The rules of `--killpoint-all`: whose fault a failure without reordering is, and the exit code.  PYTEST_DONT_REWRITE

A test that fails in a host in the usual order may be broken, or may need something that a host lacks.  Only a plain run can tell, so
pytest runs such a test once more without the simulation.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

import pytest
from _pytest.runner import runtestprotocol

from .reports import PREFIX

if TYPE_CHECKING:
    from .marked_item import MarkedItem

__all__ = ["WholeSuite"]

__tracebackhide__ = True

_CATEGORY = f"{PREFIX}unexplored"
_SIMULATED = tuple(PREFIX + note for note in ("summary", "sequential", "schedule"))
"""The properties of reports, one of which each simulated test has."""


class WholeSuite:
    """The plugin of a session with `--killpoint-all`."""

    def __init__(
        self, is_marked: Callable[[pytest.Item], bool], marked_key: pytest.StashKey[MarkedItem], plain_key: pytest.StashKey[bool]
    ) -> None:
        self._is_marked = is_marked
        self._marked_key = marked_key
        self._plain_key = plain_key
        self._has_run = False
        self._has_simulated = False

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
        """Run a test without the marker.  If it fails for a reason that may be the simulation, run it plainly before reporting."""
        if not self._is_marked(item) or item.get_closest_marker("killpoint") is not None:
            return None
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        reports = runtestprotocol(item, log=False, nextitem=nextitem)
        marked = item.stash.get(self._marked_key, None)
        if marked is not None and (marked.suspicion is not None or reports[0].failed):
            item.stash[self._plain_key] = True
            del item.stash[self._marked_key], item.runtest
            plain = runtestprotocol(item, log=False, nextitem=nextitem)
            if not any(report.failed or report.skipped for report in plain):
                reports = _blame_simulation(item, plain, marked.suspicion or f"a fixture fails: {_first_line(reports[0])}")
            elif not plain[0].passed:
                reports = plain
        for report in reports:
            item.ihook.pytest_runtest_logreport(report=report)
        item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
        return True

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Note whether any test was simulated.  Under xdist, the controller gets the reports of all workers."""
        self._has_run |= report.when == "call" or report.skipped
        self._has_simulated |= any(isinstance(each, tuple | list) and each and each[0] in _SIMULATED for each in report.user_properties)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Refuse to exit with 0 if nothing was simulated."""
        if self._is_vacuous and session.exitstatus == pytest.ExitCode.OK and not hasattr(session.config, "workerinput"):
            session.exitstatus = pytest.ExitCode.NO_TESTS_COLLECTED

    @pytest.hookimpl(trylast=True)
    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """Explain the exit code."""
        if self._is_vacuous:
            terminalreporter.write_line("killpoint: no test was simulated, so --killpoint-all has checked nothing", red=True)

    @property
    def _is_vacuous(self) -> bool:
        return self._has_run and not self._has_simulated


def _first_line(report: pytest.TestReport) -> str:
    crash = getattr(report.longrepr, "reprcrash", None)
    return str(report.longrepr if crash is None else crash.message).partition("\n")[0]


def _blame_simulation(item: pytest.Item, reports: list[pytest.TestReport], failure: str) -> list[pytest.TestReport]:
    """Turn the reports of a plain run that has passed into those of a test that cannot be simulated."""
    category = "cannot be simulated"
    for report in reports:
        others = [each for each in report.user_properties if not (isinstance(each, tuple) and each[:1] == (_CATEGORY,))]
        report.user_properties = [*others, (_CATEGORY, category)]
        if report.when == "call":
            path, line, _ = item.reportinfo()
            report.outcome = "skipped"
            report.longrepr = str(path), (line or 0) + 1, f"Skipped: killpoint: {category}: it passes outside, but in a host {failure}"
    return reports
