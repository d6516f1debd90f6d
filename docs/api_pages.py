"""Fill the outline in `api.toml` with signatures and docstrings.

Each entry has an anchor with its full name, such as `#killpoint.Cluster.call`.
"""

import inspect
import re
import tomllib
from collections.abc import Callable, Iterator
from enum import Enum
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

import api_source as source
from api_docstrings import format_code, format_docstring, format_list, format_text, list_attributes

from killpoint.nemeses import Nemesis

CONTENTS = tomllib.loads(Path(__file__).with_name("api.toml").read_text(encoding="utf-8"))
OUTLINE = CONTENTS["pages"]
ENTRY = re.compile(r"^::: (?P<path>[\w.]+)(?P<mark>\(\)|=|\+)?(?P<members>.*(?:\n {4}.*)*)\n+", re.MULTILINE)
PATHS = {entry["path"]: name for name, page in OUTLINE.items() for entry in ENTRY.finditer(page)}
"""The page of each listed name."""
ADVANCED = "## Advanced\n"
CLASSES = {value for value in map(resolve_name, PATHS) if inspect.isclass(value)}
SIGNATURE = "python3"
"""The language of signatures.  It is highlighted as Python, but the tests do not take it for a sample that must parse."""


def format_anchor(path: str) -> str:
    """Return a link target that works with and without Sphinx."""
    return f'<a id="{path}"></a>'


def require_docstring(path: str, definitions: list[Any]) -> Any:
    """Return the first docstring of these definitions, or raise ValueError."""
    for definition in definitions:
        if definition.docstring:
            return definition.docstring
    raise ValueError(f"docs/api.toml lists {path}, which is missing or has no docstring")


def describe_function(path: str, function: Any, definitions: list[Any]) -> Iterator[str]:
    """Yield the signature and the docstring of a function or a method."""
    docstring = require_docstring(path, definitions)
    yield format_code(source.format_signature(path.rpartition(".")[2], function, definitions[0]), SIGNATURE)
    yield from format_docstring(docstring)


def format_attribute(cls: type, name: str) -> str:
    """Return an attribute's name with its type, and with its default if the class has one."""
    details = []
    types = [member.annotation for member in source.find_members(cls, name) if member.is_attribute and member.annotation]
    if types:
        details.append(f"`{types[0]}`")
    if default := source.format_literal(getattr(cls, name, ...)):
        details.append(f"default `{default}`")
    return f"`{name}` ({', '.join(details)})" if details else f"`{name}`"


def read_attributes(path: str, cls: type, listed: list[str]) -> dict[str, str]:
    """Return the text of the attributes that the class's docstring describes, and of those that the outline lists."""
    texts = list_attributes(source.find_definition(cls).docstring)
    # A base class without an entry of its own may describe some of them, or the constructor's fields.
    for base in source.list_own_bases(cls):
        if base not in CLASSES:
            inherited = list_attributes(source.find_definition(base).docstring)
            texts = {name: inherited[name] for name in (*source.list_fields(cls), *listed) if name in inherited} | texts
    for name in listed:
        if name not in texts:
            texts[name] = require_docstring(f"{path}.{name}", source.find_members(cls, name)).value
    return texts


def describe_shared_member(module: str, member: str) -> tuple[str, str]:
    """Return a link to a member of another class on the page, such as `Host.send`, and the first sentence of its docstring."""
    owner, name = member.split(".")
    definitions = source.find_members(resolve_name(f"{module}.{owner}"), name)
    summary = re.split(r"  |\n\n", require_docstring(member, definitions).value)[0]
    if definitions[0].is_function:
        return f"[`{name}()`](#{owner.lower()}{name})", summary
    return f"[`{name}`](#{owner.lower()})", summary


def describe_class(path: str, cls: type, *, constructor: bool) -> Iterator[str]:
    """Yield the description of a class, without its members."""
    name = path.rpartition(".")[2]
    parameters = source.list_constructor_parameters(cls) if constructor else []
    if parameters:
        yield format_code(source.format_call(name, parameters), SIGNATURE)
    docstring = require_docstring(path, [source.find_definition(cls)])
    yield from format_docstring(docstring, skip=("attributes",) if constructor else ("attributes", "parameters", "raises"))
    if issubclass(cls, Enum):
        yield from format_list("Values", ((f"`{item.name} = {source.format_literal(item.value)}`", "") for item in cls))


def describe_members(path: str, cls: type, members: list[str], is_shown: Callable[[str], bool]) -> Iterator[str]:
    """Yield the listed methods of a class, and the attributes for which `is_shown` returns True."""
    module, _, name = path.rpartition(".")
    own = {member: source.find_members(cls, member) for member in members if "." not in member}
    methods = [member for member, definitions in own.items() if definitions and definitions[0].is_function]
    attributes = []
    for attribute, text in read_attributes(path, cls, [member for member in own if member not in methods]).items():
        if is_shown(attribute):
            anchor = format_anchor(f"{path}.{attribute}") if attribute in own else ""
            attributes.append((anchor + format_attribute(cls, attribute), text))
    yield from format_list("Attributes", attributes)
    yield from format_list("Inherited members", (describe_shared_member(module, member) for member in members if member not in own))
    for method in methods:
        yield from (format_anchor(f"{path}.{method}"), f"#### `{name}.{method}`")
        yield from describe_function(f"{path}.{method}", getattr(cls, method), own[method])


def describe_base(cls: type) -> str:
    """Return a sentence on the nearest base class that users know, or an empty string."""
    for base in cls.__mro__[1:-1]:
        if base in CLASSES or base.__module__ in ("builtins", "collections.abc"):
            return f" A subclass of `{base.__name__}`."
    return ""


def describe_entry(path: str, mark: str | None, members: list[str], set_apart: list[str]) -> Iterator[str]:
    """Yield the blocks of one entry of the outline.  The main entry of a class leaves out the members in `set_apart`."""
    module, _, name = path.rpartition(".")
    value = resolve_name(path)
    if mark == "+":
        yield from describe_members(path, value, members, lambda member: member in members)
        return
    yield from (format_anchor(path), f"### `{name}`")
    if mark == "=":
        literal = f" Its value is {value:,}." if isinstance(value, int) else ""
        yield f"In `{module}`.{literal}"
    elif isinstance(value, Nemesis):
        yield from format_text(value.about)
        if value.needs:
            yield from format_text(f"Needs: {value.needs}.")
    elif inspect.isclass(value):
        yield f"Class in `{module}`.{describe_base(value)}"
        yield from describe_class(path, value, constructor=mark is None)
        yield from describe_members(path, value, members, lambda member: member not in set_apart)
    else:
        yield f"Function in `{module}`."
        yield from describe_function(path, value, [source.find_definition(value)])


def list_members(outline: str, path: str, mark: str | None) -> list[str]:
    """Return the members of a class that its entries with this mark list."""
    entries = [entry for entry in ENTRY.finditer(outline) if (entry["path"], entry["mark"]) == (path, mark)]
    return [member for entry in entries for member in entry["members"].split()]


def link_sections(outline: str, page: str = "") -> str:
    """Return links to the sections in a part of an outline, separated by commas."""
    titles = re.findall(r"^## (.*)", outline, re.MULTILINE)
    return ", ".join(f"[{title}]({page}#{title.lower().replace('`', '').replace(' ', '-')})" for title in titles)


def fill_outline(outline: str) -> str:
    """Return the Markdown of a page."""

    def fill(entry: re.Match[str]) -> str:
        set_apart = list_members(outline, entry["path"], "+")
        return "".join(f"{block}\n\n" for block in describe_entry(entry["path"], entry["mark"], entry["members"].split(), set_apart))

    later = link_sections(outline.partition(ADVANCED)[2])
    page = outline.replace(ADVANCED, f"---\n\n{ADVANCED}\nMost tests do not need the rest of this page: {later}.\n")
    return ENTRY.sub(fill, page).rstrip() + "\n"
