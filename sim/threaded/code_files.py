"""Classify source files for preemption: the user's own, those of installed packages, and those that are never preempted."""

from enum import Enum, auto
from types import FrameType
from typing import NamedTuple

from ..base.decisions import PACKAGE_PREFIX
from ..base.frames import is_module, is_program
from ..base.origins import Origin, Owner, cache_per_project, find_origin

__all__ = ["CodeFile", "can_suspend", "classify", "describe_as_installed", "name_own_file"]

_RUNTIME = ("killpoint.sim.threaded", "killpoint.sim.apps")
_LOOP = ("killpoint.sim.interpose.threaded.asyncio_api", "killpoint.sim.interpose.threaded.asyncio_iterations")

_TOOLS = frozenset(("killpoint", "pytest", "_pytest", "pluggy", "xdist", "execnet", "hypothesis", "coverage", "greenlet", "debugpy"))
_TOOL_PREFIXES = ("pytest_", "_hypothesis_", "pydevd", "_pydev", "__editable__", "_distutils_hack", "_virtualenv")
"""The packages that run or watch a test.  Their state is shared with the process that drives the world."""


class CodeFile(NamedTuple):
    """A source file.

    Attributes:
        name: Its name in schedules, or "" if it is never preempted.  The name is the same in another checkout or environment.
        module: Its dotted name if it belongs to an installed package, and otherwise "".
    """

    name: str = ""
    module: str = ""

    @property
    def is_own(self) -> bool:
        """Whether it is one of the user's own files."""
        return bool(self.name) and not self.module

    @property
    def package(self) -> str:
        """The top-level package, or "" if the file is not installed."""
        return self.module.partition(".")[0]


class _Role(Enum):
    """The meaning of a frame for the suspension of its thread."""

    ATOMIC = auto()
    RUNTIME = auto()
    LOOP = auto()
    SIMULATOR = auto()
    PROGRAM = auto()
    OTHER = auto()


@cache_per_project
def classify(filename: str) -> CodeFile:
    """Return the description of a code object's file."""
    origin = find_origin(filename)
    if origin.owner is Owner.KILLPOINT or not is_program(filename):
        return CodeFile()
    if origin.owner is Owner.USER:
        return CodeFile(name_own_file(filename))
    if origin.package in _TOOLS or origin.package.startswith(_TOOL_PREFIXES):
        return CodeFile()
    return describe_as_installed(origin)


def describe_as_installed(origin: Origin) -> CodeFile:
    """Return the description that a module has in an installed package."""
    return CodeFile(PACKAGE_PREFIX + origin.path, origin.module)


def name_own_file(filename: str) -> str:
    """Return the name of one of the user's files in schedules."""
    parts = filename.split("/")
    return "/".join(parts[-2:]) if parts[-1] == "__init__.py" else parts[-1]


def can_suspend(frame: FrameType | None, *, in_loops: bool = False) -> bool:
    """Return False inside an import, and in user code that the simulator has called, such as a property or a `__repr__`.

    Without `in_loops`, that includes the tasks of an asyncio loop that the program has started.
    """
    called_by_simulator = False
    while frame is not None:
        role = _find_role(frame.f_code.co_filename)
        if role is _Role.ATOMIC or (role is _Role.PROGRAM and called_by_simulator):
            return False
        if role is _Role.SIMULATOR or (role is _Role.LOOP and not in_loops):
            called_by_simulator = True
        frame = frame.f_back
    return True


@cache_per_project
def _find_role(filename: str) -> _Role:
    if filename.startswith("<frozen importlib") or is_module(filename, "killpoint.sim.recording.event_log"):
        return _Role.ATOMIC
    if is_module(filename, *_RUNTIME):
        return _Role.RUNTIME
    if is_module(filename, *_LOOP):
        return _Role.LOOP
    if is_module(filename, "killpoint"):
        return _Role.SIMULATOR
    return _Role.PROGRAM if is_program(filename) else _Role.OTHER
