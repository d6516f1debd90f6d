"""Read the signatures of users' functions.  An annotation may name something that only a type checker imports (PEP 649)."""

import inspect
from annotationlib import Format, ForwardRef, get_annotations
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, get_args

__all__ = ["read_parameters", "read_types"]


def read_parameters(function: Callable[..., Any]) -> Mapping[str, inspect.Parameter]:
    """Return the parameters by name.  Their annotations are strings, so no name is looked up and no lazy import runs."""
    return inspect.signature(function, annotation_format=Format.STRING).parameters


def read_types(function: Callable[..., Any], names: Iterable[str]) -> dict[str, Any]:
    """Return the annotations of these parameters, except those that cannot be evaluated."""
    texts: dict[str, Any] = get_annotations(function, format=Format.STRING)
    own = inspect.unwrap(function)
    try:
        annotations = get_annotations(function, format=Format.FORWARDREF)
    except Exception:  # noqa: BLE001  # an annotation is any expression
        annotations = texts
    types = {}
    for name in filter(texts.__contains__, names):
        annotation = annotations[name]
        with suppress(Exception):
            types[name] = eval(annotation, own.__globals__) if isinstance(annotation, str) else annotation  # noqa: S307  # it is source code
    return {name: kind for name, kind in types.items() if not _has_unknown_name(kind)}


def _has_unknown_name(annotation: object) -> bool:
    return isinstance(annotation, ForwardRef) or any(map(_has_unknown_name, get_args(annotation)))
