"""Decide which effects inside installed packages a story may show.

A library's internals are shown only in the functions that handle the violation's values.  A package that is the system under test is
not a library.  It is recognized by what it does: it speaks a protocol that is not decoded, writes files itself, or crashes.  A stall has no
values, so it shows the counters and flags of the objects that a server's own code calls, such as a lock or a pool.  A package
that speaks only to process hosts is a client library.  The buffers and states of a client library's connections are left out, because
connections have their own rows.  For the same reason, an object of a module that has sent for a client library shows only its class.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence

from msgspec.structs import replace

from ....report.segments import is_bare, segment_of
from ....sim.base.frames import is_installed, strip_site_packages
from ....sim.recording.trace import ServerSegment
from ..changes.recorder import Change, Decision, Effect, Output
from ..changes.snapshots import Node
from .items import handles_value
from .selection import Context

__all__ = ["find_library_routine", "hide_connection_objects"]


def find_library_routine(context: Context, effects: Sequence[Effect]) -> set[int]:
    """Return the positions of the effects that are not shown."""
    requests = {index for request in context.requests for index in request.events}
    crashed = _find_crashed_package(context, effects)
    process_hosts = {event.host for event in context.trace if event.kind == "send" and "process" in event.detail}
    kept = {event.index for event in context.trace}  # without wake-ups
    outputs = [effect for effect in effects if isinstance(effect, Output) and effect.index in kept and effect.index not in requests]
    tested = {package for output in outputs for package in _list_authors(output, process_hosts)}
    transports = {files[0] for files in _list_client_senders(context, effects) if len(set(files)) > 1}  # they write for other files
    installed = {place: effect for place, effect in enumerate(effects) if effect.stack and is_installed(effect.stack[0].file)}
    handling = {place for place, effect in installed.items() if _handles_item(context, place, effect)}
    handlers = {_identify_call(effects[place]) for place in handling}
    failure = context.record.failure
    is_stall = failure is not None and failure.evidence is not None and failure.evidence.category == "no-progress"
    routine = set()
    for place, effect in installed.items():
        package = _name_package(effect.stack[0].file)
        if isinstance(effect, Output):
            is_shown = effect.index not in requests  # a request has its own row
        elif package == crashed:
            is_shown = True
        elif package in tested and effect.stack[0].file not in transports:
            is_shown = not effect.time == context.trace[0].time < context.trace[-1].time  # the first start is the same in every run
        elif is_stall and effect.host not in context.clients and _is_called_state(effect, package):
            is_shown = effect.index >= context.first_action
        else:
            is_shown = place in handling or (isinstance(effect, Decision) and _identify_call(effect) in handlers)
        if not is_shown:
            routine.add(place)
    return routine


def _name_package(file: str) -> str:
    """Return the installed package of a file, or "" for the user's own code."""
    return strip_site_packages(file).partition("/")[0] if is_installed(file) else ""


def _is_called_state(effect: Effect, package: str) -> bool:
    """Return True if an integer or boolean attribute changes in a package that the user's own code has called directly."""
    if not isinstance(effect, Change) or not isinstance(effect.old, int) or not isinstance(effect.new, int) or "." not in effect.name:
        return False
    callers = (_name_package(line.file) for line in effect.stack)
    return next((caller for caller in callers if caller != package), None) == ""


def _identify_call(effect: Effect) -> Hashable:
    return effect.host, effect.task, effect.time, effect.stack[0].file, effect.stack[0].function


def _handles_item(context: Context, place: int, effect: Effect) -> bool:
    moved = [item for item in context.items.moves.get(place, ()) if item in context.items.values]
    return bool(moved) and isinstance(effect, Change) and not effect.initial and handles_value(effect, moved)


def _list_client_senders(context: Context, effects: Sequence[Effect]) -> Iterator[list[str]]:
    """Yield the files on the stack of each send that belong to the sending package, if that package acts as a client."""
    users = {(effect.host, _name_package(effect.stack[0].file)) for effect in effects if effect.stack}
    for effect in effects:
        if isinstance(effect, Output) and effect.event.kind == "send" and effect.stack:
            package = _name_package(effect.stack[0].file)
            if package and (effect.host in context.clients or (effect.event.detail["to"], package) not in users):
                yield [line.file for line in effect.stack if _name_package(line.file) == package]


def hide_connection_objects(context: Context, effects: Sequence[Effect]) -> Iterator[Effect]:
    """Yield the effects, with the names of their classes in place of the connection objects of client libraries."""
    files = {file for files in _list_client_senders(context, effects) for file in files}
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


def _list_authors(effect: Output, process_hosts: set[str | None]) -> list[str]:
    """Return the packages that write to a file or send a message of their own protocol in an effect."""
    packages = [_name_package(line.file) for line in effect.stack[:1]]  # a framework that only calls the user's code is not the author
    if effect.event.kind != "send":
        return packages if effect.data else []
    segment = segment_of(effect.event.detail)
    if segment is not None and (is_bare(segment) or isinstance(segment, ServerSegment)):
        return []
    if effect.event.detail["to"] in process_hosts:
        return []
    return packages


def _find_crashed_package(context: Context, effects: Sequence[Effect]) -> str:
    """Return the package of the last effect, if the story ends with a crash of its host at that moment.  Otherwise return ""."""
    last = context.trace[-1]
    if last.kind != "crash":
        return ""
    for effect in reversed(effects):
        if effect.stack and (effect.host, effect.time) == (last.host, last.time):
            return _name_package(effect.stack[0].file)
    return ""
