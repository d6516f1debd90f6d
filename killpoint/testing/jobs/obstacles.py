"""Find the reasons why a forked worker cannot stand in for the process of a test.  Each reason continues "one job, because"."""

import io
import logging
import os
import queue
import random
import socket
import sqlite3
import sys
import threading
from collections.abc import Callable, Sequence
from functools import cache, partial
from itertools import chain
from types import FrameType, FunctionType
from typing import Any

from ...report.formatting import clean
from ...sim.apps.shared_state import shared_state_of
from ...sim.base.frames import walk_frames
from ...sim.engines.debugging import call_as_debugger, is_traced
from ...sim.interpose import current as running
from ...sim.scenario import Scenario
from ...sim.state import (
    Change,
    FunctionCache,
    StateWatch,
    is_lazy_import,
    is_library,
    is_standard_memo,
    is_user_module,
    list_standard_objects,
)
from ...sim.state.reach import Reach
from ...sim.state.watch import find_module
from .standard_state import is_standard, is_unreadable, list_keeping_handlers, list_loggers, list_standard_instances

__all__ = ["LastingState", "find_fixture_obstacle", "find_process_obstacle", "intercept_effects"]

_HANDLES = (io.IOBase, socket.socket, sqlite3.Connection, threading.Thread)
_READERS: dict[type, Callable[[Any], object]] = {
    threading.Event: threading.Event.is_set,
    queue.SimpleQueue: queue.SimpleQueue.qsize,
    random.Random: random.Random.getstate,
}
"""The standard classes that are read wherever they are held, even in a strategy, each with a function that reads its state."""
_PROMPTS = frozenset({"builtins.breakpoint", "builtins.input", "pdb.Pdb"})
_EVENTS = _PROMPTS | {"open", "os.mkdir", "os.remove", "os.rename", "os.rmdir", "os.truncate", "os.link", "os.symlink", "sqlite3.connect"}
_EVENTS |= {"socket.bind", "socket.connect", "socket.sendto", "subprocess.Popen", "os.system"}
_TOOLS = ("killpoint", "hypothesis", "importlib", "_frozen_importlib", "_frozen_importlib_external")
"""The packages whose own files are safe for several processes."""
_FORWARDERS = ("killpoint.sim.engines.patches", "killpoint.sim.interpose.")
"""The modules that pass the call of a rule or an invariant on to the real library while a world is driven."""
_THREADED_TOOLS = ("killpoint", "_killpoint_pytest", "pytest_timeout", "pytest_rerunfailures", "execnet", "rich", "ipykernel", "IPython")


def find_process_obstacle() -> str:
    """Return the reason why this process must not fork, or an empty string."""
    if sys.platform != "linux":
        return "forking is safe only on Linux"
    coverage = getattr(sys.modules.get("coverage"), "Coverage", None)
    if coverage is not None and coverage.current() is not None:
        return "coverage would not measure the workers"
    if is_traced():
        return "a debugger or a tracer is active"
    others = [thread for thread in threading.enumerate() if thread is not threading.current_thread() and not _is_tools(thread)]
    return f"a worker would lack the thread {clean(others[0].name, 60)}" if others else ""


def _is_tools(thread: threading.Thread) -> bool:
    """Return True for a thread of a tool that runs tests, which no run depends on."""
    if thread is threading.main_thread() or isinstance(thread, threading._DummyThread):  # xdist may run the tests beside them
        return True
    start = getattr(thread, "function", None) or getattr(thread, "_target", None) or type(thread)
    return str(getattr(start, "__module__", "")).partition(".")[0] in _THREADED_TOOLS


def find_fixture_obstacle(fixtures: Sequence[str]) -> str:
    """Return a reason if one of these fixtures records only the test's own process, or an empty string."""
    for name in ("caplog", "capsys", "capsysbinary", "capteesys"):
        if name in fixtures:
            return f"{name} would miss the output of workers"
    return ""


def _is_own(module: str) -> bool:
    return is_user_module(module) or module == "__main__" or (module not in sys.modules and is_library(module))


class LastingState:
    """The user's objects that `roots` lead to.  They outlive a run, and a worker has only copies of them."""

    def __init__(self, roots: Sequence[object]) -> None:
        outputs = [sys.stdout, sys.stderr, logging.root, *logging.root.manager.loggerDict.values()]
        filters = [each for logger in list_loggers() for each in logger.filters]  # they see every record, and may keep it
        self._objects = Reach([*roots, *filters], barriers=outputs).objects
        for output in outputs:
            self._objects.pop(id(output), None)
        self._watch = StateWatch(is_library, list_standard_objects())
        is_own = cache(_is_own)
        own = [each for each in self._objects.values() if is_own(find_module(each))]
        for module in dict.fromkeys(map(find_module, own)):
            self._watch.add_module(sys.modules.get(module))
        for each in (*roots, *own):  # no module holds local classes and closures
            named: Any = each if issubclass(type(each), type | FunctionType) else type(each)
            self._watch.add_object(named.__name__, each)
            if type(each) is FunctionType:
                self._watch.add_object(f"the attributes of {each.__name__}", vars(each))
        standard = list_standard_instances([*roots, *own, *filters], [*outputs, *list_standard_objects().values()])
        self._unreadable = [type(each) for each in standard if is_unreadable(type(each)) and type(each) not in _READERS]
        self._standard_watch = StateWatch(is_standard, {id(each): each for each in outputs} | list_standard_objects())
        for each in standard:
            self._standard_watch.add_object(f"an instance of {type(each).__name__}", each)
        self._opaque = [each for each in self._objects.values() if type(each) in _READERS]
        self._saved = self._read_opaque()
        self._scenarios = dict.fromkeys(root for root in roots if isinstance(root, type) and issubclass(root, Scenario))
        self._before_fork = {change.path for change in self._list_shared_changes()}

    def _read_opaque(self) -> list[tuple[str, object]]:
        states = [(f"an instance of {type(each).__name__}", _READERS[type(each)](each)) for each in self._opaque]
        return [*states, ("os.environ", dict(os.environ))]

    def _list_shared_changes(self) -> list[Change]:
        states = filter(None, map(shared_state_of, self._scenarios))
        return [change for state in states for change in state.find_changes()]

    def accept_fork(self) -> None:
        """Accept the changes of fork handlers, such as anyio's.  They would count as the work of a run, and raise `shared-state`."""
        self._watch.accept()
        self._standard_watch.accept()
        self._saved = self._read_opaque()
        for change in self._list_shared_changes():
            if change.path not in self._before_fork:
                change.holder.saved = change.holder.read()

    def find_handle(self) -> str:
        """Return a reason if the code holds an object whose use leaves no visible change, or an empty string."""
        for each in self._objects.values():
            kind = type(each)
            if issubclass(kind, _HANDLES) or (kind.__module__ == "unittest.mock" and hasattr(kind, "assert_called")):
                return f"its code holds a {kind.__name__}, which processes cannot share"
        if self._unreadable:
            return f"its code holds an instance of {self._unreadable[0].__name__}, whose changes in a worker could not be seen"
        return ""

    def find_change(self) -> str:
        """Return a reason if an object has changed, or an empty string."""
        for change in chain(self._watch.find_changes(), self._standard_watch.find_changes()):
            if not _is_cache(change):
                return f"its runs change {change.path}"
        for (name, old), (_, new) in zip(self._saved, self._read_opaque(), strict=True):
            if old != new:
                return f"its runs change {name}"
        return ""


def _is_cache(change: Change) -> bool:
    if type(change.holder) is FunctionCache or "._kp_" in change.path:
        return True
    return is_lazy_import(change, is_user_module) or is_standard_memo(change)


def intercept_effects(give_up: Callable[[str], None]) -> None:
    """Call `give_up` before the user's code opens a prompt, logs to a handler, or changes something outside this process.

    This cannot be undone.
    """

    def audit(event: str, arguments: tuple[Any, ...]) -> None:
        if event not in _EVENTS:
            return
        if event in _PROMPTS:
            call_as_debugger(give_up, "it stops at a breakpoint")
        elif _has_effect(event, arguments) and _is_called_by_user(sys._getframe().f_back):
            call_as_debugger(give_up, f"its code uses real files, sockets or processes ({event})")

    def refuse_record(handler: logging.Handler, _record: logging.LogRecord) -> bool:
        call_as_debugger(give_up, f"its runs log to a {type(handler).__name__}")
        return False

    for handler in list_keeping_handlers():
        handler.addFilter(partial(refuse_record, handler))
    for name in ("unittest.mock", "mock.mock"):
        if name in sys.modules:
            _intercept_mocks(sys.modules[name], give_up)
    sys.addaudithook(audit)


def _intercept_mocks(module: Any, give_up: Callable[[str], None]) -> None:
    """Call `give_up` at a call of a mock that is older than this process, or of one of its attributes.  The test may assert on it."""
    create, count_call = module.NonCallableMock.__init__, module.CallableMixin._increment_mock_call

    def create_own(mock: object, /, *args: object, **options: object) -> None:
        vars(mock)["_kp_is_own"] = True
        create(mock, *args, **options)

    def check_call(mock: Any, /, *args: object, **options: object) -> None:
        root = mock
        while root._mock_new_parent is not None:
            root = root._mock_new_parent
        if "_kp_is_own" not in vars(root):
            call_as_debugger(give_up, "its runs call a mock, which the test would not notice in a worker")
        count_call(mock, *args, **options)

    module.NonCallableMock.__init__, module.CallableMixin._increment_mock_call = create_own, check_call


def _has_effect(event: str, arguments: tuple[Any, ...]) -> bool:
    if event == "open":
        return bool(arguments[2] & (os.O_WRONLY | os.O_RDWR))
    return event != "sqlite3.connect" or arguments[0] != ":memory:"


def _is_called_by_user(frame: FrameType | None) -> bool:
    for each in walk_frames(frame):
        module = str(each.f_globals.get("__name__"))
        if module.startswith(_FORWARDERS) and running.machine() is None:
            continue
        if module.partition(".")[0] in _TOOLS:
            return False
        if _is_own(module):
            return True
    return False
