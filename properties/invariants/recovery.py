"""Properties that must hold once faults have ended: durability, termination and progress.

A run ends with a recovery phase, which starts at an `Incident` of kind `calm`.  These properties are `unknown` for a run that never reached
that phase.  Each takes constant time per event, plus the size of the selected items.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import ClassVar

from ..history import Complete, Event, HistoryError, Incident, Invoke, Operation, Outcome, Value, call_text, is_rejection, operation_of
from ..judged import Judged, Need
from ..values.nan import NAN_ADVICE, contains_nan
from ..verdict import Evidence, Monitor, Status, Verdict, flatten_items, type_line
from .fault_context import FaultContext
from .selectors import (
    NEVER_CALM,
    SHOWN,
    Pairing,
    Selector,
    arguments_of,
    exemption_reason,
    format_items,
    need_selection,
    results_of,
    selector_name,
)

__all__ = ["Durable", "Progress", "Terminal"]

_AT_END = " after faults have ended, with @operation(final=True)"


@dataclass(frozen=True)
class Durable:
    """Every acknowledged item is still present after recovery, as in `Durable("issue", "audit")`.

    The final read is the last ok operation that was invoked in the recovery phase and that `surviving` applies to.  It must contain every
    item that was acknowledged before it was invoked.  The verdict is `unknown` if there is no such read.

    Cost: one set operation per item.  The evidence's kind is `lost`.

    Attributes:
        acknowledged: A selector for the items that an operation made durable.  A function name selects the argument of each ok call.
            Several arguments form one tuple.
        surviving: A selector for the items that an operation found.  A function name selects the items of each returned tuple.
    """

    acknowledged: Selector | str
    surviving: Selector | str
    judges_final_state: ClassVar[bool] = True

    @property
    def name(self) -> str:
        """The name used in verdicts, such as `Durable(issue)`."""
        return f"Durable({selector_name(self.acknowledged)})"

    def start(self) -> Monitor:
        """Return a monitor for one run."""
        return _DurabilityMonitor(self)

    def check_same_read(self, events: Iterable[Event], violation: Verdict) -> Verdict | None:
        """Return an `invalid` verdict if the final read is in the evidence of another property's `violation` and lacks an item."""
        monitor = self.start()
        for event in events:
            monitor.feed(event)
        verdict = monitor.finish()
        if verdict.evidence is None or violation.evidence is None:
            return None
        read = verdict.evidence.operations[-1]
        return verdict if read in violation.evidence.operations else None


class _DurabilityMonitor:
    kinds = (Incident, Invoke, Complete)

    def __init__(self, prop: Durable) -> None:
        self._property = prop
        self._operations = Pairing()
        self._acknowledged = arguments_of(prop.acknowledged) if isinstance(prop.acknowledged, str) else prop.acknowledged
        self._surviving = results_of(prop.surviving) if isinstance(prop.surviving, str) else prop.surviving
        self._promised: dict[Value, Operation] = {}
        self._calm: int | None = None
        self._seen: tuple[Operation, frozenset[Value]] | None = None

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Incident) and event.kind == "calm":
            self._calm = event.index
        operation = self._operations.feed(event)
        if operation is None or not operation.ok:
            return None
        if self._calm is not None and operation.invoked > self._calm:
            survivors = self._surviving(operation)
            if survivors is not None:
                self._seen = operation, frozenset(survivors)
        for item in self._acknowledged(operation) or ():
            self._promised.setdefault(item, operation)
        return None

    def finish(self) -> Verdict:
        name = self._property.name
        if self._calm is None:
            return Verdict(name, Status.UNKNOWN, NEVER_CALM)
        if self._seen is None:
            return Verdict(name, Status.UNKNOWN, "no final read succeeded after faults ended, so the surviving items are unknown")
        audit, survivors = self._seen
        due = self._find_due(audit)
        lost = {item: by for item, by in due.items() if item not in survivors}
        if not lost:
            # Items acknowledged after the final read began need not appear in it.
            before = f"acknowledged before the last {audit.function} began"
            if len(due) == len(self._promised):
                reason = f"all {len(due)} acknowledged items survived" if due else "nothing was acknowledged"
            else:
                reason = f"all {len(due)} items that were {before} survived" if due else f"nothing was {before}"
            return Verdict(name, Status.VALID, reason)
        for item, by in lost.items():
            if contains_nan(item):
                raise HistoryError(f"{name} cannot look for the item of {by.describe()}: it holds NaN, {NAN_ADVICE}")
        lines: list[str] = [
            type_line(f"{by.describe()}, acknowledged at {by.completed_at:.3f} s", "text", by.id) for by in [*lost.values()][:SHOWN]
        ]
        lines.append(f"{audit.process} {audit.function}, invoked at {audit.invoked_at:.3f} s, does not show {format_items(lost)}")
        operations = (*(by.id for by in lost.values()), audit.id)
        reason = f"{len(lost)} of {len(due)} acknowledged items are not in the last {audit.function}, by {audit.who}: {format_items(lost)}"
        return Verdict(
            name, Status.INVALID, reason, Evidence("lost", tuple(lines), operations, (audit.invoked,), items=flatten_items(lost))
        )

    def _find_due(self, audit: Operation) -> dict[Value, Operation]:
        """Return the items that were acknowledged before `audit` began, each with its operation."""
        return {item: by for item, by in self._promised.items() if by.completed is not None and by.completed < audit.invoked}

    def count_judged(self) -> Judged:
        acknowledged = need_selection(self._property.acknowledged, met=bool(self._promised))
        surviving = need_selection(self._property.surviving, _AT_END, met=self._seen is not None)
        count = 0 if self._seen is None else len(self._find_due(self._seen[0]))
        return Judged(count, "acknowledged item", (acknowledged, surviving))


@dataclass(frozen=True)
class Terminal:
    """All work reaches a terminal state: at the end of the run, no operation is open and no item is pending.

    Every invocation must have a completion.  `info` counts as one, because the client gave up.  Use `pending` to check that the system also
    resolved the work.

    Cost: constant per event.  The evidence's kind is `in-flight` or `pending`.

    Attributes:
        pending: A selector for the items that an operation found neither committed nor aborted.  A function name selects the items of each
            returned tuple.  The last such ok operation of the recovery phase must find none.  If there is no such operation, the verdict is
            `unknown`.
    """

    pending: Selector | str | None = None
    judges_final_state: ClassVar[bool] = True

    @property
    def name(self) -> str:
        """The name used in verdicts: `Terminal`, with the selector's name if there is one."""
        return f"Terminal({selector_name(self.pending)})" if self.pending is not None else "Terminal"

    def start(self) -> Monitor:
        """Return a monitor for one run."""
        return _TerminalMonitor(self)


class _TerminalMonitor:
    kinds = (Incident, Invoke, Complete)

    def __init__(self, prop: Terminal) -> None:
        self._property = prop
        self._operations = Pairing()
        self._pending = results_of(prop.pending) if isinstance(prop.pending, str) else prop.pending
        self._calm: int | None = None
        self._count = 0
        self._last: tuple[Operation, tuple[Value, ...]] | None = None

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Incident) and event.kind == "calm":
            self._calm = event.index
        operation = self._operations.feed(event)
        if operation is None:
            return None
        self._count += 1
        if self._pending is not None and operation.ok and self._calm is not None and operation.invoked > self._calm:
            items = self._pending(operation)
            if items is not None:
                self._last = operation, tuple(items)
        return None

    def finish(self) -> Verdict:
        name = self._property.name
        if self._calm is None:
            return Verdict(name, Status.UNKNOWN, NEVER_CALM)
        waiting = [*self._operations.open.values()]
        if waiting:
            lines = [f"{one.process} {one.function}, invoked at {one.time:.3f} s, never ended" for one in waiting[:SHOWN]]
            events = tuple(one.index for one in waiting)
            evidence = Evidence("in-flight", tuple(lines), tuple(one.operation for one in waiting), events)
            return Verdict(name, Status.INVALID, f"{len(waiting)} operations are still in flight at the end", evidence)
        if self._pending is not None and self._last is None:
            return Verdict(name, Status.UNKNOWN, "no operation reported the pending items after faults ended")
        if self._last is not None and self._last[1]:
            operation, items = self._last
            line = f"{operation.process} {operation.function} at {operation.invoked_at:.3f} s shows as pending: {format_items(items)}"
            evidence = Evidence("pending", (line,), (operation.id,), (operation.invoked,))
            still = f"{len(items)} item{' is' if len(items) == 1 else 's are'} still pending"
            return Verdict(
                name, Status.INVALID, f"{still} in the last {operation.function}, by {operation.who}: {format_items(items)}", evidence
            )
        return Verdict(name, Status.VALID, f"all {self._count} operations ended" if self._count else "there were no operations")

    def count_judged(self) -> Judged:
        if self._property.pending is None:
            need = Need("an operation", self._count > 0)
        else:
            need = need_selection(self._property.pending, _AT_END, met=self._last is not None)
        is_decided = self._calm is not None and need.met
        return Judged(self._count if is_decided else 0, "operation", (need,))


@dataclass(frozen=True)
class Progress:
    """Every operation that is invoked after faults have ended completes with `ok`.

    This is liveness with a deadline, which is the operation's own timeout.

    Cost: constant per event.  The evidence's kind is `no-progress:` followed by the function name.  Its hosts are those that were down
    during the operation.

    Attributes:
        functions: Check only the operations with these names.  None checks all.
        may_fail: Also accept `fail`, for operations that a healthy system may reject, such as a compare-and-set.
        not_after: Fault kinds that turn the check off for the rest of the run.  For example, a single server should not start after
            `bit-rot`.
    """

    functions: frozenset[str] | None = None
    may_fail: bool = False
    not_after: frozenset[str] = frozenset()
    judges_final_state: ClassVar[bool] = True

    @property
    def name(self) -> str:
        """The name used in verdicts."""
        return "Progress"

    def start(self) -> Monitor:
        """Return a monitor for one run."""
        return _ProgressMonitor(self)


class _ProgressMonitor:
    def __init__(self, prop: Progress) -> None:
        self._property = prop
        self._operations = Pairing()
        self._calm: int | None = None
        self._count = 0
        self._excused = 0
        self._was_called = False
        self._exempting_fault = ""
        self._fault_context = FaultContext()

    def feed(self, event: Event) -> Verdict | None:
        self._fault_context.feed(event)
        if isinstance(event, Incident) and event.kind == "calm":
            self._calm = event.index
        if isinstance(event, Incident) and event.kind == "strike" and event.detail.get("fault") in self._property.not_after:
            self._exempting_fault = str(event.detail["fault"])
        operation = self._operations.feed(event)
        if operation is None or not self._applies_to(operation.function, operation.invoked):
            return None
        self._was_called = True
        if self._exempting_fault:
            return None
        self._count += 1
        if is_rejection(operation):
            return None
        if operation.ok or (self._property.may_fail and operation.outcome is Outcome.FAIL):
            self._excused += not operation.ok
            return None
        return self._invalid_verdict(operation, event.index)

    def _applies_to(self, function: str, invoked: int) -> bool:
        functions = self._property.functions
        return self._calm is not None and invoked > self._calm and (functions is None or function in functions)

    def _invalid_verdict(self, operation: Operation, event: int) -> Verdict:
        """Build the verdict for an unsuccessful operation, with the outages and host reports since its invocation."""
        function, ended = operation.function, operation.completed_at
        call = call_text(function, operation.argument)
        until = "on" if ended is None else f"to {ended:.3f} s"
        line = f"{operation.process} {call}, from {operation.invoked_at:.3f} s {until}, after faults had ended"
        lines = (type_line(line, "text", operation.id), *self._fault_context.describe_hosts(operation.invoked))
        how = "it never ended" if ended is None else "it failed" if operation.outcome is Outcome.FAIL else "its outcome is unknown"
        why = f" ({operation.error})" if operation.error else ""
        article = "an" if function[:1] in "aeiou" else "a"
        reason = f"{article} {function} that {operation.who} invoked after faults had ended did not succeed: {how}{why}"
        hosts = (*self._fault_context.describe_outages(operation.invoked),)
        evidence = Evidence(f"no-progress:{function}", lines, (operation.id,), (event,), hosts, category="no-progress")
        return Verdict(self._property.name, Status.INVALID, reason, evidence)

    def finish(self) -> Verdict:
        if self._calm is None:
            return Verdict(self._property.name, Status.UNKNOWN, NEVER_CALM)
        if self._exempting_fault:
            return Verdict(self._property.name, Status.VALID, exemption_reason(self._exempting_fault))
        for invoke in self._open_invocations():
            return self._invalid_verdict(operation_of(invoke, None), invoke.index)
        functions = self._property.functions
        if not self._count:
            what = "nothing" if functions is None else f"no {' or '.join(sorted(functions))}"
            return Verdict(self._property.name, Status.VALID, f"{what} was invoked in the recovery phase")
        which = "" if functions is None else f" ({', '.join(sorted(functions))})"
        excused = f", except {self._excused} that failed, which may_fail allows" if self._excused else ""
        reason = f"all {self._count} operations{which} invoked in the recovery phase succeeded{excused}"
        return Verdict(self._property.name, Status.VALID, reason)

    def count_judged(self) -> Judged:
        functions = tuple(sorted(self._property.functions or ()))
        call = f"a call of {' or '.join(functions)}" if functions else "a call"
        return Judged(self._count, "operation", (Need(f"{call}{_AT_END}", self._was_called, operations=functions),))

    def _open_invocations(self) -> Iterator[Invoke]:
        return (invoke for invoke in self._operations.open.values() if self._applies_to(invoke.function, invoke.index))
