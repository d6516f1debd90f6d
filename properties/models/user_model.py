"""Guard user-written specifications, so that a bug in one gives a clear error instead of a wrong verdict.

A specification can raise, return an unhashable state, or give different results for the same step.  The search's result is then
meaningless.  The guard raises a `SpecificationError` that names the call and the line in the user's file.  `Interrupted` passes through,
because it is not an `Exception`.

Purity cannot be proved, so the guard samples it: it evaluates the first steps twice, and a fraction of the later ones.  Built-in
specifications are tested for purity and are not wrapped.
"""

import os
import sys
import traceback
from collections.abc import Callable, Hashable, Iterable, Sequence
from functools import partial
from pathlib import Path
from types import CodeType
from typing import Any, NoReturn

from ..history import Operation, Outcome, Value, call_text, render
from ..specification import Call, Refusal, Specification, SpecificationError, State, call_of
from ..values.nan import NAN_ADVICE, contains_nan
from .independent import Independent
from .plain.model import PlainModel

__all__ = ["Guarded", "check_outcome_types", "find_unusable_value", "guard_specification", "is_user_written", "validate_call"]

ALWAYS, SOMETIMES = 1000, 16
"""Evaluate each of the first `ALWAYS` steps twice, and after that one step in `SOMETIMES`."""

_PYTHON = Path(os.__file__).parent.as_posix() + "/"

DEEPEST = 200
"""The deepest tuple nesting allowed in a value.  Python compares tuples recursively."""


def guard_specification(specification: Specification, operations: Sequence[Operation] = ()) -> Specification:
    """Wrap a user-written specification in `Guarded`, and return a built-in one unchanged.  `operations` are for error messages."""
    innermost = specification
    while type(innermost) is Independent:
        innermost = innermost.each
    own = type(innermost).__module__.startswith("killpoint.properties.")
    return specification if own or isinstance(specification, Guarded) else Guarded(specification, operations)


def is_user_written(specification: Specification) -> bool:
    """Return True if the result of `guard_specification` is not a built-in model."""
    return isinstance(specification, Guarded | PlainModel)


def validate_call(specification: Specification, call: Call) -> None:
    """Raise `SpecificationError` if a call does not fit.  A plain class is not run, because it may assume the calls before this one."""
    if isinstance(specification, PlainModel):
        specification.make_request(call)
    else:
        specification.step(specification.initial, call)


def check_outcome_types(operations: Iterable[Operation]) -> list[Operation]:
    """Return the operations as a list, after checking that the first has an `Outcome` member.  Checkers compare outcomes by identity.

    Raises:
        SpecificationError: the outcome has another type, as when operations are built by hand with strings.
    """
    given = [*operations]
    if given and type(given[0].outcome) is not Outcome:
        detail = f"not {render(given[0].outcome)}: make them with History([Invoke(...), Complete(...), ...]), which accepts strings"
        raise SpecificationError(f"the outcome of an operation is an Outcome, such as Outcome.OK, and {detail}")
    return given


def find_unusable_value(operations: Sequence[Operation]) -> SpecificationError | None:
    """Return an error for the first argument or result that is unhashable, NaN or nested too deeply.  Return None if there is none."""
    for operation in operations:
        for what, value in (("argument", operation.argument), ("result", operation.result)):
            where = f"the {what} of {operation.process} {operation.function} (operation {operation.id}, event {operation.invoked})"
            if _is_too_deep(value):
                return SpecificationError(f"{where} has more than {DEEPEST} levels of nesting")
            try:
                hash(value)
            except TypeError:
                kind = type(value).__name__
                return SpecificationError(f"{where} is {render(value)}, and a {kind} is not hashable: make it a tuple of values")
            if contains_nan(value):
                return SpecificationError(f"{where} is {render(value)}, {NAN_ADVICE}")
    return None


def _is_too_deep(value: Value) -> bool:
    level = [value]
    for _ in range(DEEPEST):
        level = [inner for outer in level if isinstance(outer, tuple) for inner in outer]
        if not level:
            return False
    return True


class Guarded(Specification):
    """A wrapper that turns the failures of a user-written specification into `SpecificationError`."""

    def __init__(self, specification: Specification, operations: Sequence[Operation] = ()) -> None:
        self.inner = specification
        self._operations = operations
        self._step_count = 0
        # Optional methods fall back to the defaults of `Specification`.
        self._may_enable = self._get_wrapped_method("may_enable")
        self._reducer = self._get_wrapped_method("reducer")
        self._condensed = self._get_wrapped_method("condensed")
        self._in_hindsight = self._get_wrapped_method("in_hindsight")
        self._partition = self._get_wrapped_method("partition")
        self._evidence_of_failure = self._get_wrapped_method("evidence_of_failure")
        self._pure = self._get_wrapped_method("pure")

    def _get_wrapped_method(self, name: str) -> Callable[..., Any]:
        own = getattr(self.inner, name, None)
        return partial(getattr(Specification, name), self.inner) if own is None else own

    @property
    def name(self) -> str:
        """The wrapped specification's name."""
        return str(self._call_guarded(lambda: getattr(self.inner, "name", type(self.inner).__name__), "name"))

    @property
    def initial(self) -> State:
        """The wrapped specification's initial state, checked to be hashable."""
        state: State = self._call_guarded(lambda: self.inner.initial, "initial")
        return self._require_hashable(state, "initial is")

    def step(self, state: State, call: Call) -> State | Refusal:
        """Call the wrapped `step` and validate its result.  Repeat a sample of the calls to detect impurity."""
        asked = self._step_count = self._step_count + 1
        following = self._call_guarded(lambda: self.inner.step(state, call), "step", state, call)
        if following is None:
            self._check_none(state, call)
        elif type(following) is bool or type(following) is tuple:
            self._check_not_legality_flag(following, state, call)
        elif isinstance(following, type) and issubclass(following, Refusal):
            name = following.__name__
            raise SpecificationError(
                f"{self.name}.step returned {name}, the class, {self._describe_step(state, call)}{self._step_location()}; "
                f'it must return one that says why, {name}("...")'
            ).about(self._find_operation(call))
        if following is not None and not isinstance(following, Refusal):
            try:
                hash(following)
            except TypeError, RecursionError:
                self._require_hashable(following, f"step returned, {self._describe_step(state, call)},", call)
        if asked <= ALWAYS or asked % SOMETIMES == 0:
            if isinstance(following, Refusal):
                self._call_guarded(lambda: str(following), "step", state, call)
            again = self._call_guarded(lambda: self.inner.step(state, call), "step", state, call)
            same = isinstance(again, Refusal) if isinstance(following, Refusal) else again == following
            if not same:
                raise SpecificationError(
                    f"{self.name}.step gave different results for the same input: {_format_result(following)} and {_format_result(again)}, "
                    f"{self._describe_step(state, call)}{self._step_location()}; "
                    "it must be a pure function, which changes nothing, and its states must compare by value"
                )
        return following

    def _check_none(self, state: State, call: Call) -> None:
        """Raise if a None result suggests a missing `return`.  None is valid if the state, the initial state or an argument is None."""
        given = call.argument if isinstance(call.argument, tuple) else (call.argument,)
        nothing = None in given and (call.argument is not None or call.result is None)
        if state is None or nothing or self.inner.initial is None:
            return
        raise SpecificationError(
            f"{self.name}.step returned None, {self._describe_step(state, call)}{self._step_location()}; "
            "it must return the next state or a Refusal: is there a `return` missing?"
        ).about(self._find_operation(call))

    def _check_not_legality_flag(self, following: State, state: State, call: Call) -> None:
        """Raise if `step` seems to return `legal` or `(legal, state)`, as in Porcupine.  That value would be mistaken for a state."""
        initial = self.inner.initial
        if type(following) is tuple:
            has_flag = len(following) == 2 and type(following[0]) is bool
            alike = type(initial) is tuple and len(initial) == 2 and type(initial[0]) is bool
        else:
            has_flag, alike = True, initial is None or type(initial) is bool
        if has_flag and not alike:
            raise SpecificationError(
                f"{self.name}.step returned {render(following)}, {self._describe_step(state, call)}{self._step_location()}; "
                "it must return the next state alone, or a Refusal that says why there is none. "
                "If this really is a state, give `initial` the same shape"
            ).about(self._find_operation(call))

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Call the wrapped `may_enable`."""
        return bool(self._call_guarded(lambda: self._may_enable(state, call, other), "may_enable", state, call))

    def reducer(self, calls: Sequence[Call]) -> Callable[[State], State] | None:
        """Call the wrapped `reducer`, and guard the function that it returns."""
        reduce = self._call_guarded(lambda: self._reducer(calls), "reducer")
        if reduce is None:
            return None
        return lambda state: self._require_hashable(self._call_guarded(lambda: reduce(state), "reducer", state), "its reducer gave")

    def condensed(self, calls: Sequence[Call]) -> Specification:
        """Call the wrapped `condensed`, and guard the specification that it returns."""
        other = self._call_guarded(lambda: self._condensed(calls), "condensed")
        return self if other is self.inner else Guarded(other, self._operations)

    def in_hindsight(self, operations: Sequence[Operation]) -> Specification:
        """Call the wrapped `in_hindsight`, and guard the specification that it returns."""
        other = self._call_guarded(lambda: self._in_hindsight(operations), "in_hindsight")
        return self if other is self.inner else Guarded(other, self._operations)

    def partition(self, operation: Operation) -> Hashable:
        """Call the wrapped `partition`, and check that the result is hashable."""
        answer = self._call_guarded(lambda: self._partition(operation), f"partition({operation.describe()})")
        part: Hashable = self._require_hashable(answer, f"partition({operation.describe()}) is")
        return part

    def evidence_of_failure(self, operation: Operation) -> bool:
        """Call the wrapped `evidence_of_failure`."""
        return bool(self._call_guarded(lambda: self._evidence_of_failure(operation), f"evidence_of_failure({operation.describe()})"))

    def pure(self, call: Call) -> bool:
        """Call the wrapped `pure`."""
        return bool(self._call_guarded(lambda: self._pure(call), f"pure({_format_call(call)})"))

    def _describe_step(self, state: State, call: Call) -> str:
        one = self._find_operation(call)
        asked = f"{_format_call(call)}" if one is None else f"{one.describe()} (invoked at event {one.invoked})"
        return f"asked for {asked} in the state {render(state)}"

    def _find_operation(self, call: Call | None) -> Operation | None:
        """Return the first operation that makes this call, or None."""
        return None if call is None else next((one for one in self._operations if call_of(one) == call), None)

    def _call_guarded[Answer](self, function: Callable[[], Answer], what: str, state: State = None, call: Call | None = None) -> Answer:
        try:
            return function()
        except SpecificationError as error:
            error.about(error.operation or self._find_operation(call))
            raise  # its message is already meant for the user
        except MemoryError:
            raise
        except (Exception, SystemExit) as error:  # noqa: BLE001  # user code may raise anything
            self._raise_failure(error, what, "" if call is None else f", {self._describe_step(state, call)}", self._find_operation(call))

    def _raise_failure(self, error: BaseException, what: str, when: str, about: Operation | None) -> NoReturn:
        if isinstance(error, RecursionError) and (deep := find_unusable_value(self._operations)) is not None:
            raise deep from error  # the recursion came from comparing deeply nested values
        detail = f"{type(error).__name__}{f': {error!s:.500}' if str(error) else ''}"
        name = type(self.inner).__name__
        sentence = f"{name}.{what} failed{when}: {detail}{_user_location(error) or self._step_location()}"
        raise SpecificationError(sentence).about(about).with_traceback(error.__traceback__) from error

    def _step_location(self) -> str:
        """Return the source location of the wrapped `step` for a message, or an empty string."""
        code = getattr(getattr(self.inner, "step", None), "__code__", None)
        return f" ({code.co_filename}:{code.co_firstlineno} in {code.co_name})" if isinstance(code, CodeType) else ""

    def _require_hashable(self, value: State, what: str, call: Call | None = None) -> State:
        try:
            hash(value)
        except (TypeError, RecursionError) as error:
            kind = f"a {type(value).__name__}" if isinstance(error, TypeError) else "a value that is nested too deep"
            advice = "it has to be hashable: make it a tuple, a frozenset or a frozen dataclass"
            where = "" if call is None else self._step_location()
            sentence = f"{type(self.inner).__name__}: {what} {kind} ({render(value)}){where}; {advice}"
            raise SpecificationError(sentence).about(self._find_operation(call)) from None
        return value


def _format_call(call: Call) -> str:
    return f"{call_text(call.function, call.argument)} -> {render(call.result) if call.known else 'unknown'}"


def _format_result(following: State | Refusal) -> str:
    return f"a Refusal ({following})" if isinstance(following, Refusal) else render(following)


def _user_location(error: BaseException) -> str:
    """Return the location of the innermost traceback frame in user code, or an empty string."""
    for frame, line in reversed(list(traceback.walk_tb(error.__traceback__))):
        module, code = str(frame.f_globals.get("__name__")), frame.f_code
        is_standard = module.partition(".")[0] in sys.stdlib_module_names and code.co_filename.startswith(_PYTHON)
        if not (is_standard or module.startswith("killpoint.properties.") or code.co_filename.startswith("<")):
            return f" ({code.co_filename}:{line} in {code.co_name})"
    return ""
