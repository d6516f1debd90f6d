"""Check that a schedule uses only names that its scenario defines.

A fault that does not apply does nothing, so a schedule with a misspelt host would pass unnoticed.  Schedule files are therefore validated
when they are read.  The shrinker skips this check.  Boundary names are checked only if the scenario declares its kill points.  Otherwise a
misspelt boundary is reported as `never-reached`.
"""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from ..fault import ANY
from ..faults.forks import Twin
from ..faults.partition import Partition
from ..faults.scripted import Split
from ..injecting.targeting import name_twin
from ..schedule import (
    AWAIT,
    CHILD_POINT,
    LOOKUP,
    READ_BACK,
    Action,
    Call,
    CollectionNoise,
    Inject,
    Load,
    MessageNoise,
    Override,
    Schedule,
    TcpNoise,
    Trigger,
)

if TYPE_CHECKING:
    from . import OperationSpec, Scenario

    Operations = Mapping[str, OperationSpec]

__all__ = ["find_unknown_names", "find_unknown_names_in", "list_twin_names", "operations_of"]

SEVERAL = ("minority", "majority", "all")
"""Targets that select several hosts.  See `Targeting.resolve_several`."""


def find_unknown_names(schedule: Schedule, scenario: type[Scenario]) -> Iterator[tuple[str, int, str]]:
    """Yield (field, position, message) for each name in the schedule that the scenario lacks.  Position -1 means the whole field."""
    if schedule.mutant is not None and schedule.mutant not in scenario.mutants:
        yield "mutant", -1, f"{scenario.label()} has no mutant {schedule.mutant!r}{_list_choices(scenario.mutants)}"
    for name in schedule.settings:
        if name not in scenario.settings:
            yield "settings", -1, f"{scenario.label()} has no setting {name!r}{_list_choices(scenario.settings)}"
    hosts, operations = _list_hosts(scenario), operations_of(scenario, schedule.mutant)
    for place, action in enumerate(schedule.actions):
        for message in _check_action(action, scenario, hosts, operations):
            yield "actions", place, f"action {place}: {message}"
    for place, override in enumerate(schedule.overrides):
        if isinstance(override, CollectionNoise) and not (scenario._kp_private_hooks().brief_preemptions and scenario.preemption):
            yield "overrides", place, f"override {place}: only a marked test with `preemption` collects garbage at a place"
        for host in _hosts_of(override):
            if host not in hosts and host not in scenario._kp_set_ups and host not in list_twin_names(scenario):
                yield "overrides", place, f"override {place}: there is no host {host!r}{_list_choices(hosts)}"


def find_unknown_names_in(action: Action, scenario: type[Scenario]) -> Iterator[str]:
    """Yield a message for each name in one action that the scenario lacks."""
    return _check_action(action, scenario, _list_hosts(scenario), scenario.operations())


def _list_hosts(scenario: type[Scenario]) -> Mapping[str, None]:
    return dict.fromkeys((*scenario.hosts, *scenario.client_names(), *scenario.outsiders))


def list_twin_names(scenario: type[Scenario], schedule: Schedule | None = None) -> list[str]:
    """Return the names that the twins of a scenario's hosts would have, or only those that the faults of a schedule can start."""
    hosts = [*scenario.hosts, *scenario.spares, *scenario.outsiders]
    if schedule is not None:
        targets = {action.fault.target for action in schedule.actions if isinstance(action, Inject) and isinstance(action.fault, Twin)}
        if targets.issubset(hosts):  # a role or a group may be any host
            hosts = [name for name in hosts if name in targets]
    return list(map(name_twin, hosts))


def operations_of(scenario: type[Scenario], mutant: str | None) -> Operations:
    """Return the operations of a scenario, with those that the mutant adds.  An unknown mutant adds none."""
    return scenario.mutant(mutant if mutant in scenario.mutants else None).operations()


def _check_action(action: Action, scenario: type[Scenario], hosts: Mapping[str, None], operations: Operations) -> Iterator[str]:
    if isinstance(action, Load):
        for call in action.others:
            yield from _check_action(call, scenario, hosts, operations)
    if isinstance(action, Call):
        if action.client not in scenario.client_names():
            yield f"there is no client {action.client!r}{_list_choices(dict.fromkeys(scenario.client_names()))}"
        spec = operations.get(action.operation)
        if spec is None:
            yield f"there is no operation {action.operation!r}{_list_choices(operations)}"
        elif set(action.arguments) != set(spec.arguments):
            takes = ", ".join(spec.arguments) or "no arguments"
            yield f"operation {spec.name} takes {takes}, not {', '.join(sorted(action.arguments)) or 'none'}"
        return
    if isinstance(action.boundary, Trigger):
        for call in action.boundary.calls:
            yield from _check_action(call, scenario, hosts, operations)
    targets = dict.fromkeys((*hosts, *scenario.roles, *([ANY] if action.boundary is not None else [])))
    aims = [getattr(action.fault, "target", None), action.boundary.host if action.boundary is not None else None]
    if aims[0] in SEVERAL or str(aims[0]).isdecimal():
        aims = aims[1:]
    for target in aims:
        if target is not None and target not in targets and target not in list_twin_names(scenario):
            yield f"there is no host or role {target!r}{_list_choices(targets)}"
    for host in action.fault.hosts if isinstance(action.fault, Split) else ():
        if host not in (*scenario.hosts, *scenario.spares):
            yield f"there is no host {host!r}{_list_choices(scenario.hosts)}"
    if isinstance(action.fault, Partition):
        for names, known in ((action.fault.companions, hosts), (action.fault.lost_clients, scenario.client_names())):
            yield from (f"a partition cannot place {name!r}{_list_choices(dict.fromkeys(known))}" for name in names if name not in known)
    for name in action.fault.peers if isinstance(action.fault, Twin) else ():
        if name not in hosts and name not in scenario.spares:
            yield f"there is no host {name!r} that could reach the twin{_list_choices(hosts)}"
    if action.boundary is not None and not isinstance(action.boundary, Trigger) and scenario.killpoints:
        events = dict.fromkeys(("send", "deliver", "disk", *scenario.killpoints))
        if action.boundary.event not in (*events, READ_BACK, CHILD_POINT, LOOKUP, AWAIT) and not action.boundary.event.startswith("disk:"):
            yield f"there is no boundary {action.boundary.event!r}{_list_choices(events)}, and disk:fsync, disk:write, ..."
    if action.boundary is not None and action.boundary.phase and scenario.phases and action.boundary.phase not in scenario.phases:
        yield f"there is no phase {action.boundary.phase!r}{_list_choices(dict.fromkeys(scenario.phases))}"
    key = getattr(action.fault, "issuer", None)
    if key is not None and key not in scenario.keys:
        yield f"there is no key {key!r}{_list_choices(dict.fromkeys(scenario.keys))}"


def _hosts_of(override: Override) -> tuple[str, ...]:
    if isinstance(override, MessageNoise | TcpNoise):
        return (override.sender, override.to)
    return (override.host,)


def _list_choices(names: Mapping[str, object]) -> str:
    return f"; there are {', '.join(names)}" if names else ""
