"""Add the actions of a schedule, and the damage of its crashes, to the steps of a story."""

from collections.abc import Iterator, Sequence
from math import isclose
from typing import Literal

from msgspec.structs import replace

from ...properties.history import Operation, Outcome, is_rejection, render
from ...sim.record import Record, Strike, is_stall
from ...sim.schedule import Call, Inject
from ..formatting import call_text, clean, short
from ..text import ScheduleRow, describe_strike, list_run_rows
from .crash_report import CrashReport, describe_damage
from .story import ACTIONS, MOST_NEEDED, Story, StoryRow

__all__ = ["RowLimit", "add_actions", "add_damage", "blames_event", "describe_actions", "describe_call", "drop_action", "list_cited_events"]

RowLimit = int | Literal["auto"] | None
"""The most rows of a story, `auto` for those of the long form, or None for all."""

_MOST_ACTIONS = 26
"""The most actions that all get a row, besides the calls of the evidence.  A shrunk schedule rarely has more."""
_KEPT_ACTIONS = 10
"""The actions that a longer schedule keeps.  Each may take two lines, and the steps need the other half of a report."""


def add_actions(record: Record, story: Story, limit: RowLimit = "auto") -> Story:
    """Return a story that had only steps with each action of the run once, and with the calls of its evidence.  Number its rows."""
    planned, ending = list_run_rows(record, has_reads=False)
    evidence = record.failure.evidence if record.failure else None
    named, cited = evidence.operations if evidence else (), list_cited_events(record)
    rows = list(describe_actions(record, planned))
    shown = {row.operation for row in rows}
    calls = {operation.id: operation for operation in record.history.operations if operation.id not in shown}
    wanted: list[int | None] = [call.id for call in calls.values() if call.invoked in cited]
    wanted += [step.operation for step in story.rows if not step.is_context]
    rows += [describe_call(calls[number]) for number in dict.fromkeys(wanted) if number in calls]
    rows = [replace(row, text=f"{row.text} in the read-back") if row.operation in record.read_back else row for row in rows]
    if named and not any(step.mark for step in story.rows):
        decisive = record.history.operation(named[-1])
        mark = "wrong"
        if is_stall(record):  # its evidence may name the last call that worked
            mark = "" if decisive.ok else "stalls"
        rows = [replace(row, mark=mark) if row.kind == "call" and row.operation == decisive.id else row for row in rows]
    rows = _sort([*rows, *story.rows])
    if record.failure is not None and not blames_event(record):
        last = max((row.index for row in rows), default=0)
        rows.append(StoryRow(record.ended, last, "", "action", f"{clean(record.failure.name)} does not hold", mark="fails"))
    if limit == "auto":
        kept = _drop_actions(rows, cited)
        story, rows = replace(story, other_actions=len(rows) - len(kept)), kept
    elif limit is not None:
        ranked = sorted(range(len(rows)), key=lambda place: (not rows[place].mark, rows[place].rank, -place))
        rows = [rows[place] for place in sorted(ranked[:limit])]
    return replace(story, rows=tuple(replace(row, number=number) for number, row in enumerate(rows, 1)), ending=tuple(ending))


def list_cited_events(record: Record) -> set[int]:
    """Return the events that the evidence cites.  Its last `MOST_NEEDED` calls are given by their invocations."""
    evidence = record.failure.evidence if record.failure else None
    if evidence is None:
        return set()
    calls = {call.id: call for call in record.history.operations}
    ends = {index: call for call in calls.values() for index in (call.invoked, call.completed)}
    cited = [ends[index] for index in evidence.events if index in ends] + [calls[each] for each in evidence.operations if each in calls]
    last = list(dict.fromkeys(call.invoked for call in reversed(cited)))[:MOST_NEEDED]
    return {*last, *(index for index in evidence.events if index not in ends)}


def blames_event(record: Record) -> bool:
    """Return True if the evidence ends with a call or an event that is wrong.

    An invariant may not even have read the last observation.  If the final state is wrong, the last host to report may be right.
    """
    evidence = record.failure.evidence if record.failure else None
    if evidence is None or evidence.operations:
        return evidence is not None
    if record.may_be_late:
        return False
    return bool(evidence.events) and not any(row.kind == "check" for row in evidence.rows)


def drop_action(story: Story, cited: set[int]) -> Story | None:
    """Return a story without its least telling call, or None if only the calls with `cited` events are left.

    The last call that only repeats an earlier row goes first, and else the oldest.  The calls that a step refers to go last.
    """
    calls = [row for row in story.rows if row.kind == "call" and not row.mark and cited.isdisjoint(row.events)]
    firsts = {(row.text, row.outcome): row for row in reversed(calls)}
    referred = {row.operation for row in story.rows if row.kind not in ACTIONS and not row.is_context}

    def rank(row: StoryRow) -> tuple[bool, int]:
        is_repeat = firsts[row.text, row.outcome] is not row
        return row.operation in referred, -row.number if is_repeat else row.number

    if not calls:
        return None
    dropped = min(calls, key=rank)
    return replace(story, rows=tuple(row for row in story.rows if row is not dropped), other_actions=story.other_actions + 1)


def add_damage(story: Story, report: CrashReport | None) -> Story:
    """Return a story with the effects of crashes on the disks.  Hosts that suffer the same at once share a row."""
    crashes = report.crashes if report else ()
    times = {crash.time for crash in crashes if crash.before or crash.lost}  # the new rows say more than the fault's outcome
    rows = [replace(row, outcome="") if row.kind == "fault" and row.time in times else row for row in story.rows]
    hosts: dict[tuple[float, str], list[str]] = {}
    for crash in crashes:
        for text in describe_damage(crash):
            hosts.setdefault((crash.time, text), []).append(crash.host)
    for (time, text), names in hosts.items():
        index = max((row.index for row in story.rows if row.kind in ACTIONS and row.time <= time), default=0)
        rows.append(StoryRow(time, index, names[0], "damage", text, others=tuple(names[1:])))
    return replace(story, rows=tuple(_sort(rows)))


def _sort(rows: Sequence[StoryRow]) -> list[StoryRow]:
    return sorted(rows, key=lambda row: (round(row.time, 6), row.index))


def describe_actions(record: Record, planned: Sequence[ScheduleRow]) -> Iterator[StoryRow]:
    """Yield a row for each row of the schedule, with its trace events."""
    calls = {operation.id: operation for operation in record.history.operations}
    strikes = {strike.action: strike for strike in record.strikes if strike.struck}
    started: dict[tuple[str, str], list[Operation]] = {}
    for operation in calls.values():
        started.setdefault((operation.process.partition(".")[0], operation.function), []).append(operation)
    effects: dict[int | None, list[int]] = {}
    for event in record.trace or ():
        effects.setdefault(event.cause, []).append(event.index)
    index = 0
    for row in planned:
        action = None if row.action is None else record.schedule.actions[row.action]
        _, what, when, effect = row.cells
        text = "; ".join(filter(None, (f"{what} {when}".rstrip(), effect)))
        shown = StoryRow(row.time, row.events[0] if row.events else index, "", "action", text, events=row.events)
        if row.action is not None and (began := record.loads.get(row.action)):
            shown = replace(shown, events=(record.history.operation(began[0]).invoked,))
        elif isinstance(action, Inject) and row.action in strikes:
            strike = strikes[row.action]
            shown = replace(_describe_fault(strike, what, when), events=(strike.index, *effects.get(strike.index, ())))
        elif isinstance(action, Call) and row.action not in record.missed:
            own = [call for call in started.get((action.client, action.operation), ()) if call.id in calls]
            # The calls of a real run begin late.
            call = next((call for call in own if call.invoked_at > action.at or isclose(call.invoked_at, action.at)), None)
            shown = shown if call is None else describe_call(calls.pop(call.id))
        # A row without an event follows the previous action.
        index = shown.index if shown.time == row.time else index
        yield shown


def describe_call(call: Operation) -> StoryRow:
    """Return the row of a call, at its start."""
    if call.ok:
        outcome = f"-> {render(call.result)}"
    elif is_rejection(call):
        outcome = f"raises {call.result}"
    elif call.completed_at is None:
        outcome = "has not returned"
    else:
        outcome = "fails" if call.outcome is Outcome.FAIL else "has an unknown outcome"
        outcome += f": {call.error}" if call.error else ""
    client, text = call.process.partition(".")[0], clean(call_text(call.function, call.argument))
    events = (call.invoked,) if call.completed is None else (call.invoked, call.completed)
    row = StoryRow(call.invoked_at, call.invoked, client, "call", text, (), clean(outcome), call.completed_at, call.id, events=events)
    return replace(row, function=clean(call.function), result=row.outcome if call.ok else "")


def _describe_fault(strike: Strike, what: str, when: str) -> StoryRow:
    """Return the row of a fault at the time at which it struck.  The column of hosts has a single target."""
    host = strike.hosts[0] if len(strike.hosts) == 1 else ""
    shown = replace(strike, hosts=()) if host else strike
    if strike.losses:  # what the disk kept says more than where the program was
        shown = replace(shown, sites={})
    place, effects = describe_strike(shown, at_length=True)
    text = "; ".join(filter(None, (f"{what} {when}".rstrip(), short(place, 400))))
    return StoryRow(strike.time, strike.index, host, "fault", text, outcome=short(effects, 400))


def _drop_actions(rows: Sequence[StoryRow], cited: set[int]) -> list[StoryRow]:
    """Return the rows without most actions of a long schedule.

    The actions with `cited` events stay.  The faults come next, because they explain the restarts and the losses.  The latest come first.
    """
    actions = [place for place, row in enumerate(rows) if row.kind in ACTIONS and cited.isdisjoint(row.events)]
    if len(actions) <= _MOST_ACTIONS:
        return list(rows)
    actions.sort(key=lambda place: rows[place].kind == "fault")
    dropped = set(actions[:-_KEPT_ACTIONS])
    return [row for place, row in enumerate(rows) if place not in dropped]
