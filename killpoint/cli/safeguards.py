"""`killpoint safeguards SCENARIO`: remove one safeguard at a time, and report the removals that the test does not notice.

The report is advice and not a verdict, so an unnoticed removal changes the exit code only with `--strict`.
"""

from argparse import Namespace
from contextlib import ExitStack

from msgspec.structs import replace

from ..explore.campaign.check_timeout import BRIEF
from ..explore.campaign.executors import Pool, cluster
from ..explore.campaign.remote import Campaign
from ..explore.catalog import with_faults, with_persistence
from ..explore.generate import check_nemesis
from ..explore.safeguards.finder import Program
from ..explore.safeguards.sources import list_chosen_files, list_program_files, read_sources
from ..explore.safeguards.study import Study
from ..report.safeguards import Report, format_report
from .arguments import FAILED, INTERRUPTED, UNKNOWN, VALID, UsageError
from .console import ProgressLog, print_json, progress_bar, show, tell
from .cores import count_usable_cores
from .explore import refuse_unwritable_folder
from .interrupt import Interruptible
from .scenarios import find_test_options, load_valid_scenario

__all__ = ["run"]


def run(options: Namespace) -> int:
    """Run the command, print its report, and return the exit code."""
    _adopt_test_options(options)
    if options.examples is not None and options.start >= options.examples:
        raise UsageError(f"--examples {options.examples} leaves nothing to run: give a number above {options.start}")
    refuse_unwritable_folder(options.out / "safeguards")
    scenario = load_valid_scenario(options.scenario, options.mutant, uses_test_options=True)
    scenario = with_persistence(with_faults(scenario, options.faults), options.persistence)
    check_nemesis(scenario, options.nemesis, mutant=options.mutant)
    files = list_chosen_files(options.files) if options.files else list_program_files(scenario.mutant(options.mutant))
    sources, problems = read_sources(files)
    program = Program(sources, comparisons=options.comparisons)
    report = Report(options.scenario)
    if program.safeguards:
        chosen = options.mutant, options.budget, options.faults, BRIEF, options.nemesis, options.persistence
        campaign = Campaign(options.scenario, options.seed, *chosen)
        study = Study(scenario, campaign, program, options.start, options.examples, options.out, options.results)
        with ExitStack() as stack:
            workers: int | Pool = options.jobs or count_usable_cores()
            if options.dask:
                workers = stack.enter_context(cluster(options.dask, campaign))
            report = _run_study(study, workers, options)
    elif options.results is not None:
        problems.append(f"{options.results} was not written, because there is no safeguard to remove.")
    report = replace(report, notes=problems + report.notes)
    if options.json:
        print_json(report)
    else:
        show(format_report(report, verbose=options.verbose), fitted=True)
    return _choose_exit_code(report, strict=options.strict)


def _adopt_test_options(options: Namespace) -> None:
    """Use the arguments of a test's `machine()` for the options that the command line leaves out."""
    for name, value in find_test_options(options.scenario).items():
        if getattr(options, name) is not None:
            continue
        if not isinstance(value, str | int):
            raise UsageError(f"the {name} of this machine() is an object: set it in the scenario instead, or give --{name}")
        setattr(options, name, value)


def _run_study(study: Study, workers: int | Pool, options: Namespace) -> Report:
    study.folder.mkdir(parents=True, exist_ok=True)
    with Interruptible() as interrupt, progress_bar(quiet=options.json) as progress:
        if study.is_resumed:
            tell("Resuming with the results of an earlier command.")
        task, log = progress.add_task("searching", total=1, told=""), ProgressLog(quiet=options.json)

        def show_progress(stage: str, done: int, total: int) -> None:
            progress.update(task, description=stage, completed=done, total=total)
            log.tell(stage, done, total, "")

        return study.run(workers, interrupt, show_progress)


def _choose_exit_code(report: Report, *, strict: bool) -> int:
    if report.failure is not None:
        return FAILED
    if report.interrupted:
        return INTERRUPTED
    has_gaps = any(entry.is_gap() for entry in report.safeguards)
    has_doubts = any(doubt.prevents_pass(strict=True) for doubt in report.doubts)
    if strict and (has_gaps or has_doubts or not report.safeguards):
        return UNKNOWN
    return VALID
