"""Choose the request trees that concern a failure, in a fixed order."""

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain
from math import inf
from typing import NamedTuple

from ....properties.history import Incident, Operation
from ....report.formatting import body_text
from ....report.segments import carries_data, segment_of
from ....report.wire import label_server_traffic
from ....sim.base.frames import is_installed
from ....sim.record import Record
from ..items import Items, find_items
from ..table.budget import Budget
from ..table.events import Change, Event, Part, Span
from ..table.functions import TreeRecorder

__all__ = ["Choice", "choose_trees", "find_observing_causes", "plan_budget"]

_FIRST = 4
"""The trees of each reason that come before those of the next reason."""
_BACKGROUND = 3000
"""The last requests outside of calls whose text is read."""
_RARE = 4
"""The most requests of a kind that is rare."""
_NUMBERED = re.compile(r"[\w.-]*\d[\w.-]*")


class Choice(NamedTuple):
    """The root of a tree.  `change` is the step of it whose variable a request of the evidence mentions."""

    root: Span
    change: Change | None = None


def _list_calls(record: Record, items: Items) -> tuple[list[Operation], list[Operation]]:
    """Return the calls of the evidence and the calls that passed its values, each from the last."""
    evidence = record.failure.evidence if record.failure else None
    operations = {operation.id: operation for operation in record.history.operations}
    named = [operations[number] for number in reversed(evidence.operations if evidence else ()) if number in operations]
    return named, [each for each in reversed(operations.values()) if items.has_value(each.argument)]


def _list_events(record: Record) -> list[int]:
    """Return the events of the evidence from the last."""
    evidence = record.failure.evidence if record.failure else None
    return list(reversed(evidence.events if evidence else ()))


def plan_budget(record: Record, end: float = inf) -> Budget:
    """Return a budget that prefers the calls and events of the evidence, the faults, and the events before `end`."""
    calls = [call for calls in _list_calls(record, find_items(record)) for call in calls[:_FIRST]]
    last = record.trace[-1].index if record.trace else record.statistics.events
    faults = [strike.index for strike in record.strikes if strike.struck]
    faults += [event.index for event in record.history if isinstance(event, Incident) and event.kind in ("restart", "heal", "resume")]
    return Budget({*(call.invoked for call in calls), *_list_events(record)[:_FIRST], last}, faults, min(last, end))


def choose_trees(record: Record, recorder: TreeRecorder) -> tuple[list[Choice], list[Choice]]:
    """Return the trees that concern the failure, the most direct first, and the other calls and rare requests.

    The order is: the evidence, the writers of its values, the restarts, and the last changes of the variables that those trees mention.
    """
    spans, items = recorder.table.causes, find_items(record)
    calls = {span.index: span for span in spans if span.kind == "call"}
    named, writers = ([calls[each.invoked] for each in some if each.invoked in calls] for some in _list_calls(record, items))
    observed = list(find_observing_causes(record, recorder))
    background = _read_background(record, spans)
    restarts = [span for span in reversed(spans) if span.event is not None and span.event.kind == "restart"]
    reasons = [named, observed, writers, _find_carriers(background, items), restarts]
    first = list(dict.fromkeys(_find_root(span) for spans in reasons for span in spans[:_FIRST]))
    choices = {root: Choice(root) for root in first}
    for change in _find_last_changes(first, spans, _find_first_action(record))[: 2 * _FIRST]:
        root = _find_root(_find_trigger(change))
        choices.setdefault(root, Choice(root, change))
    for root in map(_find_root, chain(named, observed, writers)):
        choices.setdefault(root, Choice(root))
    remaining = [call for call in reversed(calls.values()) if call not in choices]
    others = [*remaining[:_FIRST], *_find_rare(record, background)[: 2 * _FIRST], *remaining]
    return list(choices.values()), [Choice(root) for root in dict.fromkeys(others) if root not in choices]


def _find_first_action(record: Record) -> int:
    return next((event.index for event in record.trace or () if event.kind in ("strike", "invoke")), 0)


def _find_root(cause: Span) -> Span:
    """Return the call above a cause, or else the first request of the background work that led to it."""
    *inner, outermost = cause.list_causes()
    return inner[-1] if inner and outermost.kind == "start" else outermost


def find_observing_causes(record: Record, recorder: TreeRecorder) -> Iterator[Span]:
    """Yield the cause of each observation or crash of the evidence."""
    hosts = {event.index: str(event.host) for event in record.history if isinstance(event, Incident) and event.kind == "crash"}
    for index in _list_events(record):
        if index in hosts and hosts[index] in recorder.raising:
            yield recorder.raising[hosts[index]]
        elif index in recorder.table.outputs:
            yield _find_trigger(recorder.table.outputs[index])


def _find_trigger(step: Event) -> Span:
    """Return the cause of a step.  For background work, return the last request that its task had sent, if there is one."""
    cause = step.cause
    assert cause is not None
    if cause.kind != "start":
        return cause
    # The thief's own frames are not traced, so each of its requests has another outermost function.
    sent = [span for span in (step.callers[0] if step.callers else cause).list_requests() if span.index <= step.index]
    return max(sent, key=lambda span: span.index, default=cause)


def _read_background(record: Record, spans: Sequence[Span]) -> dict[Span, str]:
    """Return the text of each request that belongs to no call, except for handshakes and logins."""
    requests = [span for span in spans if span.kind == "request" and span.sends and span.list_causes()[-1].kind != "call"]
    sends = {event.index: event for event in label_server_traffic(record.trace or ()) if event.kind == "send"} if requests else {}
    texts = {}
    for span in requests[-_BACKGROUND:]:
        events = [sends[index] for index in span.sends[:2] if index in sends]
        if any(carries_data(event) and not getattr(segment_of(event.detail), "setup", False) for event in events):
            texts[span] = " ".join(body_text(event.detail) for event in events)
    return texts


def _classify(request: Span, text: str) -> tuple[object, ...]:
    """Return the functions that sent and served a request, and the start of its text without numbers."""
    functions = dict.fromkeys(step.seen.call.function.name for step in (*request.callers, *request.select(Part)))
    return _NUMBERED.sub("#", text)[:40], *functions


def _find_carriers(background: Mapping[Span, str], items: Items) -> list[Span]:
    """Return the first request of each kind and sender that has one of the violation's values."""
    found: dict[object, Span] = {}
    for span, text in background.items():
        if any(item in items.values and item not in (span.host, span.sender) for item in items.find_in(text)):
            found.setdefault((span.sender, _classify(span, text)), span)
    return list(found.values())


def _find_rare(record: Record, background: Mapping[Span, str]) -> list[Span]:
    """Return the roots of the last two requests of each rare kind after the first fault, from the last."""
    kinds: defaultdict[object, list[Span]] = defaultdict(list)
    for span, text in background.items():
        kinds[_classify(span, text)].append(span)
    since = min((strike.index for strike in record.strikes if strike.struck), default=0)
    rare = [span for spans in kinds.values() if len(spans) <= _RARE for span in spans[-2:] if span.index > since]
    return [_find_root(span) for span in sorted(rare, key=lambda span: -span.index)]


def _find_last_changes(roots: Sequence[Span], spans: Sequence[Span], since: int) -> list[Change]:
    """Return the last change of each variable that the user's functions in some trees mention, if another tree has made it.

    Changes before the event `since` are left out, because every run has them.
    """
    changes: defaultdict[tuple[str, str], list[Change]] = defaultdict(list)
    for step in sorted((step for span in spans for step in span.select(Change)), key=lambda step: step.index):
        if step.index >= since and not isinstance(step.new, float):  # a float is usually a timer
            changes[step.host, step.name.rpartition(".")[2]].append(step)
    found: dict[Span, Change] = {}
    for root in roots:
        for function in _walk_own_functions(root):
            code = function.seen.call.function.code
            for name in (*code.co_names, *code.co_varnames, *code.co_cellvars, *code.co_freevars):
                earlier = changes.get((function.host, name), [])
                place = bisect_left(earlier, function.index, key=lambda step: step.index)
                if place and (cause := earlier[place - 1].cause) is not None and _find_root(cause) not in roots:
                    found.setdefault(_find_root(cause), earlier[place - 1])
    return list(found.values())


def _walk_own_functions(root: Span) -> Iterator[Part]:
    """Yield the user's functions in a tree.  The requests of a start are trees of their own."""
    for step in reversed(list(root.walk())):
        if isinstance(step, Part) and not is_installed(step.seen.call.function.code.co_filename):
            yield step
        elif isinstance(step, Span) and step.kind == "request" and root.kind != "start":
            yield from _walk_own_functions(step)
