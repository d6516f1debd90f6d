"""Pure functions that return simpler or equivalent forms of schedules, actions and faults for the shrinker to try."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from random import Random

import msgspec

from ...properties.history import Value
from ...sim.fault import ANY, Fault, vary_fault
from ...sim.faults import (
    AddressChange,
    Cancellation,
    ConnectionDrop,
    ConnectionReset,
    Delay,
    DiskRollback,
    Duplicate,
    Flap,
    Kill,
    LookupFailure,
    Loss,
    PartialBroadcast,
    Partition,
    PowerLoss,
    Reorder,
    Swizzle,
    Twin,
)
from ...sim.record import Strike
from ...sim.scenario import OperationSpec, Scenario, Unique
from ...sim.scenario.placeholders import find_keys, replace_keys
from ...sim.scenario.unique_values import count_unused, map_unique, number_in_order
from ...sim.schedule import Action, Call, CollectionNoise, DiskNoise, Inject, MessageNoise, Override, Schedule, TcpNoise

__all__ = [
    "arm_at_injection",
    "list_keys",
    "move_action",
    "rename_keys",
    "renumber_unique",
    "replace_action",
    "scale_duration",
    "simpler_actions",
    "simpler_faults",
    "time_of",
    "variant",
    "with_action",
    "without_action",
    "without_crash",
    "without_repeats",
]  # fmt: skip


def variant(schedule: Schedule, number: int, scenario: type[Scenario]) -> Schedule:
    """Return the schedule with the seed `number`, and for some numbers with other settings or fault durations.

    A failure that depends on noise usually needs only some lucky timing, which another seed may provide without noise.
    """
    random = Random(number)
    if number % 3 == 1:
        settings = {name: random.choice(list(values)) for name, values in scenario.settings.items()}
        schedule = schedule.replace(settings=settings)
    if number % 3 == 2:
        stretch = random.choice([0.5, 2.0])
        schedule = schedule.replace(actions=tuple(scale_duration(action, stretch) for action in schedule.actions))
    return schedule.replace(seed=number)


def arm_at_injection(action: Action, strike: Strike | None) -> Action:
    """Return a boundary fault armed at the time when it fired, with the target `any` resolved.  Return other actions unchanged."""
    if not isinstance(action, Inject) or action.boundary is None or strike is None:
        return action
    fault, boundary = action.fault, msgspec.structs.replace(action.boundary, ordinal=1)
    if boundary.host == ANY == getattr(fault, "target", None) and strike.hosts:
        fault = vary_fault(fault, target=strike.hosts[0])
        boundary = msgspec.structs.replace(boundary, host=strike.hosts[0])
    return Inject(strike.time, fault, boundary, action.choice_key)


def simpler_actions(action: Action) -> Iterator[Action]:
    """Yield simpler forms of one action, the simplest first."""
    if isinstance(action, Call):
        return
    boundary = action.boundary
    if boundary is not None:
        if getattr(action.fault, "target", None) != ANY:  # the target "any" needs its boundary
            yield msgspec.structs.replace(action, boundary=None)
        if boundary.phase:
            yield msgspec.structs.replace(action, boundary=msgspec.structs.replace(boundary, phase=""))
        for ordinal in range(1, min(boundary.ordinal, 4)):
            yield msgspec.structs.replace(action, boundary=msgspec.structs.replace(boundary, ordinal=ordinal))
    for fault in simpler_faults(action.fault):
        yield msgspec.structs.replace(action, fault=fault)


def renumber_unique(schedule: Schedule, scenario: type[Scenario]) -> Schedule:
    """Return the schedule with its `unique` arguments renumbered from 1 in call order."""
    return schedule.replace(actions=number_in_order(scenario.mutant(schedule.mutant).operations(), schedule.actions))


def list_keys(schedule: Schedule, scenario: type[Scenario]) -> list[str]:
    """Return the different `any_key` arguments of a schedule, in the order of their first use."""
    specs = scenario.mutant(schedule.mutant).operations()
    keys: dict[str, None] = {}
    for action in schedule.actions:
        if isinstance(action, Call):
            described = specs[action.operation].arguments
            for name, value in action.arguments.items():
                keys.update({key: None for key in find_keys(described.get(name), value) if isinstance(key, str)})
    return list(keys)


def rename_keys(schedule: Schedule, scenario: type[Scenario], names: Mapping[str, str]) -> Schedule:
    """Return the schedule with the `any_key` arguments that are in `names` replaced."""

    def rename(key: Value) -> Value:
        return names.get(key, key) if isinstance(key, str) else key

    specs = scenario.mutant(schedule.mutant).operations()
    return schedule.replace(actions=tuple(_change_keys(action, specs, rename) for action in schedule.actions))


def without_crash(schedule: Schedule, place: int, strikes: Sequence[Strike]) -> Schedule:
    """Return the schedule without the crash at index `place`, with the incarnations in later noise decisions renumbered.

    Return the schedule unchanged if that action did not crash a host.
    """
    stops = {strike.action: strike for strike in strikes if strike.struck and strike.hosts and _is_crash(schedule.actions[strike.action])}
    if place not in stops:
        return schedule
    host = stops[place].hosts[0]
    ended = sum(host in strike.hosts and strike.index <= stops[place].index for strike in stops.values())

    def renumber(noise: Override) -> Override:
        if isinstance(noise, DiskNoise | CollectionNoise):
            return noise  # these name no incarnation
        owner = noise.sender if isinstance(noise, MessageNoise | TcpNoise) else noise.host
        return msgspec.structs.replace(noise, incarnation=noise.incarnation - (owner == host and noise.incarnation > ended))

    actions = schedule.actions[:place] + schedule.actions[place + 1 :]
    return schedule.replace(actions=actions, overrides=tuple(map(renumber, schedule.overrides)))


def _is_crash(action: Action) -> bool:
    """Return True if the action is a kill or a power loss."""
    return isinstance(action, Inject) and isinstance(action.fault, Kill | PowerLoss)


def without_repeats(actions: Sequence[Action], scenario: type[Scenario]) -> tuple[Action, ...]:
    """Return the actions with each repeated `unique` argument replaced by an unused number.

    Otherwise a schedule that the shrinker pieced together could cause a duplicate by itself.
    """
    specs = scenario.operations()
    unused = count_unused(specs, actions)
    seen: set[Value] = set()

    def keep_or_renew(placeholder: Unique, value: Value) -> Value:
        if value in seen:
            value = placeholder.make_value(next(unused))
        seen.add(value)
        return value

    def replace_repeats(call: Call) -> Call:
        return msgspec.structs.replace(call, arguments=map_unique(specs[call.operation], call.arguments, keep_or_renew))

    return tuple(replace_repeats(action) if isinstance(action, Call) else action for action in actions)


def _change_keys(action: Action, specs: Mapping[str, OperationSpec], change: Callable[[Value], Value]) -> Action:
    """Return the action with `change` applied to each key of `any_key`."""
    if not isinstance(action, Call):
        return action
    described = specs[action.operation].arguments
    changed = {name: replace_keys(described.get(name), value, change) for name, value in action.arguments.items()}
    return msgspec.structs.replace(action, arguments=changed)


def scale_duration(action: Action, factor: float) -> Action:
    """Return a fault with its duration multiplied by `factor`.  Return a call unchanged."""
    if isinstance(action, Call):
        return action
    duration = round(action.fault.duration * factor, 4)
    return msgspec.structs.replace(action, fault=vary_fault(action.fault, duration=duration))


def replace_action(schedule: Schedule, index: int, action: Action) -> Schedule:
    """Return the schedule with `action` in place of the action at `index`."""
    return schedule.replace(actions=(*schedule.actions[:index], action, *schedule.actions[index + 1 :]))


def with_action(schedule: Schedule, action: Action) -> Schedule:
    """Return the schedule with one more action, in order of time."""
    return schedule.replace(actions=tuple(sorted((*schedule.actions, action), key=time_of)))


def without_action(schedule: Schedule, index: int) -> Schedule:
    """Return the schedule without the action at `index`."""
    return schedule.replace(actions=schedule.actions[:index] + schedule.actions[index + 1 :])


def move_action(action: Action, at: float) -> Action:
    """Return a copy of the action at the virtual time `at`."""
    return msgspec.structs.replace(action, at=at)


def time_of(action: Action) -> float:
    """Return the time at which an action happens or is armed."""
    return action.at


def simpler_faults(fault: Fault) -> Iterator[Fault]:
    """Yield simpler forms of a fault: a milder kind, simpler parameters, or a shorter duration."""
    return (simpler for simpler in _propose_faults(fault) if simpler is not fault)


def _drop_each_host(fault: Fault, field: str) -> Iterator[Fault]:
    names = getattr(fault, field)
    for name in reversed(names):
        yield vary_fault(fault, **{field: tuple(other for other in names if other != name)})


def _propose_faults(fault: Fault) -> Iterator[Fault]:
    """Yield the candidates of `simpler_faults`, and the fault itself in place of each candidate that its kind rejects."""
    if isinstance(fault, PowerLoss):
        yield Kill(target=fault.target, duration=fault.duration)
        if fault.keep != "none":
            yield vary_fault(fault, keep="none")
        if fault.keep not in ("none", "all"):
            yield vary_fault(fault, keep="all")
    if isinstance(fault, Partition) and fault.shape != "isolate":
        yield vary_fault(fault, shape="isolate")
    if isinstance(fault, Partition):
        yield from _drop_each_host(fault, "lost_clients")
        yield from _drop_each_host(fault, "companions")
    if isinstance(fault, Twin) and fault.apart:
        yield vary_fault(fault, apart=False)
    if isinstance(fault, Twin) and fault.same_pid:
        yield vary_fault(fault, same_pid=False)
    if isinstance(fault, Twin | DiskRollback) and fault.durable_only:
        yield vary_fault(fault, durable_only=False)
    if isinstance(fault, Twin):
        yield from _drop_each_host(fault, "peers")
    if isinstance(fault, Partition | Flap | Swizzle) and len(fault.groups()) > 1:
        for group in reversed(fault.groups()):
            yield vary_fault(fault, **{group: False})
    if isinstance(fault, Delay) and fault.jitter:
        yield vary_fault(fault, jitter=0.0)
    if isinstance(fault, Duplicate | Reorder | PartialBroadcast) and fault.seconds:
        yield vary_fault(fault, seconds=0.0)
    if isinstance(fault, Loss | Duplicate | Reorder | PartialBroadcast) and fault.rate != 1.0:
        yield vary_fault(fault, rate=1.0)  # removes the randomness
    if isinstance(fault, AddressChange) and fault.stale:
        yield vary_fault(fault, stale=0.0)
    if isinstance(fault, LookupFailure) and fault.clients:
        yield vary_fault(fault, clients=False)
    if isinstance(fault, LookupFailure) and (fault.timeout or fault.error != "EAI_AGAIN"):
        yield vary_fault(fault, timeout=0.0, error="EAI_AGAIN")
    if isinstance(fault, Cancellation) and fault.after:
        yield vary_fault(fault, after=0.0)
    if isinstance(fault, Cancellation) and fault.awaits > 1:
        yield vary_fault(fault, awaits=1)
    if isinstance(fault, ConnectionReset) and fault.half_open:
        yield vary_fault(fault, half_open=False)
    if isinstance(fault, ConnectionReset | ConnectionDrop):
        if fault.connection:
            yield vary_fault(fault, connection=0)
        for segment in range(min(fault.segment, 4)):  # the first exchange of a connection; each attempt costs a run
            yield vary_fault(fault, segment=segment)
    for duration in (0.0, 0.1, 0.2, 0.5, 1.0, 2.0):  # round numbers around the usual timeouts
        if duration < fault.duration or (duration == 0.0 and fault.duration):
            yield vary_fault(fault, duration=duration)
    for name in fault.__struct_fields__:
        value = getattr(fault, name)
        if isinstance(value, float):
            plain = dict.fromkeys(float(f"{value:.{digits}g}") for digits in (1, 2))
            yield from (vary_fault(fault, **{name: each}) for each in plain if each != value)
