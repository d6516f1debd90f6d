"""Write the `killpoint` section at the end of a pytest session, from the properties that the plugin has put into each test's report."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

import pytest

from ..testing.summary import Notes, describe_explored, escape_line, list_doubts, list_errors

if TYPE_CHECKING:
    from _pytest.terminal import TerminalReporter

__all__ = ["write_summary"]


def write_summary(terminal: TerminalReporter, config: pytest.Config, unchecked: Sequence[str], by_outcome: Mapping[str, Notes]) -> None:
    """Write what was explored, what was not tested, and the seed.  `unchecked` has the lines about files that no test has checked."""
    passed, failed = list(by_outcome["passed"]), by_outcome["failed"]
    is_suite = config.getoption("killpoint_all")
    lines = _count_suite(passed, failed, by_outcome["skipped"]) if is_suite else []
    is_verbose = config.option.verbose > 0
    if config.option.verbose >= (1 if is_suite else 0):
        lines += describe_explored(passed, is_verbose=is_verbose)
    lines += describe_explored(by_outcome["interrupted"], "interrupted: ", is_verbose=True)
    passed += by_outcome["interrupted"]
    lines += list_errors(passed, is_verbose=is_verbose)
    if config.option.tbstyle in ("no", "line"):
        lines += [notes["replay"] for _, notes in failed if "replay" in notes]
    lines += [f"note: {nodeid.removesuffix('::runTest')}: {notes['costly']}" for nodeid, notes in passed if "costly" in notes]
    lines += _list_single_jobs([*passed, *failed])
    lines += list_doubts(passed)
    lines += unchecked
    seeds = dict.fromkeys(notes["seed"] for _, notes in (*failed, *passed) if "seed" in notes)
    if len(seeds) == 1:
        lines += [f"to repeat: --killpoint-seed={seed}" for seed in seeds]
    else:
        lines += [f"to repeat {nodeid}: --killpoint-seed={notes['seed']}" for nodeid, notes in (*failed, *passed) if "seed" in notes]
    if lines:
        terminal.section("killpoint", sep="-")
        for line in lines:
            terminal.write_line(escape_line(line))


def _list_single_jobs(finished: Notes) -> list[str]:
    """Return a line for each reason why tests have used only one job."""
    tests: dict[str, list[str]] = {}
    for nodeid, notes in finished:
        if "jobs" in notes:
            tests.setdefault(notes["jobs"], []).append(nodeid.removesuffix("::runTest"))
    lines = []
    for reason, (first, *others) in tests.items():
        more = f" and {len(others):,} more" if others else ""
        lines.append(f"note: {first}{more} {reason}")
    return lines


def _count_suite(passed: Notes, failed: Notes, skipped: Notes) -> list[str]:
    """Count what became of the tests under `--killpoint-all`."""
    counts = Counter(notes["unexplored"] for _, notes in skipped if "unexplored" in notes)
    lines = [
        f"findings: {sum('schedule' in notes for _, notes in failed):,}",
        f"explored without a failure: {sum('summary' in notes for _, notes in passed):,}",
        f"nothing to reorder, because they start no thread or event loop: {sum('sequential' in notes for _, notes in passed):,}",
    ]
    return lines + [f"skipped, {category}: {count:,} (-rs lists them)" for category, count in sorted(counts.items())]
