"""Start the calls that follow triggered faults.  See `Trigger.calls`.

A write that a fault interrupts has reached only some hosts.  Many bugs show only if clients use that key again while later faults last.
The generator cannot know which write that will be, so the key is chosen during the run.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice
from typing import TYPE_CHECKING

from msgspec.structs import replace

from ...properties.history import Invoke, Value
from ..scenario import OperationSpec
from ..scenario.keys import is_read, list_chosen_keys, list_pooled_keys, list_readers, name_arguments
from ..schedule import Call, Trigger
from .shared_arguments import can_share

if TYPE_CHECKING:
    from ..world import World

__all__ = ["FollowingCalls"]


class FollowingCalls:
    """The calls of one run that follow faults.  `started` has those that began, as ordinary actions.

    Args:
        world: The world of the run.
        operations: The scenario's operations.
        list_idle: Returns the clients that can start an operation.
        list_open: Returns the operations in progress.
        call: Starts an operation.
    """

    def __init__(
        self,
        world: World,
        operations: Mapping[str, OperationSpec],
        list_idle: Callable[[], list[str]],
        list_open: Callable[[], Iterable[Invoke]],
        call: Callable[[Call], bool],
    ) -> None:
        self.started: list[Call] = []
        self._world = world
        self._operations = operations
        self._list_idle = list_idle
        self._list_open = list_open
        self._call = call
        self._key_names = _name_keys(operations, world.system)
        self._readers = {spec.name for spec in (*list_readers(operations), *filter(is_read, operations.values()))}
        self._interrupted: dict[int, Invoke] = {}
        """The interrupted writes, by operation, the latest last."""

    def note_fault(self) -> None:
        """Record the writes in progress as interrupted."""
        for invoke in filter(self._is_write, self._list_open()):
            self._interrupted[invoke.operation] = invoke

    def start(self, call: Call, trigger: Trigger) -> None:
        """Start one of a trigger's calls now, on its client or else on another idle one.  Do nothing if all are busy."""
        idle = self._list_idle()
        if not idle or self._world.stopped:
            return
        client = call.client if call.client in idle else idle[0]
        call = replace(call, at=self._world.now, client=client, arguments={**call.arguments, **self._choose_key(call, trigger)})
        if self._call(call):
            self.started.append(call)

    def _is_write(self, invoke: Invoke) -> bool:
        return invoke.function in self._key_names and invoke.function not in self._readers

    def _choose_key(self, call: Call, trigger: Trigger) -> dict[str, Value]:
        """Return the argument that replaces the call's own key, or nothing.  With too few writes, the earliest one counts."""
        name = self._key_names.get(call.operation)
        if name is None:
            return {}
        writes = list(islice(self._list_writes(is_interrupted=trigger.interrupted), trigger.recent))
        if not writes:
            return {}
        spec = self._operations[writes[-1].function]
        written = self._key_names[spec.name]
        origin, source = spec.arguments[written], self._operations[call.operation].arguments[name]
        if origin != source:  # the two arguments have different keys
            return {}
        key = name_arguments(spec, writes[-1].argument)[written]
        return {name: key} if can_share(key, origin, source) else {}

    def _list_writes(self, *, is_interrupted: bool) -> Iterator[Invoke]:
        """Iterate over the writes, the latest first."""
        if is_interrupted and self._interrupted:
            return reversed(self._interrupted.values())
        return (event for event in reversed(self._world.event_log.history) if isinstance(event, Invoke) and self._is_write(event))


def _name_keys(operations: Mapping[str, OperationSpec], hosts: Iterable[str]) -> dict[str, str]:
    """Return the argument that is the key, by the name of each operation that has one."""
    pooled = list_pooled_keys(operations, tuple(hosts))
    names = {}
    for spec in operations.values():
        candidates = list_chosen_keys(spec)[-1:] or [name for name in spec.arguments if name in pooled]
        if candidates:
            names[spec.name] = candidates[0]
    return names
