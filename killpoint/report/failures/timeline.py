"""Merge the actions of a schedule and the steps of its story into one timeline, and format it for a terminal."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import cache, partial
from math import inf, isclose
from typing import NamedTuple

from msgspec.structs import replace

from ...properties._support.phrases import escape_unprintable
from ...properties.history import Operation, Outcome, is_refusal, render
from ...sim.base.frames import name_package
from ...sim.record import Record, Strike, is_stall
from ...sim.schedule import Call, Inject
from ..formatting import call_text, clean, format_count, seconds, short
from ..text import ScheduleRow, list_run_rows, strike_text
from .crash_report import CrashReport, CrashSite, describe_damage
from .eliding import elide
from .fitting import WIDTH, abridge_line, note_omission, wrap_line
from .story import SourceLine, Story, TimelineRow, locate_lines

__all__ = ["ACTIONS", "FailureTimeline", "build_timeline", "describe_row", "fit_timeline", "name_hosts"]

ACTIONS = ("call", "fault", "action")
"""The kinds of row that are not steps."""

_MOST_ACTIONS = 26
"""The most actions that all get a row, besides the calls of the evidence.  A shrunk schedule rarely has more."""
_KEPT_ACTIONS = 10
"""The actions that a longer schedule keeps.  Each may take two lines, and the steps need the other half of a report."""
_MOST_CALLS = 8
"""The last calls of the evidence that get a row although they are no action.  A linearization shows seven."""
_ROW_LINES = 3
"""The most lines for the text of a step."""
_SHORTEST = 30
"""The characters that a text and its outcome each keep."""
_NEXT_LINE = WIDTH * 2 // 3
"""The characters that a second line adds, after its indentation and a break at a word."""
_SAME = "the same"
_HOSTS = 3
"""The most receivers that a row names."""


class FailureTimeline(NamedTuple):
    """The `rows` of a failure in the order of time.  A cut text must still show the `values`.  `ending` counts the actions without a row."""

    rows: tuple[TimelineRow, ...]
    values: tuple[str, ...] = ()
    ending: tuple[str, ...] = ()

    def list_calls(self) -> set[int]:
        """Return the ids of the calls that have a row."""
        return {row.operation for row in self.rows if row.kind == "call" and row.operation is not None}


def build_timeline(record: Record, story: Story | None, crashes: CrashReport | None = None) -> FailureTimeline:
    """Return each action of a failing run once, the calls of its evidence, and the steps of its story."""
    planned, ending = list_run_rows(record, has_reads=False)
    steps = story.steps if story else ()
    evidence = record.failure.evidence if record.failure else None
    named = evidence.operations if evidence else ()
    calls = {operation.id: operation for operation in record.history.operations}
    sites = crashes.crashes if crashes else ()
    rows = list(_list_actions(record, planned, calls, sites))
    wanted = [*named[-_MOST_CALLS:], *(step.operation for step in steps if not step.is_context)]
    rows += [_describe_call(calls.pop(number)) for number in wanted if number in calls]
    rows = [replace(row, text=f"{row.text} in the read-back") if row.operation in record.read_back else row for row in rows]
    rows += _list_damage(sites, rows)
    if named and not any(step.mark for step in steps):
        decisive = record.history.operation(named[-1])
        mark = "wrong"
        if is_stall(record):  # its evidence may name the last call that worked
            mark = "" if decisive.ok else "stalls"
        rows = [replace(row, mark=mark) if row.kind == "call" and row.operation == decisive.id else row for row in rows]
    rows = sorted([*rows, *steps], key=lambda row: (round(row.time, 6), row.index))
    rows, note = _drop_actions(rows, named[-_MOST_CALLS:])
    return FailureTimeline(tuple(rows), story.values if story else (), (*note, *ending))


def _list_damage(crashes: Sequence[CrashSite], actions: Sequence[TimelineRow]) -> Iterator[TimelineRow]:
    """Yield the effects of crashes on the disks.  Hosts that suffer the same at once share a row."""
    hosts: dict[tuple[float, str], list[str]] = {}
    for crash in crashes:
        for text in describe_damage(crash):
            hosts.setdefault((crash.time, text), []).append(crash.host)
    for (time, text), names in hosts.items():
        index = max((row.index for row in actions if row.time <= time), default=0)
        yield TimelineRow(time, index, names[0], "damage", text, others=tuple(names[1:]))


def _list_actions(
    record: Record, planned: Sequence[ScheduleRow], calls: dict[int, Operation], crashes: Sequence[CrashSite]
) -> Iterator[TimelineRow]:
    """Yield a row for each row of the schedule.  Remove the calls that they show from `calls`."""
    strikes = {strike.action: strike for strike in record.strikes if strike.struck}
    started: dict[tuple[str, str], list[Operation]] = {}
    for operation in calls.values():
        started.setdefault((operation.process.partition(".")[0], operation.function), []).append(operation)
    index = 0
    for row in planned:
        action = None if row.action is None else record.schedule.actions[row.action]
        _, what, when, effect = row.cells
        shown = TimelineRow(row.time, index, "", "action", "; ".join(filter(None, (f"{what} {when}".rstrip(), effect))))
        if isinstance(action, Inject) and row.action in strikes:
            strike = strikes[row.action]
            if any(crash.time == strike.time and (crash.before or crash.lost) for crash in crashes):  # the next rows say more
                strike = replace(strike, sites={}, losses=(), detail="")
            elif strike.losses:  # what the disk kept says more than where the program was
                strike = replace(strike, sites={})
            shown = _describe_fault(strike, what, when)
        elif isinstance(action, Call) and row.action not in record.missed:
            own = [call for call in started.get((action.client, action.operation), ()) if call.id in calls]
            # The calls of a real run begin late.
            call = next((call for call in own if call.invoked_at > action.at or isclose(call.invoked_at, action.at)), None)
            shown = shown if call is None else _describe_call(calls.pop(call.id))
        # A row without an event follows the previous action.
        index = shown.index if shown.time == row.time else index
        yield shown


def _describe_call(call: Operation) -> TimelineRow:
    if call.ok:
        outcome = f"-> {render(call.result)}"
    elif is_refusal(call):
        outcome = f"raises {call.result}"
    elif call.completed_at is None:
        outcome = "has not returned"
    else:
        outcome = "fails" if call.outcome is Outcome.FAIL else "has an unknown outcome"
        outcome += f": {call.error}" if call.error else ""
    client, text = call.process.partition(".")[0], clean(call_text(call.function, call.argument))
    return TimelineRow(call.invoked_at, call.invoked, client, "call", text, (), clean(outcome), call.completed_at, call.id)


def _describe_fault(strike: Strike, what: str, when: str) -> TimelineRow:
    """Return the row of a fault at the time at which it struck.  The column of hosts has a single target."""
    host = strike.hosts[0] if len(strike.hosts) == 1 else ""
    effect = strike_text(replace(strike, hosts=()) if host else strike, at_length=True).removeprefix("injected").lstrip(", ")
    return TimelineRow(strike.time, strike.index, host, "fault", "; ".join(filter(None, (f"{what} {when}".rstrip(), effect))))


def name_hosts(row: TimelineRow) -> str:
    """Return the host of a row, with its receivers as in `n1 > n2, n3`."""
    names = row.receivers or (row.host, *row.others)
    listed = f"{names[0]} +{len(names) - 1}" if len(names) > _HOSTS else ", ".join(names)
    return clean(f"{row.host} > {listed}" if row.receivers else listed, 80)


def describe_row(rows: Sequence[TimelineRow], place: int) -> str:
    """Return the words that follow the outcome of a row: its end, its count and its call, where the other rows leave them open."""
    row = rows[place]
    if row.kind == "call":
        ended = inf if row.ended is None else row.ended
        overlaps = any(other.time < ended and other.operation != row.operation for other in rows[place + 1 :])
        return f" at {seconds(ended)}" if overlaps and row.ended is not None else ""
    words = f" ({row.count} in all)" if row.count > 1 else ""
    calls = [other for other in rows[:place] if other.kind == "call"]
    call = next((other for other in calls if other.operation == row.operation), None)
    if call is None:
        return words
    others = [other for other in calls if other is not call and (other.ended is None or other.ended > row.time)]
    if call is not calls[-1] or others:
        words += f", for {call.host}'s {call.text.partition('(')[0]}"
    return words


def fit_timeline(timeline: FailureTimeline, room: int, context_room: int | None = None) -> list[str]:
    """Return the actions, and the steps of the lowest ranks that fit `room` lines.  Steps that are context must fit `context_room` too."""
    rows = timeline.rows
    shorten = cache(partial(_shorten, timeline))
    chosen = {place for place, row in enumerate(rows) if not row.rank}
    lines = _format_rows([rows[place] for place in sorted(chosen)], shorten)
    for place in sorted(set(range(len(rows))) - chosen, key=lambda place: rows[place].rank):
        longer = _format_rows([rows[each] for each in sorted({*chosen, place})], shorten)
        if len(longer) + len(timeline.ending) >= room:  # the last line may have to count the other steps
            break
        if rows[place].is_context and context_room is not None and len(longer) > context_room:
            break
        lines = longer
        chosen.add(place)
    missing = sum(not row.is_context for place, row in enumerate(rows) if place not in chosen)
    note = [f"    ... {format_count(missing, 'more step')} (-v shows more)"] if missing else []
    return [*lines, *timeline.ending, *note]


def _drop_actions(rows: Sequence[TimelineRow], named: Sequence[int]) -> tuple[list[TimelineRow], list[str]]:
    """Return the rows without most actions of a long schedule, and a line that counts those actions.

    The `named` calls stay.  The faults come next, because they explain the restarts and the losses.  The latest come first.
    """
    actions = [place for place, row in enumerate(rows) if row.kind in ACTIONS and row.operation not in named]
    if len(actions) <= _MOST_ACTIONS:
        return list(rows), []
    actions.sort(key=lambda place: rows[place].kind == "fault")
    dropped = set(actions[:-_KEPT_ACTIONS])
    return [row for place, row in enumerate(rows) if place not in dropped], [note_omission(len(dropped), "more action")]


def _shorten(timeline: FailureTimeline, row: TimelineRow, limit: int) -> str:
    """Return the text and the outcome of a row in about `limit` characters.  Errors, faults and conditions are wrapped instead."""
    if row.kind not in ("call", "request", "statement", "change", "disk"):
        return f"{row.text} {row.outcome}".rstrip()
    text = _elide_row(timeline, row, limit)
    return text if len(text) <= limit else _elide_row(timeline, row, limit + _NEXT_LINE)


def _elide_row(timeline: FailureTimeline, row: TimelineRow, limit: int) -> str:
    alike = [other for other in timeline.rows if other.kind == row.kind]
    outcome = row.outcome
    if outcome.startswith("->"):
        answer, bracket, fate = outcome.rpartition("  (") if "  (" in outcome else (outcome, "", "")
        room = max(limit - len(row.text) - len(fate) - 3, _SHORTEST)
        outcome = elide(answer, sorted({other.outcome for other in alike} - {outcome}), timeline.values, room) + bracket[1:] + fate
    text = elide(row.text, sorted({other.text for other in alike}), timeline.values, max(limit - len(outcome) - 1, 2 * _SHORTEST))
    return f"{text} {outcome}".rstrip()


def _format_rows(rows: Sequence[TimelineRow], shorten: Callable[[TimelineRow, int], str]) -> list[str]:
    times = max((len(seconds(row.time)) for row in rows), default=0)
    hosts = max((len(short(row.host, 20)) for row in rows if row.kind in ACTIONS), default=0)
    lines: list[str] = []
    for place, (row, sources) in enumerate(zip(rows, _name_sources(rows), strict=True)):
        start = f"    {seconds(row.time):>{times}}  "
        indent = len(start) + 4
        if row.kind not in ACTIONS:
            start += f"  {name_hosts(row)}  "
        elif hosts:
            start += f"{short(row.host, 20):{hosts}}  "
        end = describe_row(rows, place) + (f"  <- {row.mark}" if row.mark else "")
        line = escape_unprintable(start + shorten(row, WIDTH - len(start + end)) + end)
        block = wrap_line(line, indent=indent) if row.kind == "fault" else abridge_line(line, _ROW_LINES, indent=indent)
        if sources and len(f"{block[-1]}  {sources}") <= WIDTH:
            block[-1] += f"  {sources}"
        elif sources:
            block += abridge_line(" " * indent + sources, 2, indent=indent + 1)
        lines += block
    return lines


def _name_sources(rows: Sequence[TimelineRow]) -> Iterator[str]:
    """Yield the functions of each row, as in `[log.py:74 append < 198 on_put]`.

    A caller in the same package is left out if most rows share it, but not the sender of a request or the handler of an error.
    Lines that an earlier row has named appear only as their functions.
    """
    located = [row for row in rows if row.sources]
    counts = Counter((line.file, line.function) for row in located for line in row.sources)
    named: list[tuple[SourceLine, ...]] = []
    for row in rows:
        sources = row.sources
        if len(sources) > 1 and row.kind not in ("error", "request") and name_package(sources[0].file) == name_package(sources[1].file):
            is_shared = 2 * counts[sources[1].file, sources[1].function] > len(located) > 2
            sources = sources[:1] if is_shared else sources
        if not sources:
            yield ""
            continue
        names = " < ".join(line.function for line in sources) if sources in named else locate_lines(sources)
        if named[-1:] == [sources] and len(names) > len(_SAME):
            names = _SAME
        named.append(sources)
        yield clean(f"[{names}]")
