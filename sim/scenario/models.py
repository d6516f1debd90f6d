"""Give the plain models among a scenario's properties its operations.  A history lacks the names of arguments and the declared refusals."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Iterator
from typing import TypeVar

from ...properties.linearizability.checker import Linearizable
from ...properties.models.plain.calls import Declaration
from ...properties.models.plain.model import PlainModel
from ...properties.models.user_model import guard_specification, is_user_written
from ...properties.specification import SpecificationError, UnknownFunctionError
from ...properties.verdict import Property
from ...properties.workloads.compose import Compose
from .declaration import Scenario

__all__ = ["bind_models", "check_models", "is_seen_by_model"]


_Property = TypeVar("_Property", bound=Property)


def bind_models(properties: Iterable[_Property], scenario: Scenario | type[Scenario]) -> list[_Property]:
    """Return the properties, with a copy in place of each that has a plain model."""
    bound = []
    for prop in properties:
        changes: dict[str, object] = {}
        if isinstance(prop, Linearizable) and isinstance(model := prop.specification, PlainModel):
            declared = {name: Declaration(tuple(spec.arguments), spec.raises) for name, spec in scenario.operations().items()}
            changes["specification"] = PlainModel(model.kind, model.per, declared)
        elif isinstance(prop, Compose) and any(isinstance(each.specification, PlainModel) for each in _list_linearizable([prop])):
            changes["properties"] = tuple(bind_models(prop.properties, scenario))
        bound.append(copy.copy(prop) if changes else prop)
        for name, value in changes.items():
            object.__setattr__(bound[-1], name, value)  # a subclass may have another constructor
    return bound


def _list_linearizable(properties: Iterable[object]) -> Iterator[Linearizable]:
    for prop in properties:
        if isinstance(prop, Linearizable):
            yield prop
        elif isinstance(prop, Compose):
            yield from _list_linearizable(prop.properties)


def check_models(scenario: type[Scenario]) -> Iterator[str]:
    """Yield a message for each operation that does not fit a plain model of the scenario."""
    for prop in _list_linearizable(bind_models(scenario.properties, scenario)):
        model = prop.specification
        if not isinstance(model, PlainModel):
            continue
        for name, spec in scenario.operations().items():
            if prop.functions is not None and name not in prop.functions:
                continue
            try:
                model.runner.methods.inspect(name)
                model.require_key(name, spec.arguments)
            except UnknownFunctionError:
                method = f"def {name}({', '.join(['self', *spec.arguments])})"
                yield f"the model {model.name} has no method for the operation {name}: add `{method}`, or list the others in functions="
            except SpecificationError as error:
                yield str(error)


def is_seen_by_model(properties: Iterable[object], operation: str) -> bool:
    """Return True if a user's model checks the results of an operation."""
    seeing = [prop for prop in _list_linearizable(properties) if prop.functions is None or operation in prop.functions]
    return any(is_user_written(guard_specification(prop.specification)) for prop in seeing)
