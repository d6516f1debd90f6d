"""`earlier`, which draws the result of an earlier call.  A schedule holds a reference, and the history holds the value.

A reference counts back from the latest result, so every subset of a schedule stays valid.  Saved schedules name the class `Earlier` by this
module, so neither may be renamed.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from ...properties.history import Value, render
from ...properties.values.snapshots import FrozenList
from .arguments import any_key
from .errors import ScenarioError

if TYPE_CHECKING:
    from .operations import OperationSpec

__all__ = ["Earlier", "EarlierResults", "EarlierSource", "earlier", "takes_earlier"]

_DISTANCES = (0, 0, 0, 0, 1, 1, 2, 3, 5, 11)
"""Recent results are drawn most often, so that calls contend for them."""


@dataclass(frozen=True)
class Earlier:
    """A reference to the result of one of these operations, or to a field of it.  `back` counts distinct values from the latest."""

    operations: tuple[str, ...]
    field: str | int | None = None
    back: int = 0

    def __repr__(self) -> str:
        field = "" if self.field is None else f"[{self.field!r}]"
        place = f"{self.back} before the latest" if self.back else "latest"
        return f"<{place} {' or '.join(self.operations)}{field}>"


class EarlierSource(tuple[Earlier, ...]):
    """The result of `earlier`.  It is a pool of references, so everything that draws from a list can draw from it."""

    __slots__ = ()


def earlier(*operations: str, field: str | int | None = None) -> tuple[Any, ...]:
    """Return an argument generator for `operation` that yields a result of an earlier call, such as an id that the server chose.

    The result may be any client's, and is never None.  If both operations have an `any_key` argument of one name, the keys must be equal.
    A call is skipped while there is no such result.  A `final` operation is called for each result.

    Args:
        *operations: The names of the operations whose results to draw.
        field: The key, attribute or index of the part of the result to take.  By default, take the whole result.

    Raises:
        ScenarioError: No operation is named.
    """
    if not operations or not all(isinstance(name, str) for name in operations):
        raise ScenarioError('earlier takes the names of operations, as in earlier("create")')
    return EarlierSource(Earlier(operations, field, back) for back in _DISTANCES)


def takes_earlier(spec: OperationSpec) -> bool:
    """Return True if an argument of the operation may be a reference."""
    sources = [source for source in spec.arguments.values() if isinstance(source, list | tuple)]
    return any(type(value) is Earlier for source in sources for value in source)


class EarlierResults:
    """The results of a run's successful calls, for resolving references."""

    def __init__(self) -> None:
        self._results: list[tuple[str, Mapping[str, Value], Value]] = []
        self._operations: set[str] = set()

    def add(self, operation: str, arguments: Mapping[str, Value], result: Value) -> None:
        """Keep the result of a successful call."""
        if result is not None:
            self._results.append((operation, arguments, result))
            self._operations.add(operation)

    def can_serve(self, spec: OperationSpec) -> bool:
        """Return False if an argument of the operation needs a result of operations that have returned none."""
        sources = [source for source in spec.arguments.values() if type(source) is EarlierSource]
        return not any(self._operations.isdisjoint(source[0].operations) for source in sources)

    def resolve(self, spec: OperationSpec, arguments: Mapping[str, Value]) -> Mapping[str, Value] | None:
        """Return the arguments with values in place of references, or None if one has no result.  With too few, the oldest counts."""
        if Earlier not in map(type, arguments.values()):
            return arguments
        resolved = dict(arguments)
        for name, reference in arguments.items():
            if type(reference) is not Earlier:
                continue
            for distance, value in enumerate(self._list_values(spec, arguments, reference)):
                resolved[name] = value
                if distance == reference.back:
                    break
            if resolved[name] is reference:
                return None
        return resolved

    def expand(self, spec: OperationSpec, arguments: Mapping[str, Value]) -> list[dict[str, Value]]:
        """Return the arguments of a call for each result that its references can mean, the oldest first."""
        for name, reference in arguments.items():
            if type(reference) is Earlier:
                values = reversed(list(self._list_values(spec, arguments, reference)))
                return [each for value in values for each in self.expand(spec, {**arguments, name: value})]
        return [dict(arguments)]

    def _list_values(self, spec: OperationSpec, arguments: Mapping[str, Value], reference: Earlier) -> Iterator[Value]:
        """Yield the distinct values of a reference, the latest first."""
        keys = {name: arguments[name] for name, source in spec.arguments.items() if source is any_key}
        seen: set[Value] = {None}
        for operation, given, result in reversed(self._results):
            if operation in reference.operations and all(given.get(name, key) == key for name, key in keys.items()):
                value = result if reference.field is None else _take_field(operation, result, reference.field)
                if value not in seen:
                    seen.add(value)
                    yield value


def _take_field(operation: str, result: Any, field: str | int) -> Value:
    """Return a part of a recorded result.  A name is a key of a dict or of a tuple of pairs, or else an attribute."""
    with suppress(AttributeError, LookupError, TypeError, ValueError):
        if isinstance(field, int) or isinstance(result, Mapping):
            return result[field]
        return dict(result)[field] if type(result) in (tuple, FrozenList) else getattr(result, field)
    raise ScenarioError(f"earlier({operation!r}, field={field!r}): {operation} returned {render(result)}, which has no such field")
