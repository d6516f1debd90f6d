"""Project a container's history onto some of its values.

Deleting all operations on a value from a linearization leaves a valid linearization.  So a violation among some values is a violation of
the whole history.
"""

from collections import defaultdict
from collections.abc import Sequence
from operator import attrgetter

from ...history import Operation, Value
from ...models.queues import Container
from ...models.unordered_queue import UnorderedQueue

__all__ = ["Values", "are_container_operations"]


def are_container_operations(specification: Container | UnorderedQueue, operations: Sequence[Operation]) -> bool:
    """Return True if every operation is a removal, or an insert of a value other than None."""
    puts, takes = specification.puts, specification.takes
    return all(one.argument is not None if one.function in puts else one.function in takes for one in operations)


class Values:
    """An index of operations by the value that they inserted or removed.  `members` omits empty and pending removals."""

    def __init__(self, specification: Container | UnorderedQueue, operations: Sequence[Operation]) -> None:
        self._puts = specification.puts
        self.members: defaultdict[Value, list[Operation]] = defaultdict(list)
        for one in operations:
            self.members[self.operation_value(one)].append(one)
        self._valueless = self.members.pop(None, [])
        self._pending = sorted((one for one in self._valueless if one.completed is None), key=attrgetter("invoked"))

    def operation_value(self, one: Operation) -> Value:
        """Return the value that an operation inserted or removed, or None for an empty or pending removal."""
        return one.argument if one.function in self._puts else one.result

    def project_onto(self, *values: Value) -> list[Operation]:
        """Return the operations on these values, and the earliest pending removals, up to one per insert."""
        found = [one for value in values for one in self.members.get(value, ())]
        return found + self._pending[: sum(one.function in self._puts for one in found)]

    def project_onto_unique(self) -> list[Operation]:
        """Return the operations on values that were inserted exactly once, and all empty and pending removals, in call order."""
        found = [*self._valueless]
        for members in self.members.values():
            if sum(one.function in self._puts for one in members) == 1:
                found += members
        return sorted(found, key=attrgetter("invoked"))
