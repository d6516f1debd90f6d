"""`sqlite3.connect` for hosts, and the subclasses of `Connection` and `Cursor` that it returns.

SQLite and `sqlite3` know only OS threads, but simulated threads may share one.  The subclasses therefore do three things around each call:

- They apply `check_same_thread` to simulated threads.
- They hold a simulated lock in place of the connection's mutex, because a thread can wait inside SQLite.
- They raise any exception that a callback of the VFS could not pass through SQLite.
"""

import os
import sqlite3
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache, wraps
from types import MethodDescriptorType
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl, quote

from ..engines.refused_calls import note_refusal
from ..interpose.filesystem.host_files import files_of
from ..threaded import blocking as threads
from ..threaded.context import here
from .native_vfs import HostVfs, calls

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["connect"]

_POSITIONAL = ("database",)
_WRITING = frozenset(("execute", "executemany", "executescript", "commit", "__exit__", "backup", "blobopen"))
"""The methods that can start a journal or evaluate `random()`."""


class _Guard:
    """The lock and the owning thread of one connection."""

    def __init__(self, vfs: HostVfs, *, check_same_thread: bool) -> None:
        self.vfs = vfs
        self._creator = vfs.thread_number() if check_same_thread else None
        self._lock = threading.Lock()
        self._holder: int | None = None
        self._orphans: list[tuple[Callable[[Any], object], object]] = []

    def check(self) -> None:
        """Raise `ProgrammingError` if the calling thread may not use the connection."""
        if not self.vfs.files.alive:
            raise sqlite3.ProgrammingError("the process that opened this connection has ended; connect again each time the host starts")
        if self._creator is not None and self._creator != (thread := self.vfs.thread_number()):
            raise sqlite3.ProgrammingError(
                "SQLite objects created in a thread can only be used in that same thread. "  # programs match this text of `sqlite3`
                f"The object was created in thread id {self._creator} and this is thread id {thread}."
            )

    def call(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Call into SQLite while holding the lock."""
        thread = self.vfs.thread_number()
        outermost = self._holder != thread
        if outermost:
            self._lock.acquire()
            self._holder = thread
        calls.depth += 1
        if (simulated := here.thread) is not None:
            simulated.masked += 1  # a signal handler that closed the connection would free memory that SQLite is using
        try:
            return function(*args, **kwargs)
        finally:
            calls.depth -= 1
            error, calls.error = calls.error, None
            if outermost:
                while self._orphans:
                    _close_quietly(*self._orphans.pop())
                self._holder = None
                if self.vfs.files.alive:
                    self._lock.release()
            if simulated is not None:
                simulated.masked -= 1
                if self.vfs.files.alive:
                    simulated.handle_signals()
            if error is not None:
                try:
                    raise error from None
                finally:
                    del error  # or this frame and the traceback would form a cycle

    def dispose(self, close: Callable[[Any], object], garbage: object) -> None:
        """Close an object that is being freed.  A finalizer must not wait, so leave that to the holder of the lock if there is one."""
        if self._holder is None:
            _close_quietly(close, garbage)
        else:
            self._orphans.append((close, garbage))


def _close_quietly(close: Callable[[Any], object], garbage: object) -> None:
    with suppress(sqlite3.Error):
        close(garbage)


def _guarded(method: Any) -> Callable[..., Any]:
    """Wrap a method of a C type of `sqlite3`."""
    writes = method.__name__ in _WRITING

    @wraps(method)
    def call(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        guard: _Guard = self._killpoint_guard
        guard.check()
        if writes:
            guard.vfs.reseed()
        return guard.call(method, self, *args, **kwargs)

    return call


def _guarded_attribute(descriptor: Any) -> property:
    """Wrap an attribute whose setter can commit."""
    return property(descriptor.__get__, lambda self, value: self._killpoint_guard.call(descriptor.__set__, self, value))


class Cursor(sqlite3.Cursor):
    """A cursor of a host's connection."""

    @property
    def _killpoint_guard(self) -> _Guard:
        guard: _Guard = sqlite3.Cursor.connection.__get__(self)._killpoint_guard
        return guard

    def __del__(self) -> None:
        with suppress(AttributeError):  # its `__init__` failed
            self._killpoint_guard.dispose(sqlite3.Cursor.close, self)


class Blob:
    """A proxy for `sqlite3.Blob`, which cannot be subclassed."""

    __iter__ = None

    def __init__(self, guard: _Guard, blob: sqlite3.Blob) -> None:
        self._killpoint_guard, self._blob = guard, blob

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return sqlite3.Blob

    def __enter__(self) -> Blob:  # noqa: PYI034
        self._blob.__enter__()
        return self

    def __del__(self) -> None:
        self._killpoint_guard.dispose(sqlite3.Blob.close, self._blob)


def _forward_to_blob(name: str) -> Callable[..., Any]:
    method = getattr(sqlite3.Blob, name)
    return _guarded(wraps(method)(lambda self, *args: method(self._blob, *args)))


class Connection(sqlite3.Connection):
    """A connection of a host."""

    _killpoint_guard: _Guard

    def cursor(self, factory: Any = sqlite3.Cursor) -> Any:
        """Return a new cursor."""
        self._killpoint_guard.check()
        return super().cursor(_combine(factory, Cursor) if _is_subclass(factory, sqlite3.Cursor) else factory)

    def execute(self, /, *args: Any) -> Any:
        """Execute a statement in a new cursor, and return the cursor."""
        return Connection.cursor(self).execute(*args)

    def executemany(self, /, *args: Any) -> Any:
        """Execute a statement for each set of parameters in a new cursor, and return the cursor."""
        return Connection.cursor(self).executemany(*args)

    def executescript(self, /, *args: Any) -> Any:
        """Execute a script in a new cursor, and return the cursor."""
        return Connection.cursor(self).executescript(*args)

    def blobopen(self, /, *args: Any, **kwargs: Any) -> Any:
        """Open a blob."""
        return Blob(self._killpoint_guard, _open_blob(self, *args, **kwargs))

    def backup(self, target: Any, *, progress: Callable[[int, int, int], object] | None = None, sleep: float = 0.25, **kwargs: Any) -> None:
        """Copy the database to `target`.  While it is locked, sleep in virtual time."""
        if progress is not None and not callable(progress):
            raise TypeError("progress argument must be a callable")

        def report(status: int, remaining: int, total: int) -> None:
            if progress is not None:
                progress(status, remaining, total)
            if status in (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED):
                threads.block(self._killpoint_guard.vfs.machine, sleep)

        guard = getattr(target, "_killpoint_guard", self._killpoint_guard)
        guard.call(_backup, self, target, progress=report, sleep=0, **kwargs)

    def __del__(self) -> None:
        with suppress(AttributeError):  # it was not made by `connect`
            self._killpoint_guard.dispose(sqlite3.Connection.close, self)


_open_blob, _backup = _guarded(sqlite3.Connection.blobopen), _guarded(sqlite3.Connection.backup)


def _add_guarded_methods() -> None:
    for kind in (Connection, Cursor):
        for name, member in vars(kind.__mro__[1]).items():
            if name in ("isolation_level", "autocommit"):
                setattr(kind, name, _guarded_attribute(member))
            elif (isinstance(member, MethodDescriptorType) or name == "__next__") and name not in (*vars(kind), "interrupt"):
                setattr(kind, name, _guarded(member))
    for name in ("close", "read", "write", "seek", "tell", "__exit__", "__len__", "__getitem__", "__setitem__", "__delitem__"):
        setattr(Blob, name, _forward_to_blob(name))


_add_guarded_methods()


def _is_subclass(factory: object, base: type) -> bool:
    return isinstance(factory, type) and issubclass(factory, base)


@lru_cache(maxsize=16)  # small, because each class keeps the modules of one start of an app alive
def _combine(factory: type, guarded: type) -> Any:
    """Return a subclass of the program's class in which `super()` reaches the guarded methods."""
    if issubclass(guarded, factory):
        return guarded
    if issubclass(factory, guarded):
        return factory
    return type(factory.__name__, (factory, guarded), {"__module__": factory.__module__})


def _to_uri(database: Any, vfs: HostVfs, *, uri: bool) -> str:
    """Return a URI that opens `database` through `vfs`."""
    name = os.fsencode(database)
    if b"\0" in name:
        raise ValueError("embedded null byte")
    if not (name.startswith(b"file:") and (uri or vfs.library.always_uri)):
        return f"file:{quote(name, safe='')}?vfs={vfs.name}"
    path, _, query = os.fsdecode(name).partition("#")[0].partition("?")
    options = dict(parse_qsl(query))
    if not options.get("vfs", "unix").startswith("unix"):
        raise note_refusal(
            sqlite3.NotSupportedError(f"a simulated host has no VFS {options['vfs']!r}; remove `vfs` from the URI"), "sqlite3.connect"
        )
    if options.get("cache") == "shared" and options.get("mode") != "memory" and path != "file::memory:":
        raise note_refusal(
            sqlite3.NotSupportedError("only in-memory databases of a simulated host share a cache; remove `cache=shared`"),
            "sqlite3.connect",
        )
    return f"{path}?{query}&vfs={vfs.name}"  # the last `vfs` counts


def connect(machine: Machine, real: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    """Open a database on the disk of `machine`.  The other arguments are as for `real`, the original `sqlite3.connect`."""
    options = dict(zip(_POSITIONAL, args, strict=False))
    if len(args) > len(_POSITIONAL) or options.keys() & kwargs.keys() or "database" not in options | kwargs:
        return real(*args, **kwargs)  # raises the usual TypeError
    options |= kwargs
    factory = options.pop("factory", sqlite3.Connection)
    if not _is_subclass(factory, sqlite3.Connection):
        raise note_refusal(
            sqlite3.NotSupportedError("on a simulated host `factory` must be a subclass of sqlite3.Connection"), "sqlite3.connect"
        )
    files = files_of(machine)
    vfs = files.sqlite = files.sqlite or HostVfs(machine)
    name = _to_uri(options.pop("database"), vfs, uri=bool(options.get("uri")))
    guard = _Guard(vfs, check_same_thread=bool(options.get("check_same_thread", True)))
    kind = _combine(factory, Connection)
    connection = kind.__new__(kind)
    connection._killpoint_guard = guard
    vfs.reseed()
    guard.call(connection.__init__, name, **options | {"uri": True, "check_same_thread": False})
    return connection
