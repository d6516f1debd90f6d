"""The entries of a record that the lower layers create: fault outcomes, log lines and handled errors."""

from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

import msgspec

__all__ = ["CancelledAwait", "Contact", "HandledError", "Handling", "LogLine", "Obstacle", "Strike", "Unreached", "UnsyncedLoss"]


class UnsyncedLoss(msgspec.Struct, frozen=True):
    """The effect of a power loss on one disk, which `kept` some of its `unsynced` units.

    A `unit` is a `change` on a simulated disk, and a `sector` of 512 bytes in the files of process hosts.
    """

    kept: int
    unsynced: int
    unit: str = "change"

    @property
    def note(self) -> str:
        """The text in the history and the digest.  Stored digests depend on its wording."""
        return f"kept {self.kept} of {self.unsynced} units not yet synced"


class CancelledAwait(msgspec.Struct, frozen=True):
    """The `await` at which a fault has cancelled a task.  `task` is the task's name, or that of a client's operation."""

    task: str
    file: str
    line: int
    function: str

    @property
    def note(self) -> str:
        """The text in reports and the digest.  Stored digests depend on its wording."""
        return f"at {self.file.rpartition('/')[2]}:{self.line} in {self.function}"


class Strike(msgspec.Struct, frozen=True):
    """The outcome of one fault action.

    Attributes:
        action: The position of the action in the schedule.
        effect: `struck`, `nothing` (the fault did not apply), `over-budget`, or `never-reached` (its boundary was not hit).
        time: When the fault was injected, in virtual seconds.
        phase: The phase that the first affected host had last observed.
        hosts: The affected hosts.
        ended: When the fault ended.  It equals `time` for an instantaneous fault, such as a flipped bit.  It is None if the fault did
            nothing or was still active when the run stopped.
        effective: False if the fault was injected but changed nothing, such as a partition that held back no message.  Check
            `struck` first, because it is True for a fault that was not injected.
        losses: For a power loss, its effect on the disk of each of `hosts`.
        cancelled: For a cancellation, the task and its await.
        sites: For each host that it killed, the lines at which the program was.  Only the record in a failure's report has them.
        held_back: True for a deployment in a run whose budget allows no restart.  A search counts it as over budget.
    """

    action: int
    fault: str
    effect: str
    time: float
    index: int
    phase: str = ""
    hosts: tuple[str, ...] = ()
    detail: str = ""
    ended: float | None = None
    effective: bool = True
    losses: tuple[UnsyncedLoss, ...] = ()
    cancelled: CancelledAwait | None = None
    sites: Mapping[str, tuple[str, ...]] = {}
    held_back: bool = False

    @property
    def struck(self) -> bool:
        """True if the fault took effect."""
        return self.effect == "struck"


class LogLine(msgspec.Struct, frozen=True):
    """One line that a host printed or logged, at its virtual time (seconds)."""

    index: int
    time: float
    host: str
    level: str
    text: str


class Contact(NamedTuple):
    """A host, and a `TCP` or `UDP` port to which it has sent."""

    host: str
    protocol: str
    port: int


class Obstacle(StrEnum):
    """Why a host could not reach a port on which another host listens."""

    NOT_SHARED = "not-shared"
    LOOPBACK_ONLY = "loopback-only"
    OTHER_ADDRESS = "other-address"
    SEVERAL_LISTENERS = "several-listeners"


class Unreached(NamedTuple):
    """An attempt to reach a port on which the host `owner` listens."""

    contact: Contact
    owner: str
    obstacle: Obstacle


class Handling(StrEnum):
    """What became of an exception that did not count as a crash."""

    LOGGED = "logged"
    """The program caught it and logged it."""
    TOLERATED = "tolerated"
    """It ended a thread, an asyncio task or a callback, and its type is among the scenario's `tolerated_errors`."""
    UNRETRIEVED = "unretrieved"
    """It ended a task or an executor job, and no code retrieved it."""
    REFUSED = "refused"
    """The simulator raised it for a call that it cannot simulate."""
    ESCAPED = "escaped"
    """The simulator raised it for a call that would have reached the real system."""
    HIDDEN = "hidden"
    """A lookup failed although the real machine has the file.  The file's path takes the place of the exception's type."""
    OUTSIDE = "outside"
    """The same in a marked test, which lacks only the files outside its project."""
    CHANGED = "changed"
    """Not an exception: the program changed a file that came from its real project.  The path takes the place of the type."""
    TAIL = "tail"
    """Not an exception: `host.disk.write` left the end of a file's old content.  The path takes the place of the type."""
    RESTARTED = "restarted"
    """An app ended, and its restart policy applied.  The host and the cause take the place of the type."""
    FORKED = "forked"
    """It ended the program of a host that had a twin or an old disk.  The host and the exception's type take the place of the type."""
    UNANSWERED = "unanswered"
    """The thief of `KeyTheft` took it for a lost answer."""
    REJECTED = "rejected"
    """A TLS handshake failed because of a certificate.  The hosts and the reason take the place of the type."""
    DIFFERS = "differs"
    """Not an exception: a call in a process host did not behave as on Linux.  The difference takes the place of the type."""


class HandledError(msgspec.Struct, frozen=True):
    """The exceptions of one type from one source line that did not end a program.  `where` is `file:line in function`."""

    handling: Handling
    error: str
    where: str
    times: int
