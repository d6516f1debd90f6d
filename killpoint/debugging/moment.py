"""The state of a cluster at one virtual time, as plain values: hosts, their files, and their tasks with stacks and local variables."""

import linecache
import re
import sys
from collections import deque
from collections.abc import Iterator, Mapping
from difflib import get_close_matches
from enum import Enum
from html import escape
from itertools import islice
from types import SimpleNamespace
from typing import Any

import msgspec

from ..explore.support.user_modules import short_path
from ..properties._secrets.masking import mask, mask_bytes
from ..properties.history import Value, render
from ..report.formatting import clean, instant
from ..report.value_secrets import note_named_secrets, read_attributes
from ..sim.base.frames import is_program
from ..sim.disk import DiskImage
from ..sim.engines.stacks import StackEntry, TaskStack, task_stacks
from ..sim.machine import Machine
from ..sim.processes.guest.killpoint_hiding import find_hiding
from ..sim.world import World

__all__ = ["FileState", "FrameState", "HostState", "Moment", "TaskState", "UnknownHostError", "capture", "capture_task", "short_path"]


_INCOMPLETE = re.compile(r"<|\.\.\.|…")
_LONGEST = 200
"""The maximum number of characters in the text of a variable."""
_MOST_MEMBERS, _MOST_NESTED = 100, 1000
"""The most values that are captured inside one value, and inside all variables of a frame."""
_SEQUENCES: tuple[Any, ...] = list, tuple, deque


class UnknownHostError(KeyError):
    """The run has no host of the requested name.  The message lists its hosts."""

    def __str__(self) -> str:
        return str(self.args[0])


class FileState(msgspec.Struct, frozen=True):
    """The state of one file at one virtual time.

    Attributes:
        content: The bytes that a program would read.  None if the file was removed or renamed and that change is not synced yet.
        durable: The bytes that would remain if a power loss dropped all unsynced changes.  None if the file would not exist.
    """

    content: bytes | None
    durable: bytes | None


class _Variables(dict[str, str]):
    """The variables of a frame.  Nested values can be looked up by their path, but are not listed."""

    def __init__(self) -> None:
        super().__init__()
        self.nested: dict[str, str] = {}
        self.members: dict[str, list[str]] = {}

    def __missing__(self, path: str) -> str:
        if path in self.nested:
            return self.nested[path]
        nearest = get_close_matches(str(path), {*self, *self.nested}, cutoff=0)
        raise KeyError(f"{path} was not captured in this frame; the nearest names are {', '.join(nearest) or 'none'}")


def _variable_html(variables: Mapping[str, str], path: str, label: str = "") -> str:
    """Return a value that opens on a click if its text hides some of its content."""
    head = escape(label + variables[path], quote=False)
    members = []
    if isinstance(variables, _Variables) and _INCOMPLETE.search(variables[path]):
        members = [member for member in variables.members.get(path, ()) if member not in variables]
    body = "".join(_variable_html(variables, member, f"{member.removeprefix(path)} = ") for member in members)
    return _details(head, body, is_open=False) if body else f"<div>{head}</div>"


class FrameState(msgspec.Struct, frozen=True):
    """One frame of a task's stack.  `source` is the text of the current line.

    `variables` maps the name of each local variable to its shortened `repr`.  An object of the program's own that has no `__repr__` is
    followed by its attributes, under names such as `self.term`.  Deeper values are not listed, but can be looked up by a path such as
    `self.log.records[0]`.
    """

    function: str
    file: str
    line: int
    source: str
    variables: Mapping[str, str]

    @property
    def place(self) -> str:
        """The position as `file:line in function`."""
        return clean(f"{short_path(self.file)}:{self.line} in {self.function}")


class TaskState(msgspec.Struct, frozen=True):
    """One trio task of a host.  `frames` holds the program's frames, the outermost first, and none of trio or the simulator."""

    name: str
    frames: tuple[FrameState, ...]
    kind: str = "task"
    """`task` for a trio or asyncio task, and `thread` for a thread."""

    def __str__(self) -> str:
        lines = [f"{self.kind} {clean(self.name)}"]
        for frame in self.frames:
            lines.append(f"  {frame.place}: {frame.source}")
            lines += [f"      {name} = {text}" for name, text in frame.variables.items()]
        return "\n".join(lines)

    def _repr_html_(self) -> str:
        parts = []
        for frame in self.frames:
            rows = "".join(
                f'<tr><td style="{_CELL}">{escape(name)}</td><td style="{_CELL}">{_variable_html(frame.variables, name)}</td></tr>'
                for name in frame.variables
            )
            parts.append(f"<div>{escape(frame.place)}: <code>{escape(frame.source)}</code></div>")
            parts.append(f'<table style="margin:.2em 0 .4em 1.5em">{rows}</table>' if rows else "")
        where = f" waits in {self.frames[-1].place}" if self.frames else ""
        return _details(f"{self.kind} <b>{escape(clean(self.name))}</b>{escape(where)}", "".join(parts), is_open=False)


class HostState(msgspec.Struct, frozen=True):
    """One host at one virtual time: `alive`, `paused`, its `observed` values, its `files` by path, and its `tasks`, the oldest first."""

    name: str
    alive: bool
    paused: bool
    incarnation: int
    observed: Mapping[str, Value]
    files: Mapping[str, FileState]
    tasks: tuple[TaskState, ...] = ()

    def summary(self) -> str:
        """Return the status, the incarnation and the observed values on one line."""
        status = "paused" if self.paused else "up" if self.alive else "down"
        said = "  ".join(f"{key}={render(value)}" for key, value in self.observed.items())
        return clean(f"{status:<6} incarnation {self.incarnation}  {said}".rstrip(), 1000)

    def __str__(self) -> str:
        return "\n".join([f"{clean(self.name)}  {self.summary()}", *_indent_tasks(self)])

    def _repr_html_(self) -> str:
        head = f"<b>{escape(clean(self.name))}</b> {escape(self.summary())}"
        files = ", ".join(f"{clean(path)} ({len(file.content)} bytes)" for path, file in self.files.items() if file.content is not None)
        body = "".join(task._repr_html_() for task in self.tasks) + (f"<div>files: {escape(files)}</div>" if files else "")
        return _details(head, body, is_open=True) if body else f'<div style="margin-left:1em">{head}</div>'


class _Hosts(dict[str, HostState]):
    """Hosts by name.

    Raises:
        UnknownHostError: there is none of that name.
    """

    def __missing__(self, name: object) -> HostState:
        raise UnknownHostError(f"there is no host {name!r}; there are {', '.join(self)}")


class Moment(msgspec.Struct, frozen=True):
    """The state of the whole cluster at one virtual `time` in seconds.  `cuts` has the links (from, to) that were cut.

    `hosts` maps the name of every host, including clients, to its `HostState`.  Any other name raises `UnknownHostError`.
    """

    time: float
    hosts: Mapping[str, HostState]
    cuts: tuple[tuple[str, str], ...]

    def __str__(self) -> str:
        width = max(map(len, self.hosts), default=0)
        lines = [f"at {instant(self.time)}", *(f"{clean(host.name):<{width}}  {host.summary()}" for host in self.hosts.values())]
        lines += [self._cuts_text()] if self.cuts else []
        for host in self.hosts.values():
            lines += ["", f"{clean(host.name)}:", *_indent_tasks(host)] if host.tasks else []
        return "\n".join(lines)

    def _repr_html_(self) -> str:
        hosts = "".join(host._repr_html_() for host in self.hosts.values())
        cuts = f"<div>{escape(self._cuts_text())}</div>" if self.cuts else ""
        return f'<div style="font-family:monospace"><div>at {instant(self.time)}</div>{hosts}{cuts}</div>'

    def _cuts_text(self) -> str:
        return f"cut: {', '.join(f'{clean(sender)} -> {clean(to)}' for sender, to in self.cuts)}"


_CELL = "text-align:left;vertical-align:top;padding:0 .6em;font-family:monospace"


def _details(head: str, body: str, *, is_open: bool) -> str:
    summary = f'<summary style="display:list-item;cursor:pointer">{head}</summary>'
    return f'<details{" open" * is_open}>{summary}<div style="margin-left:1.5em">{body}</div></details>'


def _indent_tasks(host: HostState) -> list[str]:
    return [f"  {line}" for task in host.tasks for line in str(task).split("\n")]


# -- capturing ----------------------------------------------------------------------------------------


def capture(world: World, time: float) -> Moment:
    """Return the present state of `world`.  This calls the `__repr__` methods of the hosts' objects."""
    return Moment(time, _Hosts((name, _capture_host(machine)) for name, machine in world.machines.items()), world.network.cuts)


def capture_task(stack: TaskStack) -> TaskState:
    """Return the frames of a stack as plain values."""
    return TaskState(stack.name, tuple(map(_capture_frame, stack.entries)), stack.kind)


def _capture_host(machine: Machine) -> HostState:
    tasks = tuple(map(capture_task, task_stacks(machine)))
    return HostState(machine.name, machine.alive, machine.paused, machine.incarnation, dict(machine.observed), _files(machine.disk), tasks)


def _files(disk: DiskImage) -> dict[str, FileState]:
    """Return the current and the durable content of each file, sorted by path.  Include files that exist in only one of the two states."""
    files, durable = disk.files(), disk.durable()
    return {path: FileState(disk.read(path) if path in files else None, durable.get(path)) for path in sorted({*files, *durable})}


def _capture_frame(entry: StackEntry) -> FrameState:
    code = entry.frame.f_code
    source = clean(linecache.getline(code.co_filename, entry.line).strip(), _LONGEST)
    variables = _capture_variables(dict(entry.frame.f_locals))
    return FrameState(code.co_qualname, code.co_filename, entry.line, source, variables)


def _capture_variables(local: Mapping[str, object]) -> _Variables:
    """Describe the locals and, breadth first, the values inside them."""
    variables = _Variables()
    for name, value in local.items():
        note_named_secrets(value, name)
    for name, value in local.items():
        variables[clean(name)] = _describe(value, name)
        if _is_own(value) and type(value).__repr__ is object.__repr__:
            variables.update((clean(f"{name}.{attribute}"), _describe(inner, attribute)) for attribute, inner in _attributes(value))
    queue: deque[tuple[str, object, tuple[object, ...]]] = deque((clean(name), value, ()) for name, value in local.items())
    while queue:
        name, value, owners = queue.popleft()
        if any(value is owner for owner in owners):
            continue
        for suffix, inner in islice(_members(value), _MOST_MEMBERS):
            if len(variables.nested) >= _MOST_NESTED:
                return variables
            path = clean(name + suffix)
            variables.nested[path] = _describe(inner, suffix)
            variables.members.setdefault(name, []).append(path)
            queue.append((path, inner, (*owners, value)))
    return variables


def _members(value: Any) -> Iterator[tuple[str, object]]:
    """Yield the items of a container or the attributes of one of the program's objects, each with its suffix, such as `[0]` or `.log`."""
    if _is_own(value):
        yield from ((f".{name}", inner) for name, inner in list(_attributes(value)))
    if issubclass(type(value), dict):
        yield from ((f"[{_describe(key)}]", inner) for key, inner in list(islice(dict.items(value), _MOST_MEMBERS)))
    for base in _SEQUENCES:
        if issubclass(type(value), base):
            yield from ((f"[{position}]", inner) for position, inner in enumerate(base.__iter__(value)))


def _is_own(value: object) -> bool:
    """Return True for an instance of one of the program's classes, or for a plain namespace."""
    kind = type(value)
    if issubclass(kind, Enum | type):
        return False
    if kind is SimpleNamespace or kind.__module__ == "__main__":
        return True
    return is_program(getattr(sys.modules.get(kind.__module__), "__file__", None) or "<built-in>")


def _attributes(value: object) -> Iterator[tuple[str, object]]:
    """Yield the stored attributes of an object, and mask the strings that its `repr` hides."""
    fields = dict(read_attributes(value))
    hiding = find_hiding(type(value))
    for name in hiding.select(fields) if hiding else ():
        content = fields[name]
        if type(content) is str:
            fields[name] = mask(content, "secret")
        elif type(content) is bytes:
            fields[name] = mask_bytes(content, "secret")
    yield from fields.items()


def _describe(value: object, name: str = "") -> str:
    if type(value) is str:
        value = mask(value, name)
    elif type(value) is bytes:
        value = mask_bytes(value, name)
    return clean(render(value), _LONGEST)
