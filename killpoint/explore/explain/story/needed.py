"""Find the steps that a timeline always shows.

1. Each event that the evidence cites.
2. Each message that a fault or noise has lost, delayed or repeated on the way to the wrong result.
3. Each attempt of the wrong call.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Hashable, Iterator, Sequence

from ....report.failures.story import StoryRow
from ....report.formatting import body_text, event_text
from ....report.messages import Arrow, find_overridden_sends
from ....report.segments import is_bare, segment_of
from ....sim.noise import LATENCY
from ....sim.record import DEATHS
from ..table.events import Span
from .context import Context
from .details import describe_flight
from .steps import Reason, Step
from .traced_run import TracedRun

__all__ = ["mark_needed"]

_IN_ACTIONS = ("invoke", "complete", "strike", "calm", "availability", *DEATHS)
"""The kinds of event that the rows of calls and faults stand for."""


def mark_needed(steps: Sequence[Step], context: Context, traced: TracedRun | None) -> list[Step]:
    """Return the steps with the reasons of the three rules.  An event without a step gets one."""
    marked = list(steps)
    # A request says more about a lost message than its connection does.
    order = sorted(range(len(steps)), key=lambda place: bool(steps[place].row.receivers))
    places = {index: place for place in order for index in steps[place].row.events}

    def mark(reason: Reason, index: int) -> None:
        step = marked[places[index]]
        marked[places[index]] = step._replace(reason=min(reason, step.reason))

    for event in context.trace:
        if event.index in context.named and event.index in places:
            mark(Reason.CITED, event.index)
        elif event.index in context.named and event.kind not in _IN_ACTIONS:
            text = f"{event.kind} {event_text(event)}".rstrip()
            marked.append(Step(Reason.CITED, StoryRow(event.time, event.index, event.host or "", "event", text, events=(event.index,))))
    for reason, flight in _find_disturbed(context, traced.observed if traced else set()):
        send = context.trace[flight.start].index
        if send in places and (flight.why or flight.end is None):
            mark(reason, send)
            continue
        message = context.table.messages.get(send) if segment_of(context.trace[flight.start].detail) else None
        row = describe_flight(context, flight, traced.formatter.read_message(message)[0] if traced and message else "")
        if row.index in places and steps[places[row.index]].row.kind == "message":
            marked[places[row.index]] = Step(reason, row)
        else:
            marked.append(Step(reason, row))
    for index in _find_attempts(steps, context):
        mark(Reason.ATTEMPT, index)
    return marked


def _find_disturbed(context: Context, observed: set[Span]) -> Iterator[tuple[Reason, Arrow]]:
    """Yield the messages that an override names, and the disturbed ones that work for the evidence or carry its values.

    In a run without random noise, a fault that has hit none of those messages shows the first that it has hit.
    """
    overridden = set(find_overridden_sends(context.record.schedule.overrides, context.trace).values())
    invoked = {call.invoked for call in context.calls}
    causes = observed | {span for span in context.table.causes if span.kind == "call" and span.index in invoked}
    strikes = [strike.index for strike in context.record.strikes if strike.struck]
    is_noisy = bool(context.record.schedule.noise)
    series: dict[Hashable, list[Arrow]] = {}
    explained: set[Hashable] = set()
    for flight, how in _list_disturbances(context, overridden):
        send = context.trace[flight.start]
        fault = bisect_right(strikes, context.trace[-1 if flight.end is None else flight.end].index), how
        # Under a fault, the first of the routine messages stands for the others.  Noise hits single messages.
        if (is_noisy or not flight.routine) and _is_on_the_way(context, flight, causes):
            explained.add(fault)
            yield Reason.EFFECT, flight
        elif send.index in overridden:
            yield Reason.OTHER_EFFECT, flight
        elif fault[0] and not is_noisy and how not in ("dead", "overtaken", "in flight"):
            series.setdefault(fault, []).append(flight)
    for key, flights in series.items():
        if key not in explained:
            yield Reason.OTHER_EFFECT, next((flight for flight in flights if not flight.routine), flights[0])


def _list_disturbances(context: Context, overridden: set[int]) -> Iterator[tuple[Arrow, str]]:
    """Yield each lost, irregular or overdue flight with a word for its fate.  A message over TCP counts once, and a closing not at all."""
    seen: set[Hashable] = set()
    repeated = {flight.start for flight in context.flights if flight.copy}
    for flight in context.flights:
        send = context.trace[flight.start]
        how = flight.why or flight.irregular.partition(":")[0]
        if flight.end is None and context.trace[-1].time - send.time > LATENCY * 1.001:
            how = "in flight"
        if send.index in overridden:
            if how or flight.start not in repeated:
                yield flight, how
            continue
        segment = segment_of(send.detail)
        if not how or (segment is not None and is_bare(segment) and segment.kind != "syn"):
            continue
        if segment is not None and segment.kind != "datagram":
            write = flight.sender, flight.to, segment.source, segment.target, segment.kind, segment.sequence
            parts = {write, context.table.messages.get(send.index, write)}
            is_known = flight.copy or not seen.isdisjoint(parts)
            seen |= parts
            if is_known:
                continue
        yield flight, how


def _is_on_the_way(context: Context, flight: Arrow, causes: set[Span]) -> bool:
    """Return True if a message works for one of the `causes`, carries a value of the evidence, or is the traffic of one of its calls."""
    send = context.trace[flight.start]
    message = context.table.messages.get(send.index)
    if not set(context.items.values).isdisjoint(context.items.find_in(body_text(send.detail))):
        return True
    if message is not None:
        return not causes.isdisjoint(message.list_causes())
    return any(context.is_during(call, host, send.index) for call in context.calls for host in (flight.sender, flight.to))


def _find_attempts(steps: Sequence[Step], context: Context) -> list[int]:
    """Return an event of each request that the wrong call has sent more than once.  An attempt may have other arguments, such as an id."""
    if context.wrong_call is None:
        return []
    types = {context.trace[flight.start].index: flight.type for flight in context.flights}
    rows = [step.row for step in steps if step.row.cause == context.wrong_call.invoked and step.row.receivers and step.row.events]
    names = {row.events[0]: row.text if row.is_statement else types.get(row.events[0]) for row in rows}
    counts = Counter(names.values())
    return [index for index, name in names.items() if counts[name] > 1]
