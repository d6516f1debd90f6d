"""Decide which failures of a recorded history are refusals of a plain class.  A scenario declares them instead.

A failure is a refusal if its error begins with the name of an exception that the class raises.  Running the history's calls shows most of
them.  The class's text shows those that only another history would cause, such as `Full` in a short one.

Any other failure is dropped, which is right only if a fault caused it.  So a pass is `unknown` unless the error reads like a fault.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from ..history import FAIL, INFO, Complete, Operation, render
from ..models.plain.calls import list_refusal_names, name_error, read_error
from ..models.plain.model import Mode, PlainModel
from .plain_faults import run_call

__all__ = ["describe_unchecked", "find_refusal_doubt", "learn_refusals", "list_unchecked"]

_FAULT = re.compile(
    r"""^\W*(fail(ed|ure)?|error|unknown|cancell?ed|abort(ed)?)?\W*$ | ^\W*(Failed|OSError|IOError|(http\w*\W*)?(429|5\d\d))\b
    | time.?d?.?out | too.?slow | deadline | cancell?ed.?error | interrupt | retry | try.?again | errno | \bEOF | \bssl | dns | gaierror
    | connect | conn.?(refused|reset|closed) | network | socket | transport | unreachable | no.?route | partition | gateway
    | (broken|closed).?(pipe|resource) | (protocol|read|write|operational).?error | incomplete.?read
    | \b(down|busy|unavailable)\b | (host|node|server|service|cluster|temporar\w+).?(down|busy|error|unavailable) | not.?ready | loading
    | overload | throttl | too.?many.?requests | leader | primary | quorum | read.?only | crash | shutdown | restart | no.?space | disk
    | deadlock | serializ | roll(ed)?.?back""",
    re.IGNORECASE | re.VERBOSE,
)
"""An error that names no cause, or one of the network, a host or a disk.  It is a guess, so it only spares a history the doubt."""


def list_unchecked(model: PlainModel, endings: Iterable[Operation | Complete]) -> list[Operation | Complete]:
    """Return the recorded failures that are not known to be refusals."""
    if model.declared is not None:
        return []
    return [one for one in endings if one.outcome is FAIL and name_error(one) not in model.runner.methods.errors]


def learn_refusals(model: PlainModel, operations: Sequence[Operation]) -> PlainModel:
    """Return the model with the recorded errors that its class raises for these calls.  Cost: up to two runs for each call."""
    if model.declared is not None:
        return model
    wanted = {name for one in operations if not one.ok and (name := name_error(one))} - model.runner.references.errors
    if not wanted:
        return model
    raised = set(model.raised)
    model = model.start(Mode.VIEW)
    instance = model.runner.create()
    with model.runner.references.note_changes():
        for operation in operations:
            # A store that has lost a key refuses as a new instance does.
            for each in (instance, model.runner.create()) if name_error(operation) in wanted - raised else (instance,):
                error = run_call(model, each, operation).error
                if isinstance(error, Exception):
                    raised |= wanted.intersection(list_refusal_names(type(error)))
    return PlainModel(model.kind, model.per, raised=raised)


def find_refusal_doubt(model: PlainModel, endings: Iterable[Operation | Complete]) -> str:
    """Return why a recorded history must not pass although an order explains it, or an empty string."""
    if model.declared is not None:
        return ""
    for one in endings:
        name = name_error(one) if one.outcome in (FAIL, INFO) else None
        if one.outcome is INFO and name != "TimeoutError" and name in model.runner.methods.errors:
            problem = f"{name} was not checked as a refusal, because it was recorded as an unknown outcome"
            return f"{problem}: record it as a failure, as with attempt.fail(error)"
        if one.outcome is FAIL and name not in model.runner.methods.errors and not _is_fault(one):
            problem = f"the failure {render(read_error(one))} was not checked, because {model.name} was not seen to raise {name}"
            refusal = "if it is a refusal, raise an exception of that name in the model's own file"
            return f"{problem}: {refusal}; if a fault caused it, begin its error with `Failed: `"
    return ""


def describe_unchecked(model: PlainModel, operations: Sequence[Operation]) -> str:
    """Return a remark on the failures that a valid verdict has taken for faults, or an empty string."""
    errors = [one.error for one in list_unchecked(model, operations)]
    return f"; failures such as {render(errors[0])} were not checked, because {model.name} raises no such exception" if errors else ""


def _is_fault(ending: Operation | Complete) -> bool:
    return _FAULT.search(read_error(ending)) is not None
