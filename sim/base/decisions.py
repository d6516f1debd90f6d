"""The levels of noise in a run, and the single decisions that a schedule can record or force.  `noise.py` draws them."""

from collections.abc import Sequence
from enum import StrEnum
from typing import NamedTuple

import msgspec

__all__ = ["DelayNoise", "DiskNoise", "MessageNoise", "Noise", "Override", "PreemptNoise", "PreemptionScope", "TaskNoise", "TcpNoise"]
__all__ += ["PACKAGE_PREFIX", "CodeUse", "CollectionNoise", "Place", "StepNoise"]

PACKAGE_PREFIX = "site-packages/"
"""The start of the name that schedules use for a file of an installed package."""


class Noise(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The levels of background randomness in a run.  With all of them at 0 there is none.

    Attributes:
        latency: The mean extra delay of a message, as a multiple of its link's base latency.
        loss: The probability that a message is lost.
        duplicate: The probability that a message is delivered twice.
        reorder: The probability that a message is delayed behind later ones.
        tasks: The probability that a host's runnable tasks are shuffled instead of running in FIFO order.  It also sets how often
            threads are preempted.
        disk: The mean latency of a disk operation, in milliseconds.
        tcp: The probability that a TCP write is split in two, or held back and merged with the following writes.
        timers: The probability that a timer of asyncio or trio is late, or that a timeout expires at an `await`.
        jobs: The probability that a job in an executor or a worker thread takes some virtual time.
        threads: How often threads are preempted at random within lines, in operations and in marked tests.
        mocks: The probability that a call of an `AsyncMock` suspends its task, in a marked test.
        steps: The probability that a process of a process host is delayed at a scheduling point, such as a read of a file or a fork.
        step_time: The milliseconds that the concurrent processes of a host take before each change, lock or signal.
    """

    latency: float = 0.0
    loss: float = 0.0
    duplicate: float = 0.0
    reorder: float = 0.0
    tasks: float = 0.0
    disk: float = 0.0
    tcp: float = 0.0
    timers: float = 0.0
    jobs: float = 0.0
    threads: float = 0.0
    mocks: float = 0.0
    steps: float = 0.0
    step_time: float = 0.0

    def __bool__(self) -> bool:
        return any(msgspec.structs.astuple(self))


class PreemptionScope(msgspec.Struct, frozen=True):
    """A scenario's options for preemption.

    Attributes:
        include: The installed packages or modules in which threads are preempted, or None for all.
        exclude: The packages or modules in which they never are, including the user's own.
        brief: Whether all preemptions of a run together take only milliseconds, as in a marked test.
    """

    include: Sequence[str] | None = None
    exclude: Sequence[str] = ()
    brief: bool = False

    def excludes(self, module: str) -> bool:
        """Return True if threads are never preempted in a module, whoever owns it."""
        return any(f"{module}.".startswith(f"{name}.") for name in self.exclude)

    def includes(self, module: str) -> bool:
        """Return True if threads may be preempted in an installed module."""
        if self.excludes(module):
            return False
        return self.include is None or any(f"{module}.".startswith(f"{name}.") for name in self.include)


class Place(NamedTuple):
    """A place of a preemption: after call number `call` of a line, before its store number `store`, or before the line if both are 0."""

    file: str
    line: int
    call: int = 0
    store: int = 0

    @property
    def is_in_package(self) -> bool:
        """Whether the file belongs to an installed package."""
        return self.file.startswith(PACKAGE_PREFIX)

    @property
    def package(self) -> str:
        """The top-level name of the installed package, if `is_in_package`."""
        return self.file.removeprefix(PACKAGE_PREFIX).partition("/")[0].removesuffix(".py")

    def describe(self, hit: int = 0) -> str:
        """Return a phrase such as `before pool.py:12`, `after call 1 of pool.py:12` or, with a `hit`, `before hit 2 of pool.py:12`."""
        line = f"{self.file}:{self.line}"
        if hit:
            line = f"hit {hit} of {line}"
        if self.call:
            return f"after call {self.call} of {line}"
        if self.store:
            return f"before store {self.store} of {line}"
        return f"before {line}"

    def check(self) -> None:
        """Raise ValueError if a number is out of range."""
        if self.line < 1 or self.call < 0 or self.store < 0:
            raise ValueError(f"a preemption needs line >= 1, call >= 0 and store >= 0, not {self.line}, {self.call} and {self.store}")
        if self.call and self.store:
            raise ValueError("a preemption comes either after a call or before a store: set only one of `call` and `store`")


class CodeUse(StrEnum):
    """A feature that a run used, such as threads inside a package.  Summaries derive from it what the search did and did not test."""

    SHARED = "shared"
    """A package ran in several threads of a host."""
    EXCLUDED = "excluded"
    """A package ran in several threads of a host, but is outside the scenario's `PreemptionScope`."""
    PREEMPTED = "preempted"
    """A thread was preempted inside a package."""
    OPTED_OUT = "opted out"
    """A host had several threads, but the scenario turns preemption off."""
    TRIO_WORKERS = "trio workers"
    """A host started a worker thread of trio while another one was blocked.  Only older results files have this fact."""
    PROCESSES = "processes"
    """An app was a process host, which gets no memory faults, and no failing, full or lost disks."""
    CONCURRENT_PROCESSES = "concurrent processes"
    """Such a host had several processes or threads, which switch only at scheduling points and when they block."""
    UNSEEN_FILES = "unseen files"
    """A process host changed files without the C library, so all its files counted as synced at that time."""
    UNWATCHED_PYTHON = "unwatched python"
    """A process host ran Python without the hooks that report its exceptions."""
    SLOW_IMPORT = "slow import"
    """One module kept many others out of an app's zygote.  A description takes the place of the name."""
    UNSHARED_IMPORT = "unshared import"
    """An app with `preload="all"` imported some of its own modules in each start.  The reason takes the place of the name."""
    UVLOOP = "uvloop"
    """A host asked for uvloop, and got asyncio's loop."""


class MessageNoise(msgspec.Struct, frozen=True, tag_field="noise", tag="message", omit_defaults=True, forbid_unknown_fields=True):
    """A recorded or forced noise decision for one message.

    The first five fields identify the message.  `ordinal` counts the sends on that link at that `time`.

    Attributes:
        delay: The extra latency in seconds.
        drop: Whether the message is lost.
        duplicate: The seconds until a second copy arrives, or None.
    """

    sender: str
    to: str
    incarnation: int
    time: float
    ordinal: int
    delay: float = 0.0
    drop: bool = False
    duplicate: float | None = None

    @property
    def key(self) -> tuple[object, ...]:
        """The identity of the decision."""
        return ("message", self.sender, self.to, self.incarnation, self.time, self.ordinal)


class TaskNoise(msgspec.Struct, frozen=True, tag_field="noise", tag="tasks", forbid_unknown_fields=True):
    """The order in which one batch of a host's runnable tasks runs.  `order[i]` is the FIFO position of the task that runs i-th."""

    host: str
    incarnation: int
    batch: int
    order: tuple[int, ...]

    @property
    def key(self) -> tuple[object, ...]:
        """The identity of the decision."""
        return ("tasks", self.host, self.incarnation, self.batch)


class DiskNoise(msgspec.Struct, frozen=True, tag_field="noise", tag="disk", forbid_unknown_fields=True):
    """The latency of one disk operation, in seconds.  `ordinal` counts the host's disk operations over the whole run."""

    host: str
    ordinal: int
    latency: float

    @property
    def key(self) -> tuple[object, ...]:
        """The identity of the decision."""
        return ("disk", self.host, self.ordinal)


class PreemptNoise(msgspec.Struct, frozen=True, tag_field="noise", tag="preempt", omit_defaults=True, forbid_unknown_fields=True):
    """A thread is suspended for `seconds` at a `Place`.  With 0 seconds it waits until the host's other threads wait.

    Attributes:
        thread: Selects one of two addresses.  With None, `ordinal` counts the host's hits on the line at that `time`.  Otherwise `ordinal`
            counts the visits of this thread (`SimThread.number`, or 0 for all threads) since the incarnation began.  `time` is then only
            information, and the incarnation 0 means every incarnation.
        free_threaded: Whether the GIL prevents a switch at this place.  In a package, only such a decision applies at such a place.
        under_lock: Whether it applies in a package of a scenario while the thread holds locks, provided that its host has created them.
    """

    host: str
    incarnation: int
    time: float
    file: str
    line: int
    ordinal: int
    seconds: float
    thread: int | None = None
    call: int = 0
    store: int = 0
    free_threaded: bool = False
    under_lock: bool = False

    @property
    def place(self) -> Place:
        """The place in the source."""
        return Place(self.file, self.line, self.call, self.store)

    @property
    def key(self) -> tuple[object, ...]:
        """The identity of the decision."""
        if self.thread is None:
            return ("preempt", self.host, self.incarnation, self.time, self.file, self.line, self.ordinal)
        return ("preempt visit", self.host, self.incarnation, self.thread, self.place, self.ordinal)


class CollectionNoise(msgspec.Struct, frozen=True, tag_field="noise", tag="collect", omit_defaults=True, forbid_unknown_fields=True):
    """A thread of a marked test collects garbage at a `Place`, and so runs the finalizers.

    Attributes:
        time: The virtual time at which that is expected.  It is only information.
        thread: The `SimThread.number`.
        ordinal: Counts the thread's visits to the place.
    """

    host: str
    time: float
    thread: int
    file: str
    line: int
    ordinal: int
    call: int = 0

    @property
    def place(self) -> Place:
        """The place in the source."""
        return Place(self.file, self.line, self.call)

    @property
    def key(self) -> tuple[object, ...]:
        """The identity of the decision."""
        return ("collect", self.host, self.thread, self.place, self.ordinal)


class TcpNoise(msgspec.Struct, frozen=True, tag_field="noise", tag="tcp", forbid_unknown_fields=True):
    """One TCP write is sent only in part, or not at once.  The rest follows later, merged with the writes made in the meantime.

    The first five fields identify the write.  `ordinal` counts the writes on that link at that `time`, except those that are merged.

    Attributes:
        first: How many bytes are sent at once.  With 0 the whole write is held back.
        delay: The seconds until the rest is sent.
    """

    sender: str
    to: str
    incarnation: int
    time: float
    ordinal: int
    first: int
    delay: float

    @property
    def key(self) -> tuple[object, ...]:
        """The identity of the decision."""
        return ("tcp", self.sender, self.to, self.incarnation, self.time, self.ordinal)


class DelayNoise(msgspec.Struct, frozen=True, tag_field="noise", tag="delay", omit_defaults=True, forbid_unknown_fields=True):
    """Something in a host happens `seconds` later than it would without noise.

    Attributes:
        what: `timer` for a late timer, `job` for the duration of an executor's job, `timeout` for a stall that lets a timeout expire.
            `engines/delays.py` lists the others.
        time: The virtual time at which the delay is decided.
        ordinal: Counts the host's decisions of this kind at that `time`.
        where: The source line concerned, as `file:line`, for reports.  It is not part of the decision's identity.
        steps: If positive, a job's delay ends early, when the event loop has run tasks in this many further iterations.
    """

    host: str
    incarnation: int
    what: str
    time: float
    ordinal: int
    seconds: float
    where: str = ""
    steps: int = 0

    @property
    def key(self) -> tuple[object, ...]:
        """The identity of the decision."""
        return ("delay", self.host, self.incarnation, self.what, self.time, self.ordinal)


class StepNoise(msgspec.Struct, frozen=True, tag_field="noise", tag="step", omit_defaults=True, forbid_unknown_fields=True):
    """One process of a process host waits for `seconds` at one scheduling point.

    The class is named after its tag and after `Noise.steps`.  Schedules store both, so they cannot change.

    Attributes:
        process: 0 for the host's first process.  Later processes and threads are numbered in the order of their starts.
        call: The kind of call, such as `write`, `lock` or `fork`.
        path: The file, or a phrase such as `a pipe`.  It is empty for a fork, a signal and an exit.
        ordinal: Counts the scheduling points of this process with this call and path, from 0.
        time: The virtual time at which the call is expected.  It is only information, so deleting one delay does not detach the others.
    """

    host: str
    incarnation: int
    process: int
    call: str
    path: str
    ordinal: int
    seconds: float
    time: float = 0.0

    @property
    def key(self) -> tuple[object, ...]:
        """The identity of the decision."""
        return ("step", self.host, self.incarnation, self.process, self.call, self.path, self.ordinal)


Override = CollectionNoise | DelayNoise | MessageNoise | TaskNoise | DiskNoise | PreemptNoise | StepNoise | TcpNoise
