"""Reach a verdict on a plain class, so that no guess about the class decides it.

The quick check makes guesses (see `Mode`).  Its `valid` counts only with an order that the class accepts when it is replayed.  Its
`invalid` counts only if a check without those guesses confirms it.  That check also audits every run, so a faulty model is an error.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from dataclasses import replace
from typing import Any, TypeAlias

from ..history import FAIL, Operation
from ..models.plain.choices import Attempt
from ..models.plain.instances import Copier, Fingerprinter
from ..models.plain.model import Mode, OrderSeenError, PlainModel
from ..models.plain.runs import Run, Snapshot
from ..verdict import Status
from .analysis import LinearizabilityAnalysis
from .search import ReplayError

__all__ = ["analyse_plain", "check_independence"]

Analyse: TypeAlias = Callable[[PlainModel, Sequence[Operation], int | None], LinearizabilityAnalysis]
"""A check of operations within a budget, which returns the orders that it has found."""

_UNSPLIT = 100_000
"""The step budget for checking a refuted history without `per`."""


def analyse_plain(model: PlainModel, operations: Sequence[Operation], budget: int | None, analyse: Analyse) -> LinearizabilityAnalysis:
    """Decide whether a history is linearizable.  Each of the up to three checks has the whole budget.

    Raises:
        SpecificationError: An operation does not fit the class, or the class is faulty.
    """
    operations = [model.runner.methods.mark_refusal(operation) for operation in operations]
    analysis = _try_mode(model.start(Mode.QUICK), operations, budget, analyse)
    if analysis is None or analysis.status is Status.INVALID:
        analysis = _confirm(model, operations, budget, analyse)
    check_independence(model, operations)
    if analysis.status is Status.INVALID and model.per is not None:
        _check_unsplit(model, operations, analysis, analyse)
    return analysis


def _confirm(model: PlainModel, operations: Sequence[Operation], budget: int | None, analyse: Analyse) -> LinearizabilityAnalysis:
    advice = ""
    analysis = _try_mode(careful := model.start(Mode.CAREFUL), operations, budget, analyse)
    if analysis is None:
        advice = f"; {model.name} iterates over a dict, so every order of its keys counts: keep the keys that it lists in a set"
        analysis = _try_mode(careful := model.start(Mode.EXACT), operations, budget, analyse)
    unconfirmed = "no order of the operations was found, but the violation is not confirmed"
    if analysis is None:
        problem = "looks up a value that no reply had shown: keep such values in plain dicts or sets"
        return LinearizabilityAnalysis(Status.UNKNOWN, 0, reason=f"{unconfirmed}, because {model.name} {problem}")
    if analysis.status is Status.UNKNOWN:
        return replace(analysis, reason=f"{unconfirmed}: {analysis.reason}{advice}")
    if analysis.status is Status.INVALID and careful.omitted:
        return replace(analysis, status=Status.UNKNOWN, reason=f"{unconfirmed}, because {careful.omitted}")
    return analysis


def _try_mode(model: PlainModel, operations: Sequence[Operation], budget: int | None, analyse: Analyse) -> LinearizabilityAnalysis | None:
    """Return the analysis in the model's mode, or None if a guess of that mode was wrong."""
    try:
        analysis = analyse(model, operations, budget)
        if not all(map(model.accepts, analysis.linearizations)):
            return None
    except (OrderSeenError, ReplayError):
        return None
    return analysis


def check_independence(model: PlainModel, operations: Sequence[Operation]) -> None:
    """Raise `SpecificationError` if `per` splits a model whose keys depend on each other.

    The calls run in the order of their invocations, on one instance and on an instance for each key.  Both must give the same answers.
    Cost: two runs for each call, without copies.
    """
    if model.per is None:
        return
    runner = model.runner
    whole = Copier({}, {}).copy(runner.initial.instance)
    parts: dict[Hashable, Any] = {}
    for operation in operations:
        if operation.outcome is FAIL and not model.evidence_of_failure(operation):
            continue
        key, request = model.partition(operation), model.make_request(operation)
        if key not in parts:
            parts[key] = Copier({}, {}).copy(runner.initial.instance)
        label = (operation.function, operation.id)
        together, alone = (runner.call(each, request, Attempt(label, (), {}, ())) for each in (whole, parts[key]))
        if _describe_answer(together) != _describe_answer(alone):
            answers = f"{together.describe_answer()} after the calls with another {model.per}, and {alone.describe_answer()} without them"
            runner.reject(Snapshot(whole), request, f"{answers}, so its keys are not independent: remove per={model.per!r}")


def _describe_answer(run: Run) -> Hashable:
    return type(run.error).__name__, Fingerprinter(is_ordered=False).describe(run.result), tuple(run.attempt.widths)


def _check_unsplit(model: PlainModel, operations: Sequence[Operation], refuted: LinearizabilityAnalysis, analyse: Analyse) -> None:
    """Raise `SpecificationError` if only `per` refutes the history.  By locality, that cannot happen with independent keys."""
    analysis = _try_mode(PlainModel(model.kind, None, model.declared, Mode.QUICK), operations, _UNSPLIT, analyse)
    if analysis is not None and analysis.status is Status.VALID and refuted.deepest is not None:
        problem = f"gives the system's answer only after calls with another {model.per}: remove per={model.per!r}"
        model.runner.reject(model.runner.initial, model.make_request(refuted.deepest.stuck), problem)
