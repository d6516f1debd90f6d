"""Read the state of a record, and build a record from its state.  Constructors and validators do not run, so nothing is converted twice."""

import copy
import dataclasses
from collections.abc import Collection, Mapping
from typing import Any

import msgspec

from .kinds import get_member, is_pydantic, is_secret, list_fields

__all__ = [
    "build_record",
    "compares_by_identity",
    "has_own_equality",
    "list_compared",
    "list_hidden",
    "read_attributes",
    "read_state",
    "replace_fields",
]

_FIELDS_SET = "__pydantic_fields_set__"
_CACHED_HASH = "_attrs_cached_hash"

_blank_structs: dict[type, Any] = {}
"""An instance without data for each struct class.  msgspec can only skip `__post_init__` by copying an instance."""


def read_state(record: Any) -> dict[str, Any]:
    """Return the fields of a record, followed by its other attributes.  Raise AttributeError if a field is not set."""
    kind: Any = type(record)
    names = list_fields(kind) or ()
    if issubclass(kind, msgspec.Struct) and kind not in _blank_structs:
        _blank_structs[kind] = replace_fields(record, dict.fromkeys(names))
    state = {name: getattr(record, name) for name in names}
    return state | read_attributes(record, names)


def read_attributes(record: Any, fields: Collection[str]) -> dict[str, Any]:
    """Return the attributes beside the fields.  Cached properties and the type arguments of a generic are left out."""
    kind = type(record)
    found = {
        name: item
        for name, item in getattr(record, "__dict__", {}).items()
        if name not in fields and name not in ("__orig_class__", _CACHED_HASH) and not hasattr(get_member(kind, name), "__get__")
    }
    if is_pydantic(kind):
        found |= record.__pydantic_extra__ or {}
        found |= record.__pydantic_private__ or {}
        if record.__pydantic_fields_set__ != {*fields, *(record.__pydantic_extra__ or ())}:
            found[_FIELDS_SET] = frozenset(record.__pydantic_fields_set__)
    return found


def build_record(kind: Any, state: Mapping[str, Any]) -> Any:
    """Return a new record with the state from `read_state`."""
    names = list_fields(kind) or ()
    if issubclass(kind, tuple):
        record = tuple.__new__(kind, [state[name] for name in names])
    elif issubclass(kind, msgspec.Struct):
        fields = {name: state[name] for name in names}
        record = replace_fields(_blank_structs[kind] if kind in _blank_structs else kind(**copy.deepcopy(fields)), fields)
    elif is_pydantic(kind):
        return _build_pydantic(kind, names, state)
    else:
        record = object.__new__(kind)
        for name in names:
            object.__setattr__(record, name, state[name])
        if _caches_hash(kind):
            object.__setattr__(record, _CACHED_HASH, None)
    if len(state) > len(names):
        vars(record).update({name: item for name, item in state.items() if name not in names})
    return record


def _caches_hash(kind: Any) -> bool:
    """Return True for an attrs class with `cache_hash=True`, whose constructor prepares the cache."""
    code = getattr(kind.__hash__, "__code__", None)
    return code is not None and _CACHED_HASH in code.co_names


def _build_pydantic(kind: Any, names: Collection[str], state: Mapping[str, Any]) -> Any:
    fields: dict[str, Any] = {}
    extra: dict[str, Any] = {}
    private: dict[str, Any] = {}
    for name, item in state.items():
        if name in names:
            fields[name] = item
        elif name in kind.__private_attributes__:
            private[name] = item
        elif name != _FIELDS_SET:
            extra[name] = item
    record = object.__new__(kind)
    object.__setattr__(record, "__dict__", fields)
    object.__setattr__(record, _FIELDS_SET, set(state.get(_FIELDS_SET, (*fields, *extra))))
    if not kind.__pydantic_root_model__:  # a `RootModel` has these two as constants
        object.__setattr__(record, "__pydantic_extra__", extra if extra or kind.model_config.get("extra") == "allow" else None)
        object.__setattr__(record, "__pydantic_private__", private if kind.__pydantic_post_init__ else None)
    elif private:
        object.__setattr__(record, "__pydantic_private__", private)
    return record


def replace_fields(record: Any, fields: Mapping[str, object]) -> Any:
    """Return a copy of a dataclass or a struct with other values in some fields."""
    changed = copy.copy(record)
    assign: Any = msgspec.structs.force_setattr if isinstance(record, msgspec.Struct) else object.__setattr__
    for name, value in fields.items():
        assign(changed, name, value)
    return changed


def compares_by_identity(kind: Any) -> bool:
    """Return True if a record of this class equals only itself."""
    if kind.__eq__ is msgspec.Struct.__eq__:
        return not kind.__struct_config__.eq
    return kind.__eq__ is object.__eq__


def has_own_equality(kind: Any) -> bool:
    """Return True if the class's `==` is not the comparison of its fields that a library generates."""
    code = getattr(kind.__eq__, "__code__", None)
    if code is None or "__create_fn__" in code.co_qualname:
        return False
    if code.co_filename.startswith("<attrs generated"):
        return any(field.eq_key for field in kind.__attrs_attrs__)
    return bool(kind.__eq__.__module__ != "pydantic.main")


def list_compared(kind: Any) -> tuple[str, ...]:
    """Return the fields that the generated `==` of a record's class compares."""
    if is_pydantic(kind):
        return list_fields(kind) or ()
    if dataclasses.is_dataclass(kind):
        return tuple(field.name for field in dataclasses.fields(kind) if field.compare)
    if hasattr(kind, "__attrs_attrs__"):
        return tuple(field.name for field in kind.__attrs_attrs__ if field.eq)
    return list_fields(kind) or ()


def list_hidden(kind: Any) -> list[str]:
    """Return the fields that are declared with `repr=False`."""
    if is_secret(kind):
        return list(list_fields(kind) or ())
    if dataclasses.is_dataclass(kind):
        return [field.name for field in dataclasses.fields(kind) if not field.repr]
    if is_pydantic(kind):
        return [name for name, field in kind.model_fields.items() if not field.repr]
    return [field.name for field in getattr(kind, "__attrs_attrs__", ()) if not field.repr]
