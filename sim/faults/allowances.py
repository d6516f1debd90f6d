"""Find what each entry of a mix allows: its stated limits and, for a draw function of the user's, what that function draws."""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from math import inf
from random import Random
from typing import Any

from msgspec.structs import replace

from ..base.limits import Limits
from ..fault import ANY, Cast, Draw, Fault, FaultError, LimitedDraw, draw_from_mix
from .crash import KillChild
from .disk import Scar
from .forks import Twin
from .partition import Partition, Swizzle

__all__ = ["Allowance", "list_allowances"]

_SAMPLES = 1000
"""The draws from a function of the user's.  They take about 10 ms, and miss a choice of 1 % once in 20,000 mixes."""

_SIMULATOR = __name__.partition(".faults.")[0] + "."


class Allowance:
    """The faults of one kind that an entry of a mix allows.

    Attributes:
        stated: The limits that the scenario has written down.
        limits: The same, with the hosts and the length of the `samples` where those are not stated.
        samples: Faults that a function of the user's has drawn.  A built-in function has none, because its ranges promise nothing.
    """

    def __init__(self, kind: type[Fault], stated: Limits, samples: Sequence[Fault], cast: Cast) -> None:
        self.kind = kind
        self.stated = stated
        self.samples = samples
        self.limits = stated
        self._checks: dict[str, Callable[[Any], bool]] = {}
        if samples:
            longest = stated.longest or max(fault._kp_measure_length() for fault in samples)
            self.limits = replace(stated, hosts=stated.hosts or _infer_hosts(samples, cast), longest=longest or None)
            self._checks = {name: _infer_check([getattr(fault, name) for fault in samples]) for name in _list_parameters(kind, stated)}

    @property
    def longest(self) -> float:
        """The most seconds that such a fault may last."""
        return self.limits.longest or inf

    @property
    def is_limited(self) -> bool:
        """False if every fault of the kind is allowed."""
        return bool(self.samples or self.stated.list_stated())

    def has_parameters_of(self, fault: Fault) -> bool:
        """Return True if the entry draws the parameters of this fault, apart from its target and its duration."""
        return type(fault) is not self.kind or all(check(getattr(fault, name)) for name, check in self._checks.items())


def list_allowances(entry: tuple[str, Draw], cast: Cast) -> list[Allowance]:
    """Return an allowance for each kind of fault that an entry draws.

    Raises:
        FaultError: The entry cannot be drawn, or its limits name hosts that it cannot hit.
    """
    name, draw = entry
    stated = Limits()
    if isinstance(draw, LimitedDraw):
        stated = draw.limits
        draw = draw.draw
    is_own = not _is_built_in(draw)
    random = Random(0)
    samples: dict[type[Fault], list[Fault]] = {}
    for _ in range(_SAMPLES if is_own else 1):
        fault = draw_from_mix(entry, random, cast)
        samples.setdefault(type(fault), []).append(fault)
    for drawn in samples.values():
        _check_hosts(name, drawn[0], stated.hosts or (), cast)
    return [Allowance(kind, stated, drawn if is_own else (), cast) for kind, drawn in samples.items()]


def _is_built_in(draw: Draw) -> bool:
    function = draw.func if isinstance(draw, partial) else draw
    return str(getattr(function, "__module__", "")).startswith(_SIMULATOR)


def _check_hosts(name: str, fault: Fault, hosts: Sequence[str], cast: Cast) -> None:
    if hosts and not fault._kp_list_targets():
        raise FaultError(f"faults of the kind {name!r} have no target, so `hosts` cannot limit them; limit only the other mixes")
    known = [*cast.hosts, *cast.spares]
    if hasattr(fault, "target"):
        known += cast.roles
    if "cut" not in fault.tagged():
        known += cast.outsiders
    for host in hosts:
        if host not in known:
            raise FaultError(f"`hosts` names {host!r}, which faults of the kind {name!r} cannot hit; choose from {', '.join(known)}")


def _infer_hosts(samples: Sequence[Fault], cast: Cast) -> tuple[str, ...] | None:
    targets = {target for fault in samples for target in fault._kp_list_targets()}
    if ANY in targets or any(map(cast._is_group, targets)) or targets.issuperset(cast.hosts):
        targets.update(cast.hosts, cast.spares)
    return tuple(sorted(targets)) or None


def _list_parameters(kind: type[Fault], stated: Limits) -> list[str]:
    """Return the fields that must keep values which the entry draws.  The others place the fault, or follow a stated limit."""
    free = ["target", "duration"]
    if issubclass(kind, Partition):
        free += ["companions", "lost_clients"]
    if issubclass(kind, Twin):
        free.append("peers")
    if issubclass(kind, Swizzle):
        free.append("targets")
    if issubclass(kind, KillChild):
        free.append("running")
    if issubclass(kind, Scar):
        free.append("place")
    if stated.max_offset is not None:
        free.append("seconds")
    return [name for name in kind.__struct_fields__ if name not in free]


def _infer_check(values: Sequence[Any]) -> Callable[[Any], bool]:
    """Return a test of whether the function that has drawn these values can draw another one."""
    if all(isinstance(value, int | float) for value in values):
        least, most = min(values), max(values)
        return lambda value: isinstance(value, int | float) and least <= value <= most
    counts = Counter(map(repr, values))
    if 1 in counts.values():  # a value that came only once suggests that others never came
        return lambda _value: True
    return lambda value: repr(value) in counts
