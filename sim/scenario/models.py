"""Tell a scenario's properties what a history lacks: the names of arguments, the declared rejections, and the programs of the hosts."""

import copy
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Protocol, Self, TypeGuard

from ...properties._support.signatures import read_parameters
from ...properties.history import REVOKE
from ...properties.verdict import Property, takes_revocations
from .declaration import Scenario
from .key_theft import KeyTheft
from .replicas import group_replicas

__all__ = ["bind_models", "check_models", "is_linearized", "is_seen_by_model"]


class _ModelCheck(Protocol):
    """What the simulator needs of `Linearizable`, which it may not import."""

    def _kp_bind(self, operations: Mapping[str, tuple[tuple[str, ...], tuple[type[Exception], ...]]]) -> Self: ...

    def _kp_list_misfits(self) -> Iterator[str]: ...

    def _kp_checks(self, operation: str) -> bool: ...

    def _kp_has_user_model_for(self, operation: str) -> bool: ...


def _is_model_check(prop: object) -> TypeGuard[_ModelCheck]:
    return hasattr(type(prop), "_kp_list_misfits")


def _list_parts(prop: object) -> tuple[Property, ...]:
    """Return the parts of a `Compose`, or nothing for another property."""
    parts = getattr(prop, "properties", None)
    return parts if isinstance(parts, tuple) else ()


def _list_model_checks(properties: Iterable[object]) -> Iterator[_ModelCheck]:
    for prop in properties:
        if _is_model_check(prop):
            yield prop
        yield from _list_model_checks(_list_parts(prop))


def bind_models[PropertyT: Property](properties: Iterable[PropertyT], scenario: Scenario | type[Scenario]) -> list[PropertyT]:
    """Return the properties, with a copy in place of each that needs to know the scenario."""
    return [_bind(prop, scenario) for prop in properties]


def _bind(prop: Any, scenario: Scenario | type[Scenario]) -> Any:
    if _is_model_check(prop):
        operations = {name: (tuple(spec.arguments), spec.raises) for name, spec in scenario.operations().items()}
        has_thief = issubclass(scenario, KeyTheft) if isinstance(scenario, type) else isinstance(scenario, KeyTheft)
        if has_thief and takes_revocations(prop):
            operations[REVOKE] = (_name_key(prop),), ()
        return prop._kp_bind(operations)
    if hasattr(type(prop), "_kp_bind_replicas"):
        return prop._kp_bind_replicas(*group_replicas(scenario))
    parts = _list_parts(prop)
    bound = bind_models(parts, scenario)
    if all(new is old for new, old in zip(bound, parts, strict=True)):
        return prop
    changed = copy.copy(prop)
    object.__setattr__(changed, "properties", tuple(bound))  # a subclass may have another constructor
    return changed


def _name_key(prop: Any) -> str:
    """Return a plain model's own name for the argument of `revoke`.  The scenario declares none."""
    method = getattr(getattr(prop.specification, "kind", None), REVOKE, None)
    names = list(read_parameters(method)) if callable(method) else []
    return names[1] if len(names) > 1 else "key"


def is_linearized(scenario: type[Scenario], operation: str) -> bool:
    """Return True if a `Linearizable` of the scenario checks the calls of an operation."""
    return any(prop._kp_checks(operation) for prop in _list_model_checks(scenario.properties))


def check_models(scenario: type[Scenario]) -> Iterator[str]:
    """Yield a message for each operation that does not fit a plain model of the scenario."""
    for prop in _list_model_checks(bind_models(scenario.properties, scenario)):
        yield from prop._kp_list_misfits()


def is_seen_by_model(properties: Iterable[object], operation: str) -> bool:
    """Return True if a user's model checks the results of an operation."""
    return any(prop._kp_has_user_model_for(operation) for prop in _list_model_checks(properties))
