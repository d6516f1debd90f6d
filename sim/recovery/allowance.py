"""Keep one schedule from using up a search, and let the search know what it waits for.

The nemeses limit the actions of a schedule.  Everything that Killpoint adds to judge its recovery shares one **allowance** of work: the time
to catch up, the calls under a lasting fault, the probes, and all their reruns.  Each wait has a limit too, but a check may make any number
of them.

A run is **suspected** once it has shown a violation or unanswered calls, and waits for such work.  The search's `Overseer` learns of that
at once, and may end the confirmation by the real time.

The allowance never changes a run or a verdict.  A run that stays within it equals its replay.  Any other run is abandoned without a
record, so that no measurement keeps a part of it, and the search defers its schedule (`explore/campaign/driver.py`).
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from ..record import LogLine
from ..recording.digest import BLOCK
from ..schedule import Schedule
from ..world import World

__all__ = ["AllowanceSpent", "Suspicion", "charge_work", "check_allowance", "confirm_suspicions", "grant_allowance"]
__all__ += ["is_allowance_spent", "pause_allowance", "renew_allowance", "report_probe", "report_suspicion", "watch_work"]

ALLOWANCE = 1_500_000
"""The events and wake-ups of one schedule.  That covers the probes of any deadline whose longest wait stays within `MOST_WORK`."""

_PROCESS_SLICE = 60
"""The events that take as long as one slice of a process host or a server, such as a command of Redis."""


class AllowanceSpent(BaseException):
    """A check has spent the allowance of its schedule.  This is not an `Exception`, which a nemesis or a hook might catch."""


class Suspicion(NamedTuple):
    """A possible violation of the property `check`.

    Attributes:
        sign: A clause that says what the run has shown.
        schedule: The schedule whose replay decides it.
        logs: The run's log lines, which may show that an argument is secret.
        setting: The setting that shortens the confirmation, if there is one.
    """

    check: str
    sign: str
    schedule: Schedule
    logs: Sequence[LogLine] = ()
    setting: str = "recovery_time"


class Overseer(Protocol):
    """The part of a search that follows the suspicions of one schedule.  It is called between events."""

    def note(self, suspicion: Suspicion | None) -> None:
        """Take the suspicion that is being confirmed now, or None once all are decided."""

    def note_probe(self, operation: str) -> None:
        """Take the name of the operation that a check is about to call."""

    def is_overdue(self) -> bool:
        """Return True if the confirmation must end."""

    def extend(self) -> bool:
        """Return True if a confirmation that has spent its allowance or its time may continue, without a limit on work."""


@dataclass
class _Account:
    is_limited: bool = False
    overseer: Overseer | None = None
    suspicions: list[Suspicion] = field(default_factory=list)
    spent: int = 0
    is_spent: bool = False
    is_charging: bool = False
    is_paused: bool = False

    def keep_suspicions(self, count: int) -> None:
        if len(self.suspicions) > count and self.overseer is not None:
            del self.suspicions[count:]
            self.overseer.note(self.suspicions[-1] if count else None)


_account: ContextVar[_Account | None] = ContextVar("account", default=None)


@contextmanager
def grant_allowance(*, enabled: bool = True, overseer: Overseer | None = None) -> Iterator[None]:
    """Let the runs inside the block share one allowance, or else have no limit on their work."""
    token = _account.set(_Account(enabled, overseer))
    try:
        yield
    finally:
        _account.reset(token)


def renew_allowance() -> None:
    """Give the next schedule in the block of `grant_allowance` a full allowance."""
    account = _account.get()
    if account is not None:
        account.spent, account.is_spent = 0, False


def is_allowance_spent() -> bool:
    """Return True if `AllowanceSpent` was raised for this schedule, even if another exception has replaced it."""
    account = _account.get()
    return account is not None and account.is_spent


@contextmanager
def pause_allowance(*, paused: bool = True) -> Iterator[None]:
    """Charge nothing inside the block, or resume charging.  A run that the user's code makes must end as that code expects."""
    account = _account.get() or _Account()
    before, account.is_paused = account.is_paused, paused
    try:
        yield
    finally:
        account.is_paused = before


@contextmanager
def charge_work() -> Iterator[None]:
    """Count the work of all runs inside the block, and raise `AllowanceSpent` between two events once it is too much."""
    account = _account.get()
    if account is None or account.is_charging:
        yield
        return
    account.is_charging = True
    try:
        yield
    finally:
        account.is_charging = False


@contextmanager
def confirm_suspicions() -> Iterator[None]:
    """Take the suspicions that arise inside the block as decided when it ends.  An exception leaves them open."""
    account = _account.get() or _Account()
    before = len(account.suspicions)
    yield
    account.keep_suspicions(before)


def report_suspicion(suspicion: Suspicion) -> None:
    """Report a suspicion to the search, if there is one.  Call this inside `confirm_suspicions`."""
    account = _account.get()
    if account is None or account.overseer is None:
        return
    account.suspicions.append(suspicion)
    account.overseer.note(suspicion)


def report_probe(operation: str) -> None:
    """Tell the search, if there is one, which operation a check is about to call."""
    account = _account.get()
    if account is not None and account.overseer is not None:
        account.overseer.note_probe(operation)


def check_allowance(work: int = 0) -> None:
    """Charge some work, and raise `AllowanceSpent` if the work or the time is used up.  Call this between events."""
    account = _account.get()
    if account is None:
        return
    is_overdue = account.overseer is not None and account.overseer.is_overdue()
    if account.is_paused or not account.is_charging:
        return
    if account.is_limited:
        account.spent += work
    if not is_overdue and account.spent <= ALLOWANCE:
        return
    if account.overseer is not None and account.overseer.extend():
        account.is_limited, account.spent = False, 0
        return
    account.is_spent = True
    raise AllowanceSpent


def watch_work(world: World) -> None:
    """Let a world report its work, after its other limits have been checked."""
    world.check_limits = _Meter(world.check_limits).charge_block


@dataclass
class _Meter:
    check_others: Callable[[World], None]
    process_slices: int = 0

    def charge_block(self, world: World) -> None:
        self.check_others(world)
        before = self.process_slices
        self.process_slices = sum(machine.slices for machine in world.machines.values() if machine.processes is not None)
        if not world.stopped:
            check_allowance(BLOCK + _PROCESS_SLICE * max(self.process_slices - before, 0))
