"""The state of a cluster at one virtual time, as plain values: hosts, their files, and their tasks with stacks and local variables."""

from __future__ import annotations

import linecache
import re
import reprlib
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from html import escape
from pathlib import Path
from types import MemberDescriptorType

import msgspec

from ..properties.history import Value, render
from ..report.formatting import clean, instant
from ..sim.base.frames import is_program
from ..sim.disk import DiskImage
from ..sim.machine import Machine
from ..sim.runtime.stacks import StackEntry, TaskStack, task_stacks
from ..sim.world import World

__all__ = ["FileState", "FrameState", "HostState", "Moment", "TaskState", "UnknownHostError", "capture", "capture_task", "short_path"]

_ADDRESS = re.compile(r" at 0x[0-9a-f]+")
_LONGEST = 200
"""The maximum number of characters in the text of a variable."""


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


class FrameState(msgspec.Struct, frozen=True):
    """One frame of a task's stack.  `source` is the text of the current line.

    `variables` maps the name of each local variable to its shortened `repr`.  An object of the program's own that has no `__repr__` is
    followed by its attributes, under names such as `self.term`.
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
                f'<tr><td style="{_CELL}">{escape(name)}</td><td style="{_CELL}">{escape(text)}</td></tr>'
                for name, text in frame.variables.items()
            )
            parts.append(f"<div>{escape(frame.place)}: <code>{escape(frame.source)}</code></div>")
            parts.append(f'<table style="margin:.2em 0 .4em 1.5em">{rows}</table>' if rows else "")
        where = f" waits in {self.frames[-1].place}" if self.frames else ""
        return _details(f"{self.kind} <b>{escape(clean(self.name))}</b>{escape(where)}", "".join(parts), is_open=False)


class HostState(msgspec.Struct, frozen=True):
    """One host at one virtual time: its status, its observed values, its files by path, and its tasks, the oldest first."""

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
    """The state of the whole cluster at one virtual time in seconds, including the links (from, to) that were cut.

    `hosts` maps the name of every host, including clients, to its state.  Any other name raises `UnknownHostError`.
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


_CELL = "text-align:left;padding:0 .6em;font-family:monospace"


def _details(head: str, body: str, *, is_open: bool) -> str:
    summary = f'<summary style="display:list-item;cursor:pointer">{head}</summary>'
    return f'<details{" open" * is_open}>{summary}<div style="margin-left:1.5em">{body}</div></details>'


def _indent_tasks(host: HostState) -> list[str]:
    return [f"  {line}" for task in host.tasks for line in str(task).split("\n")]


def short_path(file: str) -> str:
    """Return a path relative to the working folder if it lies below that folder."""
    path = Path(file)
    return str(path.relative_to(Path.cwd())) if path.is_relative_to(Path.cwd()) else file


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
    variables = {clean(name): _describe(value) for name, value in _variables(dict(entry.frame.f_locals))}
    return FrameState(code.co_qualname, code.co_filename, entry.line, source, variables)


def _variables(local: Mapping[str, object]) -> Iterator[tuple[str, object]]:
    for name, value in local.items():
        yield name, value
        if _hides_its_state(value):
            yield from ((f"{name}.{attribute}", inner) for attribute, inner in _attributes(value))


def _hides_its_state(value: object) -> bool:
    """Return True for an instance of one of the program's classes that has only the default `repr`."""
    kind = type(value)
    module = sys.modules.get(kind.__module__)
    own = kind.__module__ == "__main__" or is_program(getattr(module, "__file__", None) or "<built-in>")
    return own and kind.__repr__ is object.__repr__


def _attributes(value: object) -> Iterator[tuple[str, object]]:
    """Yield the stored attributes of an object.  No property or `__getattr__` of the program is called."""
    for base in type(value).__mro__:
        for name, member in vars(base).items():
            if type(member) is MemberDescriptorType:
                with suppress(AttributeError):  # the slot is empty
                    yield name, member.__get__(value)
    with suppress(AttributeError):
        yield from object.__getattribute__(value, "__dict__").items()


class _Repr(reprlib.Repr):
    """Shortens values, and leaves out memory addresses, which differ between identical runs."""

    def __init__(self) -> None:
        super().__init__()
        self.maxlist = self.maxtuple = self.maxset = self.maxfrozenset = self.maxdeque = self.maxdict = 12
        self.maxstring = self.maxlong = 80

    def repr_instance(self, value: object, level: int) -> str:  # noqa: ARG002  # the signature is reprlib's
        return f"<{type(value).__name__}>" if type(value).__repr__ is object.__repr__ else _ADDRESS.sub("", repr(value))


def _describe(value: object) -> str:
    try:
        return clean(_Repr().repr(value), _LONGEST)
    except Exception as error:  # noqa: BLE001  # raised by the program's own `__repr__`
        return clean(f"<{type(value).__name__}, whose repr raised {type(error).__name__}>")
