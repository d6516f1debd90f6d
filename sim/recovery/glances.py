"""A glance: a short form of `NoHang`, `Available` and catching up, for the many variations of a run that is known to fail.

Most of such a run only shows that the stall lasts.  A glance makes fewer calls and waits for seconds, not minutes.  It can take a slow
recovery for a stall, or miss a rare one.  So it only selects candidates, and the full check decides.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from ..record import Record

__all__ = ["glance", "is_glance", "is_stall", "limit_wait", "skip_probes", "skips_probes"]

_SECONDS = 30.0
"""The virtual seconds after which a glance ends.  They outlast most elections, retries and circuit breakers."""

_is_glance = ContextVar("is_glance", default=False)
_skips_probes = ContextVar("skips_probes", default=False)


def is_stall(record: Record) -> bool:
    """Return True if the run failed by missing a deadline for recovery or service."""
    evidence = None if record.failure is None else record.failure.evidence
    return evidence is not None and evidence.category == "stall"


@contextmanager
def glance(*, enabled: bool = True) -> Iterator[None]:
    """Shorten the checks of the runs inside the block.  Their records must not be saved or reported."""
    token = _is_glance.set(enabled)
    try:
        yield
    finally:
        _is_glance.reset(token)


def is_glance() -> bool:
    """Return True inside `glance`."""
    return _is_glance.get()


@contextmanager
def skip_probes(*, enabled: bool = True) -> Iterator[None]:
    """Leave out `NoHang` in the runs inside the block.  A run with another failure is never probed, so its record stays the same."""
    token = _skips_probes.set(enabled)
    try:
        yield
    finally:
        _skips_probes.reset(token)


def skips_probes() -> bool:
    """Return True inside `skip_probes`."""
    return _skips_probes.get()


def limit_wait(seconds: float) -> float:
    """Return the virtual seconds that a check waits for a deadline of `seconds`."""
    return min(seconds, _SECONDS) if is_glance() else seconds
