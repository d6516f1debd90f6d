"""Fault mixes, which tell the schedule generator how to draw faults.

A mix is a tuple of (name, draw function) pairs.  Join mixes with `|`.  The generator may disable each name separately for a schedule.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from random import Random
from typing import TYPE_CHECKING, TypeAlias

import msgspec

from .base.frames import defined_at
from .base.user_errors import describe_user_error, format_location
from .fault import Fault, FaultError

__all__ = ["AT_ONCE", "Cast", "Draw", "FaultMix", "downtime_of", "draw_from_mix", "duration_of", "target_of"]

AT_ONCE = 0.0005
"""The downtime of a host that a supervisor restarts immediately, in seconds.  It is shorter than a message's latency."""


class Cast(msgspec.Struct, frozen=True):
    """The names in a scenario that faults can target: system hosts, roles, keys, versions, spares and external hosts."""

    hosts: tuple[str, ...]
    roles: tuple[str, ...] = ()
    keys: tuple[str, ...] = ()
    versions: tuple[str, ...] = ()
    spares: tuple[str, ...] = ()
    outsiders: tuple[str, ...] = ()


Draw: TypeAlias = Callable[[Random, Cast], Fault]
"""A function that draws one fault."""


def draw_from_mix(kind: tuple[str, Draw], random: Random, cast: Cast) -> Fault:
    """Draw one fault from an entry of a mix.

    Raises:
        FaultError: The draw function raised an exception or did not return a `Fault`.
    """
    name, draw = kind
    try:
        fault: object = draw(random, cast)
    except Exception as error:
        raise FaultError(f"no fault of the kind {name!r} can be drawn: {describe_user_error(error)}") from error
    if not isinstance(fault, Fault):
        where = format_location(defined_at(draw))
        raise FaultError(f"drawing a fault of the kind {name!r} made {fault!r}{where}: it must be a Fault")
    return fault


class FaultMix(tuple[tuple[str, Draw], ...]):
    """A tuple of (kind name, draw function) pairs.  Join mixes with `|`, as in `kills() | partitions()`."""

    __slots__ = ()

    def __or__(self, other: FaultMix) -> FaultMix:
        return FaultMix((*self, *other))

    def names(self) -> Iterator[str]:
        """Yield the kind names in order."""
        return (name for name, _ in self)

    if not TYPE_CHECKING:  # hidden, so that type checkers still report unknown attributes

        def __getattr__(self, name: str) -> object:
            """Explain a common mistake: after `faults = faults.kills()` in a class body, `faults` is the mix and not the module."""
            raise AttributeError(
                f"a mix of faults has no {name!r}: below `faults = ...` in a class body, `faults` is that mix and not the module; "
                f"write what needs `faults.{name}` above that line"
            )


def target_of(random: Random, cast: Cast) -> str:
    """Draw a target.  Prefer roles to host names, and the first role most, because faults at the leader find most bugs."""
    if cast.roles and random.random() < 0.6:
        return cast.roles[0] if random.random() < 0.6 else random.choice(cast.roles)
    return random.choice(cast.hosts)


def duration_of(random: Random, *, least: float = 0.02, most: float = 2.0) -> float:
    """Draw a log-uniform duration in seconds, rounded to milliseconds."""
    return round(float(least * (most / least) ** random.random()), 3)


def downtime_of(random: Random) -> float:
    """Draw a downtime like `duration_of`.  One in four is an immediate restart, while messages to the host are still in flight."""
    return AT_ONCE if random.random() < 0.25 else duration_of(random)
