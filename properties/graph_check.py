"""Confirm counterexamples on the history graph.

The checkers that run during a search are built for speed.  Once a counterexample is shrunk, a second and simpler implementation looks for
the same violation in the networkx graph.  If it finds none where it should, one of the two has a bug.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import pairwise
from textwrap import shorten
from typing import Literal

from .graph import HistoryGraph, Node, copy_subgraph, duplicates, events_of, graph_of, operations_of
from .graph_cycles import Counterexample, NotCoveredError, find_cycle, supports_specification
from .history import History, Operation, Value, render
from .invariants.safety import NoDuplicates
from .invariants.selectors import results_of
from .linearizability.checker import Linearizable
from .values.nan import equate_nan
from .verdict import Evidence, Property, Status, Verdict, select_for

__all__ = ["GraphCheck", "check_on_graph", "find_duplicate"]

WIDTH = 120


@dataclass(frozen=True, repr=False)
class GraphCheck:
    """The result of looking for a checker's violation in the history graph.

    =============  ===================================================================================
    status         meaning
    =============  ===================================================================================
    confirmed      The graph shows the violation.  `counterexample` holds it.
    not-covered    The graph check cannot decide this history, for example because writes repeat.
    unsupported    There is no graph check for this property.
    disagreement   The graph has no such violation.  This is an internal error of Killpoint.
    =============  ===================================================================================
    """

    status: Literal["confirmed", "not-covered", "unsupported", "disagreement"]
    message: str
    counterexample: Counterexample | None = None

    def __bool__(self) -> bool:
        """Return True only if the graph confirmed the violation."""
        return self.status == "confirmed"

    def __str__(self) -> str:
        return "\n    ".join([self.message, *(self.counterexample.lines if self.counterexample is not None else ())])

    def __repr__(self) -> str:
        return f"<GraphCheck: {self.message}>"


def check_on_graph(verdict: Verdict, properties: Iterable[Property], history: History) -> GraphCheck:
    """Look in the history graph for the violation that a verdict reports.

    Args:
        verdict: An invalid verdict on `history`.
        properties: The properties that were checked.  The verdict's name selects among them.
        history: The history.

    Raises:
        ValueError: the verdict is not invalid.
    """
    if verdict.status is not Status.INVALID:
        raise ValueError(f"only a violation can be confirmed, and the verdict of {verdict.name} is {verdict.status}")
    checks = [_confirm_in_graph(prop, verdict, history) for prop in properties if prop.name == verdict.name]
    # Properties can share a name.  It is a disagreement only if none of them explains the verdict.
    ranks = ("confirmed", "not-covered", "unsupported", "disagreement")
    return min(checks, key=lambda check: ranks.index(check.status), default=_report_unsupported(verdict))


def _report_unsupported(verdict: Verdict) -> GraphCheck:
    return GraphCheck("unsupported", f"not checked: there is no graph check for {verdict.name}")


def _confirm_in_graph(prop: Property, verdict: Verdict, history: History) -> GraphCheck:
    evidence = verdict.evidence or Evidence("")
    history = History.simulated(select_for(prop, history))
    try:
        if isinstance(prop, NoDuplicates) and _inherits_verdict_methods(prop, NoDuplicates, "start"):
            graph = graph_of(history, events=prop.observed is not None)
            named: list[Node] = [("operation", number) for number in evidence.operations]
            named += [("event", index) for index in evidence.events]
            found, missing = find_duplicate(copy_subgraph(graph, named), prop), "no duplicate there"
        elif (
            isinstance(prop, Linearizable)
            and _inherits_verdict_methods(prop, Linearizable, "start", "judge")
            and supports_specification(prop.specification)
        ):
            decisive = history.operation(evidence.operations[-1]) if evidence.operations else None
            found, missing = find_cycle(graph_of(history), prop.specification, functions=prop.functions, about=decisive), "no cycle"
        else:
            return _report_unsupported(verdict)
    except NotCoveredError as error:
        return GraphCheck("not-covered", f"not checked: {error}")
    if found is None:
        problem = f"INTERNAL ERROR: {verdict.name} reports a violation, but the history graph has {missing}"
        return GraphCheck("disagreement", f"{problem}. Do not trust this verdict. Report it to Killpoint with the saved schedule.")
    return GraphCheck("confirmed", f"confirmed as {found.summary}", found)


def _inherits_verdict_methods(prop: Property, base: type, *methods: str) -> bool:
    """Return True unless a subclass has replaced one of the methods that reach the verdict."""
    return all(getattr(type(prop), method) is getattr(base, method) for method in methods)


def find_duplicate(graph: HistoryGraph, prop: NoDuplicates) -> Counterexample | None:
    """Find an item that violates `prop`, or return None.

    The counterexample has one `duplicate` edge.  It joins the two operations that hold the item, or is a loop if one operation or
    observation holds it twice.  For `NoDuplicates(observed=...)` the graph must contain events.
    """
    if prop.observed is None:
        found = next(_find_duplicate_results(graph, prop), None)
    else:
        found = next(_find_duplicate_observations(graph, prop.observed), None)
    if found is None:
        return None
    item, first, second = found
    part = copy_subgraph(graph, (first, second))
    part.clear_edges()
    part.add_edge(first, second, key="duplicate", kind="duplicate", item=render(item), violation=True)
    places, lines = [], []
    for node in part:
        part.nodes[node]["violation"] = True
        source = part.nodes[node][node[0]]
        if isinstance(source, Operation):
            places.append(f"{source.process} {source.function}")
            lines.append(shorten(source.describe(), WIDTH))
        else:
            places.append(f"{prop.observed} of {source.host}")
            lines.append(shorten(f"{source.host} observed {prop.observed}={render(source.detail[prop.observed])}", WIDTH))
    return Counterexample("duplicate", f"the duplicate {render(item)} in {' and '.join(places)}", tuple(lines), part)


def _find_duplicate_results(graph: HistoryGraph, prop: NoDuplicates) -> Iterator[tuple[Value, Node, Node]]:
    select = results_of(prop.select) if isinstance(prop.select, str) else prop.select
    assert select is not None
    ended = {operation.id for operation in operations_of(graph) if operation.completed_at is not None}
    for item, sources in duplicates(graph, lambda operation: select(operation) if operation.id in ended else None).items():
        for first, second in pairwise(sources):
            if prop.across or first == second:
                yield item, ("operation", first), ("operation", second)


def _find_duplicate_observations(graph: HistoryGraph, key: str) -> Iterator[tuple[Value, Node, Node]]:
    for event in events_of(graph):
        items = event.detail.get(key) if event.kind == "observe" else None
        seen = set()
        for item in items if isinstance(items, tuple) else ():
            if equate_nan(item) in seen:
                yield item, ("event", event.index), ("event", event.index)
            seen.add(equate_nan(item))
