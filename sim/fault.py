"""The base class of faults, and the mixes from which the schedule generator draws them.  Each kind of fault is a frozen struct.

A fault models a real event and ends by itself after its `duration`, so it needs no separate heal action.  A fault that does not apply, such
as a kill of a dead host, does nothing.  Every subset of a schedule's actions is therefore a valid schedule, which shrinking relies on.

The built-in kinds are in `killpoint.faults`.  A scenario can add its own by subclassing `Fault`.  Files and reports name a kind by its
class name in kebab case.  The generator may disable each kind of a mix separately for a schedule.
"""

import re
import warnings
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from math import inf
from random import Random
from typing import TYPE_CHECKING, ClassVar, Self

import msgspec

from .base.frames import defined_at
from .base.limits import Hosts, Limits, parse_hosts
from .base.user_errors import FaultError, describe_user_error, format_location
from .injecting.targeting import ANY
from .recording.outcomes import CancelledAwait, UnsyncedLoss
lazy from .world import World

__all__ = ["ANY", "AT_ONCE", "EFFECTS", "Cast", "Draw", "Fault", "FaultError", "FaultMix", "FaultOutcome"]
__all__ += ["LimitedDraw", "downtime_of", "draw_from_mix", "duration_of", "list_forks", "log_uniform", "target_of", "vary_fault"]

EFFECTS = ("struck", "nothing", "over-budget")
"""The possible values of `FaultOutcome.effect`."""


AT_ONCE = 0.0005
"""The downtime of a host that a supervisor restarts immediately, in seconds.  It is shorter than a message's latency."""

_AT_LIMIT = 0.3
"""The share of draws that last exactly `longest`.  A wrong timing assumption shows there, and log-uniform durations are mostly short."""


class Cast(msgspec.Struct, frozen=True):
    """The names in a scenario that faults can use: system hosts, roles, keys, versions, spares, external hosts and clients."""

    hosts: tuple[str, ...]
    roles: tuple[str, ...] = ()
    keys: tuple[str, ...] = ()
    versions: tuple[str, ...] = ()
    spares: tuple[str, ...] = ()
    outsiders: tuple[str, ...] = ()
    clients: tuple[str, ...] = ()

    def _is_group(self, target: str) -> bool:
        """Return True if the target stands for a number of system hosts."""
        return target not in self.hosts and (target in ("minority", "majority", "all") or target.isdecimal())


class FaultOutcome(msgspec.Struct, frozen=True):
    """The result of injecting a fault.

    Attributes:
        effect: `struck` if the fault took effect, `nothing` if it did not apply, or `over-budget`.
        hosts: The affected hosts.
        detail: Text for reports, such as "kept 3 of 7 sectors".
        losses: For a power loss, its effect on the disk of each of `hosts`.  Reports show these in place of `detail`.
        cancelled: For a cancellation, the task and its await.
    """

    effect: str
    hosts: tuple[str, ...] = ()
    detail: str = ""
    losses: tuple[UnsyncedLoss, ...] = ()
    cancelled: CancelledAwait | None = None


class Fault(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The base class of all faults.  Subclasses declare their parameters as fields and implement `strike`.

    Attributes:
        duration: How long the fault lasts, in virtual seconds.  With 0 it lasts until the recovery phase at the end of the run.
    """

    registry: ClassVar[dict[str, type[Fault]]] = {}

    for_real: ClassVar[bool] = False
    """True if the fault also works in a real run.  Its `strike` may then use only the methods of `RealWorld`."""

    tags: ClassVar[Collection[str]] = ()
    """How nemeses use this kind.  `crash`: stops a host, which restarts when the fault ends.  `restart`: includes a restart among other
    effects.  `halt`: makes a host unresponsive without losing its memory.  `cut`: cuts links.  `delay`: slows a host or its messages.
    `theft`: steals a key.  `fork`: gives a host a second history."""

    if_not_stored: ClassVar[Mapping[str, object]] = {}
    """For parameters that older schedule files lack, the value that keeps their meaning.  New files always store these parameters."""

    _kp_length_field: ClassVar[str | None] = "duration"
    """The field that the limit `longest` bounds, or None for a kind that has no end."""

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

        Override this to draw other parameters, as the built-in kinds do.

        Args:
            random: The source of all random choices.
            cast: The scenario's hosts, roles and keys.
        """
        return _draw_with_defaults(cls, random, cast)

    @classmethod
    def mix(cls) -> FaultMix:
        """Return a mix of just this kind, for a scenario's `faults`.

        A subclass that changes a default of a built-in kind, and inherits its `draw`, keeps all its defaults.  Only its target and its
        duration are drawn.
        """
        if _changes_built_in_default(cls):
            return FaultMix([(cls.kind(), partial(_draw_with_defaults, cls))])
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

    def _kp_list_targets(self) -> tuple[str, ...]:
        """Return the hosts, roles or groups at which the fault is aimed."""
        target = getattr(self, "target", None) if "target" in self.__struct_fields__ else None
        return (target,) if isinstance(target, str) else ()

    def _kp_draw_target_from(self, hosts: Sequence[str], random: Random) -> Self:
        """Return the fault with a target from `hosts`."""
        return msgspec.structs.replace(self, target=random.choice(hosts))

    def _kp_measure_length(self) -> float:
        """Return the seconds that the limit `longest` bounds.  They are infinite for a fault that lasts until the recovery phase."""
        if self._kp_length_field is None:
            return 0.0
        return getattr(self, self._kp_length_field) or inf

    def _kp_apply_limits(self, limits: Limits, cast: Cast) -> Self:  # noqa: ARG002  # the interface of every kind
        """Return the fault with its parameters reduced to the limits.  Its target stays."""
        if self._kp_length_field is None or self._kp_measure_length() <= (limits.longest or inf):
            return self
        return msgspec.structs.replace(self, **{self._kp_length_field: limits.longest})


def list_forks(kinds: Iterable[str]) -> list[str]:
    """Return those of the kind names whose faults have the tag `fork`."""
    return [name for name in kinds if "fork" in Fault.registry.get(name, Fault).tagged()]


def vary_fault[Kind: Fault](fault: Kind, /, **changes: object) -> Kind:
    """Return the fault with other values in some fields.  Return it unchanged if its `__post_init__` rejects them."""
    try:
        return msgspec.structs.replace(fault, **changes)
    except ValueError, AssertionError:
        return fault


def _draw_with_defaults[Kind: Fault](kind: type[Kind], random: Random, cast: Cast) -> Kind:
    target = {"target": target_of(random, cast)} if "target" in kind.__struct_fields__ else {}
    try:
        return kind(**target, duration=duration_of(random))
    except TypeError as error:
        error.add_note(f"give the field a default, or override {kind.__name__}.draw to return an instance with all its fields")
        raise


def _changes_built_in_default(kind: type[Fault]) -> bool:
    """Return True if `kind` inherits `draw` from a built-in kind, and gives one of that kind's parameters another default."""
    base: type[Fault] = next(base for base in kind.__mro__ if "draw" in vars(base))
    if not base.__module__.startswith(f"{__package__}.faults."):
        return False
    own, inherited = _get_defaults(kind), _get_defaults(base)
    return any(own.get(name) != inherited.get(name) for name in base.__struct_fields__)


def _get_defaults(kind: type[Fault]) -> dict[str, object]:
    return dict(zip(reversed(kind.__struct_fields__), reversed(kind.__struct_defaults__), strict=False))


type Draw = Callable[[Random, Cast], Fault]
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


class LimitedDraw(msgspec.Struct, frozen=True):
    """A draw function with limits.  The limits are part of the entry, so they survive when mixes are joined or filtered."""

    draw: Draw
    limits: Limits

    def __call__(self, random: Random, cast: Cast) -> Fault:
        """Draw a fault within the limits."""
        fault = self.draw(random, cast)
        if self.limits.hosts is not None and fault._kp_list_targets():
            fault = fault._kp_draw_target_from(self.limits.hosts, random)
        longest = self.limits.longest or inf
        if longest < inf and fault._kp_length_field is not None and random.random() < _AT_LIMIT:
            fault = msgspec.structs.replace(fault, **{fault._kp_length_field: longest})
        return fault._kp_apply_limits(self.limits, cast)


class FaultMix(tuple[tuple[str, Draw], ...]):
    """A tuple of (kind name, draw function) pairs.  Join mixes with `|`, as in `kills() | partitions()`."""

    __slots__ = ()

    def __or__(self, other: FaultMix) -> FaultMix:
        return FaultMix((*self, *other))

    def limit(
        self,
        *,
        hosts: Hosts = None,
        longest: float | None = None,
        max_delay: float | None = None,
        max_offset: float | None = None,
        max_drift: float | None = None,
    ) -> FaultMix:
        """Return this mix with limits, which every nemesis, `ClusterMachine` and the shrinker obey.  Earlier limits still hold.

        Args:
            hosts: The only hosts or roles that the faults may hit.
            longest: The most virtual seconds that a fault may last.
            max_delay: The most seconds that a `Delay`, `SlowDisk` or `SlowCpu` adds to one message, operation or turn.
            max_offset: The most seconds by which all clock faults together put a host's clock ahead or behind.
            max_drift: The most by which the rate of a clock differs from 1.

        Raises:
            ValueError: `hosts` is empty, or a number is not above 0.
        """
        limits = Limits(parse_hosts(hosts), longest, max_delay, max_offset, max_drift)
        if not limits.list_stated():
            return self

        def wrap(draw: Draw) -> Draw:
            if isinstance(draw, LimitedDraw):
                return LimitedDraw(draw.draw, draw.limits.narrow(limits))
            return LimitedDraw(draw, limits)

        return FaultMix((name, wrap(draw)) for name, draw in self)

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


def log_uniform(random: Random, least: float, most: float, digits: int) -> float:
    """Draw a log-uniform number from `least` to `most`, rounded to `digits` decimal places."""
    return round(float(least * (most / least) ** random.random()), digits)


def duration_of(random: Random, *, least: float = 0.02, most: float = 2.0) -> float:
    """Draw a log-uniform duration in seconds, rounded to milliseconds."""
    return log_uniform(random, least, most, 3)


def downtime_of(random: Random) -> float:
    """Draw a downtime like `duration_of`.  One in four is an immediate restart, while messages to the host are still in flight."""
    return AT_ONCE if random.random() < 0.25 else duration_of(random)
