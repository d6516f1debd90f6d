"""Trace the hosts' functions in one run, number their calls, and pass the events to a listener.

The numbers do not depend on the listener.  A coroutine or generator is one call from its start to its end.  Nothing here refers to a frame
or a value of the program, because that would delay finalizers.
"""

import inspect
import linecache
import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections.abc import Callable, Mapping
from functools import cache, cached_property
from types import CodeType, FrameType, TracebackType
from typing import Any

from ....properties._secrets.secret_patterns import is_secret_name
from ....report.failures.story import SourceLine
from ....report.value_secrets import note_named_secrets
from ....sim.base.frames import is_installed, is_module
from ....sim.base.run_options import RunOptions
from ....sim.cpython.bytecode import find_start, is_leaving_handler, is_return, is_yield
from ....sim.processes.guest.killpoint_secrets import list_code_keys, list_code_names
from ....sim.record import DEATHS, Record
from ....sim.recording.trace import TraceEvent
from ....sim.rerun import Observer
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ....sim.world import World
from ..races.files import is_observed
from ..races.instructions import trace_all_threads
from ..recording import observe_run
from .identities import CREATING_MODULES, Identities
from .places import Layouts, Scope
from .statements import Path, Statement, index_statements

__all__ = ["Call", "Function", "Hook", "Listener", "Tracer"]

Hook = Callable[[FrameType], Any]
"""Looks at a frame of untraced code that starts or resumes.  It may return a trace function for that frame."""

_WORLD = vars(sys.modules[World.__module__])
_LONGEST_SLICE = 1_000_000
"""The most events of a host between two waits.  The watchdog does not count the time in a trace function, so it would miss a spin."""


def _is_call(code: CodeType) -> bool:
    """Return False for comprehensions, lambdas and class bodies, which belong to the statement around them."""
    return code.co_name == "<module>" or (code.co_name[0] != "<" and bool(code.co_flags & inspect.CO_OPTIMIZED))


def _list_starts(statement: Statement) -> list[Path]:
    """Return the operands of a statement, and the objects that they are attributes of."""
    return list(dict.fromkeys(path[:end] for path in statement.operands for end in range(1, len(path) + 1)))


def _index_file(file: str) -> dict[int, Statement]:
    linecache.checkcache(file)
    return index_statements("".join(linecache.getlines(file)))


class Function:
    """A traced function, or the code of a module."""

    def __init__(self, code: CodeType, layouts: Layouts, index: Callable[[str], dict[int, Statement]]) -> None:
        self._index = index
        self.code = code
        self.name = code.co_qualname.replace(".<locals>", "")
        self.scope = Scope(code, layouts)
        self.start = find_start(code)
        self.is_import = code.co_name == "<module>" and is_installed(code.co_filename)
        starred = (code.co_flags & (inspect.CO_VARARGS | inspect.CO_VARKEYWORDS)).bit_count()
        self.parameters = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount + starred]
        self.secrets = [name for name in self.parameters if is_secret_name(name)]
        self.may_meet_object = self.parameters[:1] == ("self",)

    @cached_property
    def statements(self) -> dict[int, Statement]:
        """The statement on each line of the file."""
        return self._index(self.code.co_filename)

    @cached_property
    def names_secret(self) -> bool:
        """Whether a variable, an attribute or a key in its code has the name of a secret."""
        return any(map(is_secret_name, list_code_names(self.code)))

    @cached_property
    def secret_paths(self) -> list[tuple[Path, str]]:
        """The variables and attributes that hold a secret, each with the secret's name."""
        statements = dict.fromkeys(self.statements[line] for _, _, line in self.code.co_lines() if line in self.statements)
        named = [(path, path[-1]) for each in statements for path in _list_starts(each) if is_secret_name(path[-1])]
        aliases = [alias for each in statements for alias in each.aliases]
        return list(dict.fromkeys(named + aliases))

    def note_secrets(self, frame: FrameType) -> None:
        """Remember the current values of the secrets that it mentions, and those inside the operands of its running statement."""
        if not self.names_secret:
            return
        keys = list_code_keys(self.code)
        if statement := self.statements.get(frame.f_lineno):
            for path in _list_starts(statement):
                note_named_secrets(self.scope.find(frame, path).value, "", keys)
        for path, name in self.secret_paths:
            note_named_secrets(self.scope.find(frame, path).value, name, keys)

    def locate(self, line: int) -> SourceLine:
        """Return one of the function's lines."""
        return SourceLine(self.code.co_filename, line, self.code.co_name)


class Call:
    """A running call.  The listener owns `state`, and sets `wants_lines` at the start or at an exception."""

    state: Any = None
    wants_lines = False
    thrown: dict[int, int] | None = None
    """The line of each suspension into which an exception was thrown, by its offset."""

    def __init__(self, function: Function, number: int, parent: Call | None, host: str, time: float) -> None:
        self.function = function
        self.number = number
        self.parent = parent
        self.host = host
        self.time = time


class Listener:
    """The receiver of a tracer's events.  It must not keep frames or values, or run the program's code."""

    def begin(self, world: World) -> None:
        """Prepare for the run."""

    def enter(self, frame: FrameType, call: Call, /) -> None:
        """Look at a call that starts."""

    def step(self, frame: FrameType, call: Call, /) -> None:
        """Look at a line before it runs."""

    def fail(self, frame: FrameType, call: Call, error: BaseException, link: TracebackType | None, /) -> None:
        """Look at an exception that has reached a call."""

    def leave(self, frame: FrameType, call: Call, result: object, /, *, raised: bool) -> None:
        """Look at a call that ends."""

    def event(self, event: TraceEvent) -> None:
        """Look at an event of the trace."""

    def look_at_end(self) -> None:
        """Look at the hosts when the schedule has ended, before any recovery probes."""

    def trace_processes(self, machine: Any) -> Any:
        """Return the `TracedHost` of a process host that starts, or None to leave it untraced."""


class Tracer(Observer):
    """Traces one run.  `calls` has the running calls, and `functions` the code seen so far, both by address.

    Without `functions` it calls only the hooks, and without `packages` it traces only the user's own functions.
    """

    def __init__(self, *, functions: bool = True, packages: bool = True, probes: bool = True) -> None:
        self.world: Any = None
        self.layouts = Layouts()
        self.identities = Identities()
        self.calls: dict[int, Call] = {}
        self.functions: dict[int, Function] = {}
        self.is_over = False
        self.cut: tuple[float, str] | None = None
        """The time and the reason, if tracing ended early."""
        self.longest_slice = _LONGEST_SLICE
        self._slice = self._steps = 0
        self._functions = functions
        self._packages = packages
        self._probes = probes
        self._has_ended = False
        self._count = 0
        self._index = cache(_index_file)
        self._skipped: set[object] = set()
        self._error: Exception | None = None
        self._hooks: dict[int, Hook] = {}
        self._hooked_files: dict[str, bool] = {}
        """Whether each file with a hook is also one of the `CREATING_MODULES`."""

    def add_hooks(self, hooks: Mapping[CodeType, Hook]) -> None:
        """Call a hook for each call of some untraced functions, on any host or on none.  Call this before the run."""
        self._hooks |= {id(code): hook for code, hook in hooks.items()}
        self._hooked_files |= {code.co_filename: is_module(code.co_filename, *CREATING_MODULES) for code in hooks}

    def skip_packages(self) -> None:
        """Trace only the user's own functions from now on."""
        self._packages = False

    def guard(self, function: Callable[..., object], *arguments: object) -> None:
        """Call a function from the trace function of a hook.  An exception ends the tracing, and does not reach the host."""
        try:
            function(*arguments)
        except Exception as error:  # noqa: BLE001
            self._give_up(error)

    def run(self, listener: Listener, schedule: Schedule, scenario: type[Scenario], options: RunOptions) -> Record | None:
        """Run a schedule.  Return None if the scenario's own code fails."""
        skipped = self._skipped

        def start(frame: FrameType, _event: str, _argument: object) -> Any:
            # This runs for every call in the simulator.  Reading a frame's code would be slower, because that calls the audit hook.
            if frame.f_globals.get("__file__") in skipped:
                return None
            try:
                return self._enter(frame)
            except Exception as error:  # noqa: BLE001
                self._give_up(error)
                return None

        self._listener, self._start = listener, start
        record = observe_run(schedule, scenario, self, trace_all_threads(start), options=options)
        self.is_over, self.world = True, None
        if self._error is not None:
            raise self._error
        return record

    def begin(self, world: World) -> None:
        """Start tracing."""
        self.world = world
        self._listener.begin(world)
        world.intercept_process_starts(self._listener.trace_processes)

    def end(self, world: World) -> None:
        """Stop tracing, unless the recovery probes follow and are wanted."""
        self._has_ended = True
        self._listener.look_at_end()
        if world.stopped or not self._probes:
            self.is_over = True

    def event(self, _world: World, event: TraceEvent) -> None:
        """Pass an event on, and forget the calls of a host that has died."""
        if self._probes or not self._has_ended:
            self._listener.event(event)
        if event.kind in DEATHS:
            self.calls = {address: call for address, call in self.calls.items() if call.host != event.host}

    def is_live(self) -> bool:
        """Return True while a live in-process host runs.  The hosts' code also runs during teardown."""
        world = self.world
        if self.is_over or world is None or world.stopped:
            return False
        machine = world.running
        return machine is not None and machine.alive and machine.processes is None

    def list_stack(self, frame: FrameType | None, line: int = 0) -> tuple[tuple[SourceLine, ...], list[Call]]:
        """Return the program's lines and the traced calls on a stack, innermost first.  `line` replaces the innermost line."""
        lines, calls = [], []
        while frame is not None and frame.f_globals is not _WORLD:
            code, call = frame.f_code, self.calls.get(id(frame))
            if is_observed(code.co_filename) and _is_call(code):
                lines.append(SourceLine(code.co_filename, line or frame.f_lineno, code.co_name))
            if call is not None and call.function.code is code:
                calls.append(call)
            frame, line = frame.f_back, 0
        return tuple(lines), calls

    def _give_up(self, error: Exception) -> None:
        """Stop tracing.  Raised in a trace function, the error would be a crash of the host."""
        self.is_over = True
        if isinstance(error, RecursionError):  # the program is about to reach the limit itself
            self.cut = self.world.now, "the program neared the recursion limit"
        else:
            self._error = error

    def _is_spinning(self) -> bool:
        if self._slice != self.world.slices:
            self._slice, self._steps = self.world.slices, 0
        self._steps += 1
        if self._steps > self.longest_slice:
            self.is_over, self.cut = True, (self.world.now, f"{self.world.running.name} took {self.longest_slice:,} steps without waiting")
        return self.is_over

    def _leave_if_over(self) -> None:
        if (self.is_over or (self._has_ended and self.world.stopped)) and sys.gettrace() is self._start:
            sys.settrace(None)  # the rest, such as the control run of the probes, can take far longer than the traced part

    def _is_traced(self, file: str) -> bool:
        return self._functions and is_observed(file) and (self._packages or not is_installed(file))

    def _enter(self, frame: FrameType) -> Any:
        code = frame.f_code
        function = self.functions.get(id(code))
        if (function is None or not self._packages) and not self._is_traced(code.co_filename):
            if code.co_filename in self._hooked_files and not self.is_over:
                hook = self._hooks.get(id(code))
                if hook is not None and self.world is not None and not self.world.stopped:
                    return hook(frame)
                return self.identities.watch(frame, code) if self._hooked_files[code.co_filename] and self.is_live() else None
            file = frame.f_globals.get("__file__")
            is_watched = type(file) is str and (file in self._hooked_files or is_module(file, *CREATING_MODULES))
            if type(file) is str and not is_watched and not self._is_traced(file):
                self._skipped.add(file)
                return None
            return self.identities.watch(frame, code) if self.is_live() else None
        if not self.is_live():
            self._leave_if_over()
            return None
        if function is None:
            if not _is_call(code):
                return None
            function = self.functions[id(code)] = Function(code, self.layouts, self._index)
        call = self.calls.get(id(frame))
        if call is None or call.function is not function or frame.f_lasti <= function.start:
            call = self._add_call(frame, function)
        if call is None:
            return None
        if not call.wants_lines and not call.thrown:
            frame.f_trace_lines = sys.gettrace() is not self._start  # another trace function may need the lines
        return self._trace

    def _add_call(self, frame: FrameType, function: Function) -> Call | None:
        outer, parent = frame.f_back, None
        while outer is not None and outer.f_globals is not _WORLD:
            found = self.calls.get(id(outer))
            if found is not None and found.function.code is outer.f_code:
                parent = found
                parent.function.note_secrets(outer)
                break
            outer = outer.f_back
        # Only the first run of a process imports a package, so those calls would shift the numbers.
        if parent is not None and parent.function.is_import:
            return None
        call = self.calls[id(frame)] = Call(function, self._count + 1, parent, self.world.running.name, self.world.now)
        if function.is_import:
            return call
        self._count += 1
        if function.may_meet_object:
            function.may_meet_object = self.identities.meet(frame, function.code)
        for name in function.secrets:
            note_named_secrets(function.scope.find(frame, (name,)).value, name)
        self._listener.enter(frame, call)
        return call

    def _trace(self, frame: FrameType, event: str, argument: Any) -> Any:
        call = self.calls.get(id(frame))
        try:
            if call is None or call.function.is_import or not self.is_live() or self._is_spinning():
                self._leave_if_over()
                if event == "return" and not self.is_over and not self.world.stopped:  # teardown does not end a call
                    self.calls.pop(id(frame), None)
            elif event == "line":
                if call.thrown:
                    call.thrown = {offset: line for offset, line in call.thrown.items() if line != frame.f_lineno}
                if call.wants_lines and not is_leaving_handler(call.function.code, frame.f_lasti):
                    self._listener.step(frame, call)
            elif event == "return":
                self._leave(frame, call, argument)
            elif event == "exception":
                self._fail(frame, call, argument[1], argument[2])
        except Exception as error:  # noqa: BLE001
            self._give_up(error)
        return self._trace

    def _fail(self, frame: FrameType, call: Call, error: BaseException, link: TracebackType | None) -> None:
        if issubclass(type(error), StopIteration | StopAsyncIteration):  # every `await` and `for` may end with one
            return
        if is_yield(call.function.code, frame.f_lasti):
            call.thrown = {**(call.thrown or {}), frame.f_lasti: frame.f_lineno}
        frame.f_trace_lines = True
        call.function.note_secrets(frame)
        self._listener.fail(frame, call, error, link)

    def _leave(self, frame: FrameType, call: Call, result: object) -> None:
        code, offset = call.function.code, frame.f_lasti
        raised = not is_return(code, offset)
        # An exception leaves at the offset at which it came, even after a `finally`.  That looks like a suspension.
        if raised and is_yield(code, offset) and offset not in (call.thrown or ()):
            return
        call.function.note_secrets(frame)
        if call.function.names_secret:
            note_named_secrets(result)
        if call.function.parameters[:1] == ("self",):  # a wrapper's methods take and return its content
            self.layouts.note_hidden(call.function.scope.find(frame, ("self",)).value)
        self._listener.leave(frame, call, result, raised=raised)
        del self.calls[id(frame)]
