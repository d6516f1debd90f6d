"""Properties written as a function of the history graph.

::

    @graph_property
    def tickets_rise(graph):
        for earlier, later in highest_before(graph, lambda call: call.result if call.ok else None):
            if later.ok and earlier.result >= later.result:
                yield Violation("a later ticket is not higher", earlier, later)

The function is called once, at the end of a run, so it cannot stop a run early as a monitor does.
"""

import inspect
import linecache
import traceback
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial, reduce
from itertools import compress, islice, repeat
from operator import or_
from typing import Any, ClassVar, overload

lazy import networkx as nx

from .graph import HistoryGraph, Node, TraceEventLike, describe_event, graph_of, operations_of
from .history import OK, Complete, Event, History, Incident, Invoke, Observe, Operation, render
from .judged import Judged, Need
from .verdict import Evidence, Monitor, Status, Verdict, require_unit, type_line

__all__ = ["GraphProperty", "Violation", "graph_property", "highest_before", "ordered_pairs"]


class Violation:
    """One violation that a graph property found.

    Args:
        reason: A description of the violation, in one sentence.
        *involved: The operations, events or graph nodes that show it, the decisive one last.  Reports list them and pictures mark them.
        kind: A short, stable name.  The shrinker keeps a smaller run only if its first violation has the same kind.
    """

    def __init__(self, reason: str, *involved: Operation | TraceEventLike | Node, kind: str = "violation") -> None:
        if not isinstance(reason, str):
            raise TypeError(f"the first argument of Violation is the reason, a string, but it is {render(reason)}")
        self.reason = reason
        self.nodes = tuple(map(_to_graph_node, involved))
        self.kind = kind

    def __repr__(self) -> str:
        return f"Violation({', '.join(map(repr, (self.reason, *self.nodes)))}, kind={self.kind!r})"


def _to_graph_node(item: Operation | TraceEventLike | Node) -> Node:
    if isinstance(item, Operation):
        return "operation", item.id
    if isinstance(item, tuple) and len(item) == 2 and item[0] in ("operation", "event"):
        return item[0], item[1]
    index = getattr(item, "index", None)
    if isinstance(index, int):
        return "event", index
    raise TypeError(f"a Violation names operations, events or nodes of the graph, one per argument, but it got {render(item)}")


type GraphFunction = Callable[[HistoryGraph], Iterable[Violation] | Violation | bool | None]


@dataclass(frozen=True)
class GraphProperty:
    """A property that a function decides on the history graph.  `graph_property` makes one and describes the function.

    Cost: building the graph, and one call of the function for each run.  The evidence's kind comes from the first
    `Violation`, or `violation` for a failed assertion or a False result.
    """

    function: GraphFunction
    name: str
    events: bool = False
    judges_final_state: bool = False
    measures_durations: bool = False
    _kp_passes_history_on: ClassVar[bool] = True

    def start(self) -> Monitor:
        """Return a monitor that collects a run's events and calls the function at the end."""
        return _GraphMonitor(self)

    def check(self, history: History) -> Verdict:
        """Return the verdict on a simulated or recorded history."""
        require_unit(self, history)
        return self(graph_of(history, events=self.events))

    def __call__(self, graph: HistoryGraph) -> Verdict:
        """Return the verdict on a graph that is already built.

        Raises:
            TypeError: the function returned something other than violations, a bool or None.
            ValueError: a violation names a node that is not in the graph.
        """
        try:
            violation = _first_violation(self.function(graph))
        except AssertionError as error:
            violation = Violation(_assertion_text(error))
        if violation is None:
            size = f"{len(graph):,} node{'' if len(graph) == 1 else 's'}"
            return Verdict(self.name, Status.VALID, f"no violation in a graph of {size}" if graph else "the graph is empty")
        return Verdict(self.name, Status.INVALID, violation.reason, _build_evidence(violation, graph))


def _first_violation(result: object) -> Violation | None:
    if result is None or result is True:
        return None
    if result is False:
        return Violation("the function returned False")
    if isinstance(result, Violation):
        return result
    # An empty string, set or graph must not pass as "no violations".
    found = [*islice(result, 1)] if isinstance(result, Iterator | list | tuple) else [result]
    if not found:
        return None
    if isinstance(found[0], Violation):
        return found[0]
    raise TypeError(f"a graph property yields Violation objects, returns a bool, or uses assert, but it gave {render(found[0])}")


def _assertion_text(error: AssertionError) -> str:
    """Return the first line of an assertion's message, or else its source line."""
    if message := str(error).strip():
        return message.splitlines()[0]
    frame, line = [*traceback.walk_tb(error.__traceback__)][-1]
    source = linecache.getline(frame.f_code.co_filename, line).strip()
    return f"`{source}` failed" if source else f"an assertion in {frame.f_code.co_name} failed"


def _build_evidence(violation: Violation, graph: HistoryGraph) -> Evidence:
    lines = []
    for node in violation.nodes:
        if node not in graph:
            raise ValueError(f"the violation {violation.reason!r} names {node[0]} {node[1]}, which is not in the graph")
        item = graph.nodes[node][node[0]]
        if isinstance(item, Operation):
            end = "" if item.completed_at is None else f" {item.completed_at:.3f} s"
            lines.append(type_line(f"{item.describe()}   {item.invoked_at:.3f} s ..{end}", "text", item.id))
        else:
            lines.append(type_line(f"{item.host or '-'} {describe_event(item)}   {item.time:.3f} s", "text", event=item.index))
    operations, events = (tuple(number for sort, number in violation.nodes if sort == wanted) for wanted in ("operation", "event"))
    return Evidence(violation.kind, tuple(lines), operations, events)


class _GraphMonitor:
    kinds = (Invoke, Complete, Observe, Incident)

    def __init__(self, prop: GraphProperty) -> None:
        self._property = prop
        self._events: list[Event] = []

    def feed(self, event: Event) -> None:
        self._events.append(event)

    def finish(self) -> Verdict:
        return self._property.check(History.simulated(self._events))

    def count_judged(self) -> Judged:
        if self._property.events:
            return Judged(len(self._events), "event")
        succeeded = any(isinstance(event, Complete) and event.outcome is OK for event in self._events)
        operations = sum(isinstance(event, Invoke) for event in self._events)
        return Judged(operations, "operation", (Need("a successful operation, or events=True", succeeded),))


@overload
def graph_property(
    function: GraphFunction,
    *,
    name: str | None = None,
    events: bool = False,
    judges_final_state: bool = False,
    measures_durations: bool = False,
) -> GraphProperty: ...
@overload
def graph_property(
    *, name: str | None = None, events: bool = False, judges_final_state: bool = False, measures_durations: bool = False
) -> Callable[[GraphFunction], GraphProperty]: ...
def graph_property(
    function: GraphFunction | None = None,
    *,
    name: str | None = None,
    events: bool = False,
    judges_final_state: bool = False,
    measures_durations: bool = False,
) -> GraphProperty | Callable[[GraphFunction], GraphProperty]:
    """Turn a function of the networkx history graph into a property.  Use it as a decorator, with or without arguments.

    Args:
        function: Takes the graph.  It reports a violation by yielding or returning a `Violation`, by failing an `assert`, or by
            returning False.  The first violation is reported.
        name: The property's name in reports.  The default is the function's name.
        events: Also put invocations, completions, observations and incidents into the graph.  By default it holds operations only.
        judges_final_state: The function judges only the state after recovery, so a long run gets time to catch up.
        measures_durations: The function compares times with a number of seconds, so a file must name its unit of time.

    Returns:
        A property for a scenario's `properties` or `liveness`, or for `killpoint.check`.

    Raises:
        TypeError: `function` is not callable, or is async.
    """
    if function is None:
        return partial(
            graph_property, name=name, events=events, judges_final_state=judges_final_state, measures_durations=measures_durations
        )
    if not callable(function) or inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"graph_property needs an ordinary function of the graph, but it got {render(function)}")
    name = name or str(getattr(function, "__name__", type(function).__name__))
    return GraphProperty(function, name, events, judges_final_state, measures_durations)


def highest_before(
    graph: HistoryGraph, rank: Callable[[Operation], Any], *, per: Callable[[Operation], Hashable] | None = None
) -> Iterator[tuple[Operation, Operation]]:
    """Yield (earlier, later) for each operation `later`, with the highest of the operations that returned before it was invoked.

    A rule such as "never lower than any earlier result" holds for all pairs if it holds for these.  An operation without a ranked one
    before it is left out.  Cost: one sort and one pass, so it suits long runs.

    Args:
        graph: The history graph.
        rank: Returns a value that `>` can compare, or None for an operation that cannot be `earlier`.  Of equals, the first to return wins.
        per: Returns an operation's group, such as its key or its `process`.  Only operations of one group are paired.
    """
    operations = operations_of(graph)
    ended = [(operation.completed, operation) for operation in operations if operation.completed is not None]
    returns = deque(sorted(ended, key=lambda entry: entry[0]))
    find_group = per or (lambda _operation: None)
    highest: dict[Hashable, tuple[Any, Operation]] = {}
    for later in operations:
        while returns and returns[0][0] < later.invoked:
            _, earlier = returns.popleft()
            value = rank(earlier)
            if value is None:
                continue
            group = find_group(earlier)
            if group not in highest or value > highest[group][0]:
                highest[group] = value, earlier
        found = highest.get(find_group(later))
        if found is not None:
            yield found[1], later


def ordered_pairs(graph: HistoryGraph, kind: str = "real-time") -> Iterator[tuple[Operation, Operation]]:
    """Yield each pair of operations (earlier, later) that a path of edges of one kind connects.

    The graph leaves out a real-time edge that follows from two others.  A loop over the edges alone therefore misses the pairs that have
    another operation between them.  Cost: quadratic in the number of operations, which is seconds or minutes for a long
    run.  Prefer `highest_before` in a property.

    Raises:
        ValueError: `kind` is not `real-time`, `process` or `reads-from`.
    """
    if kind not in ("real-time", "process", "reads-from"):
        raise ValueError(f"edges between operations are real-time, process or reads-from, not {kind!r}")
    edges: nx.DiGraph[Node] = nx.DiGraph((earlier, later) for earlier, later, data in graph.edges(data=True) if data["kind"] == kind)
    operations = operations_of(graph)
    bits = {_to_graph_node(operation): 1 << place for place, operation in enumerate(reversed(operations))}
    reached: dict[Node, int] = {}
    for node in reversed(list(nx.topological_sort(edges))):
        reached[node] = reduce(or_, (reached[later] | bits.get(later, 0) for later in edges[node]), 0)
    for earlier in operations:
        digits = format(reached.get(_to_graph_node(earlier), 0), f"0{len(operations)}b")
        yield from zip(repeat(earlier), compress(operations, map("1".__eq__, digits)))
