"""Read back the keys that a run has written with `any_key`.

The read-back is part of the recovery phase and not a list of actions.  So it is never skipped for a busy client, and it follows the writes
that remain while a schedule is shrunk.  Each idle client makes one read at a time.  Unsuccessful reads are repeated after all others.
Hosts most often disagree about a contested key, so every client then reads each of those twice.

A fault may wait for the boundary `READ_BACK`.  The faults then end, the keys are read, and that fault is injected, all before the recovery
phase begins and reads the keys again.  So properties can still rely on a recovery phase without faults.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import product
from typing import NamedTuple

from ...properties.history import INFO, OK, Observe, Value
from ..noise import keyed_integer
from ..scenario import OperationSpec, any_key
from ..scenario.keys import list_read_back, list_values
from ..scenario.placeholders import fill_keys
from ..schedule import Call
from ..workload.written_keys import WrittenKey, list_written_keys
from .caller import Caller, Probe, Result

__all__ = ["ATTEMPTS", "PAUSE", "ReadBack", "Unread", "await_keys", "list_unreadable", "read_key", "read_keys_back"]

ATTEMPTS = 3
"""The most calls of one read, or of one final operation."""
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

    def on(self, client: str) -> Probe:
        """Return the call with which a client makes this read."""
        arguments: dict[str, Value] = {}
        for name, source in self.spec.arguments.items():
            pool = list_values(source)
            template = any_key if pool is any_key else pool[self.choice % len(pool)]
            arguments[name] = fill_keys(template, lambda keys: self.key if keys is any_key else keys[0])
        return Probe(self.spec.name, arguments, client)

    def call(self, at: float, client: str) -> Call:
        """Return this read as an action of a real run."""
        return Call(at, client, self.spec.name, self.on(client).arguments)


class Unread(NamedTuple):
    """The result of a read-back.

    Attributes:
        keys: The acknowledged keys whose usual reads all failed.  `NoHang` reads them again.
        problem: The failed read of such a key that no operation seems to have removed, if other keys could be read.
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

    def list_missing(self) -> list[WrittenKey]:
        """Return the acknowledged keys that were not read."""
        return [written for written in self._keys if written.is_acknowledged and repr(written.key) not in self._read]


def _list_choices(spec: OperationSpec, key: Value, keys: int) -> Sequence[int]:
    """Return the choices of other arguments with which to read a key.  Removing other keys never removes one of them."""
    sizes = [len(list_values(source)) for source in spec.arguments.values() if source is not any_key]
    choices = max(sizes, default=1)
    if choices * keys <= FEW_READS:
        return range(choices)
    return [keyed_integer(0, "read-back", repr(key)) % choices]


def read_keys_back(caller: Caller, calm: float, *, expects_all: bool) -> Unread:
    """Read every written key in a simulated run.

    Args:
        caller: The caller of a run whose faults have ended.
        calm: The virtual seconds that hosts need to agree again, if reads change their state.  Give 0 if the run goes on.
        expects_all: Whether the faults were few enough that every acknowledged key should be readable.
    """
    readers = list_read_back(caller.operations)
    if not readers:
        return Unread()
    history, clients = caller.world.event_log.history, caller.clients
    caller.await_idle(*caller.clients.states)
    began = len(history)
    plan = ReadBack(readers, list_written_keys(caller.operations, history))
    for attempt in plan.attempts():
        if attempt:
            caller.wait(PAUSE)
        while not caller.world.stopped and (reads := plan.take(len(clients.list_idle()))):
            for read, result in zip(reads, caller.call(*map(Read.on, reads, clients.list_idle(), strict=False)), strict=True):
                plan.report(read, is_ok=result.outcome is OK)
    for read, client in plan.reread_contested(clients.list_idle()):
        plan.report(read, is_ok=caller.call(read.on(client))[0].outcome is OK)
    missing = plan.list_missing()
    problem = ""
    # If no key is readable, the whole system is down, which `NoHang` judges.
    if expects_all and plan.has_read():
        problem = _find_unreadable(caller, [written.key for written in missing if written.seems_present])
    # Reads may go through a replicated log.  A property that compares the hosts' last states must not see a host that is catching up.
    if any(isinstance(event, Observe) for event in history[began:]):
        caller.wait(calm)
    return Unread([written.key for written in missing], problem)


def _find_unreadable(caller: Caller, keys: Sequence[Value]) -> str:
    """Describe the first key for which many reads fail, or return an empty string."""
    for key in keys:
        failed = read_key(caller, key, CONFIRMATIONS)
        if failed is not None and failed.end is not None:
            return f"{failed.probe.operation} of {key!r}: {failed.error}"
    return ""


def read_key(caller: Caller, key: Value, attempts: int = PATIENCE) -> Result | None:
    """Read a key with each reader, client and choice of arguments in turn.  Return None after a success, or else the last result."""
    readers, clients = list_read_back(caller.operations), caller.clients.list_idle() or caller.world.clients
    for number in range(attempts):
        choice, reader = divmod(number, len(readers))
        [result] = caller.call(Read(readers[reader], key, choice).on(clients[choice % len(clients)]))
        if result.outcome is OK:
            return None
    return result


def list_unreadable(caller: Caller, keys: Sequence[Value]) -> list[Value]:
    """Return the keys that cannot be read now.  If no host replies for one key, the later keys are not tried."""
    unreadable: list[Value] = []
    for number, key in enumerate(keys):
        failed = read_key(caller, key)
        if failed is not None and not failed.has_reply:
            return [*unreadable, *keys[number:]]
        if failed is not None:
            unreadable.append(key)
    return unreadable


def await_keys(caller: Caller, keys: list[Value], starts: Iterable[float], work: int | None) -> tuple[float, Result | None]:
    """Read the keys after each of the seconds in `starts`, and remove from the list those before the first unreadable one.

    Return the seconds before the last attempt, and its failed read.  That is None if all keys were read.
    """
    began, waited = caller.world.now, 0.0
    failed: Result | None = Result(Probe("the read", {}, ""), INFO, "the run has stopped")
    for start in starts:
        if not keys or not caller.wait(began + start - caller.world.now, work):
            break
        waited = start
        while keys and (failed := read_key(caller, keys[0])) is None:
            del keys[0]
    return waited, failed
