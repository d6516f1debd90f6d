"""`killpoint ask FILE QUESTION`: replay a saved schedule, and answer a question about it."""

import shlex
from argparse import Namespace
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import asdict, fields, replace

import msgspec

from ..explore.campaign.abandon import abandon_runs
from ..properties._support.phrases import escape_unprintable
from ..report.answers.rows import Answer, AnswerRow, CallRow, ErrorRow, LineRow, TraceRow, TrafficRow, WriteRow
from ..report.answers.text import format_rows
from ..report.failures.fitting import wrap_lines
from ..report.failures.story import Story
from ..report.formatting import clean, format_count
from ..run import Run, read
from ..run.asking import Request, ask, describe_replay
from ..sim.base.run_options import RunOptions
from ..sim.codec import Failure
from ..sim.engines.debugging import ignoring_breakpoints
from ..sim.record import Record, list_stalled_calls
from ..sim.recovery import UNJUDGED
from ..sim.rerun import find_limit
from ..sim.scenario import Scenario
from ..sim.schedule import Schedule
from ..sim.session import execute
from .arguments import INTERRUPTED, VALID
from .console import print_json, show
from .interrupt import Interruptible
from .variants import asks_for_variant

__all__ = ["run"]

_VERSION = 1
"""The version of the JSON document.  New fields do not change it."""
_ROOM = 32
"""The lines for the rows.  The notes and the further questions take the rest of a screen."""


def run(options: Namespace) -> int:
    """Print the answer.  The exit code does not depend on the run's verdict."""
    filed, scenario = read(options.file)
    schedule = filed.schedule.replace(mutant=options.mutant) if asks_for_variant(options) else filed.schedule
    saved = None if asks_for_variant(options) else filed.failure

    def tell() -> Story | None:
        with ignoring_breakpoints():
            replayed = Run(_repeat_failure(schedule, scenario, saved), scenario)
            return None if replayed.failure is None else replayed._story

    options.heartbeat.begin("replaying the schedule")
    request = Request(**{each.name: getattr(options, each.name) for each in fields(Request)})
    stalled_at = None if saved is None else saved.stalled_at
    has_hung = saved is not None and saved.property == "NoHang"
    with Interruptible() as interrupt, abandon_runs(interrupt):
        request, answer = ask(request, schedule, scenario, tell, has_run=False, stalled_at=stalled_at, has_hung=has_hung)
    if interrupt:
        return INTERRUPTED
    if options.json:
        print_json(_document(request, answer, filed.failure))
    else:
        show(_format_answer(request, answer, filed.failure, options))
    return VALID


def _repeat_failure(schedule: Schedule, scenario: type[Scenario], saved: Failure | None) -> Record:
    """Return a traced run for the story.  A saved hang needs no new proof if a glance blames the same call in the same run."""
    if saved is not None and saved.property == "NoHang" and saved.stalled_calls is not None and not schedule.catch_up:
        record = execute(schedule, scenario, RunOptions(trace=True, brief=True))
        is_same = record.failure is not None and record.failure.signature == (saved.property, saved.kind)
        if is_same and (record.digest, list_stalled_calls(record)) == (saved.digest, saved.stalled_calls):
            return record
    return execute(schedule, scenario, RunOptions(trace=True))


def _compare(answer: Answer, saved: Failure | None) -> str:
    if saved is None:
        return describe_replay(answer.record, None, None)
    return describe_replay(answer.record, saved.digest, (saved.property, saved.kind))


def _format_answer(request: Request, answer: Answer, saved: Failure | None, options: Namespace) -> list[str]:
    lines: list[str] = []
    shown = 0
    for group in format_rows(answer.rows, full=request.full):
        if lines and request.limit is None and request.question not in ("lines", "trace") and len(lines) + len(group) > _ROOM:
            break
        lines += group
        shown += 1
    is_cut = not request.full and any("\u2026" in line or "..." in line for line in lines)
    omitted = answer.omitted + len(answer.rows) - shown
    if omitted:
        lines.append(f"    ... {format_count(omitted, 'more row')}")
    notes = [*answer.notes, _compare(answer, saved)]
    if any(isinstance(row, LineRow) and not row.count for row in answer.rows):
        notes.insert(0, "A line with - did not run.")
    lines = [
        *(lines or [f"No {'requests' if request.question == 'trace' else request.question} to show."]),
        "",
        *wrap_lines(clean(note, 2000) for note in notes),
    ]
    further = [*_suggest_scopes(request, answer.rows[:shown], omitted), *_suggest_details(request, answer.rows[:shown])]
    if is_cut or (request.question == "traffic" and shown and not request.full):
        further.append(("Uncut", replace(request, full=True)))
    return lines + [f"{label + ':':10}{_format_command(each, options)}" for label, each in further]


def _suggest_scopes(request: Request, rows: Sequence[AnswerRow], omitted: int) -> Iterator[tuple[str, Request]]:
    """Yield narrower questions if rows were left out, and otherwise a wider one."""
    if not omitted:
        if request.since is not None or request.until is not None:
            yield "Wider", replace(request, since=None, until=None)
        elif request.only is not None or request.depth is not None:
            yield "Wider", replace(request, only=None, depth=None)
        elif not rows:
            yield "Wider", Request("calls" if request.question == "traffic" and not request.subjects else "traffic")
        return
    hosts = Counter(row.host for row in rows if isinstance(row, CallRow | WriteRow | ErrorRow) and row.host)
    links = Counter(tuple(sorted((row.sender, row.receiver))) for row in rows if isinstance(row, TrafficRow) and row.receiver)
    if len(hosts) > 1:
        yield "Narrower", replace(request, host=hosts.most_common(1)[0][0])
    elif len(links) > 1:
        yield "Narrower", replace(request, host=None, subjects=links.most_common(1)[0][0])
    if request.question == "trace" and not request.subjects:
        ids = [row.operation for row in rows if isinstance(row, TraceRow) and row.operation is not None]
        yield from (("Narrower", replace(request, subjects=(number,))) for number in ids[-1:])
    times = [f"{row.time:.6f}" for row in rows if not isinstance(row, LineRow | ErrorRow | TraceRow)]  # a period would add routine errors
    if times and times[-1] not in (times[0], request.since, request.until):
        yield "Later", replace(request, since=times[-1])
    yield "All rows", replace(request, limit=0)


def _suggest_details(request: Request, rows: Sequence[AnswerRow]) -> Iterator[tuple[str, Request]]:
    """Yield questions about one of the calls in the answer, as examples of their form."""
    calls = [row for row in rows if isinstance(row, CallRow)]
    places = [row.handlers[-1].call for row in rows if isinstance(row, ErrorRow) and row.handlers]
    places += [row.call for row in reversed(rows) if isinstance(row, WriteRow)]
    # The last function that a request has called, which has often decided its answer.
    places += [row.call for row in reversed(rows) if isinstance(row, TraceRow) and row.ended is not None]
    numbers = [number for number in places if number is not None]
    if request.question == "lines" and calls:
        yield "Calls", Request("calls", (calls[0].number,))
    elif calls:
        largest = max(calls[1:] or calls, key=lambda row: row.hidden)
        if largest.hidden:
            yield "Inside", Request("calls", (largest.number,))
        yield "Lines", Request("lines", (largest.number,))
    elif numbers:
        yield "Lines", Request("lines", (numbers[0],))


def _format_command(request: Request, options: Namespace) -> str:
    file = str(options.file)
    words = ["killpoint", "ask", f"./{file}" if file.startswith("-") else file, request.question, *map(str, request.subjects)]
    kept = {name: getattr(options, name) for name in ("mutant", "no_mutant", "escapes", "show_secrets")}
    for name, value in (asdict(request) | kept).items():
        if name in ("question", "subjects") or value is None or value is False:
            continue
        option = f"--{name.replace('_', '-')}"
        if value is True:
            words.append(option)
        elif str(value).startswith("-"):
            words.append(f"{option}={value}")
        else:
            words += [option, str(value)]
    return escape_unprintable(shlex.join(words))


def _document(request: Request, answer: Answer, saved: Failure | None) -> dict[str, object]:
    record = answer.record
    identical = same_failure = None
    if saved is not None and record is not None and record.digest:
        identical = record.digest == saved.digest if saved.digest else None
        same_failure = bool(identical) if record.failure is None else record.failure.signature == (saved.property, saved.kind)
        if not identical and record.failure is None and UNJUDGED in record.doubts:
            same_failure = None
        if not identical and find_limit(record):
            identical, same_failure = None, same_failure or None
    rows = []
    for row in answer.rows:
        kind = type(row).__name__.removesuffix("Row").lower()
        rows.append({"type": kind, **msgspec.to_builtins(row, builtin_types=(bytes,), enc_hook=repr)})
    return {
        "format": "killpoint-answer",
        "version": _VERSION,
        "question": request.question,
        "rows": rows,
        "omitted": answer.omitted,
        "notes": answer.notes,
        "digest": None if record is None else record.digest or None,
        "identical": identical,
        "same_failure": same_failure,
    }
