"""Explore a scenario with the numbered schedules of `killpoint explore`.

A machine without rules or invariants of its own leaves Hypothesis nothing to choose.  Running the campaign loop directly makes every
example a distinct run, at the cost that it has on the command line, and a seed means the same schedules in both places.
"""

from __future__ import annotations

import time
from pathlib import Path

from hypothesis import Verbosity

from ...explore.campaign.loop import search
from ...report.formatting import format_count
from ...sim.record import Record
from ..cluster import find_reference
from .core import MachineCore
from .progress import Progress, events_of

__all__ = ["explore_numbered"]


def explore_numbered(kind: type[MachineCore], progress: Progress, only: int | None = None) -> Record | None:
    """Run schedules until the configuration is satisfied, or `only` the one with that number.  Return the first failing run, or None."""
    config = progress.config
    previous = time.perf_counter()

    def count(number: int, record: Record) -> None:
        nonlocal previous
        progress.add(record)
        if config.options.statistics:
            runtime, previous = time.perf_counter() - previous, time.perf_counter()
            progress.statistics.add_example(runtime, [*events_of(record)], failed=record.failure is not None)
        if config.settings.verbosity >= Verbosity.verbose:
            size = format_count(len(record.schedule.actions), "action")
            print(f"Schedule {number}: {size} from {', '.join(record.nemeses)}: {record.status.value}")  # noqa: T201  # as Hypothesis does

    return search(
        kind.scenario,
        seed=config.seed,
        first=only or 0,
        examples=config.most if only is None else only + 1,
        mutant=kind.mutant,
        budget=kind.budget,
        nemesis=kind.chosen_nemesis(),
        max_actions=config.max_actions if only is None else None,  # a whole schedule is one step of a `ClusterMachine`
        reference=find_reference(kind.scenario, Path.cwd()),
        each=count,
        stop=lambda: config.is_enough(progress.tally.schedules, progress.seconds),
    )
