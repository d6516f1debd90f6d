"""Decide which failures of a recorded history are refusals of a plain class.  A scenario declares them instead.

A failure is a refusal if its error begins with the name of an exception that the class raises.  Running the history's calls shows most of
them.  The class's text shows those that only another history would cause, such as `Full` in a short one.

Any other failure is dropped, which is right only if a fault caused it.  It is a **suspect** if its error names an exception, and either:

- the code that the class uses has that exception, as `queue` has `Full`, or
- the call's method has a refusal that no failure names, so the system may have another name for it.

A pass is `unknown` unless it still holds when the class must refuse the suspects too.  The meaning of an error's words is never guessed.
"""

from __future__ import annotations

import builtins
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress

from msgspec.structs import replace

from ..history import FAIL, INFO, Complete, Operation, render
from ..models.plain.calls import ANY_REFUSAL, list_refusal_names, name_error, read_error
from ..models.plain.model import Mode, PlainModel
from ..models.plain.references import list_named_errors
from ..specification import SpecificationError
from .plain_faults import run_call

__all__ = ["describe_unchecked", "find_refusal_doubt", "learn_refusals", "list_unchecked", "name_lost_refusal"]

_EXCEPTION = re.compile(r"\W*(?:class ')?(?:\w+\.)*[A-Z]\w*[a-z]\w*(?:$|[:('])")
"""An error in the form in which an exception is stored, such as `Gone`, `Gone: 7` or `shop.Gone(7)`.  Free text has another form."""

_FAULTS = frozenset(
    {
        *(name for name, kind in vars(builtins).items() if isinstance(kind, type) and issubclass(kind, ConnectionError)),
        *("Failed", "OSError", "EOFError", "URLError", "RemoteDisconnected", "IncompleteRead", "IncompleteReadError", "SSLError"),
        *("Cancelled", "CancelledError", "TooSlowError", "BrokenResourceError", "ClosedResourceError", "EndOfStream"),  # event loops
        *("ConnectError", "ReadError", "WriteError", "NetworkError", "TransportError", "RemoteProtocolError"),  # httpx
        *("ClientConnectionError", "ClientConnectorError", "ClientOSError", "ServerDisconnectedError"),  # aiohttp
        *("MaxRetryError", "NewConnectionError", "ProtocolError"),  # urllib3
        *("OperationalError", "InterfaceError"),  # PEP 249
    }
)
"""The exceptions with which Python and common clients report a fault.  All their timeouts have `Timeout` in their names."""


def list_unchecked(model: PlainModel, endings: Iterable[Operation | Complete]) -> list[Operation | Complete]:
    """Return the recorded failures that are not known to be refusals."""
    if model.declared is not None:
        return []
    return [one for one in endings if one.outcome is FAIL and name_error(one) not in model.runner.methods.errors]


def learn_refusals(model: PlainModel, operations: Sequence[Operation]) -> PlainModel:
    """Return the model with the recorded errors that its class raises for these calls.  Cost: that of `_observe_errors`."""
    if model.declared is not None:
        return model
    wanted = {name for one in operations if not one.ok and (name := name_error(one))} - model.runner.references.errors
    if not wanted:
        return model
    seen = {name for kinds in _observe_errors(model, operations).values() for kind in kinds for name in list_refusal_names(kind)}
    return PlainModel(model.kind, model.per, raised={*model.raised, *(wanted & seen)})


def _observe_errors(model: PlainModel, operations: Sequence[Operation]) -> dict[str, set[type]]:
    """Return the exceptions that each method raises for these calls.  Cost: one run for each call, and two more for each failure."""
    model = model.start(Mode.VIEW)
    raised: dict[str, set[type]] = defaultdict(set)
    instance = model.runner.create()
    for operation in operations:
        targets = [instance]
        if not operation.ok and name_error(operation):
            # A store that has lost a key refuses as a new instance does.  One that has repeated a call refuses as its second run does.
            targets += [model.runner.create()] * 2
        for target in targets:
            error = run_call(model, target, operation).error
            if isinstance(error, Exception):
                raised[operation.function].add(type(error))
    model.runner.references.note_changes()
    return raised


def name_lost_refusal(model: PlainModel, endings: Iterable[Operation | Complete]) -> str | None:
    """Return the name of an exception of the model that a recorded history has as an unknown outcome, or None."""
    if model.declared is not None:
        return None
    names = (name_error(one) for one in endings if one.outcome is INFO)
    return next((name for name in names if name != "TimeoutError" and name in model.runner.methods.errors), None)


def find_refusal_doubt(
    model: PlainModel, operations: Sequence[Operation], is_valid: Callable[[PlainModel, Sequence[Operation]], bool]
) -> str:
    """Return why a recorded history must not pass although an order explains it, or an empty string.  Suspects cost a second check."""
    if name := name_lost_refusal(model, operations):
        problem = f"{name} was not checked as a refusal, because it was recorded as an unknown outcome"
        return f"{problem}: record it as a failure, as with attempt.fail(error)"
    reachable = model.runner.references.reachable
    candidates = [one for one in operations if list_unchecked(model, [one]) and _may_be_refusal(one, reachable)]
    if not candidates:
        return ""
    raised = _observe_errors(model, operations)
    recorded = {name_error(one) for one in operations if one.outcome is FAIL}
    unnamed = set()
    for function in dict.fromkeys(one.function for one in candidates):
        refusals = map(list_refusal_names, raised[function] | list_named_errors(model.kind, function))
        if any(names and recorded.isdisjoint(names) for names in refusals):
            unnamed.add(function)
    suspects = [one for one in candidates if one.function in unnamed or name_error(one) in reachable]
    if not suspects:
        return ""
    seen = {kind.__name__ for kinds in raised.values() for kind in kinds}
    refusing = PlainModel(model.kind, model.per, raised={*model.raised, *seen, *reachable, ANY_REFUSAL})
    renamed = {one.id: replace(one, error=ANY_REFUSAL) for one in suspects if name_error(one) not in reachable}
    with suppress(SpecificationError):  # the class need not be fit to refuse with those exceptions
        if is_valid(refusing, [renamed.get(one.id, one) for one in operations]):
            return ""
    names = " or ".join(sorted({str(name_error(one)) for one in suspects}))
    problem = f"a failure with {names} may be a wrong refusal, and was not checked, because {model.name} was not seen to raise it"
    refusal = "if it is a refusal, raise an exception of that name in the model's own file"
    return f"{problem}: {refusal}; if a fault caused it, begin its error with `Failed: `"


def _may_be_refusal(failure: Operation, known: Collection[str]) -> bool:
    """Return True if the error names an exception that is not known as a fault."""
    name = name_error(failure) or ""
    if name in _FAULTS or "Timeout" in name:
        return False
    return name in known or _EXCEPTION.match(read_error(failure)) is not None


def describe_unchecked(model: PlainModel, operations: Sequence[Operation]) -> str:
    """Return a remark on the failures that a valid verdict has dropped, or an empty string."""
    errors = [one.error for one in list_unchecked(model, operations)]
    return f"; failures such as {render(errors[0])} were not checked, because {model.name} raises no such exception" if errors else ""
