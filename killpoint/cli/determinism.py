"""`killpoint determinism SCENARIO`: check that two differently configured processes produce identical runs."""

from argparse import Namespace
from pathlib import Path

from ..explore.catalog import with_faults
from ..explore.determinism.compare import DeterminismWorkerError, Divergence, check_determinism
from ..explore.determinism.report import describe_first_difference, describe_replays, divergence_lines
from ..run import read, reference_from
from .arguments import FAILED, INTERRUPTED, VALID, UsageError
from .console import ProgressLog, print_json, progress_bar, show
from .interrupt import Interruptible
from .scenarios import load_valid_scenario

__all__ = ["run"]

_SCHEDULES = 100
_REPLAYS = 2
"""The runs of a saved schedule in each process.  The second one meets the state that the first has left."""


def run(options: Namespace) -> int:
    """Compare the runs.  Return 0 if every digest is the same in both processes."""
    saved = Path(options.scenario) if _is_schedule_file(options.scenario) else None
    if saved is not None:
        _adopt_schedule(options, saved)
    elif options.seeds is None:
        options.seeds = _SCHEDULES
    if options.seeds < 1:
        raise UsageError("--seeds 0 leaves nothing to compare: give the number of schedules, at least 1")
    if options.python is not None and not options.python.is_file():
        raise UsageError(f"--python: there is no file {options.python}")
    with_faults(load_valid_scenario(options.scenario, options.mutant), options.faults)
    interrupt = Interruptible()
    with interrupt, progress_bar(quiet=options.json) as progress:
        pulse = ProgressLog(quiet=options.json)
        task = progress.add_task("comparing", total=2 * options.seeds, told="")

        def show_progress_or_stop() -> bool:
            """Write the progress even while one run takes long."""
            shown = progress.tasks[0]
            pulse.tell("comparing", int(shown.completed), 2 * options.seeds, shown.fields["told"])
            return interrupt()

        def show_difference(found: Divergence) -> None:
            if not options.json:
                progress.console.soft_wrap = True
                show(describe_first_difference(found), progress.console)

        try:
            report = check_determinism(
                options.scenario,
                schedules=options.seeds,
                first=options.start,
                seed=options.seed,
                mutant=options.mutant,
                faults=options.faults,
                python=options.python,
                saved=saved,
                each=lambda runs: progress.update(task, completed=runs),
                stop=show_progress_or_stop,
                on_step=lambda step: progress.update(task, told=step),
                on_difference=show_difference,
            )
        except DeterminismWorkerError as error:
            raise UsageError(f"a fresh process cannot run {options.scenario}: {error}") from None
    if options.json:
        print_json(
            {
                "scenario": options.scenario,
                "mutant": options.mutant,
                "seed": options.seed,
                "interrupted": bool(interrupt),
                "report": report,
            }
        )
    elif saved is not None:
        show(describe_replays(str(saved), report, interrupted=bool(interrupt)))
    else:
        show(divergence_lines(options.scenario, report, interrupted=bool(interrupt)))
    if report.divergence is not None:
        return FAILED
    return INTERRUPTED if interrupt else VALID


def _is_schedule_file(argument: str) -> bool:
    return argument.lower().endswith(".json")


def _adopt_schedule(options: Namespace, path: Path) -> None:
    """Set the options that a saved schedule determines.  Raise `UsageError` if the user has set one too."""
    for name, default in (("seeds", None), ("start", 0), ("seed", 0), ("faults", None), ("mutant", None)):
        if getattr(options, name) != default:
            raise UsageError(f"--{name} does not apply to the saved schedule {path}: leave it out, or name the scenario instead")
    schedule = read(path)[0].schedule
    options.scenario = reference_from(schedule.scenario, path)
    options.seeds, options.seed, options.mutant = _REPLAYS, schedule.seed, schedule.mutant
