"""The history graph of a simulated run in progress.  An update costs time only for the new events and the edges that they change."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field

from .graph import HistoryGraph, add_edge, add_trace, empty_graph
from .graph_events import TraceEventLike, make_graph_event
from .history import FAIL, Complete, Event, Invoke, Operation, Value, operation_of

__all__ = ["GrowingGraph"]


class GrowingGraph:
    """A graph that stays equal to `graph_of(history, events=True)`."""

    def __init__(self) -> None:
        self._graph = empty_graph()
        self._length = 0
        self._invokes: dict[int, Invoke] = {}
        self._latest_events: dict[str, int] = {}
        self._latest_operations: dict[str, int] = {}
        self._frontier: list[Operation] = []
        """The operations that have returned, and do not precede another one that has."""
        self._reads = _ReadsFrom(self._graph)

    def update(self, events: Sequence[Event]) -> HistoryGraph:
        """Return a read-only view of the graph of `events`, which must continue those of the last update."""
        add_trace(self._graph, map(self._add_event, events[self._length :]), self._latest_events)
        self._length = len(events)
        return self._graph.copy(as_view=True)

    def _add_event(self, event: Event) -> TraceEventLike:
        """Update the operation of an event, if it has one.  Return the event for its own node."""
        if isinstance(event, Invoke):
            self._begin(event)
        elif isinstance(event, Complete):
            self._end(event)
        else:
            return event
        return make_graph_event(event, event.process.partition(".")[0], self._invokes[event.operation].index)

    def _begin(self, invoke: Invoke) -> None:
        self._invokes[invoke.operation] = invoke
        operation = self._store(invoke, None)
        if invoke.process in self._latest_operations:
            add_edge(self._graph, ("operation", self._latest_operations[invoke.process]), ("operation", operation.id), "process")
        self._latest_operations[invoke.process] = operation.id
        for earlier in self._frontier:
            add_edge(self._graph, ("operation", earlier.id), ("operation", operation.id), "real-time")

    def _end(self, complete: Complete) -> None:
        operation = self._store(self._invokes[complete.operation], complete)
        if operation.completed is not None:
            self._frontier = [each for each in self._frontier if (each.completed or 0) > operation.invoked]
            self._frontier.append(operation)

    def _store(self, invoke: Invoke, complete: Complete | None) -> Operation:
        operation = operation_of(invoke, complete)
        self._graph.add_node(("operation", operation.id), operation=operation)
        self._reads.update(operation)
        return operation


@dataclass
class _Version:
    """The ids of the operations that may have written one value and that have read it, and of the write that has the edges."""

    writes: set[int] = field(default_factory=set)
    reads: list[int] = field(default_factory=list)
    source: int | None = None


class _ReadsFrom:
    """Keeps the `reads-from` edges current.  A later write can make the source of a read ambiguous, and its failure can undo that."""

    def __init__(self, graph: HistoryGraph) -> None:
        self._graph = graph
        self._register: defaultdict[Value, _Version] = defaultdict(_Version)
        self._keys: defaultdict[Value, defaultdict[Value, _Version]] = defaultdict(lambda: defaultdict(_Version))
        self._appends: defaultdict[Value, set[int]] = defaultdict(set)

    def update(self, operation: Operation) -> None:
        """Take the new state of an operation into account."""
        function, argument = operation.function, operation.argument
        is_pair = isinstance(argument, tuple) and len(argument) == 2
        if function == "write":
            self._count_write(operation, self._register[argument], is_appended=False)
        elif function == "put" and is_pair:
            self._count_write(operation, self._keys[argument[0]][argument[1]], is_appended=bool(self._appends[argument[0]]))
        elif function == "append" and is_pair:
            self._count_append(operation, argument[0])
        elif function == "read" and operation.ok:
            self._add_read(operation, self._register[operation.result])
        elif function == "get" and operation.ok:
            self._add_read(operation, self._keys[argument][operation.result])

    def _count_write(self, write: Operation, version: _Version, *, is_appended: bool) -> None:
        _count(write, version.writes)
        self._relink(version, is_appended=is_appended)

    def _count_append(self, append: Operation, key: Value) -> None:
        was_appended = bool(self._appends[key])
        _count(append, self._appends[key])
        if bool(self._appends[key]) != was_appended:
            for version in self._keys[key].values():
                self._relink(version, is_appended=not was_appended)

    def _add_read(self, read: Operation, version: _Version) -> None:
        version.reads.append(read.id)
        if version.source is not None:
            add_edge(self._graph, ("operation", version.source), ("operation", read.id), "reads-from")

    def _relink(self, version: _Version, *, is_appended: bool) -> None:
        source = min(version.writes) if len(version.writes) == 1 and not is_appended else None
        if source == version.source:
            return
        for read in version.reads:
            if version.source is not None:
                self._graph.remove_edge(("operation", version.source), ("operation", read), "reads-from")
            if source is not None:
                add_edge(self._graph, ("operation", source), ("operation", read), "reads-from")
        version.source = source


def _count(operation: Operation, effective: set[int]) -> None:
    """Keep an operation among those that may have taken effect, unless it has failed."""
    if operation.outcome is FAIL:
        effective.discard(operation.id)
    else:
        effective.add(operation.id)
