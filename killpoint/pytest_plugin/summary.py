"""Write the `killpoint` section at the end of a pytest session, from the properties that the plugin has put into each test's report."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from ..explore.support.options import ExploreOptions
from ..testing.summary import Notes, describe_explored, escape_line, list_doubts, list_errors
from .stale_schedules import Explored, UncollectedTests, orphans, orphans_of_corpus

if TYPE_CHECKING:
    from _pytest.terminal import TerminalReporter

__all__ = ["write_summary"]


def write_summary(
    terminal: TerminalReporter, config: pytest.Config, tests: Iterable[Explored], corpus: Path | None, by_outcome: Mapping[str, Notes]
) -> None:
    """Write what was explored, what was not tested, and the seed.  `tests` are all the collected tests of machines."""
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
    lines += list_doubts(passed)
    lines += _list_never_replayed(terminal, config, tests, corpus)
    seeds = dict.fromkeys(notes["seed"] for _, notes in (*failed, *passed) if "seed" in notes)
    if len(seeds) == 1:
        lines += [f"to repeat: --killpoint-seed={seed}" for seed in seeds]
    else:
        lines += [f"to repeat {nodeid}: --killpoint-seed={notes['seed']}" for nodeid, notes in (*failed, *passed) if "seed" in notes]
    if lines:
        terminal.section("killpoint", sep="-")
        for line in lines:
            terminal.write_line(escape_line(line))


def _count_suite(passed: Notes, failed: Notes, skipped: Notes) -> list[str]:
    """Count what became of the tests under `--killpoint-all`."""
    counts = Counter(notes["unexplored"] for _, notes in skipped if "unexplored" in notes)
    lines = [
        f"findings: {sum('schedule' in notes for _, notes in failed):,}",
        f"explored without a failure: {sum('summary' in notes for _, notes in passed):,}",
        f"nothing to reorder, because they start no thread or event loop: {sum('sequential' in notes for _, notes in passed):,}",
    ]
    return lines + [f"skipped, {category}: {count:,} (-rs lists them)" for category, count in sorted(counts.items())]


def _list_never_replayed(terminal: TerminalReporter, config: pytest.Config, tests: Iterable[Explored], corpus: Path | None) -> list[str]:
    """Name the saved schedules that no test replays.  That can only be known if all tests were collected."""
    partial = [getattr(config.option, name, None) for name in ("collectonly", "lf", "ignore", "ignore_glob", "killpoint_replay")]
    broken = any(isinstance(report, pytest.CollectReport) for report in terminal.stats.get("error", ()))
    if broken or any(partial) or config.args_source is pytest.Config.ArgsSource.ARGS:
        return []
    lines = []
    others = UncollectedTests(config) if config.args_source is pytest.Config.ArgsSource.TESTPATHS else None
    if saved := orphans(ExploreOptions().folder, tests, others):
        them = "it" if len(saved) == 1 else "them"
        why = f"no test of that name explores that scenario any more; rename {them} after the test that does, or delete {them}"
        lines.append(f"never replayed: {_first_few(saved)}: {why}")
    kept = orphans_of_corpus(corpus, tests, others) if corpus is not None and Path.cwd() == config.rootpath else []
    if kept:
        them = "it" if len(kept) == 1 else "them"
        why = f'no test explores that scenario any more; correct "scenario" in {them}, or delete {them}'
        lines.append(f"never replayed: {_first_few(kept)}: {why}")
    return lines


def _first_few(paths: Sequence[Path]) -> str:
    return ", ".join(os.path.relpath(path) for path in paths[:3]) + (f" and {len(paths) - 3} more" if len(paths) > 3 else "")
