"""Format request trees: in full, or with one row per request."""

from __future__ import annotations

import sys
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from math import inf
from pathlib import PurePath

from ....properties.rendering import render
from ....report.answers.masking import mask_rows
from ....report.answers.text import format_values
from ....report.answers.traffic import read_sends
from ....report.failures.story import RequestRow, TraceRow
from ....report.formatting import call_text, event_text, reword_loss, seconds
from ....report.run_secrets import note_run_secrets
from ....report.segments import carries_data, segment_of
from ....report.wire import label_server_traffic
from ....sim.base.frames import name_package
from ....sim.record import Record
from ..changes.snapshots import describe_change, is_opaque
from ..items import find_items
from .choice import Choice
from .recorder import SpanInquiry
from .span import Span

__all__ = ["Formatter"]

_DEEPEST = 60
"""The levels of functions below one cause."""
_FIRST_ROWS, _MOST_ROWS = 5, 50
"""The rows of each tree that rank before the next tree, and the rows of a verbose report."""
_MOST_STEPS = 60
"""The steps that a page has for one request."""
_FURTHER_FRAMES = 5
"""The frames of installed packages in a row, besides one of each."""


@dataclass(eq=False)
class _Node:
    """A row with the rows below it."""

    row: RequestRow
    span: Span
    parent: _Node | None = None
    children: list[_Node] = field(default_factory=list)

    def identify(self) -> Hashable:
        row = self.row
        if row.kind != "request":
            return self
        return (
            row.sender,
            row.text,
            row.outcome,
            row.functions,
            row.remark,
            tuple((each.row.host, each.identify()) for each in self.children),
        )

    def walk(self) -> Iterator[_Node]:
        yield self
        for child in self.children:
            yield from child.walk()


class Formatter:
    """Formats the spans of a traced run.  The rows of trees are masked."""

    def __init__(self, inquiry: SpanInquiry, record: Record) -> None:
        note_run_secrets(record)
        events = [event for event in record.trace or () if event.index <= inquiry.end]
        self._inquiry, self._record = inquiry, record
        self._read_send = read_sends(events)
        self._set_up = {each.index for each in label_server_traffic(events) if getattr(segment_of(each.detail), "setup", False)}
        self._set_up.update(event.index for event in events if not carries_data(event))
        self._operations = {operation.invoked: operation for operation in record.history.operations}
        self._endings = {event.cause: event for event in events if event.kind == "complete"}
        self._untraced: dict[str, None] = {}
        self._is_partial = self._is_inferred = False
        if inquiry.is_cut or inquiry.tracer.cut is not None:
            self._unfinished = self._unanswered = "(tracing ended)"
        elif inquiry.end == inf:
            self._unfinished, self._unanswered = "did not end", "no answer"
        else:
            self._unfinished, self._unanswered = "has not ended yet", "no answer yet"

    def list_notes(self) -> list[str]:
        """Return what the rows so far lack."""
        notes = []
        if self._untraced:
            notes.append(f"The functions of process hosts are not traced: {', '.join(self._untraced)}.")
        if self._is_inferred:
            notes[-1] += " The cause of their requests is inferred from the order of their traffic."
        if self._is_partial or self._inquiry.is_cut:
            notes.append("Tracing reached its limit, so some requests lack their functions.")
        return notes

    # -- single spans -----------------------------------------------------------------------------

    def is_set_up(self, span: Span) -> bool:
        """Return True for a handshake or a login that succeeded."""
        if not span.sends or not self._set_up.issuperset(span.sends) or (span.kind == "request" and span.answer is None):
            return False
        return not any(step.kind == "request" for step in span.walk())

    def _read_message(self, message: Span) -> tuple[str, str]:
        """Return the text of a message, and its fate unless it was simply delivered."""
        sends = [index for index in message.sends if index not in self._set_up] or message.sends
        rows = [row for row in map(self._read_send, sends) if row is not None]
        fates = [reword_loss(row.state) for row in rows if row.state != "delivered"]
        return " ".join(dict.fromkeys(row.text for row in rows)), next(iter(fates), "" if rows else "not sent yet")

    def describe_cause(self, span: Span) -> TraceRow:
        """Return the unmasked row of a call, a start or a request."""
        row = TraceRow(span.time, span.host, 0, span.kind, "", sender=span.sender)
        self._is_partial |= span.is_partial
        if span.kind == "call":
            call = self._operations[span.index]
            row.text, row.operation, row.outcome = call_text(call.function, call.argument), call.id, self._unfinished
            if (ending := self._endings.get(span.index)) is not None:
                row.ended = ending.time
                failure = f"{ending.detail['outcome']}: {ending.detail.get('error')}"
                row.outcome = f"-> {render(call.result) if call.ok else failure}"
            elif span.children and span.children[0].seen is not None and span.children[0].seen.raised:
                row.outcome = self._describe_step(span.children[0]).outcome
        elif span.kind == "start":
            row.text = "starts" if span.event is None else f"{span.event.kind}s"
        else:
            row.text, fate = self._read_message(span)
            row.outcome = self._describe_outcome(span, fate)
            row.ended = span.answer.time if span.answer else None
        self._untraced |= dict.fromkeys(host for host in (span.host, span.sender) if host in self._inquiry.process_hosts)
        self._is_inferred |= span.sender in self._inquiry.process_hosts
        return row

    def _describe_outcome(self, request: Span, fate: str) -> str:
        if request.answer is not None:
            text, loss = self._read_message(request.answer)
            remarks = [fate] if fate.startswith("delivered") else []
            remarks += [f"answer {loss}"] if loss else []
            if not loss and self._is_answered_late(request):
                remarks.append("after the call had ended")
            return f"-> {text}  ({'; '.join(remarks)})" if remarks else f"-> {text}"
        if fate:
            return fate
        deaths = [step.ending for step in request.walk() if step.ending is not None and not step.is_continued]
        if deaths:
            return f"no answer before the {deaths[0].kind} at {seconds(deaths[0].time)}"
        return self._unanswered if request.expects_answer else ""

    def _is_answered_late(self, request: Span) -> bool:
        """Return True if a call had ended before its own request was answered."""
        if request.answer is None or request.cause is None or request.cause.kind != "call":
            return False
        ending = self._endings.get(request.cause.index)
        return ending is not None and ending.index < request.answer.index

    def _describe_step(self, span: Span) -> TraceRow:
        row = TraceRow(span.time, span.host, 0, span.kind, "")
        if span.seen is not None:
            self._describe_function(span, row)
        elif span.change is not None:
            row.text, row.source = describe_change(span.change.name, span.change.old, span.change.new), span.change.stack[0]
        elif span.event is not None:
            row.text = f"{span.event.kind} {event_text(span.event)}"
        elif span.kind == "read":
            row.text = self.describe_read(span)
        else:
            text, row.outcome = self._read_message(span)
            row.host, row.text = span.sender, f"{'answers' if span.kind == 'answer' else 'sends'} {span.host} {text}"
        return row

    def describe_read(self, span: Span) -> str:
        """Describe how a call has read the answer to another call's request."""
        assert span.answer is not None
        assert span.answer.request is not None
        request = span.answer.request
        return f"reads {self._read_message(span.answer)[0]}, the answer to {self._read_message(request)[0]} of {seconds(request.time)}"

    def _describe_function(self, span: Span, row: TraceRow) -> None:
        assert span.seen is not None
        seen = span.seen
        shown = tuple((name, value) for name, value in seen.arguments if name not in ("self", "cls") and not is_opaque(value))
        [call] = mask_rows([replace(seen, arguments=() if span.is_continued else shown).to_row(self._inquiry.values)])
        row.source, row.call = call.source, call.number
        if span.is_continued:
            row.text = f"in {call.function}"
            return
        row.text, row.ended = f"{call.function}({format_values(call.arguments)})", call.ended
        if span.ending is not None:
            row.outcome = f"ended by the {span.ending.kind} at {seconds(span.ending.time)}"
        elif call.outcome == "unfinished":
            row.outcome = self._unfinished
        elif call.outcome == "raised" or seen.result is not None:
            row.outcome = f"{'raised' if seen.raised else '->'} {call.result}"

    # -- whole trees ------------------------------------------------------------------------------

    def list_tree(self, root: Span, most_steps: int = sys.maxsize) -> list[TraceRow]:
        """Return the rows of a tree.  A start has at most `most_steps`, and not the steps of its requests."""
        if root.kind == "start":
            return [self.describe_cause(root), *self._list_own_steps(root, most_steps)]
        callers = [self._describe_step(replace(each, is_continued=True, time=root.time)) for each in root.callers]
        rows = [replace(row, depth=depth) for depth, row in enumerate(callers)]
        rows += _indent([self.describe_cause(root), *_indent(self._list_steps(root, follows_requests=True))], len(callers))
        return list(mask_rows(rows))

    def _list_own_steps(self, cause: Span, most: int) -> list[TraceRow]:
        steps = self._list_steps(cause, follows_requests=False, most=most)
        if len(steps) > most:
            steps[most:] = [TraceRow(steps[most].time, cause.host, 0, "remark", "... more steps")]
        return list(mask_rows(_indent(steps)))

    def _list_steps(self, span: Span, *, follows_requests: bool, most: int = sys.maxsize, depth: int = 0) -> list[TraceRow]:
        """Return the rows below a span, and stop soon after `most`.  Equal siblings are counted in the first."""
        rows: list[TraceRow] = []
        firsts: dict[Hashable, TraceRow] = {}
        for child in span.children if depth < _DEEPEST else ():
            if len(rows) > most:
                break
            if self.is_set_up(child):
                continue
            is_followed = follows_requests and child.kind == "request"
            block = [self.describe_cause(child) if is_followed else self._describe_step(child)]
            if is_followed or child.kind == "function":
                block += _indent(self._list_steps(child, follows_requests=follows_requests, most=most - len(rows), depth=depth + 1))
            first = firsts.setdefault(tuple((row.host, row.depth, row.text, row.outcome, row.count) for row in block), block[0])
            if first is block[0]:
                rows += block
            else:
                first.count += 1
        return rows

    # -- one row per request ----------------------------------------------------------------------

    def list_requests(self, choices: Sequence[Choice]) -> tuple[list[RequestRow], int]:
        """Return the ranked rows of some trees in the order of time, and the number of the other requests and calls of the run."""
        trees = _join([self._build(choice.root, choice.change) for choice in choices[:_MOST_ROWS]])
        items = find_items(self._record)
        orders = [_order(tree, lambda row: bool(items.find_in(row.text))) for tree in trees]
        ranked = [node for order in orders for node in order[:_FIRST_ROWS]] + [node for order in orders for node in order[_FIRST_ROWS:]]
        ranks = {node: rank for rank, node in enumerate(ranked[:_MOST_ROWS])}
        nodes = [
            node
            for tree in sorted(trees, key=lambda tree: (tree.span.time, tree.row.kind != "start", tree.span.index))
            for node in tree.walk()
            if node in ranks
        ]
        rows = mask_rows([replace(node.row, rank=ranks[node]) for node in nodes])
        for row, node in zip(rows, nodes, strict=True):
            row.steps = tuple(self._list_own_steps(node.span, _MOST_STEPS))
        total = sum(span.kind != "start" and not self.is_set_up(span) for span in self._inquiry.causes.spans)
        return list(rows), max(total - sum(row.count for row in rows if row.kind != "start"), 0)

    def _build(self, span: Span, change: Span | None, depth: int = 0) -> _Node:
        steps = list(span.walk())
        cause = self.describe_cause(span)
        row = RequestRow(cause.time, cause.host, depth, cause.kind, cause.text, cause.outcome, cause.ended, operation=cause.operation)
        functions = [step for step in steps if step.seen is not None and not _is_trivial(step)]
        if not depth:
            row.sender, functions = span.sender, [*span.callers, *functions]
        if span.answer is not None and span.answer.cause is not span:
            functions += span.answer.callers
        remarks = [self.describe_read(step) for step in steps if step.kind == "read"][:1]
        if change is not None and (change.cause is span or (change.cause is span.cause and not depth)):
            remarks.append(f"{change.host}: {self._describe_step(change).text}")
            functions += [each for each in change.callers if not each.is_idle]
        row.functions = _name_functions(functions, self._operations[span.index].function if span.kind == "call" else "")
        row.remark = "; ".join(remarks)
        node = _Node(row, span)
        requests = [step for step in steps if step.kind == "request" and span.kind != "start" and not self.is_set_up(step)]
        node.children = _join([self._build(each, change, depth + 1) for each in sorted(requests, key=lambda each: each.index)])
        for child in node.children:
            child.parent = node
        return node


def _indent(rows: list[TraceRow], levels: int = 1) -> list[TraceRow]:
    for row in rows:
        row.depth += levels
    return rows


def _is_trivial(span: Span) -> bool:
    """Return True for a function that ran no line for its cause, and for a constructor that only assigns its attributes."""
    assert span.seen is not None
    is_constructor = span.seen.call.function.code.co_name == "__init__"
    return not span.children if is_constructor and not span.seen.errors else span.is_idle


def _name_functions(spans: Iterable[Span], operation: str) -> tuple[str, ...]:
    """Return the names of the user's functions in the order of their calls, and then some frames of installed packages.

    A package has a frame if it has sent, written or waited, or if the user's code has called it.  Of the packages that the user's code
    has called, a few more such frames follow.  Those that have met an exception are preferred.
    """
    own: dict[str, None] = {}
    frames: dict[str, tuple[str, Span]] = {}
    for span in spans:
        assert span.seen is not None
        code = span.seen.call.function.code
        if not (package := name_package(code.co_filename)):
            own[PurePath(code.co_filename).name if code.co_name == "<module>" else span.seen.call.function.name] = None
        elif _is_active(span) or _is_called_by_user(span):
            frames.setdefault(span.seen.call.function.name, (package, span))
    if operation and next(iter(own), "").rpartition(".")[2] == operation:  # the row itself names it
        del own[next(iter(own))]
    preferred = sorted(frames, key=lambda name: _rank_frame(frames[name][1]))
    kept = {frames[name][0]: name for name in reversed(preferred)}.values()
    further = [name for name in preferred if name not in kept and frames[name][1].is_subject and _is_active(frames[name][1])]
    return *own, *(name for name in frames if name in kept or name in further[:_FURTHER_FRAMES])


def _is_active(span: Span) -> bool:
    """Return True if a function has sent, written or waited."""
    assert span.seen is not None
    has_waited = span.seen.ended != span.seen.call.time
    return has_waited or any(step.kind != "function" for step in span.walk())


def _is_called_by_user(span: Span) -> bool:
    assert span.seen is not None
    parent = span.seen.call.parent
    return span.is_subject and parent is not None and not name_package(parent.function.code.co_filename)


def _rank_frame(span: Span) -> tuple[bool, ...]:
    assert span.seen is not None
    return not _is_active(span), not span.seen.errors, span.seen.call.function.code.co_name.startswith("__")


def _join(nodes: Sequence[_Node]) -> list[_Node]:
    """Merge each request into the first equal one, which may be on another host."""
    firsts: dict[Hashable, _Node] = {}
    for node in nodes:
        first = firsts.setdefault(node.identify(), node)
        if first is node:
            continue
        for kept, merged in zip(first.walk(), node.walk(), strict=True):
            kept.row.count += merged.row.count
        if node.row.host not in (first.row.host, *first.row.others):
            first.row.others += (node.row.host,)
    return list(firsts.values())


def _order(tree: _Node, has_item: Callable[[RequestRow], bool]) -> list[_Node]:
    """Return the rows of a tree, each after its parent.  The last row of each kind comes first, and then those with the violation's items."""
    nodes = sorted(tree.walk(), key=lambda node: (node.row.depth, -node.span.index))
    kinds = {(node.row.host, node.row.functions, node.row.text[:6], node.row.outcome[:6]): node for node in reversed(nodes)}
    distinct = set(kinds.values())
    order: dict[_Node, None] = {}
    for node in sorted(nodes, key=lambda node: (node not in distinct, not has_item(node.row))):
        path = [node]
        while path[-1].parent is not None:
            path.append(path[-1].parent)
        order.update(dict.fromkeys(reversed(path)))
    return list(order)
