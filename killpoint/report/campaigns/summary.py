"""Render a `Tally` for the terminal, as a short summary or as tables."""

from collections.abc import Iterable, Mapping

from rich.columns import Columns
from rich.console import Group, RenderableType
from rich.padding import Padding
from rich.table import Table
from rich.text import Text

from ...properties.verdict import Status
from ...sim.base.doubts import Severity
from ..commands import name_verbose
from ..doubts import advise_waiver, describe_waived, format_doubt, list_codes, list_replay
from ..formatting import clean, format_count
from ..handled import count_errors, describe_errors
from .checked import describe_guesses, describe_judged
from .failover import describe_failover
from .stats import NO_PHASE, Tally
from .threaded_code import describe_slow_starts

__all__ = ["short_summary", "summary_table"]

_NOT_KILL_POINTS = ("send", "deliver", "disk")
_MEANINGS = {
    "ineffective": "N of M: only N of the injected faults changed something, for example by holding back a message",
    "nothing": "no effect: the host was already down, paused or partitioned, no host had the role, or the fault did not apply",
    "over-budget": "over budget: a quorum-safe run may not impair this many hosts, or max_faulty_hosts was reached",
    "never-reached": "not reached: the injection point was not reached before the faults ended",
    "run-ended": "run ended: a violation ended the run before the fault was due",
    "info": "info: the client did not learn whether the operation took effect",
}
"""Explanations of columns.  Each is printed below its table if the column has a nonzero count."""
FEWER = "fewer verdicts than runs: liveness is checked only if the faults left a quorum and no other property failed"
_STYLES = {Status.VALID: "bold green", Status.INVALID: "bold red", Status.UNKNOWN: "bold yellow"}
_DOUBT_STYLES = {Severity.UNKNOWN: "bold yellow", Severity.WARNING: "yellow", Severity.NOTE: "dim", Severity.ADVICE: "dim"}


def short_summary(tally: Tally, *, resume: str = "", fixed: int = 0) -> RenderableType:
    """Return three lines: the size of the campaign, its faults and operations, and the verdict.

    The doubts come before the last line.  The reasons for failures are left to the caller.  `resume` has the options that continue the
    campaign, and `fixed` is the number of saved failures that now pass.
    """
    size = _describe_size(tally)
    if resume:
        size.append(f" (to continue: {resume})")
    verdict = _state_verdict(tally)
    if fixed:
        verdict.append(f"; {format_count(fixed, 'saved failure')} passed")
    causes = []
    if tally.status is Status.UNKNOWN:  # the exceptions often show why nothing was tested
        causes = [Text(line) for line in describe_errors(tally.errors)]
    elif tally.status is Status.VALID:
        if errors := count_errors(tally.errors):
            verdict.append(f"; {format_count(errors, 'exception')} failed nothing")
        verdict.append(f" ({name_verbose()} shows more)", style="dim")
    return Group(size, _describe_activity(tally), *causes, *_list_doubts(tally), *_advise(tally), verdict)


def _describe_activity(tally: Tally) -> Text:
    called = sum(sum(outcomes.values()) for outcomes in tally.operations.values())
    succeeded = sum(outcomes.get("ok", 0) for outcomes in tally.operations.values())
    parts = [tally.faults_text]
    if called:
        parts.append(f"{succeeded:,} of {format_count(called, 'operation')} ok")
    if not tally.has_failed:
        parts.append(tally.describe_longest())
    if tally.background_kinds and not tally.has_failed:
        parts.append(f"extra faults: {', '.join(clean(kind, 40) for kind in tally.background_kinds)}")
    lines = [", ".join(filter(None, parts)), tally.describe_time_limits(), "" if tally.has_failed else _describe_lists(tally)]
    return Text("\n".join(filter(None, lines)))


def summary_table(tally: Tally, *, lists_untried: bool = True) -> RenderableType:
    """Return the full summary with tables, for a terminal of at least 80 columns."""
    parts: list[RenderableType] = [_headline(tally)]
    if tally.struck:
        parts += [Padding(_faults(tally), ABOVE), *_explain_columns([*tally.idle.values(), {"ineffective": len(tally.ineffective)}])]
    tables = [table for table in (_operations(tally), _properties(tally)) if table.row_count]
    if tables:
        # Each table includes its blank line, so the gap remains when a narrow terminal stacks the tables.
        parts += [Columns([Padding(table, (1, 4, 0, 0)) for table in tables], padding=0), *_explain_columns(tally.operations.values())]
        if any(sum(counts.values()) < tally.schedules for counts in tally.properties.values()):
            parts.append(Padding(Text(FEWER, style="dim"), (0, 0, 0, 2)))
    if tally.judged:
        parts.append(Padding(Text(describe_judged(tally.judged)), ABOVE))
    if tally.guessed_effects:
        parts.append(Text(describe_guesses(tally.guessed_effects)))
    crossed = _kill_points(tally)
    if crossed is not None:
        parts += [Padding(Text("kill points reached", style="dim"), ABOVE), Padding(crossed, (0, 0, 0, 2))]
    for title, counts in (("schedules by nemesis", tally.nemeses), ("runs in which a condition held", tally.conditions)):
        if counts:
            ordered = sorted(counts.items(), key=lambda item: (-item[1], item[0]))
            line = Text(", ".join(f"{clean(name, 80)} {number:,}" for name, number in ordered))
            parts += [Padding(Text(title, style="dim"), ABOVE), Padding(line, (0, 0, 0, 2))]
    if work := tally.describe_work():
        parts += [Padding(Text("work by main nemesis", style="dim"), ABOVE), Padding(Text(work), (0, 0, 0, 2))]
    return Group(*parts, Text(), *_verdict(tally, lists_untried=lists_untried))


ABOVE = (1, 0, 0, 0)


def _explain_columns(counts: Iterable[Mapping[str, int]]) -> list[RenderableType]:
    """Return the explanations of the columns that have a nonzero count."""
    counted = {name for row in counts for name, number in row.items() if number}
    return [Padding(Text(meaning, style="dim"), (0, 0, 0, 2)) for name, meaning in _MEANINGS.items() if name in counted]


def _describe_size(tally: Tally) -> Text:
    size = f"  {format_count(tally.schedules, 'schedule')}, {tally.virtual_seconds:,.0f} virtual seconds"
    if tally.wall_seconds > 0:
        size += f" in {tally.wall_seconds:,.1f} s"
    return Text.assemble((clean(tally.scenario, 60), "bold"), size)


def _headline(tally: Tally) -> Text:
    line = _describe_size(tally)
    if 0 < 2 * tally.wall_seconds <= tally.virtual_seconds:
        line.append(f" ({tally.virtual_seconds / tally.wall_seconds:,.0f} times real time)")
    return line.append(f", {format_count(tally.messages, 'message')} ({tally.dropped:,} dropped)")


def _faults(tally: Tally) -> Table:
    ended = any(idle.get("run-ended") for idle in tally.idle.values())
    effects = ("nothing", "over-budget", "never-reached", *(("run-ended",) if ended else ()))
    table = _table("fault", "injected", "in phase", "no\neffect", "over\nbudget", "not\nreached", *(("run\nended",) if ended else ()))
    table.columns[2].justify = "left"
    table.columns[2].no_wrap = False
    for kind in sorted(tally.struck):
        phases, idle = tally.struck[kind], tally.idle.get(kind, {})
        total = sum(phases.values())
        ordered = sorted(phases.items(), key=lambda item: (-item[1], item[0]))
        # Leave the cell empty if the hosts report no phases.
        words = ", ".join(f"{clean(phase, 24)} {number:,}" for phase, number in ordered) if [*phases] != [NO_PHASE] else ""
        cells = [_number(idle.get(effect, 0)) for effect in effects]
        effective = total - tally.ineffective.get(kind, 0)
        injected = f"{total:,}" if effective == total else f"{effective:,} of {total:,}"
        table.add_row(clean(kind, 24), Text(injected, style="" if effective else "bold yellow"), words, *cells)
    return table


def _operations(tally: Tally) -> Table:
    table = _table("operation", "ok", "fail", "info")
    for function in sorted(tally.operations):
        counts = tally.operations[function]
        succeeded = counts.get("ok", 0)
        style = "" if succeeded else "bold yellow"
        cells = [_number(counts.get(outcome, 0)) for outcome in ("fail", "info")]
        table.add_row(clean(function, 24), Text(f"{succeeded:,}", style=style), *cells)
    return table


def _properties(tally: Tally) -> Table:
    table = _table("property", "valid", "invalid", "unknown")
    for name, counts in tally.properties.items():
        failed, undecided = counts.get("invalid", 0), counts.get("unknown", 0)
        table.add_row(
            clean(name, 40),
            _number(counts.get("valid", 0)),
            Text(f"{failed:,}", style="bold red") if failed else _number(0),
            Text(f"{undecided:,}", style="bold yellow") if undecided else _number(0),
        )
    return table


def _kill_points(tally: Tally) -> Text | None:
    """Return the hit count of each named kill point.  Sends, deliveries and disk operations are left out."""
    names = [name for name in sorted(tally.boundaries) if name.split(":")[0] not in _NOT_KILL_POINTS]
    return Text(", ".join(f"{clean(name, 40)} {tally.boundaries[name]:,}" for name in names)) if names else None


def _describe_lists(tally: Tally) -> str:
    return "; ".join(filter(None, [tally.describe_lists(), tally.describe_remaining(tally.wall_seconds)]))


def _verdict(tally: Tally, *, lists_untried: bool) -> list[RenderableType]:
    """Return the notes, the doubts, the reasons of failed properties, and the verdict line."""
    background = tally.describe_background()
    untried = tally.describe_untried() if lists_untried else ""
    notes = (
        *([] if tally.has_failed else [tally.describe_longest(), _describe_lists(tally), untried]),
        tally.describe_time_limits(),
        describe_failover(tally.failover, has_kills=tally.has_kills),
        background,
        *describe_errors(tally.errors),
        *([] if tally.has_failed else describe_slow_starts(tally.threaded_code)),
    )
    lines = [Text(line) for line in notes if line]
    lines += _list_doubts(tally)
    for name, reason in tally.reasons.items():
        if tally.properties[name].get("invalid"):
            lines.append(Text(f"{clean(name, 60)}: {clean(reason, 600)}", style="red"))
    return [*lines, *_advise(tally), _state_verdict(tally)]


def _list_doubts(tally: Tally) -> list[Text]:
    """Return the gaps, the waived and the open doubts, and the messages of the operations that never succeeded."""
    lines = [Text(line) for line in (tally.describe_gaps(), describe_waived(tally.waived)) if line]
    for doubt in tally.doubts:
        lines.append(Text(format_doubt(doubt), style=_DOUBT_STYLES[doubt.severity]))
        lines += [Text(line, no_wrap=True, overflow="ignore") for line in list_replay(doubt.replay)]  # a wrapped command cannot be copied
    return lines + [Text(line) for line in tally.call_error_lines]


def _advise(tally: Tally) -> list[Text]:
    if tally.schedules and not tally.has_failed and (advice := advise_waiver(tally.blocking)):
        return [Text(advice)]
    return []


def _state_verdict(tally: Tally) -> Text:
    return Text.assemble("verdict ", (tally.status.value, _STYLES[tally.status]), f"  {_explain_verdict(tally)}")


def _explain_verdict(tally: Tally) -> str:
    """Return the text after the verdict: the failed properties, a vacuous campaign, the unknown properties, or that all held."""
    every = len(tally.properties)
    of = f"of {every} {'property' if every == 1 else 'properties'}"
    failed = [name for name, counts in tally.properties.items() if counts.get("invalid")]
    if failed:
        return f"{len(failed)} {of} failed: {', '.join(clean(name, 60) for name in failed)}"
    codes = list_codes(tally.blocking)
    if "nothing-ok" in codes:
        return "vacuous: no operation was ever ok, so the properties were not tested"
    if codes and every:
        return f"none {of} failed, but doubts remain: {', '.join(codes)}"
    undecided = [name for name, counts in tally.properties.items() if counts.get("unknown")]
    if undecided:
        return f"none {of} failed, {len(undecided)} undecided: {', '.join(clean(name, 60) for name in undecided)}"
    held = f"{every} {of} held" if every else "no property was checked"
    return f"{held}, but not everything was tested (see above)" if tally.warnings else held


def _table(first: str, *rest: str) -> Table:
    table = Table(box=None, padding=(0, 2, 0, 0), header_style="dim", pad_edge=False)
    table.add_column(first, no_wrap=True)
    for name in rest:
        table.add_column(name, justify="right", no_wrap=True)
    return table


def _number(value: int) -> Text:
    return Text(f"{value:,}", style="" if value else "dim")
