"""Render the results of a campaign as terminal lines and as a script-free HTML page."""

import shlex
from collections.abc import Mapping

import msgspec

from ..formatting import clean, format_count
from ..page import render_template
from .stats import Tally

__all__ = ["CampaignReport", "FailureGroup", "campaign_page", "failure_lines", "seed_lines"]

SEEDS = 8
"""The most seeds that are listed individually."""


class FailureGroup(msgspec.Struct, frozen=True):
    """The failures that share a property and an evidence kind.

    There are `times` of them, from `seeds` different seeds.  `reason` and `actions` describe the one with the fewest actions, which is
    schedule `number` of `seed`.
    """

    property: str
    kind: str
    times: int
    seeds: int
    reason: str
    actions: int
    seed: int
    number: int


class CampaignReport(msgspec.Struct, frozen=True):
    """The results of a campaign.  `seeds` maps each seed to its number of schedules.  `groups` starts with the most frequent failure."""

    scenario: str
    mutant: str | None
    budget: str | None
    faults: str | None
    seeds: Mapping[int, int]
    tally: Tally
    groups: tuple[FailureGroup, ...]
    nemesis: str | None = None
    persistence: str | None = None


def seed_lines(seeds: Mapping[int, int]) -> list[str]:
    """Return lines with the number of schedules per seed, or one total if there are many seeds."""
    if len(seeds) <= SEEDS:
        return [f"Seed {seed}: {format_count(number, 'schedule')}." for seed, number in seeds.items()]
    return [f"{len(seeds):,} seeds: {format_count(sum(seeds.values()), 'schedule')}."]


def failure_lines(report: CampaignReport) -> list[str]:
    """Return lines for each group of failures, with the command that shrinks its shortest failure."""
    lines = []
    for group in report.groups:
        of = f" of {group.seeds} seeds" if group.seeds > 1 else ""
        lines += [
            "",
            f"{clean(group.property, 80)} fails: {clean(group.kind, 80)}, in {format_count(group.times, 'schedule')}{of}",
            f"    {clean(group.reason, 300)}",
            f"    shrink the shortest, of {format_count(group.actions, 'action')}: {command(report, group)}",
        ]
    return lines


def command(report: CampaignReport, group: FailureGroup) -> str:
    """Return the command that reruns and shrinks the shortest failure of a group."""
    chosen = ["--seed", str(group.seed), "--start", str(group.number), "--examples", str(group.number + 1)]
    words = ["killpoint", "explore", report.scenario, *chosen]
    for name in ("mutant", "budget", "faults", "nemesis", "persistence"):
        value = getattr(report, name)
        words += [f"--{name}", value] if value else []
    return shlex.join(words)


def campaign_page(report: CampaignReport, file: str = "FILE") -> str:
    """Return the report of a results `file` as a complete HTML page.  The markup is in `templates/campaign.html`."""
    tally = report.tally
    return render_template(
        "campaign.html",
        report=report,
        failures=[
            (group.property, group.kind, f"{group.times:,}", group.reason, str(group.actions), command(report, group))
            for group in report.groups
        ],
        replays=[("all", shlex.join(["killpoint", "campaign", file, "--failures", "failures"]))]
        + [(group.kind, f"killpoint replay failures/seed-{group.seed}-number-{group.number}.json") for group in report.groups],
        properties=[(name, _format_counts(counts), tally.reasons.get(name, "")) for name, counts in sorted(tally.properties.items())],
        doubts=[
            *((doubt.severity.value, doubt.code, doubt.message, doubt.remedy) for doubt in tally.doubts),
            *(("waived", doubt.code, doubt.message, doubt.remedy) for doubt in tally.waived),
        ],
        gaps=[(gap.check, gap.mark.reason) for gap in tally.decide().gaps],
        faults=_total_rows(tally.struck),
        operations=_total_rows(tally.operations),
        points=[(name, f"{number:,}") for name, number in _largest_first(tally.boundaries)],
        seeds=[(str(seed), f"{number:,}") for seed, number in report.seeds.items()],
    )


def _total_rows(table: Mapping[str, Mapping[str, int]]) -> list[tuple[str, str, str]]:
    """Return (name, total, breakdown) for each entry, sorted by name."""
    return [(name, f"{sum(counts.values()):,}", _format_counts(counts)) for name, counts in sorted(table.items())]


def _format_counts(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{name} {number:,}" for name, number in _largest_first(counts) if number)


def _largest_first(counts: Mapping[str, int]) -> list[tuple[str, int]]:
    return sorted(counts.items(), key=lambda item: (-item[1], item[0]))
