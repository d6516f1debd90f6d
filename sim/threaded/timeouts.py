"""Check timeouts as CPython does, by giving them to a real lock that is free."""

from _thread import TIMEOUT_MAX, LockType, allocate_lock
from typing import Any

__all__ = ["check_timeout"]

_acquire = LockType.acquire


def check_timeout(timeout: Any, blocking: Any = True) -> float:
    """Return a timeout as a float, or raise the error of `Lock.acquire(blocking, timeout)`."""
    if blocking is True and type(timeout) in (float, int) and 0 <= timeout < TIMEOUT_MAX:
        return float(timeout)
    _acquire(allocate_lock(), blocking, timeout)
    return float(timeout)
