"""`killpoint campaign FILE`: show the results of a campaign as tables or a page, and export its failing schedules."""

import json
from argparse import Namespace
from collections.abc import Sequence
from pathlib import Path

import msgspec

from ..explore.campaign.results import Results, ResultsError
from ..properties._support.atomic_write import write_atomically
from ..properties._support.unmasked_files import write_unmasked
from ..report.campaigns.campaign import CampaignReport, campaign_page, failure_lines, seed_lines
from ..report.campaigns.stats import as_json
from ..report.campaigns.summary import summary_table
from ..report.formatting import format_count
from .console import exit_code_for, print_json, refuse_foreign, refuse_unwritable, result_console, show, tell

__all__ = ["run", "show_report"]


def run(options: Namespace) -> int:
    """Show a results file and return the exit code for its verdict."""
    if options.html is not None:
        refuse_unwritable(options.html, options.file)
    with Results(options.file) as results:
        report = results.report()
        report.tally.is_strict = options.strict
        show_report(report, plain=options.json)
        if options.html is not None:
            write_atomically(options.html, [campaign_page(report, str(options.file)).encode()])
        if options.failures is not None:
            written = _write_failures(results, options.failures)
            if not options.json:
                message = f"{format_count(written, 'schedule')} written to {options.failures}; `killpoint shrink FILE` shrinks one."
                show(["", message if report.groups else f"Nothing failed, so nothing is written to {options.failures}."])
    return exit_code_for(report.tally.status)


def show_report(report: CampaignReport, *, plain: bool, deferred: Sequence[int] = (), verbose: bool = False) -> None:
    """Print the report to standard output, as JSON if `plain` is true."""
    if plain:
        head = {"scenario": report.scenario, "mutant": report.mutant, "verdict": report.tally.status.value}
        counts = {"seeds": report.seeds, "summary": json.loads(as_json(report.tally))}
        if deferred:
            counts["deferred"] = sorted(deferred)
        print_json(
            {**head, **counts, "doubts": report.tally.doubts, "failures": [msgspec.structs.asdict(group) for group in report.groups]}
        )
        return
    result_console().print(summary_table(report.tally, lists_untried=verbose), soft_wrap=False, crop=False)
    show(["", *seed_lines(report.seeds), *failure_lines(report)])


def _write_failures(results: Results, folder: Path) -> int:
    """Write each failing schedule to a file, and return the number of files.

    Raises:
        ResultsError: The folder cannot be written to.
    """
    written = 0
    for seed, failed in results.failures():
        if not failed.schedule:
            tell(f"Schedule {failed.number} of seed {seed} has no file: {failed.reason}")
            continue
        path = folder / f"seed-{seed}-number-{failed.number}.json"
        refuse_foreign(path)
        try:
            folder.mkdir(parents=True, exist_ok=True)
            write_unmasked(path, [failed.schedule.encode()])
        except OSError as error:
            raise ResultsError(f"{path} cannot be written: {error.strerror}") from None
        written += 1
    return written
