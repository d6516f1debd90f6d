"""Find saved schedules that no test replays, because their test or scenario was renamed or removed.

A test replays the schedules of its scenario and mutant from two places (see `killpoint/testing/regressions.py`): files in `.killpoint/`
that are named after the test or the scenario, and any file in the corpus.  It silently skips the others, since they may belong to another
test.  Orphans can therefore be found only with the list of all tests.

This module parses the files as plain JSON and imports nothing heavy, so it costs little in projects that do not use Killpoint.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

__all__ = ["Explored", "orphans", "orphans_of_corpus"]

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


def orphans(folder: Path, tests: Iterable[Explored]) -> list[Path]:
    """Return the saved failures in `folder` that none of `tests` replays.

    Files named after a scenario are not orphans, because `killpoint explore` replays them.
    """
    known = list(tests)
    found = []
    for path, schedule in _schedules(folder):
        if "::" in str(schedule.get("scenario")):
            continue  # of a test function, which may be explored only under `--killpoint-all`
        name = path.stem.rpartition("-")[0]
        scenario, mutant = _class_name(str(schedule.get("scenario"))), schedule.get("mutant")
        labels = {scenario.lower(), *(test.label.lower() for test in known if test.is_of(schedule))}
        by_explore = name.lower() in {f"{label}-{mutant}".lower() if mutant else label for label in labels}
        if not by_explore and not any(test.test == name and test.is_of(schedule) for test in known):
            found.append(path)
    return found


def orphans_of_corpus(folder: Path, tests: Iterable[Explored]) -> list[Path]:
    """Return the schedules of a regression corpus that none of `tests` replays."""
    known = list(tests)
    return [path for path, schedule in _schedules(folder) if not any(test.is_of(schedule) for test in known)]


def _class_name(reference: str) -> str:
    """Return `Register` for `file.py:Register`.  A plain name is returned unchanged."""
    return reference.rpartition(":")[2]


def _schedules(folder: Path) -> Iterator[tuple[Path, dict[str, object]]]:
    """Yield the schedule files in a folder with their content, sorted by name.  Other files are skipped."""
    for path in sorted(folder.glob("*.json")):
        try:
            found = json.loads(path.read_bytes()) if path.stat().st_size <= LARGEST else None
        except (OSError, ValueError, RecursionError):
            continue
        if isinstance(found, dict) and str(found.get("format")).startswith("killpoint.schedule/"):
            yield path, found
