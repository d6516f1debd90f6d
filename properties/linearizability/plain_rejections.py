"""Decide which failures of a recorded history are rejections of a plain class.  A scenario declares them instead.

A failure is a rejection if its error begins with the name of an exception that the class raises.  Running the history's calls shows most of
them.  The class's text shows those that only another history would cause, such as `Full` in a short one.

Any other failure is dropped, which is right only if a fault caused it.  It is a **suspect** if its method can reject, unless the user has
declared its error as a fault: it begins with `Failed: `, or with one of `fault_errors`.  The meaning of an error's words is never guessed.

A pass is `unknown` unless it still holds when the class must reject the suspects too.
"""

import re
import shlex
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

from msgspec.structs import replace

from ..history import FAIL, INFO, Complete, Operation, render
from ..models.plain.model import Mode, PlainModel
from ..specification import SpecificationError
lazy from ..models.plain.calls import ANY_REJECTION, list_rejection_names, name_error, read_error
lazy from ..models.plain.exceptions import names_an_error
lazy from .plain_faults import run_call

__all__ = ["describe_unchecked", "find_rejection_doubt", "learn_rejections", "list_unchecked", "name_lost_rejection", "read_fault_errors"]

_SHOWN, _LONGEST = 5, 60
"""The most errors in a message, and the most characters of each."""


def read_fault_errors(given: object) -> tuple[str, ...]:
    """Return the strings of the argument `fault_errors`, which may also be one string.  Raise `SpecificationError` for anything else."""
    texts = tuple(given) if isinstance(given, Iterable) and not isinstance(given, str) else (given,)
    if not all(isinstance(text, str) for text in texts):
        raise SpecificationError(f'`fault_errors` has the beginnings of errors, such as ["not leader"], and not {render(given)}')
    return tuple(map(str, texts))


def list_unchecked(model: PlainModel, endings: Iterable[Operation | Complete]) -> list[Operation | Complete]:
    """Return the recorded failures that are not known to be rejections."""
    if model.declared is not None:
        return []
    return [one for one in endings if one.outcome is FAIL and name_error(one) not in model.runner.methods.errors]


def learn_rejections(model: PlainModel, operations: Sequence[Operation]) -> PlainModel:
    """Return the model with the recorded errors that its class raises for these calls.  Cost: that of `_observe_errors`."""
    if model.declared is not None:
        return model
    wanted = {name for one in operations if not one.ok and (name := name_error(one))} - model.runner.references.errors
    if not wanted:
        return model
    seen = {name for kinds in _observe_errors(model, operations).values() for kind in kinds for name in list_rejection_names(kind)}
    return model.replace(raised={*model.raised, *(wanted & seen)})


def _observe_errors(model: PlainModel, operations: Sequence[Operation]) -> dict[str, set[type]]:
    """Return the exceptions that each method raises for these calls.  Cost: one run for each call, and two more for each failure."""
    model = model.start(Mode.VIEW)
    raised: dict[str, set[type]] = defaultdict(set)
    instance = model.runner.create()
    for operation in operations:
        targets = [instance]
        if operation.outcome is FAIL or (not operation.ok and name_error(operation)):
            # A store that has lost a key rejects as a new instance does.  One that has repeated a call rejects as its second run does.
            targets += [model.runner.create()] * 2
        for target in targets:
            error = run_call(model, target, operation, operation.id).error
            if isinstance(error, Exception):
                raised[operation.function].add(type(error))
    return raised


def name_lost_rejection(model: PlainModel, endings: Iterable[Operation | Complete]) -> str | None:
    """Return the name of an exception of the model that a recorded history has as an unknown outcome, or None."""
    if model.declared is not None:
        return None
    names = (name_error(one) for one in endings if one.outcome is INFO)
    return next((name for name in names if name != "TimeoutError" and name in model.runner.methods.errors), None)


def find_rejection_doubt(
    model: PlainModel, operations: Sequence[Operation], is_valid: Callable[[PlainModel, Sequence[Operation]], bool]
) -> str:
    """Return why a recorded history must not pass although an order explains it, or an empty string.  Suspects cost a second check."""
    if name := name_lost_rejection(model, operations):
        problem = f"{name} was not checked as a rejection, because it was recorded as an unknown outcome"
        return f"{problem}: record it as a failure, as with attempt.fail(error)"
    reachable = model.runner.references.reachable | {"KeyError", "IndexError", "ValueError"}  # the built-in containers raise these
    candidates = [one for one in operations if list_unchecked(model, [one]) and not _is_declared_fault(model, one)]
    if not candidates:
        return ""
    raised = _observe_errors(model, operations)
    functions = dict.fromkeys(one.function for one in candidates)
    rejecting_functions = {function for function in functions if raised[function] or names_an_error(model.kind, function)}
    suspects = [one for one in candidates if one.function in rejecting_functions or name_error(one) in reachable]
    if not suspects:
        return ""
    seen = {kind.__name__ for kinds in raised.values() for kind in kinds}
    rejecting = model.replace(raised={*model.raised, *seen, *reachable, ANY_REJECTION})
    renamed = {one.id: replace(one, error=ANY_REJECTION) for one in suspects if name_error(one) not in reachable}
    with suppress(SpecificationError):  # the class need not be fit to reject with those exceptions
        if is_valid(rejecting, [renamed.get(one.id, one) for one in operations]):
            return ""
    return _describe_suspects(model, suspects)


def _is_declared_fault(model: PlainModel, failure: Operation) -> bool:
    error, name = read_error(failure), name_error(failure)
    if error.partition(":")[0] == "Failed":
        return True
    if not error:
        return "" in model.fault_errors
    return any(text.removeprefix(":") == name or (text and error.startswith(text)) for text in model.fault_errors)


def _describe_suspects(model: PlainModel, suspects: Sequence[Operation]) -> str:
    """Return the reason of the `unknown` verdict, with the words that declare the errors as faults."""
    beginnings = [*dict.fromkeys(map(_shorten_error, suspects))]
    shown = beginnings[:_SHOWN]
    errors = " or ".join(f"with {render(text)}" if text else "without an error" for text in shown)
    if len(beginnings) > len(shown):
        errors += f" or with {len(beginnings) - len(shown)} other errors"
    problem = f"a failure {errors} may be a wrong rejection, and was not checked, because {model.name} was not seen to raise it"
    remedy = "if it is a rejection, raise an exception of that name in the model's own file"
    flags = " ".join(f"--fault-error={shlex.quote(text)}" for text in shown if text.isprintable())
    return (
        f"{problem}: {remedy}; if a fault caused it, declare that with {flags or '--fault-error'}, or in Python with fault_errors={shown}"
    )


def _shorten_error(failure: Operation) -> str:
    """Return the text that declares an error and those that differ only in their details, which follow a colon or a bracket."""
    error = read_error(failure)
    beginning = re.split(r"[:(\[{\n]", error, maxsplit=1)[0][:_LONGEST].rstrip()
    return beginning if beginning[:1].isalnum() else name_error(failure) or error[:_LONGEST]


def describe_unchecked(model: PlainModel, operations: Sequence[Operation]) -> str:
    """Return a remark on the failures that a valid verdict has dropped, or an empty string."""
    errors = [one.error for one in list_unchecked(model, operations)]
    return f"; failures such as {render(errors[0])} were not checked, because {model.name} raises no such exception" if errors else ""
