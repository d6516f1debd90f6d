"""What a fault is: one frozen struct per kind, which strikes a world.

A fault names the real event it models, has a `duration` (seconds) after which it ends by itself instead of a separate heal
action, and does nothing, rather than fail, when it does not apply: killing a dead host is not an error.  So every subset of a
schedule's actions is a valid schedule, which is what shrinking needs.

The kinds that every scenario can use are in `sim/faults/__init__.py`; a scenario may bring its own by subclassing `Fault` (the kind's name
in
files and reports is the class name in kebab case).
"""

from __future__ import annotations

import re
import warnings
from collections.abc import Collection
from random import Random
from typing import TYPE_CHECKING, ClassVar, Self

import msgspec

from .user_errors import AuthorError

if TYPE_CHECKING:
    from .mix import Cast, FaultMix
    from .world import World

__all__ = ["ANY", "EFFECTS", "Fault", "FaultError", "FaultOutcome"]

EFFECTS = ("struck", "nothing", "over-budget")
"""What a strike may have done."""


ANY = "any"
"""As the host of a boundary: any host of the system.  As the target of a fault that waits there: the host that crosses it."""


class FaultError(AuthorError):
    """A kind of fault failed to be drawn, to strike or to end: says which, where, and of what."""


class FaultOutcome(msgspec.Struct, frozen=True):
    """What a strike did: `effect` is `struck`, `nothing` or `over-budget`; `detail` is for people ("kept 3 of 7 sectors")."""

    effect: str
    hosts: tuple[str, ...] = ()
    detail: str = ""


class Fault(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Base of all faults.  `duration` is in virtual seconds; 0 means for the rest of the run, up to the calm phase."""

    registry: ClassVar[dict[str, type[Fault]]] = {}

    for_real: ClassVar[bool] = False
    """Whether it can strike real processes too: then `strike` may use what `real/world.py` has of a world."""

    tags: ClassVar[Collection[str]] = ()
    """How nemeses use this kind.  `crash`: stops a host, which restarts when the fault ends.  `restart`: includes a restart among other
    effects.  `halt`: makes a host unresponsive without losing its memory.  `cut`: cuts links.  `delay`: slows a host or its messages.
    `theft`: steals a key."""

    duration: float = 0.0

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        if not cls.__name__.startswith("_"):  # what only other kinds are made from
            replaced = Fault.registry.get(cls.kind())
            if replaced is not None and replaced.__module__.startswith(f"{__package__}."):
                effect = f"saved schedules with a {cls.kind()} fault will use it"
                warnings.warn(f"{cls.__name__} replaces Killpoint's own fault of that name, so {effect}; rename it", stacklevel=2)
            Fault.registry[cls.kind()] = cls

    @classmethod
    def tagged(cls) -> frozenset[str]:
        """Return the tags of this kind."""
        tags: object = cls.tags
        # A kind may have a parameter called `tags`, which hides the class attribute.
        return frozenset([tags] if isinstance(tags, str) else tags if isinstance(tags, Collection) else ())

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw a fault of this kind with a random duration and, if it has one, a random target.

        Override this to draw other parameters.
        """
        from .mix import duration_of, target_of  # noqa: PLC0415  # that module imports this one

        target = {"target": target_of(random, cast)} if "target" in cls.__struct_fields__ else {}
        return cls(**target, duration=duration_of(random))

    @classmethod
    def mix(cls) -> FaultMix:
        """Return a mix of just this kind, for a scenario's `faults`."""
        from .mix import FaultMix  # noqa: PLC0415  # that module imports this one

        return FaultMix([(cls.kind(), cls.draw)])

    @classmethod
    def kind(cls) -> str:
        """The name of this kind in files and reports: `PowerLoss` is `power-loss`."""
        return re.sub(r"(?<!^)(?=[A-Z])", "-", cls.__name__).lower()

    def strike(self, world: World) -> FaultOutcome:  # noqa: ARG002  # the interface that every kind implements
        """Take effect on the world, now."""
        raise TypeError(f"{type(self).__name__} does not say how it strikes")

    def describe(self) -> str:
        """The kind and its parameters on one line, without the duration."""
        fields = (f for f in self.__struct_fields__ if f != "duration")
        return " ".join([self.kind(), *(str(value) for f in fields if (value := getattr(self, f)) not in (None, ""))])
