"""Trace the Python code of a process for one question, and send the events that it asks about.  `call_tracing.py` is the other side.

Each event is sent at once, so a kill loses none.  Every question counts the same calls, which keeps their numbers valid.  The standard
library is left out.  So are the imports of installed modules and finalizers, whose times depend on caches and on the tracer.  That
includes an installed copy of the project, because a zygote may have imported it.
"""

from __future__ import annotations

import atexit
import ctypes
import dis
import gc
import json
import os
import re
import sys
import threading
from functools import cache, lru_cache
from traceback import walk_tb
from types import CodeType, FrameType, MethodType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING or __package__:
    from .killpoint_notes import (
        CALLS,
        FULL_LEVELS,
        IS_OPEN,
        LAST_LEVEL,
        LONGEST,
        MEMORY,
        OBJECTS,
        OMITTED,
        QUESTION,
        SIZE,
        WORDS,
        format_message,
        note,
    )
    from .killpoint_secrets import MAY_BE_SECRET, list_code_keys, list_code_names, list_named_strings
    from .killpoint_values import Values, address_of, list_fields
else:
    from killpoint_notes import (
        CALLS,
        FULL_LEVELS,
        IS_OPEN,
        LAST_LEVEL,
        LONGEST,
        MEMORY,
        OBJECTS,
        OMITTED,
        QUESTION,
        SIZE,
        WORDS,
        format_message,
        note,
    )
    from killpoint_secrets import MAY_BE_SECRET, list_code_keys, list_code_names, list_named_strings
    from killpoint_values import Values, address_of, list_fields

_UNTRACED = (os.path.dirname(os.__file__) + "/", "<frozen ", "<attrs ")  # noqa: PTH120
_SCHEDULER = re.compile(r"/(?:site|dist)-packages/(?:trio|outcome|sniffio|attr|sortedcontainers)/")
"""trio and the packages that its scheduler calls, which in-process hosts leave out too."""
_HERE = os.path.dirname(__file__)  # noqa: PTH120
_YIELDS = (dis.opmap["YIELD_VALUE"], dis.opmap["RESUME"])
_RETURNS = (dis.opmap["RETURN_VALUE"], dis.opmap.get("RETURN_CONST"))
_UNWINDING = [dis.opmap.get(name) for name in ("PUSH_EXC_INFO", "CLEANUP_THROW", "END_ASYNC_FOR", "RERAISE", "SWAP")]
"""These three must match `cpython/bytecode.py`."""
_IS_FUNCTION, _STARRED = 0b1, 0b1100
"""The flags of a function's code, and of code with `*args` and `**kwargs`."""
_OUTSIDE, _DROPPED = -1, -2
_MOST_CALLERS = 6
_MOST_REPEATS = 20
"""The failed look-ups that one instruction sends, unless the question wants routine exceptions."""
_encode = json.JSONEncoder(ensure_ascii=False, check_circular=False).encode


def _send(*fields: object) -> None:
    note("traced", _encode(fields))


@lru_cache(256)
def _send_secret(names: tuple[str, ...], value: str | bytes) -> None:
    _send("secret", names, value if isinstance(value, str) else value.decode(errors="replace"))


def _send_secrets_in(value: object, name: str, keys: list[str] | None = None) -> None:
    for names, text in list_named_strings(value, name, keys or ()):
        _send_secret(names, text[: 2 * LONGEST])


@lru_cache(256)
def _send_hidden(value: str, is_wrapped: bool) -> None:
    _send("hidden", value, is_wrapped)


def _list_parameters(code: CodeType) -> tuple[str, ...]:
    return code.co_varnames[: code.co_argcount + code.co_kwonlyargcount + (code.co_flags & _STARRED).bit_count()]


@cache
def _list_variables(code: CodeType) -> dict[int | None, list[list[str]]]:
    """Return the variables of each line, each with the attributes that follow it."""
    lines: dict[int | None, list[list[str]]] = {}
    path: list[str] = []
    for each in dis.get_instructions(code):
        if each.opname in ("LOAD_ATTR", "STORE_ATTR"):
            path.append(each.argval)
        elif each.positions and any(word in each.opname for word in ("_FAST", "_DEREF", "_GLOBAL", "E_NAME", "D_NAME")):
            for name in each.argval if isinstance(each.argval, tuple) else (each.argval,):
                path = [name]
                lines.setdefault(each.positions.lineno, []).append(path)
        elif each.opname != "COPY":
            path = []
    return lines


@cache
def _list_spans(code: CodeType) -> dict[int, set[int]]:
    """Return the lines of the expressions that include each line."""
    spans: dict[int, set[int]] = {}
    for first, last, _, _ in code.co_positions():
        lines = range(first or 0, (last or 0) + 1)
        for line in lines:
            spans.setdefault(line, set()).update(lines)
    return spans


@cache
def _names_secret(code: CodeType) -> bool:
    return any(map(MAY_BE_SECRET.search, list_code_names(code)))


@cache
def _list_secret_paths(code: CodeType) -> list[tuple[list[str], str]]:
    """Return the variables and attributes in a function that may hold a secret, each with the secret's name."""
    paths = (path for line in _list_variables(code).values() for path in line)
    found = [(path[:end], name) for path in paths for end, name in enumerate(path, 1) if MAY_BE_SECRET.search(name)]
    key = ""
    for each in dis.get_instructions(code):  # as in `word = read()["password"]`, or with `get`
        if each.opname.startswith("STORE_FAST") and key:
            found.append(([each.argval[0] if isinstance(each.argval, tuple) else each.argval], key))
        if each.opname in ("LOAD_CONST", "LOAD_ATTR"):
            key = each.argval if isinstance(each.argval, str) and MAY_BE_SECRET.search(each.argval) else ""
        elif each.opname not in ("BINARY_SUBSCR", "BINARY_OP", "PRECALL", "CALL"):
            key = ""
    return found


def _send_secrets_of(frame: FrameType, values: Values) -> None:
    """Send the secrets that a call may pass on under another name."""
    if not _names_secret(frame.f_code):
        return
    running, keys = _list_variables(frame.f_code).get(frame.f_lineno, ()), list_code_keys(frame.f_code)
    operands = [(path[:end], "") for path in running for end in range(1, len(path) + 1)]
    for path, name in _list_secret_paths(frame.f_code) + operands:
        value: Any = frame.f_locals.get(path[0], frame.f_globals.get(path[0]))
        for attribute in path[1:]:
            values.note_hidden(value)
            value = list_fields(value).get(attribute)
        _send_secrets_in(value, name, keys)


def _find_caller(frame: FrameType) -> Any:
    caller = frame.f_back
    while caller is not None and type(caller.f_trace) is not MethodType:
        caller = caller.f_back
    return caller


def _list_handled() -> list[int]:
    """Return the addresses of the exception that is being handled, and of its contexts."""
    handled, error = [], sys.exception()
    while error is not None and address_of(error) not in handled:
        handled.append(address_of(error))
        error = error.__context__
    return handled


def _ignore(*_arguments: object) -> None:
    return None


def _await_result(_state: object, _frame: FrameType, event: str, argument: object) -> None:
    """Send the secrets in the result of a call that has no row."""
    if event == "return":
        _send_secrets_in(argument, "")


class _Function:
    """The facts about a code object that each of its calls needs."""

    def __init__(self, code: CodeType, subject: object, only: str) -> None:
        self.code = code  # this keeps its address in use
        file, name = code.co_filename, code.co_name
        is_installed = "/site-packages/" in file or "/dist-packages/" in file
        is_function = name[:1] != "<" and code.co_flags & _IS_FUNCTION
        self.is_traced = (is_installed or not file.startswith(_UNTRACED)) and not file.startswith(_HERE)
        self.is_traced &= bool(is_function) or name == "<module>"
        self.is_traced &= name == "<module>" or not _SCHEDULER.search(file)  # an import must be seen to be skipped
        self.is_finalizer = name == "__del__"
        self.is_import = is_installed and name == "<module>"
        self.is_constructor = name == "__init__" and code.co_argcount > 0
        self.is_subject = f".{code.co_qualname}".replace(".<locals>", "").endswith(f".{subject}")
        self.is_included = only in file
        self.parameters = _list_parameters(code)
        self.secrets = list(filter(MAY_BE_SECRET.search, self.parameters))
        self.has_extras = self.is_finalizer or self.is_import or self.is_constructor or bool(self.secrets)
        self.rest: Any = _await_result if self.is_traced and _names_secret(code) else _ignore
        self.key = file, code.co_qualname, code.co_firstlineno


class _Call:
    """A call whose events are sent.

    The trace function of any other call is bound to a tuple: its number, the nearest `_Call` above it, and the level of its callees.  That
    level is `_OUTSIDE` for a call outside the tree, and `_DROPPED` if there was no room for it.
    """

    def __init__(self, tracer: _Tracer, number: int, level: int) -> None:
        self.tracer, self.number, self.level, self.pid = tracer, number, level, tracer.pid
        self.hidden = 0
        self._lines: set[int] = set()
        self._errors: dict[int, int] = {}
        """The address of each exception that the call is handling, by its offset.  A reference would keep its frames alive."""

    def follow(self, frame: FrameType, event: str, argument: Any) -> None:
        if self.pid != self.tracer.pid:  # the call has forked, and its rows follow the parent
            frame.f_trace = MethodType(self.tracer.rest, (self.number, self, self.level + 1))
            frame.f_trace(frame, event, argument)
        elif event == "line":
            self._step(frame)
        elif event == "exception" and not isinstance(argument[1], StopIteration | StopAsyncIteration):
            self._fail(frame, argument[1], argument[2])
        elif event == "return":
            instruction = frame.f_code.co_code[frame.f_lasti]
            if instruction not in _YIELDS or frame.f_lasti in self._errors:
                if frame.f_code.co_name == "__init__":  # a wrapper's content is among the arguments
                    self.tracer.values.note_hidden(frame.f_locals.get("self"))
                _send_secrets_of(frame, self.tracer.values)
                _send_secrets_in(argument, "")
                result = "" if self.tracer.kind == "errors" else self.tracer.values.format(argument)
                self._send("leave", frame, result, instruction not in _RETURNS, self.hidden)

    def _send(self, event: str, frame: FrameType, *fields: object) -> None:
        variables = self.tracer.read_variables(frame, self._lines) if self._lines else {}
        _send(event, self.pid, self.number, frame.f_lineno or 0, frame.f_lasti, variables, *fields)

    def _step(self, frame: FrameType) -> None:
        kind, handled = self.tracer.kind, None
        if self._errors and frame.f_code.co_code[frame.f_lasti] not in _UNWINDING:
            handled = _list_handled()
            self._errors = {offset: address for offset, address in self._errors.items() if address in handled}
            frame.f_trace_lines = bool(self._errors) or kind == "lines"
        if kind != "calls":
            self._send("step", frame, handled)
        if kind == "lines":
            self._lines = _list_spans(frame.f_code).get(frame.f_lineno, set())

    def _fail(self, frame: FrameType, error: BaseException, link: Any) -> None:
        self._errors[frame.f_lasti] = address_of(error)
        frame.f_trace_lines = True
        if self.tracer.kind != "errors":
            self._send("fail", frame, self.tracer.values.format(error))
            return
        has_passed = _has_passed(link)
        base = next(base.__name__ for base in type(error).__mro__ if base.__module__ == "builtins")
        self._send("meet", frame, address_of(error), type(error).__name__, base, format_message(error, 25 * LONGEST), has_passed)


def _has_passed(link: Any) -> bool:
    """Return True if a deeper call of a traceback has sent its exception."""
    return any(type(getattr(each.f_trace, "__self__", None)) is _Call for each, _ in walk_tb(link and link.tb_next))


def _read_state(frame: Any) -> tuple[int, _Call | None, int]:
    state = frame.f_trace.__self__
    return state if type(state) is tuple else (state.number, state, state.level + 1)


class _Tracer:
    def __init__(self, words: memoryview, question: dict[str, Any]) -> None:
        self.kind: str = question["kind"]
        self.values = Values(is_full=question["full"], on_hidden=None if question.get("shows_secrets") else _send_hidden)
        self.pid = os.getpid()
        self.rest: Any = self._await_error if self.kind == "errors" else _ignore
        self._words = words
        self._host, self._only, self._subject = question["host"], question["only"] or "", question["subject"]
        self._wants_all = self.kind == "calls" and self._subject is None
        self._functions: dict[int, _Function] = {}
        self._has_roots = False
        self._skips_routine = question["since"] is None
        self._repeats: dict[tuple[int, int], int] = {}
        self._before_collection: Any = None

    def enter(self, frame: Any, _event: str, _argument: object) -> Any:
        """Count a new call, and return its trace function.  This runs for every call, so its usual path calls no other function."""
        function = self._functions.get(address_of(frame.f_code)) or self._add_function(frame.f_code)
        if not function.is_traced or frame.f_trace is not None:  # a resumed frame keeps its trace function
            return None
        frame.f_trace_lines = False
        if function.has_extras:
            if function.is_finalizer or (function.is_import and frame.f_globals.get("__name__") != "__main__"):
                sys.settrace(_ignore)
                return lambda _frame, event, _argument: sys.settrace(self.enter) if event == "return" else None
            self._read_arguments(frame, function)
        words = self._words
        number = words[CALLS] = words[CALLS] + 1
        is_root = words[IS_OPEN] if self._wants_all else function.is_subject or number == self._subject
        if is_root or (self._has_roots and words[IS_OPEN]):
            return self._place(frame, function, number, is_root=is_root)
        return MethodType(function.rest if self.rest is _ignore else self.rest, (number, None, _OUTSIDE))

    def _add_function(self, code: CodeType) -> _Function:
        function = self._functions[address_of(code)] = _Function(code, self._subject, self._only)
        if function.is_traced and (self._only or isinstance(self._subject, str)):  # for the nearest names
            _send("function", function.key)
        return function

    def _read_arguments(self, frame: FrameType, function: _Function) -> None:
        """Number a new object, and send the secrets, which may reach a row under another name."""
        variables = frame.f_locals
        if function.is_constructor and not self.values.find_label(value := variables.get(function.parameters[0])):
            self._words[OBJECTS] += 1
            self.values.set_label(value, f"{self._host}.{self._words[OBJECTS]}")
        for name in function.secrets:
            _send_secrets_in(variables.get(name), name)

    def _place(self, frame: FrameType, function: _Function, number: int, *, is_root: object) -> Any:
        """Return the trace function of a call that may belong to the answer."""
        caller = _find_caller(frame)
        _, above, level = _read_state(caller) if caller else (0, None, _OUTSIDE)
        if self._wants_all and above is not None and above.pid != self.pid:  # a forked worker has its own trees
            above, level = None, _OUTSIDE
        if self.kind == "lines":
            if above is not None and not is_root:
                _send("callee", function.key, number, (above.pid, above.number))
            level = _OUTSIDE
        if level == _OUTSIDE and not is_root:
            return MethodType(function.rest, (number, None, _OUTSIDE))
        if level == _OUTSIDE:
            level, self._has_roots = 0, True
        if not function.is_included and (above is not None or self._wants_all):
            return MethodType(function.rest, (number, above, level))
        if level != _DROPPED and not self._words[FULL_LEVELS] >> min(level, LAST_LEVEL) & 1:
            return self._begin(frame, number, above, level)
        if above is not None:
            above.hidden += 1
        elif level == 0:
            self._words[OMITTED] += self._words[IS_OPEN]
        return MethodType(function.rest, (number, above, _DROPPED))

    def _begin(self, frame: FrameType, number: int, above: _Call | None, level: int) -> Any:
        """Send the start of a call, and return its trace function.  The root of a tree is sent with its callers."""
        function = self._functions[address_of(frame.f_code)]
        arguments: dict[str, str] = {}
        lines: set[int | None] = set()
        callers: list[object] = []
        if self.kind != "errors":
            holder = frame
            while holder is not None:
                _send_secrets_of(holder, self.values)
                self._note_hidden_in(holder)
                holder = _find_caller(holder)
            variables = frame.f_locals
            for name in function.parameters:
                _send_secrets_in(variables.get(name), name)
            arguments = self.values.format_arguments({name: variables.get(name) for name in function.parameters})
        if self.kind == "lines":
            frame.f_trace_lines = True
            lines = {line for _, _, line in frame.f_code.co_lines()}
        caller = frame
        while above is None and len(callers) < (1 if self.kind == "errors" else _MOST_CALLERS) and (caller := _find_caller(caller)):
            callers.append((self._functions[address_of(caller.f_code)].key, _read_state(caller)[0], caller.f_lineno or 0))
        _send("enter", function.key, self.pid, number, above and (above.pid, above.number), level, arguments, list(lines), callers)
        return _Call(self, number, level).follow

    def _note_hidden_in(self, frame: FrameType) -> None:
        """Send the hidden content of the objects that a function names, which it may unwrap and pass on."""
        variables = frame.f_locals
        for name in (*frame.f_code.co_varnames, *frame.f_code.co_names):
            self.values.note_hidden(variables.get(name, frame.f_globals.get(name)))

    def _await_error(self, state: tuple[int, None, int], frame: Any, event: str, argument: Any) -> None:
        if event != "exception" or argument[0] is StopIteration:
            return
        if self._skips_routine and argument[0] in (KeyError, AttributeError, IndexError, GeneratorExit):
            site = address_of(frame.f_code), frame.f_lasti
            self._repeats[site] = self._repeats.get(site, 0) + 1
            if self._repeats[site] > _MOST_REPEATS and not _has_passed(argument[2]):
                return
        frame.f_trace = self._begin(frame, state[0], None, 0)
        frame.f_trace(frame, event, argument)

    def read_variables(self, frame: FrameType, lines: set[int]) -> dict[str, str]:
        """Return the values that some lines name.  A path ends before a method or a property."""
        _send_secrets_of(frame, self.values)
        found, variables = {}, frame.f_locals
        paths = _list_variables(frame.f_code)
        parameters = _list_parameters(frame.f_code)
        for name, *attributes in (path for line in lines for path in paths.get(line, ())):
            path = [name]
            value = variables[name] if name in variables else frame.f_globals.get(name, sys)
            if type(value) is type(sys) or (callable(value) and name not in variables):
                continue
            for attribute in attributes:
                self.values.note_hidden(value)
                fields = list_fields(value)
                if attribute not in fields:
                    break
                path.append(attribute)
                value = fields[attribute]
            _send_secrets_in(value, path[-1])
            is_argument = len(path) == 1 and name in parameters
            found[".".join(path)] = self.values.format_argument(value) if is_argument else self.values.format(value)
        return found

    def skip_collection(self, phase: str, _details: object) -> None:
        """Suspend tracing during a garbage collection.  This is also the occasion to notice that tracing has ended."""
        if phase == "stop":
            sys.settrace(self._before_collection)
            return
        self._before_collection = sys.gettrace()
        if self._before_collection in (self.enter, _ignore):
            sys.settrace(_ignore)
        elif _find_caller(sys._getframe()) is not None:
            _send("untraced")


def install() -> None:
    """Trace this thread, and the threads and forks that follow."""
    map_memory = ctypes.PyDLL(None).mmap  # the module `mmap` would take one of the program's descriptors
    map_memory.restype = ctypes.c_void_p
    read_and_write, shared = 3, 1
    address = map_memory(None, ctypes.c_size_t(8 * WORDS), read_and_write, shared, MEMORY, ctypes.c_long(QUESTION))
    words = memoryview((ctypes.c_int64 * WORDS).from_address(address)).cast("B").cast("q")
    tracer = _Tracer(words, json.loads(os.pread(MEMORY, words[SIZE], QUESTION + 8 * WORDS)))
    os.register_at_fork(after_in_child=lambda: setattr(tracer, "pid", os.getpid()))
    gc.callbacks.append(tracer.skip_collection)
    atexit.register(sys.settrace, None)  # the interpreter clears this module before the last finalizers
    threading.settrace(tracer.enter)
    sys.settrace(tracer.enter)
