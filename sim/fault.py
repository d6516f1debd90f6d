"""The base class of faults.  Each kind of fault is a frozen struct.

A fault models a real event and ends by itself after its `duration`, so it needs no separate heal action.  A fault that does not apply, such
as a kill of a dead host, does nothing.  Every subset of a schedule's actions is therefore a valid schedule, which shrinking relies on.

The built-in kinds are in `killpoint.faults`.  A scenario can add its own by subclassing `Fault`.  Files and reports name a kind by its
class name in kebab case.
"""

from __future__ import annotations

import re
import warnings
from collections.abc import Collection, Mapping
from random import Random
from typing import TYPE_CHECKING, ClassVar, Self

import msgspec

from .base.user_errors import AuthorError

if TYPE_CHECKING:
    from .mix import Cast, FaultMix
    from .world import World

__all__ = ["ANY", "EFFECTS", "Fault", "FaultError", "FaultOutcome"]

EFFECTS = ("struck", "nothing", "over-budget")
"""The possible values of `FaultOutcome.effect`."""


ANY = "any"
"""A wildcard.  As a boundary's host it matches every system host.  As a fault's target it means the host that hit the boundary."""


class FaultError(AuthorError):
    """A fault raised an error while it was drawn, injected or ended.  The message names the fault and the source line."""


class FaultOutcome(msgspec.Struct, frozen=True):
    """The result of injecting a fault.

    Attributes:
        effect: `struck` if the fault took effect, `nothing` if it did not apply, or `over-budget`.
        hosts: The affected hosts.
        detail: Text for reports, such as "kept 3 of 7 sectors".
    """

    effect: str
    hosts: tuple[str, ...] = ()
    detail: str = ""


class Fault(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The base class of all faults.  Subclasses declare their parameters as fields and implement `strike`.

    Attributes:
        duration: How long the fault lasts, in virtual seconds.  With 0 it lasts until the recovery phase at the end of the run.
    """

    registry: ClassVar[dict[str, type[Fault]]] = {}

    for_real: ClassVar[bool] = False
    """True if the fault also works on real processes.  Its `strike` may then use only the methods of `RealWorld`."""

    tags: ClassVar[Collection[str]] = ()
    """How nemeses use this kind.  `crash`: stops a host, which restarts when the fault ends.  `restart`: includes a restart among other
    effects.  `halt`: makes a host unresponsive without losing its memory.  `cut`: cuts links.  `delay`: slows a host or its messages.
    `theft`: steals a key."""

    if_not_stored: ClassVar[Mapping[str, object]] = {}
    """For parameters that older schedule files lack, the value that keeps their meaning.  New files always store these parameters."""

    duration: float = 0.0

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        if not cls.__name__.startswith("_"):  # private base classes are not kinds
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

        Args:
            random: The source of all random choices.
            cast: The scenario's hosts, roles and keys.
        """
        from .mix import duration_of, target_of  # noqa: PLC0415  # that module imports this one

        target = {"target": target_of(random, cast)} if "target" in cls.__struct_fields__ else {}
        try:
            return cls(**target, duration=duration_of(random))
        except TypeError as error:
            error.add_note(f"give the field a default, or override {cls.__name__}.draw to return an instance with all its fields")
            raise

    @classmethod
    def mix(cls) -> FaultMix:
        """Return a mix of just this kind, for a scenario's `faults`."""
        from .mix import FaultMix  # noqa: PLC0415  # that module imports this one

        return FaultMix([(cls.kind(), cls.draw)])

    @classmethod
    def kind(cls) -> str:
        """Return the name of this kind in files and reports, such as `power-loss` for `PowerLoss`."""
        return re.sub(r"(?<!^)(?=[A-Z])", "-", cls.__name__).lower()

    def strike(self, world: World) -> FaultOutcome:  # noqa: ARG002  # the interface that every kind implements
        """Inject the fault now.  Use `world.end_later` to undo it after `duration`.

        Args:
            world: The world to change.

        Returns:
            Whether the fault took effect, and on which hosts.
        """
        raise TypeError(f"{type(self).__name__} does not implement strike")

    def describe(self) -> str:
        """Return the kind and its parameters on one line, without the duration."""
        fields = (f for f in self.__struct_fields__ if f != "duration")
        return " ".join([self.kind(), *(str(value) for f in fields if (value := getattr(self, f)) not in (None, ""))])
