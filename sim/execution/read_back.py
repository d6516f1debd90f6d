"""Read back the keys that a run has written with `any_key`.

The read-back is part of the recovery phase and not a list of actions.  So it is never skipped for a busy client, and it follows the writes
that remain while a schedule is shrunk.  Each idle client makes one read at a time.  Unsuccessful reads are repeated after all others.
Hosts most often disagree about a contested key, so every client then reads each of those twice.

A fault may wait for the boundary `READ_BACK`.  The faults then end, the keys are read, and that fault is injected, all before the recovery
phase begins and reads the keys again.  So properties can still rely on a recovery phase without faults.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import product
from typing import TYPE_CHECKING, NamedTuple

from ...properties.history import OK, Complete, Event, Invoke, Observe, Value
from ..noise import keyed_integer
from ..scenario import OperationSpec, any_key
from ..schedule import Call
from .keys import is_pool, list_read_back
from .placeholders import fill_keys
from .written_keys import WrittenKey, list_written_keys

if TYPE_CHECKING:
    from ..world import World

__all__ = ["PAUSE", "ReadBack", "Unread", "read_keys_back"]

ATTEMPTS = 3
"""The most calls of one read."""
PAUSE = 0.5
"""The seconds before unsuccessful reads are repeated."""
PATIENCE = 9
"""After this many unsuccessful reads in a row the system seems to be down, and the remaining reads wait for the next attempt."""
FEW_READS = 24
"""Each key is read with every choice of the other arguments, such as each host, if that takes at most this many calls of a reader."""
MOST_CLIENTS = 16
"""The most clients that read a contested key.  A load can have thousands."""
CONFIRMATIONS = 60
"""The further reads that must fail before a key counts as unreadable.  If a client asks any of five hosts and only the leader answers,
that happens by chance to one key in a million."""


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
            template = any_key if pool is any_key else pool[self.choice % len(pool)]
            arguments[name] = fill_keys(template, lambda keys: self.key if keys is any_key else keys[0])
        return Call(at, client, self.spec.name, arguments)


class Unread(NamedTuple):
    """The result of a read-back.

    Attributes:
        keys: The keys that must exist, and whose usual reads all failed.  `NoHang` reads them again.
        problem: The failed read of the first such key, if other keys could be read and many more attempts failed too.
    """

    keys: Sequence[Value] = ()
    problem: str = ""


class ReadBack:
    """The reads of one read-back.  A simulated run and a real run each make the calls in their own way.

    For each of `attempts()`, call the reads that `take` returns until there are none, and `report` the outcome of each.  Then do the
    same for the reads of `reread_contested`, one at a time.
    """

    def __init__(self, readers: Sequence[OperationSpec], keys: Sequence[WrittenKey]) -> None:
        self._readers = readers
        self._keys = keys
        self._waiting: list[Read] = []
        for written, spec in product(keys, readers):
            self._waiting += [Read(spec, written.key, choice) for choice in _list_choices(spec, written.key, len(keys))]
        self._read: set[str] = set()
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
            self._read.add(repr(read.key))
            self._failures = 0
        else:
            self._failures += 1
            self._again.append(read._replace(choice=read.choice + 1))

    def reread_contested(self, clients: Sequence[str]) -> Iterator[tuple[Read, str]]:
        """Yield two reads for each client of each contested key that could be read.  Stop if the system seems to be down."""
        keys = [written.key for written in self._keys if written.is_contested and repr(written.key) in self._read]
        for key, spec in product(keys, self._readers):
            for choice, client in enumerate([*clients[:MOST_CLIENTS]] * 2):
                if self._failures >= PATIENCE:
                    return
                yield Read(spec, key, choice), client

    def has_read(self) -> bool:
        """Return True if any read has succeeded."""
        return bool(self._read)

    def list_missing(self) -> list[Value]:
        """Return the keys that must exist and were not read."""
        return [written.key for written in self._keys if written.must_exist and repr(written.key) not in self._read]


def _list_choices(spec: OperationSpec, key: Value, keys: int) -> Sequence[int]:
    """Return the choices of other arguments with which to read a key.  Removing other keys never removes one of them."""
    sizes = [len(pool) for pool in spec.arguments.values() if pool is not any_key and is_pool(pool)]
    choices = max(sizes, default=1)
    if choices * keys <= FEW_READS:
        return range(choices)
    return [keyed_integer(0, "read-back", repr(key)) % choices]


def read_keys_back(
    world: World,
    operations: Mapping[str, OperationSpec],
    list_idle: Callable[[], list[str]],
    call: Callable[[Call], bool],
    calm: float,
    *,
    expects_all: bool,
) -> Unread:
    """Read every written key in a simulated run.

    Args:
        world: The world, after its faults have ended.
        operations: The scenario's operations.
        list_idle: Returns the clients that can start an operation.
        call: Starts an operation.
        calm: The virtual seconds that hosts need to agree again, if reads change their state.  Give 0 if the run goes on.
        expects_all: Whether the faults were few enough that every acknowledged key should be readable.
    """

    def are_idle(count: int) -> bool:
        return len(list_idle()) >= count

    def read_alone(read: Read, client: str) -> Complete | None:
        first = len(history)
        if world.stopped or not call(read.call(world.now, client)):
            return None
        world.run_until(lambda: client in list_idle(), within=longest)
        return next((event for event in history[first:] if isinstance(event, Complete)), None)

    readers = list_read_back(operations)
    if not readers:
        return Unread()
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
    for read, client in plan.reread_contested(list_idle()):
        end = read_alone(read, client)
        plan.report(read, is_ok=end is not None and end.outcome is OK)
    missing = plan.list_missing()
    problem = ""
    if expects_all and plan.has_read():
        problem = _find_unreadable(missing, readers, list_idle(), read_alone)
    # Reads may go through a replicated log.  A property that compares the hosts' last states must not see a host that is catching up.
    if calm and not world.stopped and any(isinstance(event, Observe) for event in history[began:]):
        world.advance(calm)
    return Unread(missing, problem)


def _find_unreadable(
    keys: Sequence[Value], readers: Sequence[OperationSpec], clients: Sequence[str], read_alone: Callable[[Read, str], Complete | None]
) -> str:
    """Read each key until a read succeeds.  Describe the first key for which none does, or return an empty string."""
    if not clients:
        return ""
    for key in keys:
        problem = ""
        for number in range(CONFIRMATIONS):
            choice, reader = divmod(number, len(readers))
            end = read_alone(Read(readers[reader], key, choice), clients[choice % len(clients)])
            if end is None or end.outcome is OK:
                break
            problem = f"{readers[reader].name} of {key!r}: {end.error or end.outcome}"
        else:
            return problem
    return ""


def _list_successes(events: Sequence[Event]) -> list[bool]:
    """Return for each invocation among the events whether it succeeded."""
    succeeded = {event.operation for event in events if isinstance(event, Complete) and event.outcome is OK}
    return [event.operation in succeeded for event in events if isinstance(event, Invoke)]
