"""The values of a container one by one, or a few of them.

Values can be forgotten: in an order of all operations, those on some values are an order for a container that only ever had these, since
whoever took a value is forgotten with it.  So what is wrong among some values is wrong.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from operator import attrgetter

from ...history import Operation, Value
from ...models.queues import Container
from ...models.unordered_queue import UnorderedQueue

__all__ = ["Values", "understood"]


def understood(specification: Container | UnorderedQueue, operations: Sequence[Operation]) -> bool:
    """True if these are operations of which the specification has nothing to say but what they do: a value put in, or a taking."""
    puts, takes = specification.puts, specification.takes
    return all(one.argument is not None if one.function in puts else one.function in takes for one in operations)


class Values:
    """Operations by the value that they put in or took: `members`, without those that found nothing or may have."""

    def __init__(self, specification: Container | UnorderedQueue, operations: Sequence[Operation]) -> None:
        self._puts = specification.puts
        self.members: defaultdict[Value, list[Operation]] = defaultdict(list)
        for one in operations:
            self.members[self.of(one)].append(one)
        self._unsaid = self.members.pop(None, [])
        self._pending = sorted((one for one in self._unsaid if one.completed is None), key=attrgetter("invoked"))

    def of(self, one: Operation) -> Value:
        """The value of an operation; None: nobody knows it, or there was none."""
        return one.argument if one.function in self._puts else one.result

    def only(self, *values: Value) -> list[Operation]:
        """The operations on these values, and as many pending takings as may have taken them."""
        found = [one for value in values for one in self.members.get(value, ())]
        return found + self._pending[: sum(one.function in self._puts for one in found)]

    def once(self) -> list[Operation]:
        """The operations on values that were put in once, and all that found nothing or may have, in the order of their calls."""
        found = [*self._unsaid]
        for members in self.members.values():
            if sum(one.function in self._puts for one in members) == 1:
                found += members
        return sorted(found, key=attrgetter("invoked"))
