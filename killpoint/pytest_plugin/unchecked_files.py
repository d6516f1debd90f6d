"""Name the saved schedules that no test of a session has checked.  One test cannot know that, because a file may belong to another."""

import json
import os
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import pytest

from ..explore.support.options import ExploreOptions
from .stale_schedules import Explored, UncollectedTests, orphans, orphans_of_corpus

if TYPE_CHECKING:
    from _pytest.terminal import TerminalReporter

__all__ = ["Unchecked", "list_unchecked"]

_PARTIAL = ("collectonly", "lf", "ignore", "ignore_glob", "killpoint_replay")
_SELECTING = ("keyword", "markexpr", "deselect")


class Unchecked(NamedTuple):
    """A line of the summary, and whether it fails a strict session."""

    line: str
    is_owed: bool


def list_unchecked(
    terminal: TerminalReporter, collected: Iterable[Explored], corpus: Path | None, notes: Sequence[Mapping[str, str]]
) -> list[Unchecked]:
    """Return the lines for a finished session.  `notes` has the notes of each test that has run."""
    config = terminal.config
    has_options = any(getattr(config.option, name, None) for name in _PARTIAL)
    is_broken = any(isinstance(report, pytest.CollectReport) for report in terminal.stats.get("error", ()))
    has_collected_all = not (has_options or is_broken or config.args_source is pytest.Config.ArgsSource.ARGS)
    # A test function names its machine only when it runs.
    has_left_out = any(getattr(config.option, name, None) for name in _SELECTING)
    has_left_out |= any(terminal.stats.get(outcome) for outcome in ("deselected", "skipped", "xfailed", "failed", "error"))
    has_run_all = has_collected_all and not has_left_out
    # A `conftest.py` can ignore a module without a trace, so only a passed test shows that its module has run.
    modules = {report.nodeid.partition("::")[0] for report in terminal.stats.get("passed", ())}
    idle = UncollectedTests(config, modules if has_run_all else ())
    files = [entry for each in notes for entry in json.loads(each.get("files", "{}")).items()]
    checked = {Path(path).resolve() for path, names in files if not names}
    found = _list_without_machine({path: names for path, names in files if Path(path).resolve() not in checked}, idle)
    if has_collected_all:
        tests = [*collected, *(Explored(*test) for each in notes for test in json.loads(each.get("explored", "[]")))]
        found += _list_without_scenario(config, tests, corpus, idle, checked)
    return found


def _list_without_machine(left: Mapping[str, list[str]], idle: UncollectedTests) -> list[Unchecked]:
    """Name the files that every test of their scenario has left to another machine.  `idle` has the tests that may not have run."""
    found = []
    for path, (machine, *members) in sorted(left.items()):
        if idle.mention(machine):
            continue
        if members and idle.mention(*members):  # a renamed machine with these members would check the file
            continue
        problem = f"{os.path.relpath(path)} was not checked, because no test runs its machine {machine}."
        remedy = 'Correct "reference", "name" and "check" under "machine" in it, and any renamed "rule", or delete it.'
        found.append(Unchecked(f"warning [stale-schedule]: {problem}  {remedy}", is_owed=True))
    return found


def _list_without_scenario(
    config: pytest.Config, tests: Sequence[Explored], corpus: Path | None, idle: UncollectedTests, checked: set[Path]
) -> list[Unchecked]:
    """Name the files whose scenario no test explores, unless a test has loaded them."""

    def drop_checked(paths: list[Path]) -> list[Path]:
        return [path for path in paths if path.resolve() not in checked]

    lines = []
    others = UncollectedTests(config, config.args) if config.args_source is pytest.Config.ArgsSource.TESTPATHS else None
    if saved := drop_checked(orphans(ExploreOptions().folder, tests, others)):
        them = "it" if len(saved) == 1 else "them"
        why = f"no test of that name explores that scenario any more; rename {them} after the test that does, or delete {them}"
        lines.append(Unchecked(f"never replayed: {_first_few(saved)}: {why}", is_owed=False))
    if corpus is None or Path.cwd() != config.rootpath:
        return lines
    if kept := drop_checked(orphans_of_corpus(corpus, tests, others)):
        them = "it" if len(kept) == 1 else "them"
        why = f'no test explores that scenario any more; correct "scenario" in {them}, or delete {them}'
        is_owed = bool(drop_checked(orphans_of_corpus(corpus, tests, idle)))
        lines.append(Unchecked(f"never replayed: {_first_few(kept)}: {why}", is_owed))
    return lines


def _first_few(paths: Sequence[Path]) -> str:
    return ", ".join(os.path.relpath(path) for path in paths[:3]) + (f" and {len(paths) - 3} more" if len(paths) > 3 else "")
