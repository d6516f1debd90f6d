"""A descriptor that exposes an attribute of a helper object as an attribute of the helper's owner."""

from __future__ import annotations

from typing import Generic, TypeVar, cast

__all__ = ["Forward"]

_Value = TypeVar("_Value")


class Forward(Generic[_Value]):
    """Forward reads and writes of an attribute or method to the one of the same name on `owner.<helper>`.

    Each access costs a Python call, so code that runs for every event uses the helper directly.
    """

    def __init__(self, helper: str) -> None:
        self._helper = helper
        self._name = ""

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, instance: object, owner: type | None = None) -> _Value:
        return cast("_Value", self if instance is None else getattr(getattr(instance, self._helper), self._name))

    def __set__(self, instance: object, value: _Value) -> None:
        setattr(getattr(instance, self._helper), self._name, value)
