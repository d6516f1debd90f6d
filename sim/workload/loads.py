"""Make the calls of `Load` actions.

A call depends only on the calls before it, so a smaller count gives a prefix of the same run.  Nothing is drawn here: an argument is the
pattern's own, the next `unique` value, or a new key for `any_key`.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from heapq import heapify, heappush, merge
from itertools import count, repeat
from typing import TYPE_CHECKING

from msgspec.structs import replace

from ...properties.history import Value
from ..scenario import OperationSpec, Unique
from ..scenario.placeholders import find_keys, replace_keys
from ..scenario.unique_values import count_unused, map_unique
from ..schedule import Action, Call, Load, Trigger

if TYPE_CHECKING:
    from ..world import World
    from .clients import Clients

__all__ = ["LoadCalls", "Loads", "choose_client", "list_turns"]

_ACTION = 0
"""The kind of a load's events in the world's heap.  Like actions, they precede all other events of their instant."""
_KEY = re.compile(r"k([0-9]{1,18})")


class LoadCalls:
    """Builds the calls of the loads of one simulated or real run, and keeps its `unique` values distinct and in order.

    Args:
        operations: The scenario's operations.
        earlier: The actions before the first load.

    Attributes:
        latest: The last call of a load that has a `unique` value, if there is one.
    """

    def __init__(self, operations: Mapping[str, OperationSpec], earlier: Sequence[Action]) -> None:
        self.latest: tuple[Call, ...] = ()
        self._operations = operations
        self._highest = next(count_unused(operations, earlier)) - 1
        self._taken: set[int] = set()

    def repeat(self, load: Load) -> Iterator[Call]:
        """Yield the calls of a load without end.  The caller sets their times and clients."""
        pattern = load.pattern
        stride = self._measure_keys(pattern) if load.fresh_keys else 0
        for offset in count(0, stride):
            for template in pattern:
                highest = self._highest
                call = self._map_unique(self._shift_keys(template, offset), self._take)
                if self._highest > highest:
                    self.latest = (call,)
                yield call

    def admit(self, action: Action) -> Action:
        """Return an action with the next `unique` values in place of those that a load has taken."""
        if isinstance(action, Load):
            return action
        if isinstance(action, Call):
            return self._map_unique(action, self._keep_or_take)
        if isinstance(action.boundary, Trigger):
            calls = tuple(self._map_unique(call, self._keep_or_take) for call in action.boundary.calls)
            return replace(action, boundary=replace(action.boundary, calls=calls))
        return action

    def _take(self, source: Unique, _value: Value) -> Value:
        self._highest += 1
        self._taken.add(self._highest)
        return source.make_value(self._highest)

    def _keep_or_take(self, source: Unique, value: Value) -> Value:
        number = source.parse_number(value)
        if number in self._taken:
            return self._take(source, value)
        self._highest = max(self._highest, number)
        return value

    def _map_unique(self, call: Call, change: Callable[[Unique, Value], Value]) -> Call:
        spec = self._operations.get(call.operation)
        if spec is None or call.arguments.keys() != spec.arguments.keys():
            return call  # starting it reports the mistake
        return replace(call, arguments=map_unique(spec, call.arguments, change))

    def _measure_keys(self, pattern: Sequence[Call]) -> int:
        """Return the length of the range of key numbers that a pattern uses."""
        numbers: list[int] = []
        for call in pattern:
            for name, source in self._operations[call.operation].arguments.items():
                numbers += map(_parse_key, find_keys(source, call.arguments[name]))
        return max(numbers) - min(numbers) + 1 if numbers else 0

    def _shift_keys(self, call: Call, offset: int) -> Call:
        def shift(key: Value) -> Value:
            return f"k{_parse_key(key) + offset}"

        if not offset:
            return call
        sources = self._operations[call.operation].arguments
        return replace(call, arguments={name: replace_keys(sources[name], value, shift) for name, value in call.arguments.items()})


def _parse_key(key: Value) -> int:
    """Return the number of a key of `any_key`, or 0 for a key that was written by hand."""
    match = _KEY.fullmatch(str(key))
    return int(match[1]) if match else 0


def choose_client(call: Call, idle: Sequence[str]) -> str:
    """Return the call's own client if it is idle, and otherwise the first idle one."""
    return call.client if call.client in idle else idle[0]


def list_turns(actions: Sequence[Action]) -> Iterator[tuple[float, int]]:
    """Iterate over the times and positions of the actions, with one entry for each turn of a load."""
    starts = [(action.at, place) for place, action in enumerate(actions)]
    loads = [(place, action) for place, action in enumerate(actions) if isinstance(action, Load)]
    later = [zip(map(load.time_of, range(1, load.count)), repeat(place)) for place, load in loads]
    return merge(starts, *later, key=lambda turn: turn[0])


@dataclass
class _Progress:
    """A load in a run.  `turns` counts its calls so far, including the skipped ones."""

    number: int
    load: Load
    calls: Iterator[Call]
    turns: int = 0


class Loads:
    """Starts the calls of a simulated run's loads as time passes.

    Args:
        world: The world of the run.
        calls: Builds the calls.
        clients: Starts them.

    Attributes:
        started: The history ids of the calls that each load has started, by the position of its action.
    """

    def __init__(self, world: World, calls: LoadCalls, clients: Clients) -> None:
        self.calls = calls
        self.started: dict[int, list[int]] = {}
        self._world = world
        self._clients = clients
        self._progress: dict[int, _Progress] = {}

    @property
    def end(self) -> float:
        """The virtual time of the last call of any load."""
        return max(progress.load.end for progress in self._progress.values())

    def add(self, number: int, load: Load) -> None:
        """Begin the load at position `number` of the schedule."""
        self.started[number] = []
        self._progress[number] = _Progress(number, load, self.calls.repeat(load))
        self._take_turn(self._progress[number])

    def stop(self, number: int) -> Load:
        """Make no more calls for a load.  Return it with the count that it has reached."""
        progress = self._progress[number]
        progress.load = replace(progress.load, count=progress.turns)
        heap = self._world.heap
        heap[:] = [entry for entry in heap if entry[-1] is not progress]
        heapify(heap)
        return progress.load

    def _take_turn(self, progress: _Progress) -> None:
        world, clients = self._world, self._clients
        progress.turns += 1
        if progress.turns < progress.load.count:
            time = max(progress.load.time_of(progress.turns), world.now)
            heappush(world.heap, (time, _ACTION, progress.number, progress.turns, self._take_turn, progress))
        if idle := clients.list_idle():
            call = next(progress.calls)
            self.started[progress.number].append(clients.started + 1)
            clients.call(replace(call, at=world.now, client=choose_client(call, idle)))
