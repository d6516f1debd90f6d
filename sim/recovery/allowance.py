"""Keep one schedule from using up a default search.

The nemeses limit the actions of a schedule.  Everything that Killpoint adds to judge its recovery shares one **allowance** of work: the time
to catch up, the calls under a lasting fault, the probes, and all their reruns.  Each wait has a limit too, but a check may make any number
of them.

The allowance only ends a check, and never shortens one.  So a run that stays within it equals its replay, and any other run is `unknown`.
A replay has no allowance, and gives the verdict.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial

from ...properties.verdict import Status, Verdict
from ..record import Doubt, Severity
from ..recording.digest import BLOCK
from ..world import World

__all__ = ["SPENT", "AllowanceError", "charge_or_give_up", "charge_work", "grant_allowance", "is_spent", "renew_allowance", "watch_work"]

ALLOWANCE = 1_500_000
"""The events and wake-ups of one schedule.  That covers the probes of any deadline whose longest wait stays within `MOST_WORK`."""

_PROCESS_WEIGHT = 5
"""The work that one event counts for with process hosts or servers, as in the limit on catching up."""

_PROBLEM = "took more work than a default search allows for one schedule"

SPENT = Doubt(
    "recovery-unconfirmed",
    Severity.UNKNOWN,
    f"Checking the recovery {_PROBLEM}, so a hang or a wrong final state may have been missed.",
    "Replay the run or set the number of schedules, which lifts this limit.  Or lower `recovery_time`.",
)


class AllowanceError(Exception):
    """A check has spent the allowance of its schedule."""


@dataclass
class _Account:
    spent: int = 0
    is_charging: bool = False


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
    """Give the next schedule of a `grant_allowance` block a whole allowance."""
    account = _account.get()
    if account is not None and not account.is_charging:
        account.spent = 0


def is_spent() -> bool:
    """Return True if the allowance has ended a check of this schedule."""
    account = _account.get()
    return account is not None and account.spent > ALLOWANCE


@contextmanager
def charge_work() -> Iterator[None]:
    """Count the work of all runs inside the block, and raise `AllowanceError` between two events once it is too much."""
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
def charge_or_give_up(world: World) -> Iterator[None]:
    """Like `charge_work`, for a part of the run itself.  End that run as `unknown`, because its final state would prove nothing."""
    try:
        with charge_work():
            yield
    except AllowanceError:
        account = _account.get()
        if account is not None and account.is_charging:  # this is a rerun, whose whole check must end
            raise
        world.event_log.add_doubt(SPENT)
        world.event_log.give_up(Verdict("Recovery", Status.UNKNOWN, f"the recovery phase {_PROBLEM}"))


def watch_work(world: World) -> None:
    """Let a world report its work, after its other limits have been checked."""
    world.check_limits = partial(_charge_block, world.check_limits)


def _charge_block(check_others: Callable[[World], None], world: World) -> None:
    check_others(world)
    account = _account.get()
    if account is None or not account.is_charging or world.stopped:
        return
    has_processes = any(machine.processes is not None for machine in world.machines.values())
    account.spent += BLOCK * (_PROCESS_WEIGHT if has_processes else 1)
    if account.spent > ALLOWANCE:
        raise AllowanceError
