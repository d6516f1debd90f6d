"""The part of a failure report that shows how the lines of threads and tasks were interleaved."""

from collections.abc import Sequence
from typing import Literal, NamedTuple

import msgspec

from ...properties._support.phrases import join_with_and
from ..formatting import clean, duration, format_count, seconds, short

__all__ = ["DisturbanceKind", "InnerPoint", "Interleaving", "Interruption", "Place", "RaceLine", "RaceReport", "SharedVariable", "TextRow"]
__all__ += ["build_text", "closing_lines", "heading_text", "race_report_lines", "text_rows"]

DisturbanceKind = Literal["preemption", "order", "timer", "wakeup", "sockets", "job", "timeout", "cancellation", "mock", "collection"]
InnerPoint = Literal["after call", "after entry", "before store"]

_SOURCE_WIDTH, _NAME_WIDTH = 72, 48


class Place(msgspec.Struct, frozen=True):
    """A line of a program.  `source` is its text, or empty if the file cannot be read."""

    file: str
    line: int
    function: str
    source: str


class RaceLine(msgspec.Struct, frozen=True, tag_field="row", tag="step"):  # JSON reports have this tag, so it cannot change
    """A line, or a part of one, that a thread or task executed at `time` in virtual seconds.

    Attributes:
        actor: The name of the thread or task.
        kind: `thread` or `task`.
        reads: The shared variables that it read.  If the line reaches one by another name, that follows in parentheses.
        writes: The shared variables that it wrote.
        raises: The type of the exception that it raised or passed on, such as `CancelledError`, or "".
        skipped: The number of lines directly before it that are not shown.
    """

    actor: str
    kind: str
    time: float
    place: Place
    reads: tuple[str, ...] = ()
    writes: tuple[str, ...] = ()
    raises: str = ""
    skipped: int = 0


class Interruption(msgspec.Struct, frozen=True, tag_field="row", tag="interruption"):
    """A decision of the schedule that held back, interrupted or cancelled a thread or task.

    Attributes:
        seconds: The length of the preemption or delay.
        place: The line at which the actor was preempted or was waiting.  None if it had not started.
        inside: The point of a preemption inside that line, or None for one before the line.
        operand: The source of that call, or of the target of that store.  It is empty if the file cannot be read.
        ahead: The actors that ran first, although they became runnable later.
        origin: The line that set the late timer or the timeout that was made to expire, as `file:line`.
    """

    actor: str
    kind: DisturbanceKind
    time: float
    seconds: float = 0.0
    place: Place | None = None
    inside: InnerPoint | None = None
    operand: str = ""
    ahead: tuple[str, ...] = ()
    origin: str = ""


class SharedVariable(msgspec.Struct, frozen=True):
    """An attribute, item, global or cell that one of `actors` wrote and another accessed.  `name` is as the writing line has it."""

    name: str
    actors: tuple[str, ...]


class Interleaving(msgspec.Struct, frozen=True):
    """The lines of one host around some interruptions, or its last lines.

    Attributes:
        variables: The shared variables, the likeliest cause of the failure first.
        free_threaded: Whether the interleaving needs a build of Python without the GIL.  None if no thread was preempted.
        indivisible: If it does, the two lines between which the GIL prevents a switch.  Empty if the shared state is not known, so
            that a switch at another place may have the same effect.
        files: The files that the host changed while an actor was held back.
    """

    host: str
    rows: tuple[RaceLine | Interruption, ...]
    variables: tuple[SharedVariable, ...] = ()
    free_threaded: bool | None = None
    indivisible: tuple[Place, ...] = ()
    files: tuple[str, ...] = ()


class RaceReport(msgspec.Struct, frozen=True):
    """The interleavings of a failing run.

    Attributes:
        more_preemptions: The number of preemptions that are not shown.
        python: The version of CPython to which `Interleaving.free_threaded` applies.
        notes: Sentences about the limits of this report.
    """

    interleavings: tuple[Interleaving, ...] = ()
    more_preemptions: int = 0
    python: str = ""
    notes: tuple[str, ...] = ()


class TextRow(NamedTuple):
    """A row of an interleaving as printable text.

    `kind` is `step` for a `RaceLine`, `interruption` or `skipped`.  Only a line has a place.  It has a time if the time has changed.
    """

    kind: str
    actor: str
    place: str
    text: str
    accesses: str = ""
    time: str = ""


def race_report_lines(report: RaceReport | None) -> list[str]:
    """Return the lines of a report: each interleaving as a table, followed by the Python builds on which it can happen."""
    if report is None:
        return []
    lines = []
    for interleaving in report.interleavings:
        lines.append(f"{heading_text(interleaving)}:")
        lines += _align(text_rows(interleaving))
        lines += filter(None, [build_text(interleaving, report.python)])
    return lines + closing_lines(report)


def _align(rows: Sequence[TextRow]) -> list[str]:
    actors = max((len(row.actor) for row in rows), default=0)
    places = max((len(row.place) for row in rows), default=0)
    sources = max((len(row.text) for row in rows if row.accesses), default=0)
    times = max((len(row.time) + 2 for row in rows if row.time), default=0)
    lines = []
    for row in rows:
        if row.kind == "step":
            cells = f"{row.place:{places}}  {row.text:{sources}}  {f'<- {row.accesses}' if row.accesses else ''}"
        elif row.kind == "interruption":
            cells = f"-- {row.text} --"
        else:
            cells = row.text
        lines.append(f"    {row.time:{times}}{row.actor:{actors}}  {cells}".rstrip())
    return lines


def heading_text(interleaving: Interleaving) -> str:
    """Return a heading such as `Interleaving on n1 at 0.250 s, with the shared variable self.count`."""
    interruptions = [row for row in interleaving.rows if isinstance(row, Interruption)]
    heading = f"Last lines on {interleaving.host}"
    if interruptions:
        heading = f"Interleaving on {interleaving.host} at {seconds(interruptions[0].time)}"
    names = list(dict.fromkeys(short(variable.name, _NAME_WIDTH) for variable in interleaving.variables))
    if interleaving.files:  # the race may be on either
        heading += f", which changed the file {join_with_and([short(file, _NAME_WIDTH) for file in interleaving.files])} meanwhile"
        heading += f"; both sides also use {join_with_and(names)}" if names else ""
    elif names:
        heading += f", with the shared variable{'s' if len(names) > 1 else ''} {join_with_and(names)}"
    return clean(heading)


def text_rows(interleaving: Interleaving) -> list[TextRow]:
    """Return the rows of an interleaving, with a row for each stretch of lines that is left out."""
    rows = []
    shows_times = len({seconds(row.time) for row in interleaving.rows if isinstance(row, RaceLine)}) > 1
    last_time = ""
    for row in interleaving.rows:
        actor = short(row.actor, _NAME_WIDTH)
        if isinstance(row, Interruption):
            rows.append(TextRow("interruption", actor, "", clean(_describe_interruption(row))))
            continue
        if row.skipped:
            rows.append(TextRow("skipped", "", "", f"... {format_count(row.skipped, 'line')} not shown"))
        source = short(row.place.source or f"(in {row.place.function})", _SOURCE_WIDTH)
        time = ""
        if shows_times and seconds(row.time) != last_time:
            time = last_time = seconds(row.time)
        rows.append(TextRow("step", actor, _locate(row.place), source, _describe_accesses(row), time))
    return rows


def build_text(interleaving: Interleaving, python: str) -> str:
    """Return a sentence about whether an interleaving needs a free-threaded build, or "" if no thread was preempted."""
    if interleaving.free_threaded is None:
        return ""
    if not interleaving.free_threaded:
        return "This does not need a free-threaded build: with the GIL, a switch at that place or near it has the same effect."
    if not interleaving.indivisible:
        return f"This may need a free-threaded build: with the GIL, CPython {python} does not switch threads at exactly that place."
    first, last = map(_locate, interleaving.indivisible)
    where = f"within {first}" if first == last else f"between {first} and {last}"
    needed = f"This needs a free-threaded build: with the GIL, CPython {python} does not switch threads {where}."
    return f"{needed}  Another interleaving may fail with the GIL too."


def closing_lines(report: RaceReport) -> list[str]:
    """Return the sentences about what a report leaves out."""
    if not report.more_preemptions:
        return list(report.notes)
    more = format_count(report.more_preemptions, "more preemption")
    return [f"Not shown: {more} (a decision can apply each time that its line runs).", *report.notes]


def _locate(place: Place) -> str:
    return f"{clean(place.file, 80)}:{place.line}"


def _describe_accesses(line: RaceLine) -> str:
    groups = {
        "reads": [name for name in line.reads if name not in line.writes],
        "reads and writes": [name for name in line.reads if name in line.writes],
        "writes": [name for name in line.writes if name not in line.reads],
    }
    if line.raises:
        groups["raises"] = [line.raises]
    return "; ".join(f"{verb} {', '.join(short(name, _NAME_WIDTH) for name in names)}" for verb, names in groups.items() if names)


def _describe_preemption(row: Interruption, place: str) -> str:
    verb = f"preempted for {duration(row.seconds)}" if row.seconds else "preempted"
    if row.kind == "collection":
        verb = "collects garbage"
    operand = short(row.operand, _NAME_WIDTH)
    if row.inside == "after call":
        return f"{verb} within {place}, after {operand or 'a call'} returns"
    if row.inside == "after entry":
        return f"{verb} within {place}, after it has entered an item of the `with`"
    if row.inside == "before store":
        return f"{verb} within {place}, before it writes {operand or 'a variable'}"
    return f"{verb} before {place}"


def _describe_interruption(row: Interruption) -> str:
    length = duration(row.seconds)
    place = "its start" if row.place is None else _locate(row.place)
    if row.kind == "order":
        return f"is ready at {place}, but {join_with_and(row.ahead)} {'run' if len(row.ahead) > 1 else 'runs'} first"
    if row.kind in ("preemption", "collection"):
        return _describe_preemption(row, place)
    expiry = f", so the timeout set at {row.origin} expires" if row.origin else ""
    return {
        "timer": f"its timer at {row.origin or place} is {length} late",
        "wakeup": f"wakes up {length} late at {place}",
        "sockets": f"runs first at {place}, because ready sockets are handled in reverse order",
        "job": f"its job from {place} takes {length}{expiry}",
        "timeout": f"is delayed by {length}{expiry}",
        "mock": f"its call of an AsyncMock at {place} suspends",
        "cancellation": f"cancelled at {place}",
    }[row.kind]
