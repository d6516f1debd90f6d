"""Let debuggers work inside a host without changing the run.

`sim/cpython/tracing.py` recognises a debugger's callbacks.  This module handles the rest:

- Entering a debugger.  `breakpoint()`, `import pdb` and `pdb.set_trace()` are ordinary calls of the host.  Audit events announce them,
  and the call is marked as the debugger's.
- The standard streams.  Debuggers and pytest's capture assign to `sys.stdout`.  The assignment must not disconnect the hosts from the
  world's log, because printed lines are events of the run.
- Quitting.  pdb raises an exception in the stopped program, which must not count as a crash of the host.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from types import FrameType, ModuleType
from typing import Any

from ..base.frames import walk_frames
from . import driving as running

__all__ = ["EVENTS", "DebuggerQuit", "audit", "call_as_debugger", "guard_streams", "ignoring_breakpoints", "is_traced", "release_streams"]
__all__ += ["instrument"]


EVENTS = frozenset({"builtins.breakpoint", "builtins.input", "import", "pdb.Pdb", "sys._getframe", "sys.settrace"})
"""The audit events that can announce a debugger.  Every `set_trace` function starts by asking `sys._getframe` for its caller."""

_PACKAGES = ("bdb", "pdb", "ipdb", "pudb", "pdbp", "pdbpp", "debugpy", "remote_pdb", "web_pdb")
_PREFIXES = ("pydevd", "_pydev", "_pytest.debugging", "IPython.core.debugger", "IPython.terminal.debugger")


class DebuggerQuit(KeyboardInterrupt):
    """The user quit the debugger inside a run.  Like Ctrl-C, this ends the command or the test session without a verdict."""


def audit(event: str, arguments: tuple[Any, ...]) -> None:
    """Handle one of `EVENTS`.  Only the audit hook calls this."""
    if event == "sys._getframe" and not _is_debugger_frame(arguments[0]):
        return
    if event == "import" and not _is_debugger_module(arguments[0]):
        return
    found = running.current()
    hook = sys._getframe().f_back
    caller = hook.f_back if hook is not None else None
    if found is None or caller is None:
        return
    world, probe = found
    if _is_debugger_frame(caller) and caller.f_code.co_name in ("__init__", "set_trace"):
        _announce_quit(caller.f_locals.get("self"))
    if event == "builtins.input":
        # pdb's `quit` asks whether to end the process, and then raises SystemExit in the host.
        if caller.f_code.co_name == "do_quit" and _is_debugger_frame(caller):
            world.drive.abort(DebuggerQuit("the debugger was quit inside a run"))
    elif event == "sys.settrace":
        if _is_quitting(caller):
            world.drive.abort(DebuggerQuit("the debugger was quit inside a run"))
    elif event in ("builtins.breakpoint", "import"):
        if not probe.is_active(caller, own_callbacks=1):
            probe.mark(caller, only_this_call=True)
    elif _is_debugger_frame(caller) and not probe.in_marked_call(caller):
        while caller.f_back is not None and _is_debugger_frame(caller.f_back):
            caller = caller.f_back
        probe.mark(caller)
    guard_streams()


def call_as_debugger[Result](function: Callable[..., Result], *arguments: object) -> Result:
    """Call `function` in the middle of a run as if it were a debugger: outside every host, and with the watchdog waiting."""
    found = running.current()
    if found is not None:
        frame = sys._getframe()
        if not found[1].in_marked_call(frame):
            found[1].mark(frame)
        del frame  # a frame that holds itself would outlive this call, and keep the host's frames alive
        guard_streams()
    return function(*arguments)


@contextmanager
def ignoring_breakpoints() -> Iterator[None]:
    """Make `breakpoint()` do nothing inside the block.  This is for runs that Killpoint repeats to collect more data."""
    hook, sys.breakpointhook = sys.breakpointhook, lambda *_args, **_kwargs: None
    try:
        yield
    finally:
        sys.breakpointhook = hook


def instrument(frame: FrameType) -> None:
    """Make a suspended frame honour `sys.settrace`.  That call misses the frames of suspended greenlets."""
    monitoring = sys.monitoring
    tool = next((tool for tool in range(6) if monitoring.get_tool(tool) is None), None)
    if tool is not None:
        monitoring.use_tool_id(tool, "killpoint debugger")
        monitoring.set_local_events(tool, frame.f_code, monitoring.events.LINE)  # any change updates the code's instrumentation
        monitoring.set_local_events(tool, frame.f_code, 0)
        monitoring.free_tool_id(tool)


def is_traced() -> bool:
    """Return True if a debugger could stop this thread at any line."""
    if sys.monitoring.get_tool(sys.monitoring.DEBUGGER_ID) is not None:
        return True
    return sys.gettrace() is not None


@cache
def _is_debugger_module(name: str) -> bool:
    return name.partition(".")[0] in _PACKAGES or name.startswith(_PREFIXES)


def _is_debugger_frame(frame: FrameType | None) -> bool:
    name = None if frame is None else frame.f_globals.get("__name__")
    return type(name) is str and _is_debugger_module(name)


def _announce_quit(debugger: Any) -> None:
    """Make a pdb instance abort the run when it quits.  It uses `sys.monitoring`, so no audit event shows that."""
    if not hasattr(debugger, "set_quit") or "set_quit" in vars(debugger):
        return

    def set_quit() -> None:
        found = running.current()
        if found is not None and not _in_nested_prompt(sys._getframe()):
            found[0].drive.abort(DebuggerQuit("the debugger was quit inside a run"))
        type(debugger).set_quit(debugger)

    debugger.set_quit = set_quit


def _is_quitting(caller: FrameType) -> bool:
    """Return True if `caller` is bdb's `set_quit`, unless it only leaves the nested prompt of pdb's `debug` command."""
    return caller.f_code.co_name == "set_quit" and _is_debugger_frame(caller) and not _in_nested_prompt(caller)


def _in_nested_prompt(frame: FrameType | None) -> bool:
    return any(each.f_code.co_name == "do_debug" for each in walk_frames(frame))


# -- the standard streams -----------------------------------------------------------------------------


def _guarded_stream(name: str) -> property:
    """Return an attribute of `sys` through which a debugger gets and sets the stream behind the hosts' stream."""

    def hosts_stream(module: ModuleType) -> Any:
        found = running.current()
        stream = vars(module)[name]
        return stream if found is not None and stream is found[0].drive.streams[name] and running.in_debugger() else None

    def get(module: ModuleType) -> Any:
        stream = hosts_stream(module)
        return vars(module)[name] if stream is None else stream.real

    def assign(module: ModuleType, value: Any) -> None:
        stream = hosts_stream(module)
        if stream is None:
            vars(module)[name] = value
        elif value is not stream:
            stream.real = value

    return property(get, assign)


class _GuardedSys(ModuleType):
    stdout = _guarded_stream("stdout")
    stderr = _guarded_stream("stderr")

    def __new__(cls, *arguments: Any, **options: Any) -> Any:
        return ModuleType(*arguments, **options)  # importlib creates every module with `type(sys)`


def guard_streams() -> None:
    """Redirect a debugger's use of `sys.stdout` and `sys.stderr`.  This slows all attributes of `sys`, so runs start without it."""
    if type(sys) is ModuleType:
        sys.__class__ = _GuardedSys


def release_streams() -> None:
    """Undo `guard_streams`."""
    if type(sys) is _GuardedSys:
        sys.__class__ = ModuleType  # type: ignore[assignment]  # back to the base class
