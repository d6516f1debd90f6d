"""Describe the exceptions that a host has swallowed, and recognize those that say nothing."""

from collections.abc import Container

from ....report.failures.story import StoryRow
from ....report.formatting import clean
from ..table.errors import Flight

__all__ = ["describe_error", "is_disconnect", "is_swallowed"]


def describe_error(flight: Flight) -> StoryRow:
    """Return the row of an exception, with the lines that raised and ended it."""
    error = f"{flight.name}: {flight.message}" if flight.message else flight.name
    verb = "raises" if flight.end.action == "escaped from" else "catches"
    text = f"{verb} {error}{', and its loop ends' if flight.ends_loop else ''}"
    sources = tuple({line.function: line for line in (flight.origin, flight.end.source) if line is not None}.values())
    return StoryRow(flight.time, flight.index, flight.host, "error", clean(text, 600), sources=sources, stack=sources[:1])


def is_swallowed(flight: Flight, clients: Container[str | None]) -> bool:
    """Return False for an exception that ends a call, and for one that a package catches in the function that raised it."""
    if flight.ends_loop:
        return True
    if flight.end.action == "escaped from":
        return flight.host not in clients
    return not flight.is_replaced and not (flight.is_internal() and len(flight.path) == 1)


def is_disconnect(flight: Flight) -> bool:
    """Return True if a handler has caught the end of its stream after it had answered the last request."""
    cause = flight.list_causes()[0]
    is_end = issubclass(flight.kind, EOFError) or flight.name == "EndOfStream"
    return is_end and flight.is_caught and cause.answer is not None and cause.answer.index <= flight.index
