"""Format request trees."""

import sys
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import replace
from math import inf

from ....properties.rendering import render
from ....report.answers.masking import mask_rows
from ....report.answers.rows import TrafficRow
from ....report.answers.text import format_values
from ....report.failures.story import CAUSES, TraceRow
from ....report.formatting import call_text, event_text, seconds
from ....report.run_secrets import note_run_secrets
from ....report.segments import carries_data, segment_of
from ....report.wire import label_server_traffic
from ....sim.record import DEATHS
from ..changes.snapshots import describe_change, is_opaque
from ..table.events import RECEIVERS, Change, Event, Misread, Output, Part, Span
from ..table.functions import TreeRecorder
from ..table.transfers import list_transfers
from ..transfer_rows import TransferDecoder

__all__ = ["STORY_STEPS", "Formatter"]

_DEEPEST = 60
"""The levels of functions below one cause."""

_MOST_REQUESTS, STORY_STEPS = 50, 60
"""The calls, starts and requests after which a story gets no further tree, and the steps that it has of each."""

_LAST_REQUESTS, _FEWEST_TREES = 10, 4
"""The requests that a cause keeps beyond its steps, and the trees that one long tree cannot displace."""


class Formatter:
    """Formats the spans of a traced run.  The rows of trees are masked."""

    def __init__(self, recorder: TreeRecorder) -> None:
        record, events = recorder.table.record, recorder.table.list_trace(recorder.end)
        note_run_secrets(record)
        self._recorder, self._decoder = recorder, TransferDecoder(events)
        self._transfers = {send.index: transfer for transfer in list_transfers(recorder.table, recorder.end) for send in transfer.sends}
        self._set_up = {each.index for each in label_server_traffic(events) if getattr(segment_of(each.detail), "setup", False)}
        self._set_up.update(event.index for event in events if not carries_data(event))
        self._operations = {operation.invoked: operation.id for operation in record.history.operations}
        self._endings = {event.cause: event for event in events if event.kind == "complete"}
        self._deaths = [event for event in events if event.kind in DEATHS]
        self._untraced: dict[str, None] = {}
        self._is_partial = self._is_inferred = False
        if recorder.is_cut or recorder.tracer.cut is not None:
            self._unfinished = self._unanswered = "(tracing ended)"
        elif recorder.end == inf:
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
        if self._is_partial or self._recorder.is_cut:
            notes.append("Tracing reached its limit, so some requests lack their functions.")
        return notes

    # -- single spans -----------------------------------------------------------------------------

    def is_set_up(self, span: Span) -> bool:
        """Return True for a handshake or a login that succeeded."""
        if not span.sends or not self._set_up.issuperset(span.sends) or (span.kind == "request" and span.answer is None):
            return False
        return not span.list_requests()

    def read_message(self, message: Span) -> tuple[str, str]:
        """Return the text of a message, and its fate unless it was simply delivered."""
        rows = self._list_sends(message)
        fates = [row.fate for row in rows if row.state != "delivered"]
        return " ".join(dict.fromkeys(row.text for row in rows)), next(iter(fates), "" if rows else "not sent yet")

    def _list_sends(self, message: Span) -> list[TrafficRow]:
        sends = [index for index in message.sends if index not in self._set_up] or message.sends
        return [self._decoder.decode(self._transfers[index]) for index in sends if index in self._transfers]  # no retransmission

    def describe_cause(self, span: Span) -> TraceRow:
        """Return the unmasked row of a call, a start or a request."""
        row = TraceRow(span.time, span.host, 0, span.kind, "", sender=span.sender)
        self._is_partial |= span.is_partial
        if span.kind == "call":
            assert span.event is not None
            row.operation = self._operations.get(span.index)
            row.text, row.outcome = call_text(str(span.event.detail["function"]), span.event.detail["argument"]), self._unfinished
            if row.operation is None:
                row.text += " in the check for hangs"
            if (ending := self._endings.get(span.index)) is not None:
                row.ended, detail = ending.time, ending.detail
                row.outcome = (
                    f"-> {render(detail['result'])}" if detail["outcome"] == "ok" else f"-> {detail['outcome']}: {detail['error']}"
                )
            elif span.children and isinstance(span.children[0], Part) and span.children[0].seen.raised:
                row.outcome = self._describe_step(span.children[0]).outcome
        elif span.kind == "start":
            row.text = "starts" if span.event is None else f"{span.event.kind}s"
        else:
            row.text, fate = self.read_message(span)
            row.outcome = self._describe_outcome(span, fate)
            row.ended = span.answer.time if span.answer else None
        self._untraced |= dict.fromkeys(host for host in (span.host, span.sender) if host in self._recorder.process_hosts)
        self._is_inferred |= span.sender in self._recorder.process_hosts
        return row

    def describe_answer(self, request: Span) -> tuple[str, str]:
        """Return the unmasked answer to a request, and a remark on their delivery.  Both are empty if there is no answer."""
        if request.answer is None:
            return "", ""
        _, fate = self.read_message(request)
        text, loss = self.read_message(request.answer)
        has_arrived = all(row.arrived is not None for row in self._list_sends(request))
        remarks = [fate] if fate and has_arrived else []
        remarks += [f"answer {loss}"] if loss else []
        if not loss and self._is_answered_late(request):
            remarks.append("after the call had ended")
        return f"-> {text}", f"({'; '.join(remarks)})" if remarks else ""

    def _describe_outcome(self, request: Span, fate: str) -> str:
        if request.answer is not None:
            return "  ".join(filter(None, self.describe_answer(request)))
        if fate:
            return fate
        deaths = [step.ending for step in request.select(Part) if step.ending is not None and not step.is_continued]
        if deaths:
            return f"no answer before the {deaths[0].kind} at {seconds(deaths[0].time)}"
        if not request.expects_answer:
            return ""
        arrived = min((row.arrived for row in self._list_sends(request) if row.arrived is not None), default=inf)
        death = next((event for event in self._deaths if event.host == request.host and event.time >= arrived), None)
        return self._unanswered if death is None else f"no answer before the {death.kind} at {seconds(death.time)}"

    def _is_answered_late(self, request: Span) -> bool:
        """Return True if a call had ended before its own request was answered."""
        if request.answer is None or request.cause is None or request.cause.kind != "call":
            return False
        ending = self._endings.get(request.cause.index)
        return ending is not None and ending.index < request.answer.index

    def _describe_step(self, step: Event) -> TraceRow:
        row = TraceRow(step.time, step.host, 0, "", "")
        match step:
            case Part():
                self._describe_function(step, row)
            case Change():
                row.kind, row.text, row.source = "change", describe_change(step.name, step.old, step.new), step.stack[0]
            case Output(event=event):
                row.kind, row.text = "disk" if event.kind == "disk" else "observation", f"{event.kind} {event_text(event)}"
            case Misread():
                row.kind, row.text = "read", self.describe_read(step)
            case Span():
                text, row.outcome = self.read_message(step)
                row.kind, row.host = step.kind, step.sender
                row.text = f"{'answers' if step.kind == 'answer' else 'sends'} {step.host} {text}"
        return row

    def describe_read(self, read: Misread) -> str:
        """Describe how a call has read the answer to another call's request."""
        request = read.answer.request
        assert request is not None
        return f"reads {self.read_message(read.answer)[0]}, the answer to {self.read_message(request)[0]} of {seconds(request.time)}"

    def _describe_function(self, span: Part, row: TraceRow) -> None:
        seen, row.kind = span.seen, "function"
        shown = tuple((name, value) for name, value in seen.arguments if name not in RECEIVERS and not is_opaque(value))
        [call] = mask_rows([self._recorder.values.format_call(replace(seen, arguments=() if span.is_continued else shown))])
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

    def list_trees(self, roots: Iterable[Span], start_steps: int, most_steps: int = sys.maxsize, most: float = inf) -> list[TraceRow]:
        """Return the trees of the first roots in the order of time.  No further tree follows once they have `most` causes.

        A start has `start_steps` steps, without the steps of its requests.  A call or a request has `most_steps` of its own.
        """
        trees: dict[Span, list[TraceRow]] = {}
        for root in roots:
            if most <= 0 and len(trees) >= _FEWEST_TREES:
                break
            callers = [self._describe_step(replace(each, is_continued=True, time=root.time)) for each in root.callers]
            rows = self._list_cause(root, start_steps if root.kind == "start" else most_steps, 0)
            trees[root] = [*(replace(row, depth=depth) for depth, row in enumerate(callers)), *_indent(rows, len(callers))]
            most -= sum(row.kind in CAUSES for row in rows)
        order = sorted(trees, key=lambda root: (root.time, root.kind != "start", root.index))
        return list(mask_rows([row for root in order for row in trees[root]]))

    def list_first_trees(self, roots: Sequence[Span]) -> tuple[list[TraceRow], int]:
        """Return the trees of a story, and the number of the other requests and calls of the run."""
        rows = self.list_trees(roots, STORY_STEPS, STORY_STEPS, _MOST_REQUESTS)
        total = sum(span.kind != "start" and not self.is_set_up(span) for span in self._recorder.table.causes)
        return rows, max(total - sum(row.count for row in rows if row.kind in ("call", "request")), 0)

    def _list_cause(self, cause: Span, most: int, depth: int) -> list[TraceRow]:
        """Return the row of a cause, and the rows below it.  Beyond `most` steps, only its last requests follow."""
        steps = list(cause.walk())
        rows = self._list_steps(cause, set(steps[:most]), None if cause.kind == "start" else most, depth)
        if len(steps) > most:
            rows.append(TraceRow(steps[most].time, cause.host, 0, "remark", "... more steps"))
            later = [span for span in steps[most:] if isinstance(span, Span) and span.kind == "request" and cause.kind != "start"]
            rows += self._join_equal(
                self._list_cause(span, most, depth + 1) for span in later[-_LAST_REQUESTS:] if not self.is_set_up(span)
            )
        return [self.describe_cause(cause), *_indent(rows)]

    def _list_steps(self, parent: Span | Part, shown: set[Event], most: int | None, depth: int) -> list[TraceRow]:
        """Return the rows of the `shown` steps below a parent.  Each request has `most` steps, or only its send for None."""
        blocks = []
        for child in parent.children if depth < _DEEPEST else ():
            if child not in shown or (isinstance(child, Span) and self.is_set_up(child)):
                continue
            if isinstance(child, Span) and child.kind == "request" and most is not None:
                blocks.append(self._list_cause(child, most, depth + 1))
            elif isinstance(child, Part):
                below = self._list_steps(child, shown, most, depth + 1)
                if below or not _is_routine(child):
                    blocks.append([self._describe_step(child), *_indent(below)])
            else:
                blocks.append([self._describe_step(child)])
        return self._join_equal(blocks)

    @staticmethod
    def _join_equal(blocks: Iterable[list[TraceRow]]) -> list[TraceRow]:
        """Return the rows of some siblings.  Equal siblings are counted in the first."""
        firsts: dict[Hashable, list[TraceRow]] = {}
        for block in blocks:
            first = firsts.setdefault(tuple((row.host, row.depth, row.text, row.outcome, row.count) for row in block), block)
            if first is not block:
                first[0].count += 1
        return [row for block in firsts.values() for row in block]


def _is_routine(part: Part) -> bool:
    """Return True for a function that is not a subject, such as one of an HTTP client, if it has returned."""
    return not part.is_subject and part.seen.ended is not None and not part.seen.raised


def _indent(rows: list[TraceRow], levels: int = 1) -> list[TraceRow]:
    for row in rows:
        row.depth += levels
    return rows
