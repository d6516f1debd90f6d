"""Queries about the documents and nodes in a recorded CivicTrust run."""

from typing import NamedTuple

from ....properties.history import Incident, Observe, Operation
from ....sim.record import Record

__all__ = ["Documents", "count_conflicting_requests", "documents_of", "find_convergence_time", "last_answer", "leaders", "unfinished"]


class Documents(NamedTuple):
    """Counts of the requested documents by final state, across all nodes."""

    committed: int
    aborted: int
    pending: int


def last_answer(record: Record, function: str) -> Operation | None:
    """Return the last successful call of `function`, or None."""
    return next((one for one in reversed(record.history.operations) if one.function == function and one.ok), None)


def documents_of(record: Record) -> Documents | None:
    """Count the requested documents by final state.  Return None if the run has no audit or no inventory.

    A document is committed if it is in every node's ledger.  It is pending if it is stored but not logged, has an open intent or is in only
    some ledgers.  All others are aborted.
    """
    audit, inventory = last_answer(record, "audit"), last_answer(record, "inventory")
    if audit is None or inventory is None:
        return None
    assert isinstance(audit.result, tuple)
    assert isinstance(inventory.result, tuple)
    asked = {one.argument[0] for one in record.history.operations if one.function == "issue" and isinstance(one.argument, tuple)}
    logged = [frozenset(row[1]) for row in inventory.result]
    on_some, on_all = frozenset().union(*logged), logged[0].intersection(*logged[1:])
    begun = {digest for row in inventory.result for digest in row[2]} - on_some
    open_ends = max((int(row[3]) for row in inventory.result), default=0)
    pending = max(len(begun), open_ends) + len(on_some - on_all)
    committed = len(asked & set(audit.result)) - len(on_some - on_all)
    return Documents(committed, max(len(asked) - committed - pending, 0), pending)


def unfinished(record: Record) -> str | None:
    """Return a failure message if a document is still pending or the final state is unknown."""
    found = documents_of(record)
    if found is None:
        return "the final audit or inventory did not succeed"
    return f"{found.pending} are pending" if found.pending else None


def leaders(record: Record) -> list[tuple[float, str]]:
    """Return the (time, host) of each change to the leader role."""
    return [(one.time, one.host) for one in record.history if isinstance(one, Observe) and one.values.get("role") == "leader"]


def count_conflicting_requests(record: Record) -> int:
    """Count the requests that were accepted with more than one digest."""
    digests: dict[str, set[str]] = {}
    for one in record.history:
        accepted = one.values.get("accepted") if isinstance(one, Observe) else None
        if isinstance(accepted, tuple) and "replaced" not in getattr(one, "values", {}):
            digests.setdefault(accepted[1], set()).add(accepted[3])
    return sum(len(found) > 1 for found in digests.values())


def find_convergence_time(record: Record, nodes: tuple[str, ...], time: float) -> float | None:
    """Return the first time from `time` on at which all `nodes` have the same state hash, or None."""
    states: dict[str, object] = {}
    for one in record.history:
        if isinstance(one, Incident) and one.kind in ("kill", "restart"):
            states.pop(one.host or "", None)
        if isinstance(one, Observe) and one.host in nodes and "state_hash" in one.values:
            states[one.host] = one.values["state_hash"]
        if one.time >= time and len(states) == len(nodes) and len(set(states.values())) == 1:
            return one.time
    return None
