"""Show the stack of a call that made no progress.  Its timeout unwinds that stack, so a second run looks just before the timeout."""

from __future__ import annotations

from msgspec.structs import replace

from ...properties.history import INFO, Operation
from ...properties.verdict import Verdict
from ...sim.record import Record

__all__ = ["add_call_stack", "find_hung_call"]


def find_hung_call(record: Record) -> Operation | None:
    """Return the call that failed `Progress` after it had waited in vain, or None."""
    for verdict in record.verdicts:
        evidence = verdict.evidence
        if evidence is None or evidence.category != "no-progress":
            continue
        for call in record.history.operations:
            if call.id in evidence.operations and call.outcome is INFO and call.completed_at not in (None, call.invoked_at):
                return call
    return None


def add_call_stack(verdict: Verdict, call: Operation, stack: list[str]) -> Verdict:
    """Put `stack` directly below the call in the evidence of `Progress`.  Return other verdicts unchanged."""
    evidence = verdict.evidence
    if evidence is None or evidence.category != "no-progress" or call.id not in evidence.operations:
        return verdict
    # A thread outlives its timeout, so the stacks from the end of the run may show it again.
    later = []
    is_repeated = False
    for line in evidence.lines[1:]:
        if not line.startswith(" "):
            is_repeated = line in stack
        if not is_repeated:
            later.append(line)
    return replace(verdict, evidence=replace(evidence, lines=(*evidence.lines[:1], *stack, *later)))
