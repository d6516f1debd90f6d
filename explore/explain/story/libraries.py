"""Keep the state of libraries' connection objects out of a story, because connections have their own rows."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import takewhile

from msgspec.structs import replace

from ....sim.base.frames import is_installed, strip_site_packages
from ..changes.recorder import Change, Decision, Effect, Output
from ..changes.snapshots import Node

__all__ = ["hide_connection_objects"]


def hide_connection_objects(effects: Sequence[Effect]) -> Iterator[Effect]:
    """Yield the effects, with class names in place of the objects of the installed modules that send messages."""
    stacks = {effect.stack for effect in effects if isinstance(effect, Output) and effect.event.kind == "send"}
    files = {file for stack in stacks for file in takewhile(is_installed, (line.file for line in stack))}
    modules = {strip_site_packages(file).removesuffix(".py").removesuffix("/__init__").replace("/", ".") for file in files}

    def hide(value: object) -> object:
        if not isinstance(value, Node):
            return tuple(map(hide, value)) if isinstance(value, tuple) else value
        if value.module in modules:
            return Node("constant", f"<{value.name}>")
        return value._replace(items=tuple(map(hide, value.items)))

    for effect in effects:
        if modules and isinstance(effect, Change):
            yield replace(effect, old=hide(effect.old), new=hide(effect.new))
        elif modules and isinstance(effect, Decision):
            yield replace(effect, outcome=hide(effect.outcome))
        else:
            yield effect
