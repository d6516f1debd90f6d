"""`killpoint campaign FILE`: what the results of a campaign say, as tables, as a page, and as schedules to replay."""

from __future__ import annotations

import json
from argparse import Namespace
from pathlib import Path

import msgspec

from ..explore.campaign.results import Results, ResultsError
from ..properties._support.atomic_write import write_whole
from ..report.campaign import CampaignReport, campaign_page, failure_lines, seed_lines
from ..report.formatting import counted
from ..report.stats import as_json
from ..report.summary import summary_table
from .console import code_of, print_json, refuse_unwritable, result_console, show

__all__ = ["run", "show_report"]


def run(options: Namespace) -> int:
    """Show a file; the exit code says what is in it."""
    if options.html is not None:
        refuse_unwritable(options.html, options.file)
    with Results(options.file) as results:
        report = results.report()
        show_report(report, plain=options.json)
        if options.html is not None:
            write_whole(options.html, [campaign_page(report).encode()])
        if options.failures is not None:
            written = _write_failures(results, options.failures)
            if not options.json:
                told = f"{counted(written, 'schedule')} written to {options.failures}; `killpoint shrink FILE` shrinks one."
                show(["", told if written else f"Nothing failed, so nothing is written to {options.failures}."])
    return code_of(report.tally.status)


def show_report(report: CampaignReport, *, plain: bool) -> None:
    """Write it to standard output, `plain` as JSON."""
    if plain:
        head = {"scenario": report.scenario, "mutant": report.mutant, "verdict": report.tally.status.value}
        counts = {"seeds": report.seeds, "summary": json.loads(as_json(report.tally))}
        print_json({**head, **counts, "failures": [msgspec.structs.asdict(group) for group in report.groups]})
        return
    result_console().print(summary_table(report.tally), soft_wrap=False)
    show(["", *seed_lines(report.seeds), *failure_lines(report)])


def _write_failures(results: Results, folder: Path) -> int:
    """Write each failing schedule to a file; how many there are.

    Raises:
        ResultsError: the folder cannot be written to.
    """
    written = 0
    for seed, failed in results.failures():
        path = folder / f"seed-{seed}-number-{failed.number}.json"
        try:
            folder.mkdir(parents=True, exist_ok=True)
            write_whole(path, [failed.schedule.encode()])
        except OSError as error:
            raise ResultsError(f"{path} cannot be written: {error.strerror}") from None
        written += 1
    return written
