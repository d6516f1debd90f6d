"""Show the stacks that a call without progress waited for.  Its timeout unwinds them, so a second run looks just before the timeout."""

from __future__ import annotations

from msgspec.structs import replace

from ...properties.history import Operation
from ...properties.verdict import Verdict
from ...sim.record import Record

__all__ = ["add_call_stack", "find_hung_call"]


def find_hung_call(record: Record) -> Operation | None:
    """Return the first call that a verdict blames for making no progress, unless it ended at once."""
    calls = (call for verdict in record.verdicts for call in record.history.operations if _blames(verdict, call))
    return next((call for call in calls if call.completed_at != call.invoked_at), None)


def add_call_stack(verdict: Verdict, call: Operation, stack: list[str]) -> Verdict:
    """Put `stack` directly below the call in the evidence of a verdict that blames it.  Return other verdicts unchanged."""
    evidence = verdict.evidence
    if evidence is None or not _blames(verdict, call):
        return verdict
    return replace(verdict, evidence=replace(evidence, lines=(*evidence.lines[:1], *stack, *evidence.lines[1:])))


def _blames(verdict: Verdict, call: Operation) -> bool:
    evidence = verdict.evidence
    if evidence is None or call.id not in evidence.operations[:1]:
        return False
    return evidence.category in ("no-progress", "in-flight")
