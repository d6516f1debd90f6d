"""Find saved schedules that no test replays, because their test or scenario was renamed or removed.

A test replays the schedules of its scenario and mutant from two places (see `testing/machines/cases/regressions.py`): files in `.killpoint/`
that are named after the test or the scenario, and any file in the corpus.  It silently skips the others, since they may belong to another
test.  Orphans can therefore be found only with the list of all tests.  Test files outside `testpaths` are searched for names instead.

This module parses the files as plain JSON and imports nothing heavy, so it costs little in sessions that explore nothing.
"""

import json
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

import pytest

__all__ = ["Explored", "UncollectedTests", "orphans", "orphans_of_corpus"]

LARGEST = 20_000_000
"""The size in bytes above which a file is assumed not to be a schedule."""


class Explored(NamedTuple):
    """A test's name, with the reference, label and mutant of the scenario that it explores."""

    test: str
    scenario: str
    label: str
    mutant: str | None

    def is_of(self, schedule: dict[str, object]) -> bool:
        """Return True if the schedule has this scenario and mutant.  Only the class name of a `file.py:Class` reference is compared."""
        same = _class_name(str(schedule.get("scenario"))) == _class_name(self.scenario)
        return same and schedule.get("mutant") == self.mutant


class UncollectedTests:
    """The project's test files outside the `collected` files and folders.  They are read, and never imported."""

    def __init__(self, config: pytest.Config, collected: Iterable[str]) -> None:
        self._collected = {config.rootpath / name for name in collected}
        self._config = config

    def mention(self, *names: str) -> bool:
        """Return True if one file contains all these names, ignoring case and dashes."""
        wanted = {name.replace("-", "").lower() for name in names}
        return any(wanted <= words for words in self._words)

    @cached_property
    def _words(self) -> list[set[str]]:
        found = []
        for folder, folders, files in os.walk(self._config.rootpath):
            folders[:] = [name for name in folders if not self._is_skipped(Path(folder, name))]
            for path in (Path(folder, name) for name in files):
                if any(map(path.match, self._config.getini("python_files"))) and not self._is_skipped(path):
                    with suppress(OSError):
                        found.append(set(re.findall(r"\w+", path.read_text("utf-8", "replace").lower())))
        return found

    def _is_skipped(self, path: Path) -> bool:
        """Return True if pytest has collected this path, or would not enter it."""
        is_collected = not self._collected.isdisjoint([path, *path.parents])
        is_environment = os.access(path / "pyvenv.cfg", os.F_OK)
        return is_collected or is_environment or any(map(path.match, self._config.getini("norecursedirs")))


def orphans(folder: Path, tests: Iterable[Explored], others: UncollectedTests | None = None) -> list[Path]:
    """Return the saved failures in `folder` that none of `tests` replays, and that `others` do not mention.

    Files named after a scenario are not orphans, because `killpoint explore` replays them.  No test has to replay a crash script.
    """
    known = list(tests)
    found = []
    for path, schedule in _schedules(folder):
        if "::" in str(schedule.get("scenario")):
            continue  # of a test function, which may be explored only under `--killpoint-all`
        if _is_of_script(schedule):
            continue
        name = path.stem.rpartition("-")[0]
        scenario, mutant = _class_name(str(schedule.get("scenario"))), schedule.get("mutant")
        labels = {scenario.lower(), *(test.label.lower() for test in known if test.is_of(schedule))}
        by_explore = name.lower() in {f"{label}-{mutant}".lower() if mutant else label for label in labels}
        if by_explore or any(test.test == name and test.is_of(schedule) for test in known):
            continue
        if others is None or not others.mention(name, scenario):
            found.append(path)
    return found


def orphans_of_corpus(folder: Path, tests: Iterable[Explored], others: UncollectedTests | None = None) -> list[Path]:
    """Return the schedules of a regression corpus that none of `tests` replays, and that `others` do not mention."""
    known = list(tests)
    found = []
    for path, schedule in _schedules(folder):
        if any(test.is_of(schedule) for test in known):
            continue
        if others is None or not others.mention(_class_name(str(schedule.get("scenario")))):
            found.append(path)
    return found


def _is_of_script(schedule: Mapping[str, object]) -> bool:
    """Return True if the scenario is a file, perhaps with its two functions, as in `store.py:save,verify`."""
    reference = str(schedule.get("scenario"))
    return reference.endswith(".py") or "," in _class_name(reference)


def _class_name(reference: str) -> str:
    """Return `Register` for `file.py:Register`.  A plain name is returned unchanged."""
    return reference.rpartition(":")[2]


def _schedules(folder: Path) -> Iterator[tuple[Path, dict[str, object]]]:
    """Yield the schedule files in a folder with their content, sorted by name.  Other files are skipped."""
    for path in sorted(folder.glob("*.json")):
        try:
            found = json.loads(path.read_bytes()) if path.stat().st_size <= LARGEST else None
        except OSError, ValueError, RecursionError:
            continue
        if isinstance(found, dict) and str(found.get("format")).startswith("killpoint.schedule/"):
            yield path, found
