"""Apply `--mutant` and `--no-mutant` to a saved schedule."""

from argparse import Namespace
from pathlib import Path

from ..run import Run, read, reference_from
from ..run.run import replay_file

__all__ = ["asks_for_variant", "load_variant"]


def asks_for_variant(options: Namespace) -> bool:
    """Return True if `--mutant` or `--no-mutant` is given."""
    return options.mutant is not None or options.no_mutant


def load_variant(path: Path, options: Namespace, *, is_brief: bool = False) -> Run:
    """Replay a schedule file with the mutant that the options select, or with its own."""
    filed, scenario = read(path)
    schedule = filed.schedule
    if asks_for_variant(options):
        schedule = schedule.replace(mutant=options.mutant)
    if getattr(options, "save", None) is not None:  # the original reference may not resolve from the copy's folder
        schedule = schedule.replace(scenario=reference_from(schedule.scenario, path))
    return replay_file(filed, scenario, schedule, is_brief=is_brief)
