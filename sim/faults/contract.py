"""Keep faults within what a scenario's mix declares.  The generator, the director, `ClusterMachine` and the shrinker all ask here.

The contract changes actions before they run, so a saved schedule replays as it is.  It must therefore assume the worst: any host may have
a role, a fault that waits for a boundary may strike at any later time, and any fault may do nothing.  In return, every subset of an allowed
schedule is allowed too.
"""

from collections.abc import Collection, Iterable, Sequence
from math import inf
from random import Random

from msgspec.structs import replace

from ..base.limits import Limits
from ..fault import ANY, Cast, Draw, Fault, FaultError, FaultMix, LimitedDraw, vary_fault
from ..noise import keyed_integer
from ..schedule import Action, Inject, Trigger
from .allowances import Allowance, list_allowances
from .clock import ClockDrift, ClockJump, _Clock
from .crash import Kill
from .disk import SlowDisk
from .packet import Delay, Hold, Loss, Reorder, _Packets
from .partition import Partition
from .pause import Pause
from .process import SlowCpu

__all__ = ["Contract", "select_entries"]

_STAYS_ARMED = 0.3
"""The share of armed faults that keep their boundary although later faults must go for it.  A schedule then has a few faults before one."""

_LEAST_OFFSET = 1e-6
"""The seconds below which a clock fault is not worth injecting.  Wall clocks are no finer."""

_KINDS_OF_LIMIT: dict[str, tuple[type[Fault], ...]] = {
    "max_delay": (Delay, SlowCpu, SlowDisk),
    "max_offset": (_Clock,),
    "max_drift": (ClockDrift,),
}


def _find_unused_limits(allowances: Sequence[Allowance]) -> dict[str, type[Fault]]:
    """Return each limit that applies to none of the kinds that state it, with the first of those kinds."""
    unused = {}
    for name, kinds in _KINDS_OF_LIMIT.items():
        limited = [each.kind for each in allowances if name in each.stated.list_stated()]
        if limited and not any(issubclass(kind, kinds) for kind in limited):
            unused[name] = limited[0]
    return unused


def select_entries(mix: FaultMix, names: Collection[str], cast: Cast) -> FaultMix:
    """Return the entries with these names, without the limits that applied only to the other entries.

    `clocks(max_drift=...)` puts its limit on every kind of clock fault.  Among jumps alone, `Contract` would take it for a mistake.
    """

    def find_unused(entries: FaultMix) -> set[str]:
        return set(_find_unused_limits([allowance for entry in entries for allowance in list_allowances(entry, cast)]))

    selected = FaultMix([entry for entry in mix if entry[0] in names])
    unused = find_unused(selected)
    if not unused:
        return selected
    dropped = dict.fromkeys(sorted(unused - find_unused(mix)))
    entries: list[tuple[str, Draw]] = []
    for name, draw in selected:
        if isinstance(draw, LimitedDraw):
            entries.append((name, LimitedDraw(draw.draw, replace(draw.limits, **dropped))))
        else:
            entries.append((name, draw))
    return FaultMix(entries)


class Contract:
    """The faults that a mix allows.  A fault is allowed if any entry of its kind allows it, or if the mix has no such entry.

    Raises:
        FaultError: An entry cannot be drawn, or has a limit that cannot apply.
    """

    def __init__(self, mix: FaultMix, cast: Cast) -> None:
        self._cast = cast
        self._system = frozenset((*cast.hosts, *cast.spares))
        self._allowances = [allowance for entry in mix for allowance in list_allowances(entry, cast)]
        self._is_limited = any(allowance.is_limited for allowance in self._allowances)
        if unused := _find_unused_limits(self._allowances):
            name, kind = next(iter(unused.items()))
            raise FaultError(f"`{name}` does not apply to faults of the kind {kind.kind()!r}; use `longest` for their duration")

    @property
    def is_limited(self) -> bool:
        """False if every fault is allowed."""
        return self._is_limited

    def allows(self, fault: Fault) -> bool:
        """Return True if this fault may be injected as it is, in a run without other faults."""
        action = Inject(0.0, fault)
        return self.fit(action) == action

    def declares(self, fault: Fault) -> bool:
        """Return True if the mix has the kind of this fault, or a kind that the fault stands for."""
        return bool(self._find_allowances(fault))

    def declares_delay(self, seconds: float) -> bool:
        """Return True if a `max_delay` of the mix, or a draw function of the user's, allows a `Delay` of this many seconds."""
        delays = [each for each in self._allowances if issubclass(each.kind, Delay)]
        declared = [each.stated.max_delay or 0.0 for each in delays]
        declared += [fault.seconds for each in delays for fault in each.samples if isinstance(fault, Delay)]
        return seconds <= max(declared, default=0.0)

    def allows_target(self, action: Inject) -> bool:
        """Return True if a fault of this kind may hit the action's target."""
        allowances = self._find_allowances(action.fault)
        return not allowances or bool(self._select_covering(allowances, action))

    def fit(self, action: Inject, earlier: Iterable[Action] = ()) -> Inject | None:
        """Return the action, shortened, weakened or moved to another host as far as the limits need.

        Return None if the `earlier` actions of the run leave no room for it.
        """
        if not self._is_limited:
            return action
        allowances = self._find_allowances(action.fault)
        faults = [each for each in earlier if isinstance(each, Inject)]
        if not allowances and isinstance(action.fault, Delay):
            return self._fit_extra_delay(action, action.fault, faults)
        if not allowances:
            is_forbidden = isinstance(action.fault, SlowDisk) and self._spares(action)
            return None if is_forbidden else action
        options = [self._fit_to(each, action, faults) for each in self._select_covering(allowances, action) or allowances]
        if action in options:
            return action
        possible = [option for option in options if option is not None]
        return _create_random(action, "entry").choice(possible) if possible else None

    def enforce(self, actions: Sequence[Action]) -> tuple[Action, ...]:
        """Return the actions with each fault fitted.  Allowed actions come back unchanged.  Cost: quadratic in the limited faults."""
        if not self._is_limited:
            return tuple(actions)
        fitted = self._fit_each(actions)
        if len(fitted) == len(actions):
            return fitted
        return self._fit_each([self._make_room(action, actions[place + 1 :]) for place, action in enumerate(actions)])

    def _fit_each(self, actions: Sequence[Action]) -> tuple[Action, ...]:
        kept: list[Action] = []
        for action in actions:
            fitted = self.fit(action, kept) if isinstance(action, Inject) else action
            if fitted is not None:
                kept.append(fitted)
        return tuple(kept)

    def _find_allowances(self, fault: Fault) -> list[Allowance]:
        found = [each for each in self._allowances if each.kind is type(fault)]
        if found:
            return found
        # Nemeses and the shrinker put these two kinds in the place of declared ones.
        if type(fault) is Hold:
            return [each for each in self._allowances if issubclass(each.kind, Partition)]
        if type(fault) is Kill:
            return [each for each in self._allowances if "crash" in each.kind.tagged()]
        return [each for each in self._allowances if issubclass(each.kind, type(fault))]

    def _fit_to(self, allowance: Allowance, action: Inject, earlier: Sequence[Inject]) -> Inject | None:
        if not allowance.has_parameters_of(action.fault):
            sample = _create_random(action, "parameters").choice(allowance.samples)
            kept = {name: getattr(action.fault, name) for name in ("target", "duration") if name in sample.__struct_fields__}
            action = replace(action, fault=vary_fault(sample, **kept))
        if not self._covers(allowance, action):
            action = self._move(action, allowance.limits.hosts or ())
        # A function of the user's has chosen its own shapes of partition, so only stated hosts restrict those.
        limits = replace(allowance.limits, hosts=allowance.stated.hosts)
        action = replace(action, fault=action.fault._kp_apply_limits(limits, self._cast))
        if _must_stay_apart(allowance) and any(self._adds_to(each, action) for each in earlier):
            return None
        if isinstance(action.fault, _Clock) and limits.max_offset is not None:
            room = round(limits.max_offset - self._sum_offsets(action, action.fault._kp_measure_offset(), earlier), 12)
            if room < _LEAST_OFFSET:
                return None
            action = replace(action, fault=action.fault._kp_apply_limits(Limits(max_offset=room), self._cast))
        return action

    # -- hosts ------------------------------------------------------------------------------------

    def _list_targets(self, action: Inject) -> Sequence[str]:
        """Return the targets of an action, with the host or the role of its boundary for `any`."""
        targets = list(action.fault._kp_list_targets())
        boundary = action.boundary
        if targets == [ANY] and boundary is not None and not isinstance(boundary, Trigger):
            targets = [boundary.host]
        if isinstance(action.fault, Partition):
            targets += [name for name in action.fault.companions if name in self._system]
        return targets

    def _expand(self, targets: Iterable[str]) -> set[str]:
        """Return every host that these targets can turn out to mean."""
        hosts: set[str] = set()
        for target in targets:
            is_open = target in (ANY, *self._cast.roles) or self._cast._is_group(target)
            if is_open and target not in self._system:
                hosts |= self._system
            else:
                hosts.add(target)
        return hosts

    def _covers(self, allowance: Allowance, action: Inject) -> bool:
        hosts = allowance.limits.hosts
        if hosts is None:
            return True
        return self._expand(target for target in self._list_targets(action) if target not in hosts).issubset(hosts)

    def _select_covering(self, allowances: Sequence[Allowance], action: Inject) -> list[Allowance]:
        covering = [each for each in allowances if self._covers(each, action)]
        if self._expand(self._list_targets(action)) <= self._system:
            return covering
        # An entry without hosts draws only system hosts, so it does not lift the limits of an entry for an outsider.
        return [each for each in covering if each.limits.hosts is not None] or covering

    def _spares(self, action: Inject) -> bool:
        """Return True if no entry of the mix may hit the action's target."""
        return not any(self._covers(each, action) for each in self._allowances)

    def _move(self, action: Inject, hosts: Sequence[str]) -> Inject:
        """Aim the action at one of `hosts`.  A fault that waited for a boundary of its target waits for one of the new target."""
        fault, boundary = action.fault._kp_draw_target_from(hosts, _create_random(action, "host")), action.boundary
        if boundary is not None and action.fault._kp_list_targets()[0] in (ANY, boundary.host):
            boundary = replace(boundary, host=fault._kp_list_targets()[0])
        return Inject(action.at, fault, boundary)

    def _may_share_host(self, first: Inject, second: Inject) -> bool:
        return not self._expand(self._list_targets(first)).isdisjoint(self._expand(self._list_targets(second)))

    # -- faults that add up -----------------------------------------------------------------------

    def _adds_to(self, first: Inject, second: Inject) -> bool:
        """Return True if the second fault could prolong or strengthen the first."""
        # A host needs time to catch up, or two faults would act as one.  It gets as long as the first has lasted.
        if second.at >= _find_latest_end(first) + first.fault._kp_measure_length():
            return False
        if _blocks_links(first.fault) and _blocks_links(second.fault):
            return True  # any two hosts share a link
        if type(first.fault) is not type(second.fault):
            return False
        return isinstance(first.fault, _Packets) or self._may_share_host(first, second)

    def _fit_extra_delay(self, action: Inject, fault: Delay, earlier: Sequence[Inject]) -> Inject | None:
        """Shorten a delay that the mix lacks, so that it and the simultaneous ones together are no longer than the mix's stalls."""
        taken = sum(each.fault.seconds for each in earlier if isinstance(each.fault, Delay) and self._adds_to(each, action))
        if not taken:
            return action
        stalls = [each for each in self._allowances if issubclass(each.kind, Reorder | Loss | Hold | Partition | Pause)]
        longest = max((each.longest for each in self._select_covering(stalls, action) or stalls), default=inf)
        if taken + fault.seconds <= longest:
            return action
        room = round(longest - taken, 6)
        return replace(action, fault=replace(fault, seconds=room)) if room > 0 else None

    def _make_room(self, action: Action, later: Sequence[Action]) -> Action:
        """Usually return an armed fault without its boundary, if waiting for that would rule out later faults."""
        if not isinstance(action, Inject) or action.boundary is None or isinstance(action.boundary, Trigger):
            return action
        if not any(map(_must_stay_apart, self._find_allowances(action.fault))):
            return action
        if not any(isinstance(each, Inject) and self._adds_to(action, each) for each in later):
            return action
        random = _create_random(action, "boundary")
        if random.random() < _STAYS_ARMED:
            return action
        if ANY in action.fault._kp_list_targets():
            return Inject(action.at, action.fault._kp_draw_target_from(self._cast.hosts, random))
        return replace(action, boundary=None)

    def _sum_offsets(self, action: Inject, direction: float, earlier: Sequence[Inject]) -> float:
        """Return the most seconds by which earlier faults can have moved the target's clock in a direction."""
        total = 0.0
        for each in earlier:
            fault = each.fault
            if not isinstance(fault, _Clock) or fault._kp_measure_offset() * direction < 0 or not self._may_share_host(each, action):
                continue
            if isinstance(fault, ClockJump | ClockDrift) or action.at <= _find_latest_end(each):
                total += abs(fault._kp_measure_offset())
        return total


def _must_stay_apart(allowance: Allowance) -> bool:
    """Return True if two such faults together could exceed a limit that each of them keeps."""
    if issubclass(allowance.kind, Pause):  # an armed pause can strike in the instant in which the last one ends
        return allowance.longest < inf
    if allowance.stated.max_delay is not None and issubclass(allowance.kind, _KINDS_OF_LIMIT["max_delay"]):
        return True
    if not allowance.kind.tagged().isdisjoint(("crash", "restart", "theft")) or allowance.kind._kp_length_field is None:
        return False  # a crash during recovery is a fault of its own, and finds many bugs
    return (allowance.stated.longest or inf) < inf


def _blocks_links(fault: Fault) -> bool:
    return isinstance(fault, Hold) or "cut" in fault.tagged()


def _find_latest_end(action: Inject) -> float:
    return action.at + action.fault._kp_measure_length() if action.boundary is None else inf


def _create_random(action: Inject, decision: str) -> Random:
    """Return a generator that depends only on the action, so that fitting one fault does not shift the draws for others."""
    return Random(keyed_integer(0, decision, action.at, action.fault.duration, *action.fault._kp_list_targets()))
