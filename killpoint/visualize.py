"""Pictures of histories: what `killpoint check --html` writes, and what a notebook shows.

The picture looks for orders anew, in every part of the object, and does so for at most `PATIENCE` seconds, or less if the check had less:
a verdict may need no order (see `properties/linearizability/linearizations.py`), and nobody waits a minute for a line in a picture.

These orders go with real time.  One that explains a history explains it to every weaker model too; that there is none says nothing of
those, so then the operations stand without an order, and what the weaker model found wrong is marked.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from pathlib import Path

from msgspec.structs import replace

from .checking import Examined, Question, as_meant, check, examine
from .properties._support.atomic_write import write_whole
from .properties.graph_properties import GraphProperty
from .properties.history import Event, History, Operation
from .properties.isolation import Isolation, explained
from .properties.isolation import analyse as analyse_transactions
from .properties.linearizability.checker import Linearizable
from .properties.linearizability.linearizations import orders_of
from .properties.models.independent import Independent
from .properties.refusals import refused
from .properties.specification import Specification, SpecificationError
from .properties.verdict import Status, Verdict
from .properties.workloads import Workload
from .report.history import history_html
from .report.page import framed

__all__ = ["Picture", "draw"]

PATIENCE = 10.0


class Picture:
    """The picture of a history: a page of its own, and in a notebook a cell."""

    def __init__(self, page: str) -> None:
        self._page = page

    @classmethod
    def of(cls, examined: Examined, title: str, timeout: float | None = None) -> Picture:
        """The picture of what was examined; orders are looked for in at most `timeout` seconds."""
        if examined.workload:
            return cls(_transactions(examined, title))
        if examined.specification is None:
            return cls(history_html(examined.history, examined.operations, title=title, verdict=examined.verdict, parts=examined.parts))
        history, operations = examined.history, examined.operations
        weaker = bool(examined.weaker)
        return cls(_object(history, operations, operations, examined.specification, examined.verdict, title, timeout, weaker=weaker))

    def html(self) -> str:
        """A complete page, which needs nothing else."""
        return self._page

    def save(self, path: str | Path) -> None:
        """Write the page to a file, atomically."""
        write_whole(path, [self._page.encode()])

    def _repr_html_(self) -> str:
        return framed(self._page, 560)

    def __repr__(self) -> str:
        return f"<Picture of {len(self._page):,} bytes: show it in a notebook, or save(path)>"


def draw(
    history: History,
    model: Linearizable | Specification | Workload | Isolation | GraphProperty | str | None = None,
    *,
    title: str = "history",
    timeout: float | None = None,
) -> Picture:
    """The picture of a history, with the verdict and the order of its operations if there is a `model`.

    That is what `--model` takes, or a specification, or a property, which may look at some of the operations only.

    Raises:
        UnknownModelError: no model has this name.
        ReadError: the model of this name does not know an operation.
        SpecificationError: the specification or property does not.
    """
    operations: Sequence[Operation] = history.operations
    if model is None:
        return Picture(history_html(history, operations, title=title))
    if isinstance(model, str):
        return Picture.of(examine(history, Question.of(model), PATIENCE if timeout is None else timeout), title, timeout)
    if isinstance(model, GraphProperty):
        return Picture.of(Examined(check(history, model, PATIENCE if timeout is None else timeout), history, operations), title)
    if isinstance(model, Workload):
        return Picture.of(Examined(model.judge(operations), history, operations), title)
    if not isinstance(model, Linearizable | Isolation):
        specification, operations = as_meant(model, refused(operations, returns=getattr(model, "cas_returns", "")), keys=history.keyed)
        model = Linearizable(specification)
    prop = model
    judged = [one for one in operations if prop.functions is None or one.function in prop.functions]
    if isinstance(prop, Isolation):
        return Picture.of(Examined(prop.judge(judged), history, judged, workload=prop.workload, level=prop.level), title)
    verdict = prop.judge(judged, _deadline(timeout))
    return Picture(_object(history, operations, judged, prop.specification, verdict, title, timeout))


def _deadline(timeout: float | None) -> Callable[[], bool]:
    ends = time.monotonic() + (PATIENCE if timeout is None else min(timeout, PATIENCE))
    return lambda: time.monotonic() > ends


def _object(
    history: Sequence[Event],
    operations: Sequence[Operation],
    judged: Sequence[Operation],
    specification: Specification,
    verdict: Verdict,
    title: str,
    timeout: float | None,
    *,
    weaker: bool = False,
) -> str:
    """The page of an object; the verdict may be that of a model `weaker` than linearizability."""
    expired = _deadline(timeout)
    try:
        parts = orders_of(specification, judged, expired=expired) if not weaker or verdict.status is Status.VALID else []
    except SpecificationError:  # of what the verdict did not need to look at
        parts = []
    if weaker and any(part.status is not Status.VALID for part in parts):
        parts = []
    # Of independent objects each begins as one of them does.
    initial = (specification.each if isinstance(specification, Independent) else specification).initial
    return history_html(history, operations, title=title, verdict=verdict, parts=parts, initial=initial, expired=expired)


def _transactions(examined: Examined, title: str) -> str:
    # What could not be decided is not tried again.
    decided = examined.verdict.status is not Status.UNKNOWN
    found = analyse_transactions(examined.operations, examined.workload, level=examined.level, weak=decided)
    wanted = {identity for anomaly in found.anomalies for identity in anomaly.told}
    named = [one for one in examined.operations if one.id in wanted]
    places = dict(zip((one.id for one in named), examined.places(named), strict=True))
    told = [replace(one, lines=(*explained(one, named, lambda chosen: [places[each.id] for each in chosen]),)) for one in found.anomalies]
    evidence = examined.verdict.evidence
    # What the verdict speaks of comes first, in the same words.
    told.sort(key=lambda one: evidence is None or (one.kind, one.operations) != (evidence.kind, evidence.operations))
    if evidence is not None and told and (told[0].kind, told[0].operations) == (evidence.kind, evidence.operations):
        told[0] = replace(told[0], lines=evidence.lines)
    drawn = [one for part in examined.parts for one in part.operations] or examined.operations
    parts, verdict = examined.parts, examined.verdict
    return history_html(examined.history, drawn, title=title, verdict=verdict, parts=parts, anomalies=told, counts=found.counts)
