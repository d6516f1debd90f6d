"""The levels of noise in a run, and the single decisions that a schedule can record or force.  `noise.py` draws them."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

__all__ = ["DelayNoise", "DiskNoise", "MessageNoise", "Noise", "Override", "PreemptNoise", "PreemptionScope", "TaskNoise", "TcpNoise"]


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
        threads: How often threads are preempted within lines and inside installed packages.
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

    def __bool__(self) -> bool:
        return any(msgspec.structs.astuple(self))


class PreemptionScope(msgspec.Struct, frozen=True):
    """The installed packages in which threads are preempted: those in `include`, or all if it is None, except those in `exclude`."""

    include: Sequence[str] | None = None
    exclude: Sequence[str] = ()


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


class DelayNoise(msgspec.Struct, frozen=True, tag_field="noise", tag="delay", omit_defaults=True, forbid_unknown_fields=True):
    """Something in a host happens `seconds` later than it would without noise.

    Attributes:
        what: `timer` for a late timer, `job` for the duration of an executor's job, `timeout` for a stall that lets a timeout expire.
        time: The virtual time at which the delay is decided.
        ordinal: Counts the host's decisions of this kind at that `time`.
        where: The source line concerned, as `file:line`, for reports.  It is not part of the decision's identity.
    """

    host: str
    incarnation: int
    what: str
    time: float
    ordinal: int
    seconds: float
    where: str = ""

    @property
    def key(self) -> tuple[object, ...]:
        """The identity of the decision."""
        return ("delay", self.host, self.incarnation, self.what, self.time, self.ordinal)


Override = DelayNoise | MessageNoise | TaskNoise | DiskNoise | PreemptNoise | TcpNoise
