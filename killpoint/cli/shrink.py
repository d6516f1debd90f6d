"""`killpoint shrink FILE`: continue shrinking a failing schedule."""

import os
from argparse import Namespace
from collections.abc import Callable

from rich.progress import Progress

from ..explore import shrink
from ..explore.campaign.abandon import abandon_runs
from ..explore.findings.finding import read_shrink_limit, shrink_and_save, start_shrink_limit
from ..explore.shrink.shrinker import Shrinker
from ..explore.storage.schedule_files import UNSHRUNK, next_step
from ..report.formatting import format_count
from ..report.text import action_text
from ..sim import codec
from ..sim.record import Record
from ..sim.scenario import Scenario
from ..sim.schedule import Schedule
from .arguments import FAILED, UsageError
from .console import ProgressLog, progress_bar, show
from .heartbeat import Heartbeat
from .interrupt import Interruptible, is_interrupted
lazy from ..run import load

__all__ = ["check_shrink_limit", "left", "run", "shrinker_with_progress"]

FEW = 6
"""The progress line lists the remaining actions once there are at most this many."""


def run(options: Namespace) -> int:
    """Shrink the schedule, save it beside the file, and confirm it.  Ctrl-C and SIGTERM keep the smallest schedule so far."""
    if not options.runs:
        raise UsageError("--runs 0 leaves nothing to try: give the number of runs, at least 1")
    if options.seconds is not None:
        os.environ["KILLPOINT_SHRINKING"] = str(options.seconds)
    options.heartbeat.begin("replaying the failure before shrinking it")
    loaded = load(options.file)
    record = loaded.record
    if record.failure is None:
        raise UsageError(f"{options.file}: this schedule does not fail, so there is nothing to shrink; `killpoint replay` shows its run")
    interrupt = Interruptible()
    with interrupt, abandon_runs(is_interrupted), progress_bar(quiet=False) as progress:
        first = next_step(codec.read(options.file, loaded.scenario), record)
        pulse, heartbeat = ProgressLog(quiet=False), options.heartbeat
        shrinker = shrinker_with_progress(loaded.scenario, record, progress, pulse, interrupt, options.runs, first, heartbeat=heartbeat)
        name = options.file.stem.rpartition("-")[0] or options.file.stem
        original = None if options.file.name.endswith(UNSHRUNK) else options.file  # shrinking replaces such a file
        finding = shrink_and_save(
            loaded.scenario, shrinker, folder=options.file.parent, name=name, original=original, begin=heartbeat.begin
        )
    show(finding.lines(verbose=options.verbose))
    return FAILED


def check_shrink_limit() -> float:
    """Return the seconds for shrinking and explaining.  Raise `UsageError` if the environment has no number for them."""
    try:
        return read_shrink_limit()
    except ValueError as error:
        raise UsageError(str(error)) from None


def shrinker_with_progress(
    scenario: type[Scenario],
    record: Record,
    progress: Progress,
    pulse: ProgressLog,
    stop: Callable[[], bool],
    runs: int | None = None,
    first: int = 0,
    *,
    heartbeat: Heartbeat,
) -> Shrinker:
    """Return a shrinker that starts at step `first` and reports its progress.

    Raises:
        UsageError: The limit in the environment is not a number of seconds.
    """
    seconds = check_shrink_limit()
    task = progress.add_task("seconds of shrinking", total=seconds, told="", visible=seconds > 0)
    limit = start_shrink_limit(scenario)

    def each() -> None:
        passed = min(limit.spent, seconds)
        told = f"{format_count(shrinker.runs, 'run')}, {left(shrinker.best.schedule)}"
        progress.update(task, completed=passed, told=told)
        pulse.tell("shrinking", round(passed), round(seconds), told, unit=" s")
        heartbeat.begin(f"shrinking, after {format_count(shrinker.runs, 'run')},")

    shrinker = Shrinker(scenario, record, budget=shrink.BUDGET if runs is None else runs, each=each, stop=stop, first=first)
    return shrinker


def left(schedule: Schedule) -> str:
    """Summarize the remaining schedule: `3 actions left: c1 put x 1, kill n1, c2 get x`."""
    actions = schedule.actions
    told = f": {', '.join(action_text(action)[0] for action in actions)}" if 0 < len(actions) <= FEW else ""
    return f"{format_count(len(actions), 'action')} left{told}{' and noise' if schedule.noise or schedule.overrides else ''}"
