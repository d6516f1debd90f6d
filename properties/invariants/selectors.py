"""Selectors, which extract items from an operation, and other helpers that the invariants share."""

from collections.abc import Callable, Iterable

from ..history import Complete, Event, HistoryError, Invoke, Operation, Value, operation_of, render
from ..judged import Need

__all__ = ["NEVER_CALM", "SHOWN", "Pairing", "Selector", "arguments_of", "exemption_reason", "format_items", "need_selection", "results_of"]
__all__ += ["selector_name"]

type Selector = Callable[[Operation], Iterable[Value] | None]
"""A function that returns an operation's items, or None if it does not apply to the operation.  An empty result means "found no items".

It also gets the calls that have failed or timed out, which have no result.
"""

SHOWN = 8
"""The number of items, hosts or operations that a message lists before it ends with `and N more`."""

NEVER_CALM = "the run ended before its recovery phase, so this was not checked"


def exemption_reason(fault: Value) -> str:
    """Return the verdict's reason for a property that stopped checking when this kind of fault was injected."""
    return f"nothing is demanded after {fault}"


class Pairing:
    """A tracker that pairs invocations with their completions as events arrive."""

    def __init__(self) -> None:
        self.open: dict[int, Invoke] = {}

    def feed(self, event: Event) -> Operation | None:
        """Process an event.  Return the operation that it completes, or None."""
        if isinstance(event, Invoke):
            self.open[event.operation] = event
        elif isinstance(event, Complete) and event.operation in self.open:
            return operation_of(self.open.pop(event.operation), event)
        return None


def format_items(items: Iterable[Value]) -> str:
    """Format the first few items, followed by the number of remaining ones."""
    rest = [*items]
    more = f" and {len(rest) - SHOWN} more" if len(rest) > SHOWN else ""
    return ", ".join(render(item) for item in rest[:SHOWN]) + more


def results_of(function: str) -> Selector:
    """Return a selector for the items in the result of each ok call of `function`.

    The selector raises `HistoryError` if such a result is not a list, a tuple or a set.
    """

    def select(operation: Operation) -> Iterable[Value] | None:
        if operation.function != function or not operation.ok:
            return None
        if not isinstance(operation.result, tuple | frozenset):
            instead = f"return a list, or give the property a function from an Operation to its items in place of {function!r}"
            raise HistoryError(f"{operation.describe()}: a property needs the items of this result, but it is not a list: {instead}")
        return operation.result

    return select


def arguments_of(function: str) -> Selector:
    """Return a selector that yields the argument of each ok call of `function` as a single item."""
    return lambda operation: (operation.argument,) if operation.function == function and operation.ok else None


def need_selection(selector: Selector | str | None, when: str = "", *, met: bool) -> Need:
    """Return the need that a selector applies to some operation.  `when` narrows it in words, such as ` after faults have ended`."""
    if isinstance(selector, str):
        return Need(f"a successful {selector}{when}", met, operations=(selector,))
    return Need(f"an operation that {selector_name(selector)} applies to{when}", met)


def selector_name(selector: Selector | str | None) -> str:
    """Return a selector's name for use in the name of a property."""
    if selector is None or isinstance(selector, str):
        return selector or ""
    return getattr(selector, "__name__", type(selector).__name__)
