"""Run a command line of Python in a fork of the zygote.  `library/takeover.c` is the other side.

The fork accepts a command only if a new interpreter would reach the same state by importing the same modules.
"""

from __future__ import annotations

import builtins
import ctypes
import os
import runpy
import signal
import sys
from collections.abc import Collection
from importlib.machinery import SourceFileLoader
from types import ModuleType
from typing import Any, NamedTuple

# pathlib takes long to import.
# ruff: noqa: PTH100, PTH109, PTH113, PTH118, PTH120, PTH122, PTH208

_COMMAND_BYTES = 1 << 17
_HARMLESS_OPTIONS = ("-B", "-u")
"""The options that the environment of an app implies."""
_READ_AT_START = ("PYTHON", "LANG", "LC_", "TZ", "LD_")
"""The prefixes of the variables that the interpreter and the C library read before any import."""


class Command(NamedTuple):
    """A command line.  `form` is `-c`, `-m` or empty, and `target` is then the code, the module or the script."""

    executable: str
    original: list[str]
    form: str
    target: str
    arguments: list[str]
    environment: dict[str, str]

    @property
    def first_folder(self) -> str:
        """The first entry of `sys.path`."""
        if self.form == "-c":
            return ""
        if self.form == "-m":
            return os.getcwd()
        return os.path.dirname(os.path.realpath(self.target))


def _receive(library: ctypes.PyDLL) -> Command | None:
    """Return the command, or None if it has a form that only a new interpreter runs."""
    buffer = ctypes.create_string_buffer(_COMMAND_BYTES)
    size = library.lockstep_receive_command(buffer, ctypes.c_size_t(_COMMAND_BYTES))
    if size <= 0:
        return None
    count, *strings = os.fsdecode(buffer.raw[: size - 1]).split("\0")
    original, variables = strings[: int(count)], strings[int(count) :]
    environment = {name: value for name, _, value in (entry.partition("=") for entry in variables)}
    rest = original[1:]
    while rest and rest[0] in _HARMLESS_OPTIONS:
        del rest[0]
    form = rest.pop(0) if rest and rest[0] in ("-c", "-m") else ""
    if not rest or not (form or os.path.isfile(rest[0])):
        return None
    if not form and rest[0].endswith((".pyc", ".pyz", ".zip")):
        return None
    return Command(_find_executable(original[0], environment), original, form, rest[0], rest[1:], environment)


def _find_executable(name: str, environment: dict[str, str]) -> str:
    if "/" in name:
        return os.path.abspath(name)
    candidates = (os.path.join(folder, name) for folder in environment.get("PATH", "").split(":"))
    return next(filter(os.path.isfile, candidates), "")


def _is_acceptable(command: Command, variables: Collection[str], modules: Collection[str]) -> bool:
    folders = {os.path.realpath(os.path.dirname(executable)) for executable in (command.executable, sys.executable)}
    if len(folders) > 1:  # another folder means other packages
        return False
    for name in (*os.environ, *command.environment):
        is_equal = os.environ.get(name) == command.environment.get(name)
        if not is_equal and (name not in variables or name.startswith(_READ_AT_START)):
            return False
    return not _has_any_module(command.first_folder or ".", modules)


def _has_any_module(folder: str, modules: Collection[str]) -> bool:
    """Return True if the folder has a module that would be imported in place of one of `modules`."""
    for entry in os.listdir(folder):
        name, suffix = os.path.splitext(entry)
        file = f"{folder}/{entry}" if suffix == ".py" else f"{folder}/{entry}/__init__.py"
        if name not in modules or not os.path.isfile(file):
            continue
        if os.path.realpath(file) != os.path.realpath(getattr(sys.modules.get(name), "__file__", None) or "/"):
            return True
    return False


def take_over(library: ctypes.PyDLL, variables: Collection[str], modules: Collection[str]) -> Command:
    """Become the process that has executed Python, and return its command.  End this process if it cannot.

    `modules` are those that the zygote has imported, and none of them has read one of the environment `variables`.
    """
    try:
        command = _receive(library)
        if command is None or not _is_acceptable(command, variables, modules):
            os._exit(0)
    except OSError:
        os._exit(0)
    library.lockstep_take_over.restype = ctypes.c_uint64
    ignored = library.lockstep_take_over()
    for number in range(1, signal.NSIG):
        if ignored >> (number - 1) & 1:
            signal.signal(number, signal.SIG_IGN)
    os.environ.clear()
    os.environ.update(command.environment)
    return command


def run(command: Command) -> None:
    """Run the command in a new module `__main__`, and print an exception as the interpreter does."""
    main: Any = ModuleType("__main__")
    main.__builtins__ = builtins
    sys.modules["__main__"] = main
    if "__mp_main__" in sys.modules:
        sys.modules["__mp_main__"] = main
    sys.executable, sys.orig_argv = command.executable, command.original
    sys.argv = [command.form or command.target, *command.arguments]
    sys.path.insert(0, command.first_folder)
    try:
        if command.form == "-m":
            runpy._run_module_as_main(command.target)  # type: ignore[attr-defined]
        elif command.form == "-c":
            exec(compile(command.target, "<string>", "exec", dont_inherit=True), vars(main))  # noqa: S102
        else:
            path = main.__file__ = os.path.abspath(command.target)
            main.__loader__ = SourceFileLoader("__main__", path)
            exec(compile(main.__loader__.get_data(path), path, "exec", dont_inherit=True), vars(main))  # noqa: S102
    except Exception as error:  # noqa: BLE001
        sys.modules["killpoint_errors"].note_uncaught(error)
        stack = error.__traceback__ and error.__traceback__.tb_next
        sys.excepthook(type(error), error.with_traceback(stack), stack)
        sys.exit(1)
