"""The results of a campaign in lines for a terminal, and as a page without scripts."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping

import msgspec

from .formatting import clean, counted
from .page import asset, safe
from .stats import Tally

__all__ = ["CampaignReport", "Group", "campaign_page", "failure_lines", "seed_lines"]

SEEDS = 8
"""Seeds that are listed one by one."""


class Group(msgspec.Struct, frozen=True):
    """Failures with the same property and kind of evidence, `times` in all, with so many `seeds`.

    `reason` and `actions` are those of the one with the fewest actions, which is schedule `number` of `seed`.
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
    """What a campaign has come to.  `seeds` says how many schedules of each were run; `groups` begins with the most frequent failures."""

    scenario: str
    mutant: str | None
    budget: str | None
    faults: str | None
    seeds: Mapping[int, int]
    tally: Tally
    groups: tuple[Group, ...]


def seed_lines(seeds: Mapping[int, int]) -> list[str]:
    """How much was run of which seeds."""
    if len(seeds) <= SEEDS:
        return [f"Seed {seed}: {counted(number, 'schedule')}." for seed, number in seeds.items()]
    return [f"{len(seeds):,} seeds: {counted(sum(seeds.values()), 'schedule')}."]


def failure_lines(report: CampaignReport) -> list[str]:
    """The failures by property and kind, each with how to get at its shortest."""
    lines = []
    for group in report.groups:
        of = f" of {group.seeds} seeds" if group.seeds > 1 else ""
        lines += [
            "",
            f"{clean(group.property, 80)} fails: {clean(group.kind, 80)}, in {counted(group.times, 'schedule')}{of}",
            f"    {clean(group.reason, 300)}",
            f"    shrink the shortest, of {counted(group.actions, 'action')}: {command(report, group)}",
        ]
    return lines


def command(report: CampaignReport, group: Group) -> str:
    """What to paste to run a group's shortest failure again, and shrink it."""
    chosen = ["--seed", str(group.seed), "--start", str(group.number), "--examples", str(group.number + 1)]
    words = ["killpoint", "explore", report.scenario, *chosen]
    for name in ("mutant", "budget", "faults"):
        value = getattr(report, name)
        words += [f"--{name}", value] if value else []
    return shlex.join(words)


def campaign_page(report: CampaignReport) -> str:
    """A page with the same, and with what struck and what was crossed."""
    tally, groups, seeds = report.tally, report.groups, report.seeds
    title = f"{clean(report.scenario, 200)}: {tally.status.value}"
    planted = f" with the planted bug {clean(report.mutant, 100)}" if report.mutant else ""
    tiles = {
        "schedules": f"{tally.schedules:,}",
        "seeds": f"{len(seeds):,}",
        "virtual seconds": f"{tally.virtual_seconds:,.0f}",
        "failures": f"{sum(group.times for group in groups):,}",
    }
    shown = "".join(f"<div><dt>{name}</dt><dd>{text}</dd></div>" for name, text in tiles.items())
    failures = [
        (group.property, group.kind, f"{group.times:,}", group.reason, str(group.actions), command(report, group)) for group in groups
    ]
    struck = [(kind, f"{sum(phases.values()):,}", _counts(phases)) for kind, phases in sorted(tally.struck.items())]
    operations = [(name, f"{sum(outcomes.values()):,}", _counts(outcomes)) for name, outcomes in sorted(tally.operations.items())]
    properties = [
        (name, _counts(counts), "" if counts.get("valid") and not counts.get("invalid") else tally.reasons.get(name, ""))
        for name, counts in sorted(tally.properties.items())
    ]
    crossed = [(name, f"{number:,}") for name, number in sorted(tally.boundaries.items(), key=lambda item: (-item[1], item[0]))]
    sections = (
        _table("Failures", ("property", "kind", "schedules", "for example", "actions", "to shrink the shortest"), failures),
        _table("Properties", ("property", "verdicts", "first reason"), properties),
        _table("Faults", ("kind", "struck", "in phase"), struck),
        _table("Operations", ("operation", "called", "ended"), operations),
        _table("Boundaries", ("boundary", "crossed"), crossed),
        _table("Seeds", ("seed", "schedules"), [(str(seed), f"{number:,}") for seed, number in seeds.items()]),
        _table("Not put to the test", ("",), [(warning,) for warning in tally.warnings]),
    )
    head = f'<header><h1><span class="badge {tally.status.value}">{tally.status.value}</span> {safe(clean(report.scenario, 200))}'
    return "".join(
        (
            '<!doctype html><html lang="en"><head><meta charset="utf-8">',
            '<meta name="viewport" content="width=device-width, initial-scale=1">',
            f"<title>{safe(title)}</title><style>{asset('drill.css')}td,th{{overflow-wrap:break-word}}</style></head><body><main>",
            f'{head}<small>{safe(planted)}</small></h1><dl class="tiles">{shown}</dl></header>{"".join(sections)}</main></body></html>\n',
        )
    )


def _counts(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{name} {number:,}" for name, number in sorted(counts.items(), key=lambda item: (-item[1], item[0])) if number)


def _table(title: str, head: Iterable[str], rows: Iterable[Iterable[str]]) -> str:
    """A section with a table; nothing if there are no rows."""
    body = "".join(f"<tr>{''.join(f'<td>{safe(clean(cell, 2000))}</td>' for cell in row)}</tr>" for row in rows)
    heads = "".join(f"<th>{safe(name)}</th>" for name in head)
    return f"<section><h2>{title}</h2><table><tr>{heads}</tr>{body}</table></section>" if body else ""
