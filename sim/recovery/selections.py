"""Choose the operations to probe again without some writes, because the probe of such a write may have ended their stall.

A selection costs a rerun.  A search therefore needs a sign of a stall, which the calls of some run will give.  A script has only one run,
so it probes every write alone that it has not seen working.  The choice only aims: the rerun and its control run decide.
"""

from collections.abc import Iterator, Sequence
from itertools import takewhile
from math import inf
from typing import NamedTuple

from ...properties.history import FAIL, Incident
from ..record import DEATHS
from ..scenario import Effect
from ..scenario.keys import is_read
from .case import Case
from .table import Table

__all__ = ["Selection", "list_selections"]


class Selection(NamedTuple):
    """The operations of a rerun's probes, and the line that explains a stall among them."""

    names: Sequence[str]
    cause: str


def list_selections(case: Case, table: Table) -> Iterator[Selection]:
    """Yield the selections for a run whose ordinary rounds are `table`."""
    reads = [name for name, spec in case.caller.operations.items() if spec.effect is Effect.READ]
    names = _list_helped(table, reads)
    if case.record.schedule.probes_alone:
        names += _list_preceded(case, table, reads)
    for name in dict.fromkeys(names):
        yield Selection([name, *reads], f"only a call of another operation ends this stall, so {name} was probed alone")
    interrupted = _find_interrupted(case)
    if interrupted is not None:
        others = [name for name in case.probes.names if name != interrupted]
        yield Selection(others, f"only a retry of the interrupted {interrupted} ends this stall, so the other operations were probed alone")


def _list_helped(table: Table, reads: Sequence[str]) -> list[str]:
    """Return the operations with a call that went unanswered, and was first answered after another operation may have written."""
    writers: dict[tuple[str, str], set[str]] = {}
    answered: set[tuple[str, str]] = set()
    helped: dict[str, None] = {}
    for result in table.list_results():
        name, identity = result.probe.operation, result.probe.identity
        if result.is_answered:
            answered.add(identity)
            if writers.pop(identity, set()) - {name}:
                helped[name] = None
        elif identity not in answered:
            writers.setdefault(identity, set())
        if result.outcome is not FAIL and name not in reads:
            for since_failure in writers.values():
                since_failure.add(name)
    return list(helped)


def _list_preceded(case: Case, table: Table, reads: Sequence[str]) -> list[str]:
    """Return the operations without a success since the last fault, whose first probe came after another operation may have written."""
    faults = [event.index for event in case.record.history if isinstance(event, Incident) and event.kind != "calm"]
    seen = {name for name, call in case.probes.latest_ok.items() if call.invoked > max(faults, default=inf)}
    preceded, has_written = [], False
    for result in table.list_results():
        name = result.probe.operation
        if has_written and name not in seen and name not in reads:
            preceded.append(name)
        seen.add(name)
        has_written |= result.outcome is not FAIL and name not in reads
    return preceded


def _find_interrupted(case: Case) -> str | None:
    """Return the operation of the run's last write, whose retry precedes the other writes' probes, if a death has interrupted it.

    The death may have come during any of its calls since the last successful write.
    """
    probes = case.probes
    writes = [name for name in probes.names if not is_read(probes.operations[name])]
    latest_first = (call for call in reversed(probes.calls) if call.function in writes)
    unsuccessful = list(takewhile(lambda call: not call.ok, latest_first))
    if not unsuccessful or len(writes) < 2:
        return None
    name = unsuccessful[0].function
    deaths = [event for event in case.record.history if isinstance(event, Incident) and event.kind in DEATHS]
    for call in unsuccessful:
        ended = inf if call.completed_at is None else call.completed_at
        if call.function == name and any(call.invoked < death.index and death.time <= ended for death in deaths):
            return name
    return None
