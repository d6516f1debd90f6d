"""The events in the nodes of a history graph.

An event of the history has the class that monitors know: `Invoke`, `Complete`, `Observe` or `Incident`.  It also has the attributes of a
trace event, so that one loop can handle these and the messages of a full trace.  The classes of `history.py` are stored in files and cannot
get more fields.  An event that needs more is therefore an instance of a subclass.  `==` ignores the added fields.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Protocol

from .history import Complete, Event, History, Incident, Invoke, Observe, Value, clients_of, render

__all__ = ["TraceEventLike", "describe_event", "history_events", "make_graph_event", "merge_events"]


class TraceEventLike(Protocol):
    """The interface of an event in a full trace, such as `sim.trace.TraceEvent`."""

    @property
    def index(self) -> int:
        """The global event index."""
        ...

    @property
    def time(self) -> float:
        """The time of the event, in virtual seconds."""
        ...

    @property
    def kind(self) -> str:
        """The event type, such as `send`, `deliver`, `disk`, `invoke`, `complete` or `kill`."""
        ...

    @property
    def host(self) -> str | None:
        """The host on which the event happened, if any."""
        ...

    @property
    def cause(self) -> int | None:
        """The index of the event that caused this one, if any."""
        ...

    @property
    def detail(self) -> Mapping[str, Value]:
        """Further fields, which depend on `kind`."""
        ...


class GraphInvoke(Invoke, frozen=True, kw_only=True, eq=False):
    """An invocation in a graph.  `host` is the client."""

    host: str | None
    detail: Mapping[str, Value]
    cause: int | None = None
    kind: str = "invoke"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Invoke) and _get_public_fields(self, Invoke) == _get_public_fields(other, Invoke)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash(Invoke(**_get_public_fields(self, Invoke)))


class GraphComplete(Complete, frozen=True, kw_only=True, eq=False):
    """A completion in a graph.  `host` is the client, and `cause` is the index of the invocation."""

    host: str | None
    detail: Mapping[str, Value]
    cause: int | None
    kind: str = "complete"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Complete) and _get_public_fields(self, Complete) == _get_public_fields(other, Complete)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash(Complete(**_get_public_fields(self, Complete)))


class GraphIncident(Incident, frozen=True, kw_only=True, eq=False):
    """An incident whose cause is known from a trace."""

    cause: int | None = None

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Incident) and _get_public_fields(self, Incident) == _get_public_fields(other, Incident)

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = Incident.__hash__


def _get_public_fields(event: Event, base: type[Event]) -> dict[str, Any]:
    """Return the fields that an event has in its public class."""
    return {name: getattr(event, name) for name in base.__struct_fields__}


def history_events(history: History) -> Iterator[TraceEventLike]:
    """Yield the events of a history for its graph."""
    clients = clients_of(history.operations)
    for event in history:
        if isinstance(event, Observe | Incident):
            yield event
        else:
            yield make_graph_event(event, clients.get(event.process, event.process), history.operation(event.operation).invoked)


def make_graph_event(event: Invoke | Complete, host: str, invoked: int) -> TraceEventLike:
    """Return the graph's form of an event of the operation whose invocation has the index `invoked`."""
    fields = _get_public_fields(event, Invoke if isinstance(event, Invoke) else Complete)
    detail = {name: value for name, value in fields.items() if name not in ("index", "time")}
    if isinstance(event, Invoke):
        return GraphInvoke(**fields, host=host, detail=detail)
    return GraphComplete(**fields, host=host, detail=detail, cause=invoked)


def merge_events(history: History, trace: Iterable[TraceEventLike]) -> Iterator[TraceEventLike]:
    """Yield the events of a full trace for its graph.  Those that are also in `history` get the history's classes."""
    by_index = {event.index: event for event in history}
    for traced in trace:
        event = by_index.get(traced.index)
        if isinstance(event, Invoke):
            yield GraphInvoke(**_get_public_fields(event, Invoke), host=traced.host, detail=traced.detail, cause=traced.cause)
        elif isinstance(event, Complete):
            yield GraphComplete(**_get_public_fields(event, Complete), host=traced.host, detail=traced.detail, cause=traced.cause)
        elif isinstance(event, Incident):
            yield GraphIncident(traced.index, traced.time, traced.kind, traced.host, traced.detail, cause=traced.cause)
        elif isinstance(event, Observe):
            yield event
        else:
            yield traced


HIDDEN = frozenset({"boundary", "traceback", "frames", "output", "printed_errors", "incarnation", "segment", "sent"})


def describe_event(event: TraceEventLike) -> str:
    """Describe an event on one line, without its time and host."""
    return f"{event.kind} {_format_details(event)}".rstrip()


def _format_details(event: TraceEventLike) -> str:
    # None is a real value for a message body or an ok result.  In other fields it means "not set".
    nullable = {"body"} | ({"result"} if event.detail.get("outcome") == "ok" else set())
    shown = {name: value for name, value in event.detail.items() if name not in HIDDEN and (value is not None or name in nullable)}
    if event.kind == "disk" and shown.get("size") == 0:  # it counts transferred bytes, and would read as a truncated file's new size
        del shown["size"]
    return ", ".join(f"{name} {_format_value(value)}" for name, value in shown.items())


def _format_value(value: Value) -> str:
    return value if isinstance(value, str) and len(value) < 40 else render(value)
