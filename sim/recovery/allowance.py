"""Keep one schedule from using up a default search.

The nemeses limit the actions of a schedule.  Everything that Killpoint adds to judge its recovery shares one **allowance** of work: the time
to catch up, the calls under a lasting fault, the probes, and all their reruns.  Each wait has a limit too, but a check may make any number
of them.

The allowance never changes a run or a verdict.  A run that stays within it equals its replay.  Any other run is abandoned without a
record, so that no measurement keeps a part of it, and the search defers its schedule (`explore/campaign/deferral.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial

from ..recording.digest import BLOCK
from ..world import World

__all__ = ["AllowanceSpent", "charge_work", "grant_allowance", "is_allowance_spent", "pause_allowance", "renew_allowance", "watch_work"]

ALLOWANCE = 1_500_000
"""The events and wake-ups of one schedule.  That covers the probes of any deadline whose longest wait stays within `MOST_WORK`."""

_PROCESS_WEIGHT = 5
"""The work that one event counts for with process hosts or servers, as in the limit on catching up."""


class AllowanceSpent(BaseException):
    """A check has spent the allowance of its schedule.  This is not an `Exception`, which a nemesis or a hook might catch."""


@dataclass
class _Account:
    spent: int = 0
    is_charging: bool = False
    is_paused: bool = False


_account: ContextVar[_Account | None] = ContextVar("account", default=None)


@contextmanager
def grant_allowance(*, enabled: bool = True) -> Iterator[None]:
    """Let the runs inside the block share one allowance, or else have no limit."""
    token = _account.set(_Account() if enabled else None)
    try:
        yield
    finally:
        _account.reset(token)


def renew_allowance() -> None:
    """Give the next schedule in the block of `grant_allowance` a full allowance."""
    account = _account.get()
    if account is not None:
        account.spent = 0


def is_allowance_spent() -> bool:
    """Return True if `AllowanceSpent` was raised for this schedule, even if another exception has replaced it."""
    account = _account.get()
    return account is not None and account.spent > ALLOWANCE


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


def watch_work(world: World) -> None:
    """Let a world report its work, after its other limits have been checked."""
    world.check_limits = partial(_charge_block, world.check_limits)


def _charge_block(check_others: Callable[[World], None], world: World) -> None:
    check_others(world)
    account = _account.get()
    if account is None or world.stopped:
        return
    if account.is_paused or not account.is_charging:
        return
    has_processes = any(machine.processes is not None for machine in world.machines.values())
    account.spent += BLOCK * (_PROCESS_WEIGHT if has_processes else 1)
    if account.spent > ALLOWANCE:
        raise AllowanceSpent
