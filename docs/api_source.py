"""Find the definitions and signatures of Killpoint's objects.

Docstrings and annotations come from the source, through griffe, because their values at run time differ between versions of Python.
"""

import dataclasses
import inspect
import json
import math
import re
import sys
from annotationlib import Format
from functools import cache
from pathlib import Path
from typing import Any

import griffe
import msgspec

WIDTH = 88


@cache
def read_module(name: str) -> griffe.Module:
    """Parse the source of an imported module."""
    path = Path(inspect.getfile(sys.modules[name]))
    return griffe.visit(name, path, path.read_text(encoding="utf-8"), extensions=griffe.Extensions())


def read_signature(function: Any) -> inspect.Signature:
    """Return a signature without evaluating its annotations, some of whose names exist only for type checkers."""
    return inspect.signature(function, annotation_format=Format.STRING)


def find_definition(value: Any) -> Any:
    """Return griffe's description of a class or a function."""
    return read_module(value.__module__).members[value.__name__]


def list_own_bases(cls: type) -> list[type]:
    """Return the class and its bases, nearest first, without those of other packages."""
    return [base for base in cls.__mro__ if base.__module__.startswith("killpoint.")]


def find_members(cls: type, name: str) -> list[Any]:
    """Return the definitions of a member in the class and its bases, nearest first."""
    tables = [find_definition(base).members for base in list_own_bases(cls)]
    return [members[name] for members in tables if name in members]


def format_literal(value: object) -> str | None:
    """Return the source of a number, a string, None or a tuple of them.  Return None for other values, whose `repr` may vary."""
    if isinstance(value, str):
        return json.dumps(value, ensure_ascii=False)
    if value == math.inf:
        return "math.inf"
    if value is None or type(value) in (bool, int, float, bytes):
        return repr(value)
    if type(value) is not tuple:
        return None
    items = [format_literal(item) for item in value]
    if None in items:
        return None
    return f"({items[0]},)" if len(items) == 1 else f"({', '.join(items)})"


def format_default(value: object, source: object) -> str:
    """Return a default as a literal if possible, so that the reader sees the value of a constant.  A function becomes `...`."""
    if inspect.isfunction(value):
        return "..."
    if literal := format_literal(value):
        return literal
    return re.sub(r"(?:\w+\.)?field\(default_factory=(\w+).*", r"\1()", str(source))


def format_parameters(signature: inspect.Signature, sources: dict[str, tuple[object, object]]) -> list[str]:
    """Return the items of a parameter list.  `sources` has the annotation and the default of each parameter, as they are written."""
    shown = [parameter for name, parameter in signature.parameters.items() if not name.startswith("_")]
    bare = [inspect.Parameter(parameter.name, parameter.kind) for parameter in shown]
    # `Signature` places the stars and the slash.
    items = re.findall(r"[\w*/]+", str(inspect.Signature(bare)))
    for index, item in enumerate(items):
        if parameter := signature.parameters.get(item.lstrip("*")):
            annotation, default = sources[parameter.name]
            if annotation:
                items[index] += f": {annotation}"
            if parameter.default is not parameter.empty:
                items[index] += f" = {format_default(parameter.default, default)}"
    return items


def list_parameters(function: Any, definition: griffe.Function) -> list[str]:
    """Return the parameters of a function or a method, including `self` or `cls`."""
    sources = {parameter.name: (parameter.annotation, parameter.default) for parameter in definition.parameters}
    return format_parameters(read_signature(getattr(function, "__func__", function)), sources)


def list_fields(cls: type) -> list[str]:
    """Return the fields that the constructor of a struct, a dataclass or a named tuple takes.  Other classes have none."""
    if issubclass(cls, msgspec.Struct) or dataclasses.is_dataclass(cls) or hasattr(cls, "_fields"):
        return list(read_signature(cls).parameters)
    return []


def list_constructor_parameters(cls: type) -> list[str]:
    """Return the parameters of a class's constructor."""
    if definitions := find_members(cls, "__init__"):
        return list_parameters(cls.__init__, definitions[0])[1:]
    fields = [find_members(cls, name)[0] for name in list_fields(cls)]
    if not fields:
        return []
    return format_parameters(read_signature(cls), {field.name: (field.annotation, field.value) for field in fields})


def format_call(head: str, parameters: list[str], tail: str = "") -> str:
    """Return a signature on one line if it fits, or else with one parameter per line."""
    line = f"{head}({', '.join(parameters)}){tail}"
    if len(line) <= WIDTH:
        return line
    lines = [f"    {parameter}," for parameter in parameters]
    wrapped = [line if len(line) <= WIDTH else line.replace(" | ", "\n        | ") for line in lines]
    return "\n".join((f"{head}(", *wrapped, f"){tail}"))


def format_signature(name: str, function: Any, definition: griffe.Function) -> str:
    """Return the signature of a function or a method, with the decorators that change how it is called."""
    decorators = [decorator.callable_path.rpartition(".")[2] for decorator in definition.decorators]
    lines = [f"@{name}" for name in decorators if name in ("classmethod", "staticmethod", "contextmanager", "asynccontextmanager")]
    keyword = "async def" if "async" in definition.labels else "def"
    lines.append(format_call(f"{keyword} {name}", list_parameters(function, definition), f" -> {definition.returns}"))
    return "\n".join(lines)
