"""Schedules: the complete, immutable input of a run.

A run is a pure function of its schedule and the code under test.  A schedule holds a seed, noise levels, overrides of single noise
decisions, and a list of actions.  An action is a client call or a fault, at a virtual time.  A fault may instead be armed at that time and
injected at a **boundary**: a host's n-th send, delivery, disk operation or kill point from then on.

The generator and Hypothesis build schedules, the shrinker edits them, and `codec.py` stores them as JSON.  They compare by value.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from ..properties.history import Value
from .fault import Fault
from .fs.models import POSIX

__all__ = ["Action", "Boundary", "Call", "DiskNoise", "Inject", "MessageNoise", "Noise", "Override", "Schedule", "TaskNoise"]
__all__ += ["PreemptNoise", "TcpNoise"]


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
    """

    latency: float = 0.0
    loss: float = 0.0
    duplicate: float = 0.0
    reorder: float = 0.0
    tasks: float = 0.0
    disk: float = 0.0
    tcp: float = 0.0

    def __bool__(self) -> bool:
        return bool(self.latency or self.loss or self.duplicate or self.reorder or self.tasks or self.disk or self.tcp)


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


class PreemptNoise(msgspec.Struct, frozen=True, tag_field="noise", tag="preempt", forbid_unknown_fields=True):
    """A thread is suspended for `seconds` before it executes a line.  `ordinal` counts the host's hits on that line at that `time`."""

    host: str
    incarnation: int
    time: float
    file: str
    line: int
    ordinal: int
    seconds: float

    @property
    def key(self) -> tuple[object, ...]:
        """The identity of the decision."""
        return ("preempt", self.host, self.incarnation, self.time, self.file, self.line, self.ordinal)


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


Override = MessageNoise | TaskNoise | DiskNoise | PreemptNoise | TcpNoise


class Boundary(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """An injection point: the n-th event of a kind on a host, counted from the time of the action.

    Attributes:
        host: A host name, a role such as `leader`, or `any` for every system host.  With a role, an event counts if its host has the role
            at that moment.
        event: `send`, `deliver`, `disk`, one disk operation such as `disk:fsync`, or the name of a kill point.
        ordinal: Which matching event triggers the fault.  The first is 1.
        phase: If set, events count only while the host observes this phase, such as `election`.
    """

    host: str
    event: str
    ordinal: int = 1
    phase: str = ""


class Call(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """An action in which a client starts an operation at virtual time `at`.  It is skipped if the client is busy."""

    at: float
    client: str
    operation: str
    arguments: Mapping[str, Value] = {}


class Inject(msgspec.Struct, frozen=True, omit_defaults=True):
    """An action that injects a fault at virtual time `at`, or at the `boundary` counted from that time."""

    at: float
    fault: Fault
    boundary: Boundary | None = None


Action = Call | Inject


class Schedule(msgspec.Struct, frozen=True):
    """Everything that determines a run, apart from the code under test.

    Attributes:
        scenario: The name of the scenario, or a reference to it.
        seed: The seed of all random decisions.
        actions: The client calls and faults, in order of time.
        noise: The levels of background randomness.
        overrides: Noise decisions that replace the drawn ones.
        settings: The values of the scenario's settings.
        mutant: The name of a planted bug, or None.
        budget: `quorum-safe` skips faults that would impair more hosts than the system tolerates.  `unlimited` injects all faults.
        uptime: The longest uptime of a machine at the start, in seconds.  With 0, the default for files without this field, all hosts share
            one monotonic clock that no reboot resets.
        calm_at: All faults end at this virtual time, or one second after the last action if that is later.
        persistence: The disk model: `posix`, `ext4`, or `legacy` for files without this field.
    """

    scenario: str
    seed: int
    actions: tuple[Action, ...] = ()
    noise: Noise = Noise()
    overrides: tuple[Override, ...] = ()
    settings: Mapping[str, Value] = {}
    mutant: str | None = None
    budget: str = "quorum-safe"
    uptime: int = 0
    calm_at: float = 0.0
    persistence: str = POSIX

    def replace(self, **changes: object) -> Schedule:
        """Return a copy with the given fields changed."""
        return msgspec.structs.replace(self, **changes)
