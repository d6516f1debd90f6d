"""Run the methods of a model on copies of its instances, and detect a faulty model.

Every run is checked for an undeclared exception, a change before a refusal, and a shallow change of shared data.  An **audit** also
watches the calls of clocks and random sources, compares all shared data, and repeats the run with its sets reversed.  The first runs of
each method are audited, then a sample, and all runs that confirm a violation.
"""

from __future__ import annotations

import dis
import gc
import inspect
import sys
import traceback
from collections import Counter
from collections.abc import Callable, Hashable, ItemsView, Iterator, KeysView, Mapping, ValuesView
from functools import cached_property, partial
from random import Random
from types import FrameType, ModuleType
from typing import Any, NamedTuple, NoReturn

from ...history import Value, render
from ...specification import SpecificationError
from ...values.kinds import SCALARS
from .calls import Declaration, Methods, locate
from .choices import CURRENT, Attempt, Bindings, ExcludedValue, Placeholder, ValueNeeded
from .instances import REVERSED, WATCHED, Copier, Fingerprinter, UncopyableError
from .references import References

__all__ = ["Request", "Run", "Runner", "Snapshot", "TooManyCasesError"]

FIRST_AUDITS, AUDIT_INTERVAL = 3, 128

MOST_RUNS = 20_000
"""The most runs of a method for one step of the model.  They take about a second."""

_CLOCKS = ("time", "monotonic", "perf_counter", "process_time", "thread_time", "clock_gettime")

_IMPURE = {
    "time": (*_CLOCKS, *(f"{name}_ns" for name in _CLOCKS)),
    "datetime": ("now", "utcnow", "today"),
    "date": ("today",),
    "posix": ("urandom", "getrandom", "times"),
}
"""The built-in functions that read a clock or entropy, by the name of their module or class."""

_DEFAULT_CLOCKS = {"strftime": 1, "localtime": 0, "gmtime": 0, "ctime": 0, "asctime": 0}
"""The functions of `time` that read the clock if they get no time, with the number of arguments of such a call."""

_LOOP_CLOCKS = {("trio", "current_time"), ("anyio", "current_time"), ("killpoint", "time")}
"""The packages and names of the functions that read an event loop's clock.  They work in a model, because a client's task checks its call."""

_CHOICE_ADVICE = "use any_value() for a value that the server picks, and any_of() for a free choice"


class TooManyCasesError(SpecificationError):
    """One call has too many possible outcomes.  A check reports this as `unknown`."""


class Snapshot:
    """An instance of the model that is never changed again.

    Attributes:
        placeholders: The placeholders in the instance.
        unequal: Each placeholder, with the values and the placeholders that it is known to differ from.
        smaller: The pairs with a placeholder in which the first value is known to be smaller.
    """

    def __init__(
        self,
        instance: Any,
        placeholders: tuple[Placeholder, ...] = (),
        unequal: frozenset[tuple[Placeholder, frozenset[Value]]] = frozenset(),
        smaller: frozenset[tuple[Value, Value]] = frozenset(),
    ) -> None:
        self.instance, self.placeholders, self.unequal, self.smaller = instance, placeholders, unequal, smaller

    @cached_property
    def exact_key(self) -> Hashable:
        """A value that is equal only for snapshots that behave alike."""
        return Fingerprinter(is_ordered=True).describe(self.instance), self.unequal, self.smaller

    @cached_property
    def unordered_key(self) -> Hashable:
        """Like `exact_key`, but without the order of dicts."""
        return Fingerprinter(is_ordered=False).describe(self.instance), self.unequal, self.smaller

    def __repr__(self) -> str:
        instance = Copier({}, {}).copy(self.instance)  # `render` knows only the ordinary containers
        kind: Any = type(instance)
        if kind.__repr__ is not object.__repr__ or not hasattr(instance, "__dict__"):
            return render(instance)
        return f"{kind.__name__}({', '.join(f'{name}={render(value)}' for name, value in vars(instance).items())})"


class Request(NamedTuple):
    """A call without its outcome.  `argument` has the pairs of `keywords`, which are the arguments that the method takes."""

    function: str
    argument: Value
    keywords: Mapping[str, Value]


class Run:
    """One run of a method.

    Attributes:
        instance: The instance after the run.
        error: The exception that ended it.  `ValueNeeded` and `ExcludedValue` are not the model's answers.
        is_refusal: Whether the operation may refuse with that exception.
        place: The line that returned or raised as ` (file:line)`.  A return's line is known only in an audit.
    """

    def __init__(self, instance: Any, attempt: Attempt) -> None:
        self.instance, self.attempt = instance, attempt
        self.result: Any = None
        self.error: BaseException | None = None
        self.is_refusal = False
        self.place = ""

    def describe_answer(self) -> str:
        """Return a predicate for the method's name, such as `returns 3`."""
        if isinstance(self.error, ExcludedValue):
            return f"picks a value unlike {render(self.error.args[0])}"
        if isinstance(self.error, ValueNeeded):
            return f"computes with {self.error.args[0]!r}"
        return f"returns {render(self.result)}" if self.error is None else f"raises {type(self.error).__name__}"

    def summarize(self, bound: Bindings) -> Hashable:
        """Return a value that is equal for runs with the same answer and effect, after binding more placeholders."""
        parts = [Copier(bound, {}).copy(self.result), Copier(bound, {}).copy(self.instance)] if self.error is None else []
        return type(self.error).__name__, Fingerprinter(is_ordered=False).describe(parts)


class _CallWatch:
    """A profile function that notes the first call of a clock or a random source, and the line of the last return."""

    def __init__(self) -> None:
        self.impure = self.returned = ""

    def __call__(self, frame: FrameType, event: str, function: Any) -> None:
        if event == "return" and _is_users(frame):
            self.returned = _locate_frame(frame, frame.f_lineno)
        elif event == "c_call" and _is_impure(function, frame):
            self._note_impure(function.__name__, frame)
        elif event == "call" and (_find_package(frame), frame.f_code.co_name) in _LOOP_CLOCKS:
            self._note_impure(frame.f_code.co_name, frame.f_back)

    def _note_impure(self, name: str, frame: FrameType | None) -> None:
        frames = [each for each, _ in traceback.walk_stack(frame)]
        inside = frames[: next(place for place, each in enumerate(frames) if each.f_globals is globals())]
        caller = next(filter(_is_users, inside), None)
        if self.impure or caller is None:
            return
        if not any(_find_package(each) == "logging" or _is_signal_handler(each) for each in inside):
            self.impure = f"{name}(){_locate_frame(caller, caller.f_lineno)}"


def _is_signal_handler(frame: FrameType) -> bool:
    """Return True if a function has received the frame that it interrupts, as the handler of a check's own timer does."""
    arguments = inspect.getargvalues(frame)
    values = [arguments.locals.get(name) for name in arguments.args]
    if arguments.varargs is not None and isinstance(rest := arguments.locals.get(arguments.varargs), tuple):
        values += rest
    return any(value is frame.f_back for value in values)


def _count_arguments(frame: FrameType) -> int | None:
    """Return the number of arguments of the call that a frame is making, or None if it unpacks them or has keywords."""
    opcode, count = frame.f_code.co_code[frame.f_lasti : frame.f_lasti + 2]
    return count if dis.opname[opcode] == "CALL" else None


def _is_impure(function: Any, caller: FrameType) -> bool:
    owner = getattr(function, "__self__", None)
    if issubclass(type(owner), Random):
        return True
    if not issubclass(type(owner), type | ModuleType):
        return False
    owner_name = getattr(owner, "__name__", "")
    if owner_name == "time" and function.__name__ in _DEFAULT_CLOCKS:
        return _count_arguments(caller) == _DEFAULT_CLOCKS[function.__name__]
    return function.__name__ in _IMPURE.get(owner_name, ())


def _find_package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def _is_users(frame: FrameType) -> bool:
    package = _find_package(frame)
    return package != "killpoint" and package not in sys.stdlib_module_names and not frame.f_code.co_filename.startswith("<frozen")


def _locate_frame(frame: FrameType, line: int) -> str:
    return f" ({frame.f_code.co_filename.rpartition('/')[2]}:{line})"


def _locate_error(error: BaseException) -> str:
    places = [_locate_frame(frame, line) for frame, line in traceback.walk_tb(error.__traceback__) if _is_users(frame)]
    return places[-1] if places else ""


class Runner:
    """Runs the methods of one class during one check.

    Args:
        kind: The class.
        declared: The scenario's operations, or None for a recorded history.
        is_careful: Audit every run, watch the order of dicts, and try both results of comparing the size of a placeholder.

    Attributes:
        initial: The snapshot of a new instance.
        count: The number of runs so far.
        copied: The number of items in the containers that those runs have copied.
        limit: The value of `count` at which a run raises `TooManyCasesError`.

    Raises:
        SpecificationError: from any method, if the model is faulty.
    """

    def __init__(self, kind: type, declared: Mapping[str, Declaration] | None, *, is_careful: bool) -> None:
        self._kind = kind
        self._is_careful = is_careful
        self._references = References(kind)
        self._requests: Counter[str] = Counter()
        self.count = self.copied = 0
        self.limit = MOST_RUNS
        self.initial = self._construct()
        self.methods = Methods(self.initial.instance, declared, self._references.errors)

    def _construct(self) -> Snapshot:
        name, watch = self._kind.__name__, _CallWatch()
        try:
            instance = _call_watched(self._kind, watch)
        except Exception as error:
            advice = "a model is created without arguments, so give `__init__` defaults, or subclass it"
            raise SpecificationError(f"{name}() raised {type(error).__name__}: {error}{_locate_error(error)}; {advice}") from error
        if watch.impure:
            raise SpecificationError(f"{name}() calls {watch.impure}, so it does not always start in the same state")
        try:
            snapshot = Snapshot(Copier({}, {}).copy(instance))
            hash(snapshot.exact_key)
        except Exception as error:
            where = locate(vars(self._kind).get("__init__"))
            raise SpecificationError(f"an instance of {name}{where} is more than data: {error}") from error
        return snapshot

    def run_all(self, snapshot: Snapshot, request: Request, bound: Bindings, *, audits: bool = False) -> list[Run]:
        """Return a run for each combination of the method's choices."""
        number = self._requests[request.function] = self._requests[request.function] + 1
        replacements = WATCHED if self._is_careful else {}
        if not (audits or self._is_careful or number <= FIRST_AUDITS or number % AUDIT_INTERVAL == 0):
            return list(self._run_paths(snapshot, request, bound, replacements, None))
        shared, watch = self._references.describe_shared(), _CallWatch()
        runs = list(self._run_paths(snapshot, request, bound, replacements, watch))
        if watch.impure:
            self.reject(snapshot, request, f"calls {watch.impure}, which is not repeatable: {_CHOICE_ADVICE}.  A model has no clock", "")
        for name, described in self._references.describe_shared().items():
            if shared.get(name) != described:
                self._reject_shared(snapshot, request, name)
        try:
            outcomes = {run.summarize({}) for run in runs}
        except UncopyableError as error:
            self.reject(snapshot, request, f"stores or returns something other than data: {error}")
        if outcomes != {run.summarize({}) for run in self._run_paths(snapshot, request, bound, REVERSED, None)}:
            if outcomes == {run.summarize({}) for run in self._run_paths(snapshot, request, bound, replacements, None)}:
                self.reject(snapshot, request, "depends on the order of a set: return the set, sort it, or use any_of()")
            self.reject(snapshot, request, f"gave two different results or states: {_CHOICE_ADVICE}")
        return runs

    def _run_paths(
        self, snapshot: Snapshot, request: Request, bound: Bindings, replacements: Mapping[type, type], watch: _CallWatch | None
    ) -> Iterator[Run]:
        paths: list[tuple[int, ...]] = [()]
        while paths:
            run = self.run(snapshot, request, bound, paths.pop(), replacements, watch)
            if run.attempt.widths:
                paths += reversed(run.attempt.list_other_paths())
            yield run

    def run(
        self,
        snapshot: Snapshot,
        request: Request,
        bound: Bindings,
        path: tuple[int, ...],
        replacements: Mapping[type, type],
        watch: _CallWatch | None = None,
    ) -> Run:
        """Run a method once on a copy of the snapshot.

        Raises:
            CollisionError: The bindings make two keys equal.
            TooManyCasesError: The limit is reached.
        """
        self.charge(request)
        attempt = Attempt(request[:2], snapshot.placeholders, bound, path, snapshot.smaller, tries_orders=self._is_careful)
        copier = Copier(bound, replacements)
        instance = copier.copy(snapshot.instance)
        self.copied += copier.items
        self._references.find_change()  # other code may change data whose name the model only uses for an attribute
        run = self.call(instance, request, attempt, watch)
        if (name := self._references.find_change()) is not None:
            self._reject_shared(snapshot, request, name)
        if run.is_refusal and _has_changed(snapshot, instance, bound):
            problem = f"changes the state and then {run.describe_answer()}{run.place}"
            self.reject(snapshot, request, f"{problem}: a refusal has no effect, so check first, or return the error as a result", "")
        return run

    def charge(self, request: Request) -> None:
        """Count one run.  Raise `TooManyCasesError` at the limit."""
        self.count += 1
        if self.count > self.limit:
            advice = "give any_of() fewer options, and let replies show the system's choices"
            raise TooManyCasesError(f"{self._format_call(request)} has more than {MOST_RUNS:,} possible outcomes: {advice}")

    def call(self, instance: Any, request: Request, attempt: Attempt, watch: _CallWatch | None = None) -> Run:
        """Run a method on an instance, which it may change."""
        run = Run(instance, attempt)
        method = getattr(instance, request.function)
        token = CURRENT.set(attempt)
        try:
            result = method(**request.keywords) if watch is None else _call_watched(partial(method, **request.keywords), watch)
            run.result = result if type(result) in SCALARS or type(result) is Placeholder else _detach(result)
        except MemoryError:
            raise
        except (Exception, SystemExit, ValueNeeded, ExcludedValue) as error:  # noqa: BLE001  # user code may raise anything
            run.error = error
        finally:
            CURRENT.reset(token)
        if run.error is not None:
            run.is_refusal = isinstance(run.error, Exception) and self.methods.is_refusal(request.function, run.error)
            run.place = _locate_error(run.error)
            run.error.__traceback__ = None  # its frames would keep the search's states alive
        elif watch is not None:
            run.place = watch.returned
        return run

    def _format_call(self, request: Request) -> str:
        keywords = ", ".join(f"{name}={render(value)}" for name, value in request.keywords.items())
        return f"{self._kind.__name__}.{request.function}({keywords})"

    def _reject_shared(self, snapshot: Snapshot, request: Request, name: str) -> NoReturn:
        self.reject(snapshot, request, f"changes {name}, which all instances share: create the state in __init__")

    def reject(self, snapshot: Snapshot, request: Request, problem: str, place: str | None = None) -> NoReturn:
        """Raise the `SpecificationError` for a faulty model.  The default `place` is the method's first line."""
        if place is None:
            place = locate(getattr(self._kind, request.function, None))
        raise SpecificationError(f"the model is faulty: {self._format_call(request)}{place} {problem}.  The state was {snapshot!r:.500}")


def _call_watched(function: Callable[[], Any], watch: _CallWatch) -> Any:
    if sys.getprofile() is not None:  # a profiler in C cannot be restored, and the repeated run still finds most faults
        return function()
    was_collecting = gc.isenabled()
    if was_collecting:
        gc.disable()  # the finalizers of other code's garbage would count as the model's calls
    sys.setprofile(watch)
    try:
        return function()
    finally:
        sys.setprofile(None)
        if was_collecting:
            gc.enable()


def _detach(result: object) -> object:
    """Return the items of an iterator or of a view of a dict, which cannot be copied.  Return any other result unchanged."""
    if isinstance(result, KeysView):
        return set(result)
    if isinstance(result, ItemsView):
        return dict(result)
    return list(result) if isinstance(result, Iterator | ValuesView) else result


def _has_changed(snapshot: Snapshot, instance: Any, bound: Bindings) -> bool:
    """Return True if an instance differs from the snapshot that it was copied from.  Reading a `defaultdict` is no change."""
    if not bound and Fingerprinter(is_ordered=True).describe(instance) == snapshot.exact_key[0]:  # type: ignore[index]
        return False
    before = Copier(bound, {}).copy(snapshot.instance)
    return len({Fingerprinter(is_ordered=True, skips_defaults=True).describe(each) for each in (before, instance)}) > 1
