"""Read back the keys that a run has written with `any_key`.

The read-back is part of the recovery phase and not a list of actions.  So it is never skipped for a busy client, and it follows the writes
that remain while a schedule is shrunk.  Each idle client makes one read at a time.  Unsuccessful reads are repeated after all others.

A fault may wait for the boundary `READ_BACK`.  The faults then end, the keys are read, and that fault is injected, all before the recovery
phase begins and reads the keys again.  So properties can still rely on a recovery phase without faults.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from ...properties.history import OK, Complete, Event, Invoke, Observe, Outcome, Value
from ..noise import keyed_integer
from ..scenario import OperationSpec, any_key
from ..schedule import Call
from .keys import is_pool, list_chosen_keys, list_readers, list_writers, name_arguments

if TYPE_CHECKING:
    from ..world import World

__all__ = ["PAUSE", "ReadBack", "list_written_keys", "read_keys_back"]

ATTEMPTS = 3
"""The most calls of one read."""
PAUSE = 0.5
"""The seconds before unsuccessful reads are repeated."""
PATIENCE = 9
"""After this many unsuccessful reads in a row the system seems to be down, and the remaining reads wait for the next attempt."""
FEW_READS = 24
"""Each key is read with every choice of the other arguments, such as each host, if that takes at most this many calls of a reader."""


class Read(NamedTuple):
    """One read of a key.  `choice` selects the values of the reader's other arguments."""

    spec: OperationSpec
    key: Value
    choice: int

    def call(self, at: float, client: str) -> Call:
        """Return the call that makes this read."""
        arguments: dict[str, Value] = {}
        for name, pool in self.spec.arguments.items():
            assert is_pool(pool)
            arguments[name] = self.key if pool is any_key else pool[self.choice % len(pool)]
        return Call(at, client, self.spec.name, arguments)


def list_written_keys(operations: Mapping[str, OperationSpec], history: Iterable[Event]) -> list[Value]:
    """Return the keys of the acknowledged writes, and then those of the writes with an unknown outcome."""
    writers = {spec.name: spec for spec in list_writers(operations)}
    if not writers:
        return []
    acknowledged: list[Invoke] = []
    unknown: dict[int, Invoke] = {}
    for event in history:
        if isinstance(event, Invoke) and event.function in writers:
            unknown[event.operation] = event
        elif isinstance(event, Complete) and event.operation in unknown and event.outcome is not Outcome.INFO:
            invoke = unknown.pop(event.operation)
            if event.outcome is OK:
                acknowledged.append(invoke)
    keys: dict[str, Value] = {}
    for invoke in (*acknowledged, *unknown.values()):
        spec = writers[invoke.function]
        arguments = name_arguments(spec, invoke.argument)
        for name in list_chosen_keys(spec):
            keys[repr(arguments[name])] = arguments[name]
    return list(keys.values())


class ReadBack:
    """The reads of one read-back.  A simulated run and a real run each make the calls in their own way.

    For each of `attempts()`, call the reads that `take` returns until there are none, and `report` the outcome of each.
    """

    def __init__(self, readers: Sequence[OperationSpec], keys: Sequence[Value]) -> None:
        self._waiting = [Read(spec, key, choice) for key in keys for spec in readers for choice in _list_choices(spec, key, len(keys))]
        self._again: list[Read] = []
        self._failures = 0

    def attempts(self) -> Iterator[int]:
        """Yield 0, 1, ... while reads remain."""
        for attempt in range(ATTEMPTS):
            if not self._waiting:
                return
            yield attempt
            self._waiting += self._again
            self._again = []
            self._failures = 0

    def take(self, count: int) -> list[Read]:
        """Return up to `count` reads to make at the same time."""
        if self._failures >= PATIENCE:
            return []
        taken, self._waiting = self._waiting[:count], self._waiting[count:]
        return taken

    def report(self, read: Read, *, is_ok: bool) -> None:
        """Record the outcome of a read.  An unsuccessful one is repeated with the next choice of arguments."""
        if is_ok:
            self._failures = 0
        else:
            self._failures += 1
            self._again.append(read._replace(choice=read.choice + 1))


def _list_choices(spec: OperationSpec, key: Value, keys: int) -> Sequence[int]:
    """Return the choices of other arguments with which to read a key.  Removing other keys never removes one of them."""
    sizes = [len(pool) for pool in spec.arguments.values() if pool is not any_key and is_pool(pool)]
    choices = max(sizes, default=1)
    if choices * keys <= FEW_READS:
        return range(choices)
    return [keyed_integer(0, "read-back", repr(key)) % choices]


def read_keys_back(
    world: World, operations: Mapping[str, OperationSpec], list_idle: Callable[[], list[str]], call: Callable[[Call], bool], calm: float
) -> None:
    """Read every written key in a simulated run.

    Args:
        world: The world, after its faults have ended.
        operations: The scenario's operations.
        list_idle: Returns the clients that can start an operation.
        call: Starts an operation.
        calm: The virtual seconds that hosts need to agree again, if reads change their state.  Give 0 if the run goes on.
    """

    def are_idle(count: int) -> bool:
        return len(list_idle()) >= count

    readers = list_readers(operations)
    if not readers:
        return
    history = world.event_log.history
    longest = max(spec.timeout for spec in operations.values()) + 1.0
    clients = sum(machine.role == "client" for machine in world.machines.values())
    world.run_until(partial(are_idle, clients), within=longest)
    began = len(history)
    plan = ReadBack(readers, list_written_keys(operations, history))
    for attempt in plan.attempts():
        if attempt and not world.stopped:
            world.advance(PAUSE)
        while not world.stopped and (reads := plan.take(len(list_idle()))):
            idle, first = list_idle(), len(history)
            for read, client in zip(reads, idle, strict=False):
                if not world.stopped:
                    call(read.call(world.now, client))
            world.run_until(partial(are_idle, len(idle)), within=longest)
            for read, is_ok in zip(reads, _list_successes(history[first:]), strict=False):
                plan.report(read, is_ok=is_ok)
    # Reads may go through a replicated log.  A property that compares the hosts' last states must not see a host that is catching up.
    if calm and not world.stopped and any(isinstance(event, Observe) for event in history[began:]):
        world.advance(calm)


def _list_successes(events: Sequence[Event]) -> list[bool]:
    """Return for each invocation among the events whether it succeeded."""
    succeeded = {event.operation for event in events if isinstance(event, Complete) and event.outcome is OK}
    return [event.operation in succeeded for event in events if isinstance(event, Invoke)]
