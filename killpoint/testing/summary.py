"""Word the summary of passing tests from their notes, in the same way with and without pytest."""

import json
from collections.abc import Sequence

lazy from ..report.doubts import list_replay
lazy from ..sim.base.doubts import Doubt, Severity

__all__ = ["Notes", "describe_explored", "escape_line", "list_doubts", "list_errors"]

Notes = Sequence[tuple[str, dict[str, str]]]
"""The id and the notes of each test."""

_DETAILED = 5
"""With more tests than this, a doubt that they share names only the first."""

_DETAILS = (
    "struck",
    "checked",
    "unjudged",
    "guessed",
    "longest",
    "single",
    "remaining",
    "untried",
    "novelty",
    "slow",
    "waived",
    "failover",
    "background",
)
"""The notes of a passing test that `-v` shows."""
_LISTS = "single", "remaining"
_BRIEF = (("checked",), ("waived", "unjudged"), ("longest",), _LISTS)
"""The notes on each further line without `-v`."""
_LONGEST_NAME = 100
_WIDTH, _MORE = 160, " ... (-v has the rest)"


def describe_explored(passed: Notes, prefix: str = "", *, is_verbose: bool) -> list[str]:
    """Describe what the passing tests exercised, since a pass means little without that."""
    explored = [(nodeid, notes) for nodeid, notes in passed if "summary" in notes]
    groups = [(key,) for key in _DETAILS] if is_verbose else _BRIEF
    lines = []
    for nodeid, notes in explored:
        name = nodeid.removesuffix("::runTest")
        if len(name) > _LONGEST_NAME and not is_verbose:  # the counts need room
            name = f"...{name[3 - _LONGEST_NAME :]}"
        line = f"{prefix}{name}: {notes['summary']}"
        lines.append(line if is_verbose else _cut(line))
        for group in groups:
            if text := "; ".join(notes[key] for key in group if key in notes):
                is_whole = is_verbose or group in (("checked",), _LISTS)  # the rest would cost another search
                lines.append(f"    {text}" if is_whole else _cut(f"    {text}"))
    return lines


def _cut(line: str) -> str:
    if len(line) <= _WIDTH:
        return line
    return line[: _WIDTH - len(_MORE)].rpartition(" ")[0] + _MORE


def list_errors(passed: Notes, *, is_verbose: bool) -> list[str]:
    """List the exceptions that failed no test, or return one line that points to them."""
    errors = {nodeid.removesuffix("::runTest"): notes["errors"] for nodeid, notes in passed if notes.get("errors")}
    if is_verbose:
        return [f"errors: {nodeid}: {line}" for nodeid, text in errors.items() for line in text.splitlines()]
    if not errors:
        return []
    tests = next(iter(errors)) if len(errors) == 1 else f"{len(errors):,} tests"
    return [f"note: {tests} had exceptions that failed nothing (-v lists them)"]


def list_doubts(passed: Notes) -> list[str]:
    """Return a line for each doubt of each test, gravest first.  Many tests with the same doubt share one line."""
    noted = [(nodeid, fields) for nodeid, notes in passed for fields in json.loads(notes.get("doubts", "[]"))]
    if not noted:
        return []
    tests: dict[Doubt, list[tuple[str, str]]] = {}
    for nodeid, fields in noted:
        doubt = Doubt(fields["code"], Severity(fields["severity"]), fields["message"], fields["remedy"])
        tests.setdefault(doubt, []).append((nodeid.removesuffix("::runTest"), fields.get("replay", "")))
    lines = []
    for doubt in sorted(tests, key=lambda doubt: doubt.severity.rank):
        shown = tests[doubt]
        if len(shown) > _DETAILED:
            nodeid, replay = shown[0]
            shown = [(f"{nodeid} and {len(shown) - 1:,} more tests", replay)]
        for nodeid, replay in shown:
            lines += [f"{doubt.severity} [{doubt.code}]: {nodeid}: {doubt.text}", *list_replay(replay)]
    return lines


def escape_line(line: str) -> str:
    """Return a line that a terminal shows as text."""
    return line if line.isprintable() else line.encode("unicode_escape").decode()
