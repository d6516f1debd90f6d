"""Add Killpoint's notes and failures to the report of a test."""

from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from ..errors import is_bad_input

if TYPE_CHECKING:
    from _pytest._code.code import TerminalRepr

    from .marked_item import MarkedItem

__all__ = ["PREFIX", "attach_failure", "attach_notes"]

PREFIX = "killpoint_"
"""The start of the names of Killpoint's properties in test reports and in JUnit XML."""


def attach_notes(
    item: pytest.Item, call: pytest.CallInfo[None], report: pytest.TestReport, notes: dict[str, str], marked: MarkedItem | None
) -> None:
    """Attach the test's notes to its report.  Show a machine's failure by its message alone."""
    failed = call.excinfo.value if call.excinfo is not None else None
    ours = failed if type(failed).__module__.startswith("killpoint.") else None
    path, replay = getattr(ours, "path", None), getattr(ours, "replay", None)
    if isinstance(path, Path) and isinstance(replay, str):
        notes.update(schedule=str(path), replay=replay)
    of_machine = hasattr(getattr(item, "cls", None), "killpoint_machine") or "explored" in notes
    without_traceback = marked is not None and marked.failure is None
    explains_itself = replay or getattr(ours, "in_its_own_words", False)
    if (of_machine or without_traceback) and isinstance(failed, Exception) and (explains_itself or is_bad_input(failed)):
        report.longrepr = _message_only(call)
    if "statistics" in notes:
        item.hypothesis_statistics = notes.pop("statistics")  # type: ignore[attr-defined]  # Hypothesis's plugin prints it
    properties: list[tuple[str, object]] = [(PREFIX + key, text) for key, text in notes.items()]
    report.user_properties += properties
    item.user_properties += properties  # JUnit XML takes them from the teardown's report


def attach_failure(marked: MarkedItem | None, call: pytest.CallInfo[None], report: pytest.TestReport) -> None:
    """Show the schedule and the explanation below pytest's usual traceback."""
    if marked is not None and call.when == "call" and marked.failure is not None and hasattr(report.longrepr, "addsection"):
        report.longrepr.addsection("killpoint", str(marked.failure))  # type: ignore[union-attr]


def _message_only(call: pytest.CallInfo[None]) -> TerminalRepr:
    """Return an exception's message as its report.  The short summary gets the first line, since pytest does not cut it in CI."""
    assert call.excinfo is not None
    shown = call.excinfo.getrepr(style="value", chain=False)
    for note in getattr(call.excinfo.value, "__notes__", ()):
        if note.startswith("Raised at "):
            shown.addsection("killpoint", note)
    if shown.reprcrash is not None:
        shown.reprcrash.message = str(call.excinfo.value).partition("\n")[0]
    return shown
