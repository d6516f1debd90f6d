"""Mask secrets in the reports of Killpoint's tests, before the terminal, JUnit XML and xdist get them."""

import json
from collections.abc import Callable, Iterator
from dataclasses import is_dataclass
from types import FunctionType, ModuleType
from typing import Any

import pytest

from ..properties._secrets.masking import mask_document
from .reports import PREFIX

_DOUBTS = f"{PREFIX}doubts"
_TEXT_FIELDS = ("lines", "message", "args", "extraline", "errorstring")
"""The attributes in which pytest's tracebacks keep source lines, messages, arguments and local variables."""


def mask_report(item: pytest.Item, call: pytest.CallInfo[None], report: pytest.TestReport, *, is_marked: bool = False) -> None:
    """Mask the failure, the captured output and the properties of a test that uses Killpoint."""
    has_text = report.longrepr or report.sections or report.user_properties
    if not has_text or not (is_marked or _uses_killpoint(item, call)):
        return
    report.user_properties = _convert_doubts(report.user_properties, json.loads)  # a label could replace the JSON's own quotes
    places = [(report, name) for name in ("longrepr", "sections", "user_properties")] + list(_list_text_fields(report.longrepr))
    texts = mask_document([getattr(owner, name) for owner, name in places])
    for (owner, name), text in zip(places, texts, strict=True):
        setattr(owner, name, text)
    report.user_properties = _convert_doubts(report.user_properties, json.dumps)


def _convert_doubts(properties: list[Any], convert: Callable[[Any], object]) -> list[Any]:
    """Apply `convert` to the property that holds the doubts.  Other plugins may have added properties of any shape."""
    return [(_DOUBTS, convert(each[1])) if isinstance(each, tuple) and each[:1] == (_DOUBTS,) else each for each in properties]


def _uses_killpoint(item: pytest.Item, call: pytest.CallInfo[None]) -> bool:
    """Return True if a test runs a machine, or if its exception, a fixture or a name in its module is from Killpoint."""
    if item.get_closest_marker("invariants"):
        return True
    module_names = getattr(getattr(item, "module", None), "__dict__", {})
    fixtures = getattr(item, "funcargs", None) or {}
    error = call.excinfo.value if call.excinfo is not None else None
    return any(map(_is_ours, [error, *fixtures.values(), *module_names.values()]))


def _is_ours(value: Any) -> bool:
    kind = type(value)  # `isinstance` would evaluate lazy objects
    if kind is ModuleType:
        module = getattr(value, "__name__", "")
    else:
        module = getattr(value if issubclass(kind, type | FunctionType) else kind, "__module__", "")
    return str(module).partition(".")[0] == "killpoint"


def _list_text_fields(part: object) -> Iterator[tuple[Any, str]]:
    """Yield each object and attribute with text in a traceback.  Its structure stays, because other plugins read it."""
    if isinstance(part, list | tuple):
        for inner in part:
            yield from _list_text_fields(inner)
    elif is_dataclass(part):
        for name, inner in getattr(part, "__dict__", {}).items():
            if name in _TEXT_FIELDS:
                yield part, name
            else:
                yield from _list_text_fields(inner)
