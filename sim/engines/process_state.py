"""The settings of one incarnation's process: its user, its priority, its garbage collector and its seeded generator."""

import gc
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from random import Random
from threading import Thread
from types import FunctionType
from typing import Any, NamedTuple, Protocol
from weakref import WeakKeyDictionary

from .busy_loops import BusyLoop

__all__ = ["Identity", "Ids", "Incarnation", "ProcessState", "forget_state", "state_of"]

_THRESHOLDS = gc.get_threshold()

_THREADS_PER_START = 1000
"""The distance between the thread ids of two starts.  It keeps the ids of 30 hosts below Linux's limit of 2**22."""


class Incarnation(Protocol):
    """A machine, of which only the number of its latest start is needed."""

    incarnation: int


class Ids(NamedTuple):
    """The user ids or the group ids of a process; see credentials(7)."""

    real: int = 0
    effective: int = 0
    saved: int = 0


class Identity(NamedTuple):
    """The id of a real process, and its start in clock ticks since the boot, if that is known."""

    pid: int
    started: int | None


@dataclass
class ProcessState:
    """The settings that a program has changed.  Each start begins with the defaults.

    Attributes:
        identity: The real process that the host of a marked test stands for.  Other hosts have None.
        processors: The affinity, or None for all processors.
        process_group: The id of the process group.  A process starts in the group and the session of its parent, which is 1.
        recursion_limit: The limit that the program has set, or None.
        generator: The generator of the module `random`, once the program has seeded it.
        own_generators: The replacement for each generator that was created at import.
        object_numbers: The repeatable results of `id`, as an `ObjectNumbers`, which only `interpose/` uses.
        hashed: For each class's name, how many of its instances have received a repeatable hash.
        exit_hooks: The functions that were given to `atexit`, each with its call.
        environment: The content of `os.environ`, once a program that is not an app has changed it.
        last_uuid: The timestamp of the latest `uuid1`, in units of 100 ns.
        module_globals: The process's copy of the globals of each standard module that keeps state there, by the module's name.
        thread_pools: The process's workers in each pool of threads that it has used.
        libpq: The sockets and connections of PostgreSQL's C client, once the program has used it.
        tls_contexts: The process's additions to each `ssl.SSLContext` that it has used.
        thread_ids: The native ids that its other threads than the main one have received.
        daemon_threads: The threads that a program on trio has started, and that have not ended.
        on_daemon: Called with each daemon thread before it begins to run, and again at its first wait.
        busy_loop: The calls that trio's event loop repeats.
        previous: The state of the last incarnation.  Freeing its hooks before teardown could run finalizers.
    """

    incarnation: int
    identity: Identity | None = None
    user: Ids = field(default_factory=Ids)
    group: Ids = field(default_factory=Ids)
    groups: tuple[int, ...] = ()
    niceness: int = 0
    processors: frozenset[int] | None = None
    process_group: int = 1
    session: int = 1
    collects_garbage: bool = True
    thresholds: tuple[int, ...] = _THRESHOLDS
    recursion_limit: int | None = None
    switch_interval: float = 0.005
    stack_size: int = 0
    generator: Random | None = None
    own_generators: dict[Random, Random] = field(default_factory=dict)
    thread_pools: WeakKeyDictionary[Any, Any] = field(default_factory=WeakKeyDictionary)
    object_numbers: Any = None
    hashed: Counter[str] = field(default_factory=Counter)
    exit_hooks: list[tuple[object, Callable[[], object]]] = field(default_factory=list)
    environment: dict[bytes, bytes] | None = None
    last_uuid: int = 0
    module_globals: dict[str, dict[str, Any]] = field(default_factory=dict)
    libpq: Any = None
    tls_contexts: WeakKeyDictionary[Any, Any] = field(default_factory=WeakKeyDictionary)
    thread_ids: range = range(0)
    daemon_threads: list[Thread] = field(default_factory=list)
    on_daemon: Callable[[Thread], None] | None = None
    busy_loop: BusyLoop = field(default_factory=BusyLoop)
    previous: ProcessState | None = None

    def stand_for(self, identity: Identity) -> None:
        """Accept the id of a real process as a second name.  The host keeps its own id, because the real one differs between runs."""
        self.identity = identity

    def watch_daemons(self, callback: Callable[[Thread], None]) -> None:
        """Set `on_daemon`."""
        self.on_daemon = callback

    def note_daemon(self, thread: Thread) -> None:
        """Pass a daemon thread to `on_daemon`."""
        if self.on_daemon is not None:
            self.on_daemon(thread)

    def create_thread_id(self, pid: int) -> int:
        """Return the native id of a further thread of the process `pid`.  As on Linux, it differs from those of earlier starts."""
        first = pid * _THREADS_PER_START
        self.thread_ids = range(first, first + len(self.thread_ids) + 1)
        return self.thread_ids[-1]

    def has_alias(self, pid: int) -> bool:
        """Return True if `pid` is the id of the real process that the host stands for."""
        return self.identity is not None and pid == self.identity.pid

    def bind(self, function: FunctionType, initial: Mapping[str, Any]) -> FunctionType:
        """Return a copy of `function` that uses the process's own globals.  They start as the module's, updated with `initial`."""
        module = function.__globals__["__name__"]
        if module not in self.module_globals:
            self.module_globals[module] = {**function.__globals__, **initial}
        bound = FunctionType(function.__code__, self.module_globals[module], function.__name__, function.__defaults__)
        bound.__kwdefaults__ = function.__kwdefaults__
        return bound

    def run_exit_hooks(self) -> None:
        """Call the hooks of `atexit`, the latest first."""
        hooks, self.exit_hooks = self.exit_hooks, []
        for _function, call in reversed(hooks):
            call()
        self.exit_hooks.clear()  # Python does not call a hook that another one registers


_states: WeakKeyDictionary[Incarnation, ProcessState] = WeakKeyDictionary()


def state_of(machine: Incarnation) -> ProcessState:
    """Return the settings of the machine's latest incarnation."""
    state = _states.get(machine)
    if state is None or state.incarnation != machine.incarnation:
        state = _states[machine] = ProcessState(machine.incarnation, previous=state)
    return state


def forget_state(machine: Incarnation) -> None:
    """Drop the settings of all incarnations.  Call this only during teardown."""
    _states.pop(machine, None)
