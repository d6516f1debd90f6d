"""Name the part that a test probably lacks, from the kind of a safeguard and from the events that its search never had."""

import ast
import re
from collections.abc import Iterator, Sequence

from ...report.safeguards import Kind, Outcome, Result
from ...sim.scenario import Scenario
from .finder import Need, Safeguard
from .usage import Usage

__all__ = ["advise_scenario", "advise_survivor", "advise_unneeded"]

_POWER = "No power loss struck a host that runs this code.  Add faults.power_losses()."
_CRASHES = "No host that runs this code was restarted.  Add faults.kills() and faults.power_losses()."
_CLIENTS = "No two calls overlapped.  Add a second client (`clients = 2`), and let both use the same key."
_PROPERTY = "Check the results with a stronger property, such as Linearizable or Durable, and add an operation that reads this data."
_DEFAULT_CHECKS = ("", "NoCrash", "NoHang")
_TORN = r"Decode|Corrupt|Checksum|struct\.error|EOF"
_CAUSES = {
    r"Timeout|TooSlow|Deadline": "Add faults.partitions() and faults.pauses(), long enough for the timeout.",
    r"Connect|Broken|Closed|Operational|Interface|Transport|Incomplete": "Add faults.kills() and faults.partitions() for its peer.",
    r"Integrity|Unique|Duplicate|Conflict|Serializ|Deadlock|Exists": "Let two clients use the same key, or retry a call with the same id.",
    _TORN: "Add faults.power_losses(), which can tear a record, or faults.bit_rot().",
    r"OSError|IOError": "Add faults.disk_errors(), or faults.kills() and faults.partitions() for a peer.",
}
"""The likely way to raise an exception, by a pattern for its name."""


def advise_scenario(scenario: type[Scenario], usage: Usage, results: Sequence[Result]) -> Iterator[str]:
    """Yield the weaknesses that concern the whole test, which the program may have no safeguard to reveal."""
    if not scenario.operations():
        return
    if not any(each.overlaps for each in usage.runs):
        yield _CLIENTS
    has_survivors = any(result.outcome is Outcome.UNNOTICED for result in results)
    if has_survivors and all(result.violated in _DEFAULT_CHECKS for result in results):
        yield "No removal made one of the scenario's own properties fail.  Check that they compare what clients read with what they wrote."


def advise_unneeded(safeguard: Safeguard, usage: Usage) -> str:
    """Return the reason why no run needed a safeguard, and the likely remedy."""
    scope = safeguard.scope
    has_restarts = any(each.restarted for each in usage.runs)
    if not usage.is_passed(scope.mark) and not isinstance(scope.node, ast.Module):
        faults = "the fault that leads to it" if has_restarts else "faults.kills() if it is part of recovery"
        return f"No run called {scope.node.name}().  Add an operation that reaches it, or {faults}."
    if safeguard.kind is Kind.HANDLER:
        if re.search(_TORN, safeguard.text) and any(each.unpowered for each in usage.runs):
            return "No run raised this exception, although power losses struck.  Try more --examples, longer records, or faults.bit_rot()."
        causes = (remedy for pattern, remedy in _CAUSES.items() if re.search(pattern, safeguard.text))
        return f"No run raised this exception.  {next(causes, 'Add the fault, the operation or the argument that causes it.')}"
    if safeguard.need is Need.BOTH_RESULTS:
        if not any(each.overlaps for each in usage.runs):
            return _CLIENTS
        if safeguard.kind is Kind.DUPLICATE:
            return "The check never had both results.  Let a client retry a call with the same id, or add faults.duplicates()."
        return "The comparison never had both results.  Add the operation or the fault that makes a message or a value stale."
    if not usage.is_passed(safeguard.mark):
        place = "sync" if safeguard.kind is Kind.SYNC else "line"
        faults = "the fault" if has_restarts else "the crash (faults.kills())"
        return f"No run reached this {place}.  Add the operation, the argument or {faults} that leads to it, or lower a size limit."
    return _POWER if safeguard.need is Need.POWER_LOSS else _CRASHES


def advise_survivor(safeguard: Safeguard, usage: Usage) -> str:
    """Return the likely remedy for a test that passes without a safeguard."""
    has_overlaps = any(each.overlaps for each in usage.runs)
    has_restarts = any(each.restarted for each in usage.runs)
    if safeguard.kind is Kind.TRANSACTION and not has_restarts:
        return _CRASHES if has_overlaps else f"{_CRASHES}  {_CLIENTS}"
    if safeguard.kind in (Kind.LOCK, Kind.COMPARISON) and not has_overlaps:
        return _CLIENTS
    if safeguard.kind is Kind.PERSIST and not has_restarts:
        return f"{_CRASHES}  If that is not enough: {_PROPERTY}"
    if safeguard.kind in (Kind.PERSIST, Kind.ORDER) and not any(each.unpowered for each in usage.runs):
        return f"{_POWER}  If that is not enough: {_PROPERTY}"
    match safeguard.kind:
        case Kind.LOCK:
            contention = "Let two threads, workers or hosts contend for this lock, on one key."
            return f"No property objected.  {contention}  If they do, try more --examples.  If that is not enough: {_PROPERTY}"
        case Kind.TRANSACTION:
            return "No property saw a partial update.  Add an operation that reads all parts of it, and a property that compares them."
        case Kind.HANDLER:
            return "The exception escaped, and no property objected.  Add Progress(), and let the operation check the reply."
        case Kind.COMPARISON | Kind.DUPLICATE:
            return f"Add a write that must not happen twice or late, such as an append.  {_PROPERTY}"
    return f"No property missed the data.  {_PROPERTY}  Or the loss is rare: try more --examples, and --budget unlimited."
