"""Compile edited versions of source files in place of the files, which stay as they are.  `edits.py` describes the purpose.

A file is recognized by its name and content, because a process host reaches it through links.  Tracebacks and schedules keep its path.
"""

from __future__ import annotations
import __future__

import builtins
import json
import os
import sys
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from importlib.machinery import SourceFileLoader
from types import CodeType, SimpleNamespace
from typing import Any

VARIABLE = "KILLPOINT_EDITS"
"""The environment variable with the path of the edits."""
FORMAT = 1
HELPERS = "__killpoint__"
"""The built-in name through which edited code reaches the helpers of `_create_helpers`."""


def install(path: str, mark: Callable[[int], None]) -> None:
    """Apply the edits in the file `path` to all code that is compiled from now on.  `mark` gets the numbers that the code passes."""
    with open(path, "rb") as file:  # noqa: PTH123  # pathlib takes long to import
        document = json.load(file)
    if document["format"] != FORMAT:
        raise ValueError(f"{path} comes from another version of Killpoint: unset {VARIABLE}")
    sys.dont_write_bytecode = True  # or later imports of the real file would get the edited code
    _replace_sources({(name, original): edited for name, original, edited in document["files"]})
    setattr(builtins, HELPERS, _create_helpers(mark))


def _replace_sources(edits: dict[tuple[str, str], str]) -> None:
    names = {name for name, _ in edits}
    real_compile, real_get_code = builtins.compile, SourceFileLoader.get_code

    def find_edited(source: object, path: object) -> str | None:
        name = str(path).rpartition("/")[2]
        if name not in names:
            return None
        if isinstance(source, bytes):
            from importlib.util import decode_source  # noqa: PLC0415  # few processes get here

            source = decode_source(source)
        return edits.get((name, source.removeprefix("\ufeff"))) if isinstance(source, str) else None

    def compile_edited(source: Any, filename: Any, mode: str, flags: int = 0, dont_inherit: bool = False, *rest: Any, **more: Any) -> Any:
        if not dont_inherit:  # from the caller, and not from this module
            flags |= sys._getframe(1).f_code.co_flags & __future__.annotations.compiler_flag
        return real_compile(find_edited(source, filename) or source, filename, mode, flags, True, *rest, **more)

    def get_code(loader: SourceFileLoader, name: str) -> CodeType | None:
        if loader.path.rpartition("/")[2] in names:
            source = loader.get_data(loader.path)
            if find_edited(source, loader.path) is not None:  # its cached bytecode lacks the edits
                return loader.source_to_code(source, loader.path)
        return real_get_code(loader, name)

    builtins.compile = compile_edited
    SourceFileLoader.get_code = get_code  # type: ignore[method-assign, assignment, unused-ignore]


def _create_helpers(mark: Callable[[int], None]) -> SimpleNamespace:
    def test(if_false: int, if_true: int, value: object) -> object:
        mark(if_true if value else if_false)
        return value

    callers: ContextVar[frozenset[int]] = ContextVar("callers", default=frozenset())

    def enter(number: int) -> None:
        """Begin a call whose mark is passed only if it syncs.  After an exception the call stays open, which only adds marks."""
        callers.set(callers.get() | {number})

    def leave(number: int, _result: object) -> None:
        callers.set(callers.get() - {number})

    def mark_sync(number: int) -> None:
        for each in (number, *sorted(callers.get())):
            mark(each)

    class Watch:
        """A context manager that marks a passing exception."""

        def __init__(self, number: int) -> None:
            self._number = number

        def __enter__(self) -> None:
            pass

        def __exit__(self, kind: object, *_: object) -> None:
            if kind is not None:
                mark(self._number)

    def mark_object(number: int, methods: tuple[str, ...], value: object) -> object:
        """Pass a mark if a value has these methods.  A proxy's `__getattr__` is not asked, because it may have effects."""
        try:
            for name in methods:
                object.__getattribute__(value, name)
        except AttributeError:
            return value
        mark(number)
        return value

    return SimpleNamespace(
        mark=mark, mark_object=mark_object, test=test, watch=Watch, enter=enter, leave=leave, mark_sync=mark_sync, syncs=_SyncSwitch()
    )


class _SyncSwitch:
    """Turns syncs off for the length of one call.  A task that the call starts gets its syncs back when the call ends."""

    def __init__(self) -> None:
        self._calls: ContextVar[tuple[SimpleNamespace, ...]] = ContextVar("unsynced", default=())

    def are_off(self) -> bool:
        """Return True inside a call that runs without syncs."""
        return any(call.is_open for call in self._calls.get())

    def skip_in(self, function: Callable[..., object]) -> Callable[..., object]:
        """Return a function that calls `function` without syncs."""

        def call_unsynced(*arguments: object, **keywords: object) -> object:
            call = self._open_call()
            try:
                return function(*arguments, **keywords)
            finally:
                call.is_open = False

        return call_unsynced

    async def skip_during(self, awaitable: Awaitable[object]) -> object:
        """Await a call without syncs."""
        call = self._open_call()
        try:
            return await awaitable
        finally:
            call.is_open = False

    def _open_call(self) -> SimpleNamespace:
        call = SimpleNamespace(is_open=True)
        self._calls.set((call, *(outer for outer in self._calls.get() if outer.is_open)))
        return call


def install_in_guest(note: Callable[[str, str], None]) -> None:
    """Apply the edits that the environment names, and send each mark as a note, once per process."""
    sent: set[tuple[int, int]] = set()

    def mark(number: int) -> None:
        key = os.getpid(), number
        if key not in sent:
            sent.add(key)
            note("mark", str(number))

    install(os.environ[VARIABLE], mark)
