"""Count the lost, duplicated, stale and pending results of a drill, using the scenario's own properties.

`Durable` defines lost items, `NoDuplicates` duplicates, and `Terminal` pending work.  Without `Durable` or `NoDuplicates`, the
corresponding count is None rather than 0.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence

from ...properties.history import Incident, Operation, Outcome, Value
from ...properties.invariants.recovery import Durable, Terminal
from ...properties.invariants.safety import NoDuplicates
from ...properties.invariants.selectors import Selector, arguments_of, format_items, results_of
from ...properties.linearizability.checker import Linearizable
from ...properties.verdict import Property, Status, Verdict
from ...report.drills.result import Counts
from ...report.formatting import clean
from ...sim.record import Record
from ...sim.scenario import Scenario

__all__ = ["count_calls"]


def count_calls(scenario: type[Scenario], record: Record, verdicts: Sequence[Verdict]) -> tuple[Counts, str]:
    """Return the counts of a run, and a string that lists the lost items."""
    operations = record.history.client_calls
    ends = Counter(one.outcome for one in operations if one.completed_at is not None)
    calm = next((event.index for event in record.history if isinstance(event, Incident) and event.kind == "calm"), None)
    properties = (*scenario.properties, *scenario.liveness)
    lost = _find_lost(properties, operations, calm)
    counts = Counts(
        acknowledged=ends[Outcome.OK],
        refused=ends[Outcome.FAIL],
        unknown=ends[Outcome.INFO],
        lost=None if lost is None else len(lost),
        duplicated=_count_duplicates(properties, operations),
        stale=_count_stale(properties, verdicts),
        pending=_count_pending(properties, operations, calm),
    )
    return counts, clean(format_items(lost), 400) if lost else ""


def _find_lost(properties: Iterable[Property], operations: Sequence[Operation], calm: int | None) -> list[Value] | None:
    """Return the acknowledged items that the last read of the recovery phase lacks, or None if there was no such read."""
    found: list[Value] | None = None
    for prop in properties:
        if not isinstance(prop, Durable):
            continue
        promised = _resolve_selector(prop.acknowledged, arguments_of)
        surviving = _resolve_selector(prop.surviving, results_of)
        answers = [one for one in operations if calm is not None and one.ok and one.invoked > calm]
        reads = [(one.invoked, items) for one in answers if (items := surviving(one)) is not None]
        if not reads:
            continue
        last_read, there = reads[-1]
        survivors = frozenset(there)
        acknowledged = [one for one in operations if one.ok and one.completed is not None and one.completed < last_read]
        due = dict.fromkeys(item for one in acknowledged for item in promised(one) or ())
        found = [*(found or ()), *(item for item in due if item not in survivors)]
    return found


def _count_duplicates(properties: Iterable[Property], operations: Sequence[Operation]) -> int | None:
    """Count the duplicates in the last response, or in all responses if the property has `across`.  Return None if none was checked."""
    number: int | None = None
    for prop in properties:
        if not isinstance(prop, NoDuplicates) or prop.select is None:
            continue
        select = _resolve_selector(prop.select, results_of)
        answers = [tuple(items) for one in operations if one.ok and (items := select(one)) is not None]
        if answers:
            shown = [item for answer in answers for item in answer] if prop.across else answers[-1]
            number = (number or 0) + len(shown) - len(frozenset(shown))
    return number


def _count_stale(properties: Iterable[Property], verdicts: Sequence[Verdict]) -> int | None:
    """Return 1 if a linearizability check failed, 0 if all passed, and otherwise None.  A checker stops at the first violation."""
    names = {prop.name for prop in properties if isinstance(prop, Linearizable)}
    statuses = {verdict.status for verdict in verdicts if verdict.name in names}
    return 1 if Status.INVALID in statuses else None if Status.UNKNOWN in statuses or not statuses else 0


def _count_pending(properties: Iterable[Property], operations: Sequence[Operation], calm: int | None) -> int | None:
    """Count the calls that never completed, plus the items that the last read of the recovery phase shows as pending."""
    if calm is None:
        return None
    number = sum(one.completed_at is None for one in operations)
    for prop in properties:
        if isinstance(prop, Terminal) and prop.pending is not None:
            select = _resolve_selector(prop.pending, results_of)
            reads = [items for one in operations if one.ok and one.invoked > calm and (items := select(one)) is not None]
            number += len(tuple(reads[-1])) if reads else 0
    return number


def _resolve_selector(given: Selector | str, named: Callable[[str], Selector]) -> Selector:
    return named(given) if isinstance(given, str) else given
