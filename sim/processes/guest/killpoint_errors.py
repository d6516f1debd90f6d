"""Report the exceptions that a process does not handle, or only logs.  `failures.py` judges them.

The hooks observe the same events as `logged_errors.py` and `background_errors.py` do in a simulated host.  They work whichever handlers the
program installs.
"""

from __future__ import annotations

import atexit
import itertools
import logging
import os
import sys
import threading
import traceback
import weakref
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial, wraps
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING or __package__:
    from .killpoint_notes import LONGEST, is_assertion, list_members, note, note_error
else:
    from killpoint_notes import LONGEST, is_assertion, list_members, note, note_error

_SEEN = "_killpoint_seen"
"""The attribute that marks a reported exception.  One log line reaches several hooks."""
_KEY = "_killpoint_key"
"""The attribute of a job or a command's result that names its exception, until the program retrieves it."""
_CANCELLED = "_killpoint_cancelled"
"""The attribute of a future whose result the program has given up."""
_POOL_WORKERS = ("concurrent.futures.process._process_worker", "multiprocessing.pool.worker")
"""The functions that format a traceback only to send it to the caller."""
_CHILD_MAINS = ("multiprocessing.process._bootstrap", "billiard.process._bootstrap")
_MAINS = ("__main__.<module>", "runpy._run_module_as_main")

_numbers = itertools.count()


def _call_before(owner: object, name: str, hook: Callable[..., object]) -> None:
    """Pass the arguments of each call of a function to `hook` first."""
    real = getattr(owner, name)

    @wraps(real)
    def call(*arguments: Any, **options: Any) -> Any:
        hook(*arguments, **options)
        return real(*arguments, **options)

    setattr(owner, name, call)


def _call_after(owner: type, name: str, hook: Callable[[Any], object]) -> None:
    """Pass the instance to `hook` whenever a method has returned or raised."""
    real = getattr(owner, name)

    @wraps(real)
    def call(self: Any, /, *arguments: Any, **options: Any) -> Any:
        try:
            return real(self, *arguments, **options)
        finally:
            hook(self)
            del self  # an exception's traceback must not refer to its future

    setattr(owner, name, call)


def _report(origin: str, error: BaseException) -> None:
    vars(error)[_SEEN] = origin
    note_error(origin, error)


def _name_catcher(error: BaseException) -> str:
    """Return the module and the name of the outermost function that an exception has reached."""
    if error.__traceback__ is None:
        return ""
    frame = error.__traceback__.tb_frame
    return f"{frame.f_globals.get('__name__')}.{frame.f_code.co_name}"


# -- logged exceptions ----------------------------------------------------------------------------


def _note_logged(error: object) -> None:
    if not isinstance(error, BaseException) or error.__traceback__ is None:
        return
    origin = "worker" if _name_catcher(error) in _CHILD_MAINS else "logged"
    if _SEEN not in vars(error):
        vars(error)[_SEEN] = origin
        assertions = filter(is_assertion, list_members(error))
        note_error(origin, next(assertions, error))


def _note_record(record: logging.LogRecord) -> None:
    fields = vars(record)
    _note_logged(fields.get("msg"))
    for candidates in (fields.get("args"), fields.get("exc_info")):
        if isinstance(candidates, tuple):
            for candidate in candidates:
                _note_logged(candidate)


def _note_line(_logger: logging.Logger, record: logging.LogRecord) -> None:
    """Send a logged error to the report, because the program's handlers may write it to a file."""
    if record.levelno < logging.ERROR:
        return
    with suppress(Exception):  # the handlers report a bad record
        _, error, _ = record.exc_info or (None, None, None)
        cause = "" if error is None else f"\n{type(error).__name__}: {error}"
        note("logged", f"{record.levelname.lower()}\n{record.name}: {record.getMessage()}{cause}"[:LONGEST])


def _note_formatted(_self: object, exc_type: object, exc_value: object, exc_traceback: object, **options: object) -> None:  # noqa: ARG001
    is_cause = options.get("_seen") is not None
    if is_cause or exc_traceback is None or not isinstance(exc_value, BaseException):
        return
    if _name_catcher(exc_value) not in _POOL_WORKERS:
        _note_logged(exc_value)


def _watch_logging() -> None:
    is_enabled = logging.Logger.isEnabledFor

    @wraps(is_enabled)
    def note_and_ask(logger: logging.Logger, level: int) -> bool:
        if level >= logging.WARNING:
            _note_logged(sys.exception())
        return is_enabled(logger, level)

    logging.Logger.isEnabledFor = note_and_ask  # type: ignore[method-assign, assignment]
    _call_after(logging.LogRecord, "__init__", _note_record)
    _call_before(logging.Logger, "callHandlers", _note_line)
    _call_before(traceback.TracebackException, "__init__", _note_formatted)


# -- exceptions that end a thread or a process ----------------------------------------------------


def note_uncaught(error: BaseException) -> None:
    """Report the exception that has ended the main thread."""
    if not isinstance(error, SystemExit | KeyboardInterrupt) and vars(error).get(_SEEN) != "main":
        _report("main", error)


def _note_printed(_kind: object, error: object, _stack: object) -> None:
    """Report the argument of `sys.excepthook`.  Programs and C servers also call that hook for exceptions that they survive."""
    is_called_by_interpreter = sys._getframe(1).f_back is None
    if is_called_by_interpreter and isinstance(error, BaseException) and _name_catcher(error) in _MAINS:
        note_uncaught(error)
    else:
        _note_logged(error)


def _note_last_error() -> None:
    """Report an exception that the program's own `sys.excepthook` has received."""
    error = getattr(sys, "last_value", None)
    if isinstance(error, BaseException) and _name_catcher(error) in _MAINS:
        note_uncaught(error)


def _note_unraisable(event: Any) -> None:
    if event.exc_value is not None:
        _report("thread" if "in thread started by" in (event.err_msg or "") else "finalizer", event.exc_value)


def _end_thread(invoke_hook: Callable[[object], None], thread: object) -> None:
    error = sys.exception()
    if error is not None and not isinstance(error, SystemExit) and type(error).__name__ != "GreenletExit":
        _report("thread", error)
    invoke_hook(thread)


def _watch_ends() -> None:
    make_hook = vars(threading)["_make_invoke_excepthook"]
    vars(threading)["_make_invoke_excepthook"] = lambda: partial(_end_thread, make_hook())
    for name, hook in (("excepthook", _note_printed), ("unraisablehook", _note_unraisable)):
        is_default = getattr(sys, name) is getattr(sys, f"__{name}__")
        _call_before(sys, name, hook)
        if is_default:  # libraries compare the two before they install their own
            setattr(sys, f"__{name}__", getattr(sys, name))
    atexit.register(_note_last_error)


# -- exceptions that the program may retrieve -----------------------------------------------------


def _note_pending(origin: str, error: BaseException) -> str:
    """Report an exception, and return the key by which it can be marked as retrieved."""
    key = f"{os.getpid()}/{next(_numbers)}"
    note_error(origin, error, key)
    return key


def _note_retrieved(holder: object) -> None:
    key = vars(holder).pop(_KEY, None)
    if key is not None:
        note("retrieved", key)


def _is_raised_by_job(error: BaseException) -> bool:
    """Return False for an exception that a program or a broken pool has set on a future."""
    if type(error).__name__ != "BrokenProcessPool" and type(error.__cause__).__name__ == "_RemoteTraceback":
        return True
    return _name_catcher(error) == "concurrent.futures.thread.run"


def _watch_futures(module: Any) -> None:
    def note_failure(future: Any, exception: object) -> None:
        if isinstance(exception, BaseException) and not future.done():
            is_owed = _is_raised_by_job(exception) and _CANCELLED not in vars(future)
            vars(future)[_KEY] = _note_pending("job" if is_owed else "future", exception)

    def note_cancellation(future: Any) -> None:
        vars(future)[_CANCELLED] = True
        if not isinstance(future._exception, AssertionError):
            _note_retrieved(future)

    _call_before(module.Future, "cancel", note_cancellation)
    _call_before(module.Future, "set_exception", note_failure)
    _call_after(module.Future, "exception", _note_retrieved)
    _call_after(module.Future, "_Future__get_result", _note_retrieved)
    if hasattr(module.Future, "_get_snapshot"):  # asyncio's way since Python 3.15, and a process host may run an earlier one
        _call_after(module.Future, "_get_snapshot", _note_retrieved)


def _watch_pools(module: Any) -> None:
    def note_failure(result: object, _index: int, outcome: tuple[bool, Any]) -> None:
        has_succeeded, value = outcome
        if has_succeeded or getattr(result, "_error_callback", None) is not None:
            return
        if _SEEN not in vars(result):  # the caller gets only the first exception of a map
            vars(result)[_SEEN] = True
            vars(result)[_KEY] = _note_pending("job", value)

    def note_if_raised(result: object) -> None:
        if not isinstance(sys.exception(), module.TimeoutError | None):
            _note_retrieved(result)

    for kind in (module.ApplyResult, module.MapResult, module.IMapIterator, module.IMapUnorderedIterator):
        _call_before(kind, "_set", note_failure)
    _call_after(module.ApplyResult, "successful", _note_retrieved)
    _call_after(module.ApplyResult, "get", note_if_raised)
    _call_after(module.IMapIterator, "next", note_if_raised)
    _call_after(module.IMapIterator, "__next__", note_if_raised)


def _watch_commands(module: Any) -> None:
    """Count a command's exception as retrieved when the caller of `subprocess.run` looks at the exit status."""
    failed = threading.local()  # results and errors do not have the process id

    def remember(process: Any) -> None:
        vars(failed)[_KEY] = str(process.pid) if process.returncode else None

    def set_status(result: object, status: int) -> None:
        vars(result)["returncode"] = status
        key = vars(failed).pop(_KEY, None)
        if key is not None:
            vars(result)[_KEY] = key

    def read_status(result: object) -> object:
        _note_retrieved(result)
        return vars(result)["returncode"]

    _call_after(module.Popen, "wait", remember)
    _call_after(module.CalledProcessError, "__init__", lambda _error: _note_retrieved(failed))
    module.CompletedProcess.returncode = property(read_status, set_status)


class _FailedTasks:
    """The failed tasks of one event loop.  Tasks are written in C, so their flags are read after each iteration of the loop."""

    def __init__(self) -> None:
        self._tasks: dict[str, weakref.ref[Any]] = {}
        self._new: list[weakref.ref[Any]] = []

    def add(self, task: Any) -> None:
        if getattr(task, "_log_traceback", False):
            self._new.append(weakref.ref(task))

    def update(self) -> None:
        for key, reference in list(self._tasks.items()):
            task = reference()
            if task is None or not task._log_traceback:  # a freed task has called the loop's handler if it had to
                del self._tasks[key]
                note("retrieved", key)
        while self._new:
            task = self._new.pop(0)()
            if task is not None and task._log_traceback:
                self._tasks[_note_pending("task", task._exception)] = weakref.ref(task)

    def watch_methods(self) -> None:
        """Notice a retrieval while the loop does not run."""
        for key, reference in self._tasks.items():
            task = reference()
            if task is not None:
                for name in ("result", "exception"):
                    setattr(task, name, partial(self._retrieve, key, task, name))

    @staticmethod
    def _retrieve(key: str, task: Any, name: str) -> object:
        note("retrieved", key)
        return getattr(type(task), name)(task)


def _watch_loops(module: Any) -> None:
    base = module.BaseEventLoop
    create_task = base.create_task

    @wraps(create_task)
    def create_and_watch(loop: Any, *arguments: Any, **options: Any) -> Any:
        task = create_task(loop, *arguments, **options)
        task.add_done_callback(loop._killpoint_tasks.add)
        return task

    def note_context(_loop: object, context: dict[str, Any]) -> None:
        error = context.get("exception")
        if isinstance(error, BaseException):
            _report("loop", error)

    base.create_task = create_and_watch
    _call_after(base, "__init__", lambda loop: setattr(loop, "_killpoint_tasks", _FailedTasks()))
    _call_after(base, "_run_once", lambda loop: loop._killpoint_tasks.update())
    _call_after(base, "run_forever", lambda loop: loop._killpoint_tasks.watch_methods())
    _call_before(base, "call_exception_handler", note_context)


# -- installation ---------------------------------------------------------------------------------

_WATCHERS: dict[str, Callable[[Any], None]] = {
    "asyncio.base_events": _watch_loops,
    "concurrent.futures._base": _watch_futures,
    "multiprocessing.pool": _watch_pools,
    "subprocess": _watch_commands,
}


class _WatchingFinder:
    """Hooks the modules of `_WATCHERS` when the program imports them.  To import them here would slow each start."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, _target: ModuleType | None = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name in _WATCHERS else None
        if spec is None:
            return None
        loader: Any = spec.loader
        execute = loader.exec_module

        def execute_and_watch(module: ModuleType) -> None:
            execute(module)
            _WATCHERS[name](module)

        loader.exec_module = execute_and_watch
        return spec


def install(after_import: Mapping[str, Callable[[Any], None]]) -> None:
    """Install all hooks.  `after_import` has further functions to call with a module, by its name."""
    if not hasattr(sys, "exception"):  # the app has executed a Python before 3.11
        note("unwatched", "")
        return
    _watch_logging()
    _watch_ends()
    _WATCHERS.update(after_import)
    for name, watch in _WATCHERS.items():
        if name in sys.modules:
            watch(sys.modules[name])
    sys.meta_path.insert(0, _WatchingFinder)  # type: ignore[arg-type, unused-ignore]
