"""The tables of one run: operations, faults, verdicts and trace.  Times are in virtual seconds."""

from collections.abc import Mapping

from ..debugging.sources import RunEvent
from ..properties.history import History, Outcome, Value
from ..properties.verdict import Verdict
from ..report.text import operations_table
from ..sim.record import ENDED, Record
from ..sim.schedule import Call, Inject
from ..tables import Table, TupleTable
lazy from ..report.formatting import event_text

__all__ = ["FAULTS", "OPERATIONS", "SKIPPED", "Trace", "Verdicts", "fault_table", "operation_table", "skipped_table"]

OPERATIONS = ("id", "process", "function", "argument", "outcome", "result", "error", "invoked_at", "completed_at")
FAULTS = ("action", "fault", "target", "effect", "hosts", "phase", "start", "end", "detail")
SKIPPED = ("client", "function", "time", "reason")


class Trace(TupleTable[RunEvent]):
    """The events of a run: a tuple of `TraceEvent` that is displayed as a table."""

    __slots__ = ()

    columns = ("index", "time", "host", "kind", "cause", "detail", "source")

    @staticmethod
    def row(item: RunEvent) -> tuple[Value, ...]:
        """Return an event's fields, with its details as text."""
        return item.index, item.time, item.host, item.kind, item.cause, event_text(item), None if item.source is None else str(item.source)


class Verdicts(TupleTable[Verdict]):
    """The verdicts of a run: a tuple of `Verdict` that is displayed as a table."""

    __slots__ = ()

    columns = ("property", "status", "kind", "reason")

    @staticmethod
    def row(item: Verdict) -> tuple[Value, ...]:
        """Return a verdict's fields, with the kind of its evidence."""
        return item.name, item.status.value, item.evidence.kind if item.evidence is not None else None, item.reason


def operation_table(history: History) -> Table:
    """Return one row for each operation, in order of invocation."""
    return Table(operations_table(history), _answers, columns=OPERATIONS)


def _answers(row: Mapping[str, Value]) -> frozenset[str]:
    """Return the columns in which None is displayed: the result of a successful call, such as a read of an empty register."""
    return frozenset({"result"}) if row["outcome"] == Outcome.OK else frozenset()


def fault_table(record: Record) -> Table:
    """Return one row for each fault that the run attempted, in order of time.

    A fault that did nothing has no `end`, and one that never reached its injection point has no `start` either.  A fault that was still
    active when the run stopped has no `end`.
    """
    rows = []
    for strike in record.strikes:
        action = record.schedule.actions[strike.action]
        assert isinstance(action, Inject)
        target = getattr(action.fault, "target", None) or getattr(action.fault, "issuer", None)
        start = None if strike.effect == "never-reached" else strike.time
        row = strike.action, strike.fault, target, strike.effect, ", ".join(strike.hosts), strike.phase, start, strike.ended, strike.detail
        rows.append(dict(zip(FAULTS, row, strict=True)))
    return Table(rows, columns=FAULTS)


def skipped_table(record: Record) -> Table:
    """Return one row for each scheduled call that did not begin because its client was busy or down."""
    calls = ((record.schedule.actions[position], reason) for position, reason in record.missed.items() if reason != ENDED)
    rows = ((call.client, call.operation, call.at, reason) for call, reason in calls if isinstance(call, Call))
    return Table((dict(zip(SKIPPED, row, strict=True)) for row in rows), columns=SKIPPED)
