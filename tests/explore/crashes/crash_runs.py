"""The subjects of the crash tests: the guide's store with and without bugs, and the guide's plain script."""

import re
from collections.abc import Callable, Sequence
from pathlib import Path

from killpoint.explore.crash_points.points import CrashOutcome
from killpoint.explore.crashes.sweep import CrashSweep
from killpoint.explore.crashes.workload import workload
from killpoint.sim.scenario import Scenario

Written = Callable[[str, str], type[Scenario]]
"""A function that writes source code to a file and loads its scenario."""

DOCS = Path(__file__).parents[3] / "docs"
GUIDE = (DOCS / "tutorial/write-ahead-log.md").read_text(encoding="utf-8")


def _block(first: str) -> str:
    found = re.search(rf"^```py(?:thon)?\n({re.escape(first)}\n.*?)^```$", GUIDE, re.DOTALL | re.MULTILINE)
    assert found is not None, f"the guide has no example that begins with {first}"
    return found[1]


def _edit(text: str, old: str, new: str) -> str:
    assert old in text, f"the guide's example no longer contains {old!r}"
    return text.replace(old, new)


WRONG = _block("# store.py")
STORE = _edit(WRONG, "nursery.start_soon(log.sync)  # the bug: not awaited", "await log.sync()")
"""The guide's second example, corrected."""

NAMELESS = _edit(STORE, 'await self.disk.fsync_directory("wal")', "pass")
READ_NOT_SYNCED = _edit(STORE, "truncate(PATH, good)\n        await self.sync()\n", "truncate(PATH, good)\n")
TWICE = _edit(STORE, "if (key, value) not in log.entries:", "if True:")
"""Variants that each omit one safeguard: syncing the log's name, syncing after recovery, or deduplicating puts."""

JOURNAL = r"""# journal.py
import json
import os
from pathlib import Path

PATH = Path("journal.jsonl")


def main():
    with PATH.open("a") as file:
        for number in range(1, 6):
            file.write(json.dumps([number, "x" * 300]) + "\n")
            file.flush()
            os.fsync(file.fileno())
            print(number)  # printing acknowledges the entry


def check(printed):
    lines = PATH.read_text().splitlines() if PATH.exists() else []
    there = {json.loads(line)[0] for line in lines}
    lost = [number for number in map(int, printed) if number not in there]
    if lost:
        return f"{lost} had been printed, and is gone"
"""
"""A plain script with two bugs: it does not expect a torn line, and never syncs the file's name."""


def surveyed(
    scenario: type[Scenario], operations: int, *, seed: int = 0, again: bool = False, jobs: int = 2, samples: int = 2
) -> list[CrashOutcome]:
    found = CrashSweep(scenario, workload(scenario, operations, seed=seed), again=again, samples=samples)
    outcomes: list[CrashOutcome] = []
    found.carry_out(outcomes.extend, range(len(found.plan().crashes)), jobs=jobs)
    return outcomes


def failed(outcomes: Sequence[CrashOutcome]) -> set[str]:
    assert not [outcome.error for outcome in outcomes if outcome.error]
    return {outcome.property for outcome in outcomes if outcome.verdict == "invalid"}
