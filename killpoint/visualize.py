"""Draw histories, for `killpoint check --html` and for notebooks.

A verdict does not always come with an order (see `properties/linearizability/linearizations.py`), so drawing searches for one in each part
of the object.  The search takes at most `PATIENCE` seconds, or the check's timeout if that is shorter.

These orders respect real time, so they also satisfy every weaker model.  The absence of one proves nothing about a weaker model.  In that
case the operations are drawn without an order, and the weaker model's evidence is marked.
"""

import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from .checking import Examined, Question, as_meant, check, examine
from .properties._support.atomic_write import write_atomically
from .properties.graph_properties import GraphProperty
from .properties.history import Event, History, Operation
from .properties.isolation import Isolation, explained
from .properties.isolation import analyse as analyse_transactions
from .properties.linearizability.checker import Linearizable
from .properties.linearizability.linearizations import orders_of
from .properties.models.attempts import mark_all_rejections
from .properties.models.independent import Independent
from .properties.specification import Specification, SpecificationError
from .properties.verdict import Status, Verdict, select_for
from .properties.workloads import Workload
from .report.diagrams.history import history_html
from .report.diagrams.history_still import history_still
from .report.page import wrap_in_iframe

__all__ = ["Picture", "draw"]

PATIENCE = 10.0


class Picture:
    """The diagram of a history.  Save it as an HTML page, or display it in a notebook."""

    def __init__(self, page: str, still: Callable[[], str] = str) -> None:
        self._page = page
        self._still = still  # only a notebook needs the static picture

    @classmethod
    def of(cls, examined: Examined, title: str, timeout: float | None = None) -> Picture:
        """Draw a checked history.

        Args:
            examined: The history with its verdict.
            title: The heading of the page.
            timeout: The most seconds to search for orders, capped at 10.
        """
        still = partial(history_still, examined.operations, examined.verdict, title)
        if examined.workload:
            return cls(_transactions_page(examined, title), still)
        if examined.specification is None:
            page = history_html(examined.history, examined.operations, title=title, verdict=examined.verdict, parts=examined.parts)
            return cls(page, still)
        history, operations = examined.history, examined.operations
        weaker = bool(examined.weaker)
        page = _object_page(history, operations, operations, examined.specification, examined.verdict, title, timeout, weaker=weaker)
        return cls(page, still)

    def html(self) -> str:
        """Return the diagram as a self-contained HTML page."""
        return self._page

    def save(self, path: str | Path) -> None:
        """Write the HTML page to `path` atomically.

        Raises:
            OSError: The file cannot be written.
        """
        write_atomically(path, [self._page.encode()])

    def _repr_html_(self) -> str:
        return wrap_in_iframe(self._page, 560) + self._still()

    def __repr__(self) -> str:
        return f"<Picture of {len(self._page):,} bytes: show it in a notebook, or save(path)>"


def draw(
    history: History,
    model: Linearizable | Specification | Workload | Isolation | GraphProperty | str | None = None,
    *,
    title: str = "history",
    timeout: float | None = None,
) -> Picture:
    """Draw a history.  With a `model`, also show the verdict and the order of the operations.

    Args:
        history: The history to draw.
        model: A model name as for `--model`, a specification, or a property.  A property may cover only some of the operations.
        title: The heading of the page.
        timeout: The time limit in seconds for checking (default 10).  The search for an order to draw takes at most 10.

    Returns:
        A `Picture` to save or to display in a notebook.

    Raises:
        UnknownModelError: No model has this name.
        ReadError: The named model does not know an operation of the history.
        SpecificationError: The specification or property does not know an operation of the history.
    """
    operations: Sequence[Operation] = history.operations
    if model is None:
        return Picture(history_html(history, operations, title=title), partial(history_still, operations, None, title))
    if isinstance(model, str):
        return Picture.of(examine(history, Question.of(model), PATIENCE if timeout is None else timeout), title, timeout)
    if isinstance(model, GraphProperty):
        return Picture.of(Examined(check(history, model, PATIENCE if timeout is None else timeout), history, operations), title)
    if isinstance(model, Workload):
        return Picture.of(Examined(model._kp_learn_recovery(history).judge(history.client_calls), history, operations), title)
    if not isinstance(model, Linearizable | Isolation):
        specification, operations = as_meant(model, mark_all_rejections(model, operations), keys=history.keyed)
        model = Linearizable(specification)
    prop = model
    checked = [one for one in select_for(prop, operations) if prop.functions is None or one.function in prop.functions]
    if isinstance(prop, Isolation):
        return Picture.of(Examined(prop.judge(checked), history, checked, workload=prop.workload, level=prop.level), title)
    verdict = prop.judge(checked, _deadline(timeout))
    page = _object_page(history, operations, checked, prop.specification, verdict, title, timeout)
    return Picture(page, partial(history_still, operations, verdict, title))


def _deadline(timeout: float | None) -> Callable[[], bool]:
    ends = time.monotonic() + (PATIENCE if timeout is None else min(timeout, PATIENCE))
    return lambda: time.monotonic() > ends


def _object_page(
    history: Sequence[Event],
    operations: Sequence[Operation],
    checked: Sequence[Operation],
    specification: Specification,
    verdict: Verdict,
    title: str,
    timeout: float | None,
    *,
    weaker: bool = False,
) -> str:
    """Return the page for a history of one object.  `weaker` means that the verdict is for a model weaker than linearizability."""
    expired = _deadline(timeout)
    try:
        parts = orders_of(specification, checked, expired=expired) if not weaker or verdict.status is Status.VALID else []
    except SpecificationError:  # from an operation that the check never reached
        parts = []
    if weaker and any(part.status is not Status.VALID for part in parts):
        parts = []
    # Each of the independent objects has the same initial state.
    initial = (specification.each if isinstance(specification, Independent) else specification).initial
    return history_html(history, operations, title=title, verdict=verdict, parts=parts, initial=initial, expired=expired)


def _transactions_page(examined: Examined, title: str) -> str:
    # Do not repeat an analysis that ended undecided.
    decided = examined.verdict.status is not Status.UNKNOWN
    found = analyse_transactions(examined.operations, examined.workload, level=examined.level, weak=decided)
    wanted = {identity for anomaly in found.anomalies for identity in anomaly.mentioned_transactions}
    named = [one for one in examined.operations if one.id in wanted]
    places = dict(zip((one.id for one in named), examined.places(named), strict=True))
    shown = [replace(one, lines=(*explained(one, named, lambda chosen: [places[each.id] for each in chosen]),)) for one in found.anomalies]
    evidence = examined.verdict.evidence
    # Put the verdict's own anomaly first, with the verdict's wording.
    shown.sort(key=lambda one: evidence is None or (one.kind, one.operations) != (evidence.kind, evidence.operations))
    if evidence is not None and shown and (shown[0].kind, shown[0].operations) == (evidence.kind, evidence.operations):
        shown[0] = replace(shown[0], lines=evidence.lines)
    drawn = [one for part in examined.parts for one in part.operations] or examined.operations
    parts, verdict = examined.parts, examined.verdict
    return history_html(examined.history, drawn, title=title, verdict=verdict, parts=parts, anomalies=shown, counts=found.counts)
