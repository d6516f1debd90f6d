"""Detect a faulty plain class by giving the calls of a history to several new instances.

The calls run in the order of their invocations, whatever their results.  Each check costs a few runs for each call, without copies.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Hashable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Any

from ..history import FAIL, Operation
from ..models.plain.choices import Attempt
from ..models.plain.model import PlainModel
from ..models.plain.replays import Snapshot
from ..models.plain.runs import Run
from ..specification import SpecificationError

__all__ = ["check_independence", "check_repeatable", "check_shared_data", "run_call"]

_PROBED_CALLS = 10
"""The last calls of each method that `_check_isolated` tries.  Each costs a new instance for each method.  The number is a judgement."""


def run_call(model: PlainModel, instance: object, operation: Operation) -> Run:
    """Run an operation's method with the first option of each choice."""
    return model.runner.call(instance, model.make_request(operation), Attempt((operation.function, operation.id), (), {}, ()))


def check_independence(model: PlainModel, operations: Sequence[Operation]) -> None:
    """Raise `SpecificationError` if one instance for all keys of `per` answers differently from an instance for each key."""
    whole = model.runner.create()
    parts: dict[Hashable, Any] = defaultdict(model.runner.create)
    for operation in _drop_failed(model, operations):
        together, alone = (run_call(model, each, operation) for each in (whole, parts[model.partition(operation)]))
        if (together.summarize_answer(), together.attempt.widths) != (alone.summarize_answer(), alone.attempt.widths):
            answers = f"{together.describe_answer()} after the calls with another {model.per}, and {alone.describe_answer()} without them"
            problem = f"{answers}, so its keys are not independent: remove per={model.per!r}"
            model.runner.reject(Snapshot(whole, None), model.make_request(operation), problem)


def check_repeatable(model: PlainModel, operations: Sequence[Operation]) -> None:
    """Raise `SpecificationError` if two new instances answer the same calls differently.  The first starts from unchanged shared data."""
    operations = list(_drop_failed(model, operations))
    with model.runner.references.undo_changes():
        instance = model.runner.create()
        runs = (run_call(model, instance, operation) for operation in operations)
        first = [(run.summarize_answer(), run.describe_answer()) for run in runs]
    instance = model.runner.create()
    for operation, (answer, text) in zip(operations, first, strict=True):
        run = run_call(model, instance, operation)
        if run.summarize_answer() != answer:
            model.runner.reject_unrepeatable(Snapshot(instance, None), model.make_request(operation), f"{text} and {run.describe_answer()}")


def check_shared_data(model: PlainModel, operations: Sequence[Operation]) -> None:
    """Raise `SpecificationError` if the class has changed shared data, and its answers depend on that."""
    if model.runner.references.changed:
        model.runner.references.keep_setup(_list_crashes(model, operations))
        check_repeatable(model, operations)
        check_repeatable(model, operations[::-1])  # a read after its write gives the same answer, whatever was there before
        _check_isolated(model, operations)


def _list_crashes(model: PlainModel, operations: Sequence[Operation]) -> Iterator[bool]:
    """Create an instance and run the calls.  Yield for each step whether it has raised an exception that is no refusal."""
    try:
        instance = model.runner.create()
    except SpecificationError:
        yield True
        return
    yield False
    for operation in _drop_failed(model, operations):
        run = run_call(model, instance, operation)
        yield isinstance(run.error, Exception) and not run.is_refusal


def _check_isolated(model: PlainModel, operations: Sequence[Operation]) -> None:
    """Raise `SpecificationError` if the calls of one instance change the first answer of another.  One call of each method is the probe."""
    latest: dict[str, deque[Operation]] = defaultdict(partial(deque, maxlen=_PROBED_CALLS))
    for operation in _drop_failed(model, operations):
        latest[operation.function].append(operation)
    operations = sorted(chain.from_iterable(latest.values()), key=lambda operation: operation.invoked)
    for *_, probe in latest.values():
        with model.runner.references.undo_changes():
            first = run_call(model, model.runner.create(), probe)
            answer, text = first.summarize_answer(), first.describe_answer()
        other = model.runner.create()
        for operation in operations:
            instance = model.runner.create()  # before the other's call, because `__init__` may reset the shared data
            run_call(model, other, operation)
            run = run_call(model, instance, probe)
            if run.summarize_answer() != answer:
                model.runner.reject_unrepeatable(Snapshot(instance, None), model.make_request(probe), f"{text} and {run.describe_answer()}")


def _drop_failed(model: PlainModel, operations: Iterable[Operation]) -> Iterator[Operation]:
    return (operation for operation in operations if operation.outcome is not FAIL or model.evidence_of_failure(operation))
