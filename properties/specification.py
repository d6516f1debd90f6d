"""Sequential specifications, which Knossos and Porcupine call models.

A specification defines how an object behaves when its operations run one at a time.  Linearizability (Herlihy & Wing 1990) compares a
concurrent history with it.  `step(state, call)` is a pure function that returns the next state, or a `Refusal` (Knossos's `inconsistent`)
that explains why the call cannot have this result in this state.  States are immutable and hashable, because the search interns them and
computes each step only once.

**Unknown outcomes.**  A call that ended `info` has no known result.  `step` must accept it whenever it could have happened, and return a
single next state.  If the effect itself is unknown, such as the log index of a write that timed out, the state can hold a placeholder that
later observations fill in.

**Failed operations** did not take effect, so they are dropped, as in Knossos.  A failed compare-and-set can be an exception, because it
observed a value other than the expected one.  Porcupine's etcd model uses this.  It is sound only if `fail` always means a failed
comparison, so it is optional (see `CasRegister`).

**Hints** are optional methods that prune the search (`HINTS`).  A subclass inherits them only while it has the same behavior as its base.
If it overrides `step`, for example, only the hints that it defines itself are used (see `overridden`).

Prior art: Knossos's `model.clj` and Porcupine's `Model`.  Porcupine's users often ask for explained refusals (its issues 4, 21 and 37).
"""

from abc import abstractmethod
from collections.abc import Callable, Hashable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import fields, is_dataclass
from functools import partial
from typing import Any, NamedTuple, Protocol, Self

from ._support.phrases import join_with_and
from .history import INFO, HistoryError, Operation, Outcome, Value, render

__all__ = [
    "ArgumentError",
    "Call",
    "NotEmpty",
    "NotStringError",
    "Refusal",
    "Specification",
    "SpecificationError",
    "State",
    "UnknownFunctionError",
    "call_of",
    "overridden",
    "unknown_of",
]

type State = Any
"""An immutable, hashable value.  Only the model knows its type."""


class Call(NamedTuple):
    """The part of an operation that a specification sees.  Operations with equal calls are interchangeable for the specification.

    Attributes:
        function: The operation's name, such as `read`.
        argument: The operation's argument.
        result: The value that it returned.  Ignore it unless `known` is true.
        outcome: How the operation ended.
    """

    function: str
    argument: Any
    result: Any = None
    outcome: Outcome = Outcome.OK

    @property
    def known(self) -> bool:
        """False if the operation ended `info`.  It may or may not have taken effect, and its result is unknown."""
        return self.outcome is not INFO


call_from_tuple: Callable[[tuple[str, Value, Value, Outcome]], Call] = partial(tuple.__new__, Call)
"""A fast `Call` constructor that takes a tuple of all four fields.  It takes half the time of `Call(...)`."""


def call_of(operation: Operation) -> Call:
    """Return the `Call` of an operation."""
    return call_from_tuple((operation.function, operation.argument, operation.result, operation.outcome))


def unknown_of(operation: Operation) -> Call:
    """Return an operation's call with its outcome set to `info`.  This is used to validate only the function and the argument."""
    return Call(operation.function, operation.argument, None, Outcome.INFO)


class Refusal:
    """The result of a step that is illegal in the given state, with the reason.

    The message is formatted only when it is read, because a search can create millions of these objects.

    Args:
        template: The reason, with one `{}` for each value.  If there are no values, it is used literally, including any braces.
        *values: The values to insert.

    Example:
        >>> str(Refusal("the register holds {}, not {}", 1, 2))
        'the register holds 1, not 2'
    """

    __slots__ = ("_template", "_values")

    def __init__(self, template: str, *values: Value) -> None:
        self._template = template
        self._values = values

    def __str__(self) -> str:
        return self._template.format(*map(render, self._values)) if self._values else self._template

    def __repr__(self) -> str:
        return f"Refusal({str(self)!r})"


class Impossible(Refusal):
    """A refusal of a call that is illegal in every state."""


class NotEmpty(Refusal):
    """A refusal of a call that found a container empty, although it holds `value`."""

    __slots__ = ("value",)

    def __init__(self, value: Value) -> None:
        super().__init__("{} is in it, so it is not empty", value)
        self.value = value


class SpecificationError(HistoryError):
    """An operation does not fit the specification, or the specification itself is faulty.

    Typical causes are an unknown function and an argument of the wrong shape.

    Attributes:
        operation: The offending operation, if known.
    """

    operation: Operation | None = None

    def about(self, operation: Operation | None) -> Self:
        """Set `operation` and return this error."""
        self.operation = operation
        return self


class UnknownFunctionError(SpecificationError):
    """The specification has no function of this name.  `functions` lists the ones that it has."""

    def __init__(self, name: str, function: str, *functions: str) -> None:
        super().__init__(f"{name} has no operation {function!r}; it has {join_with_and(functions)}")
        self.functions = functions


class ArgumentError(SpecificationError):
    """An argument has the wrong shape.  `form` describes the expected one, such as "a number"."""

    def __init__(self, name: str, function: str, form: str, argument: Value) -> None:
        super().__init__(f"{name}: the argument of {function} is {form}, not {render(argument)}")


class NotStringError(SpecificationError):
    """A value has to be a string.  `problem` is the message without the advice for scenarios."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.problem = problem

    def __str__(self) -> str:
        return f"{self.problem} (in a scenario, draw the values with unique.text())"


AROUND: AbstractSet[str] = frozenset({"initial", "partition", "evidence_of_failure"})
"""Members that choose the initial state and the operations to check, but do not affect what a step does."""

HINTS: Mapping[str, AbstractSet[str]] = {
    "may_enable": AROUND,
    "reducer": AROUND,
    "pure": AROUND,
    "condensed": frozenset(),
    "in_hindsight": frozenset(),
}
"""The optional methods that speed up a search.  Each maps to the members that a subclass can override without invalidating the hint."""


def overridden(kind: type, base: type) -> frozenset[str]:
    """Return the names of the methods and properties in which the subclass `kind` changes the behavior of `base`.

    Hints, `name`, data attributes and implementations of abstract methods do not count.
    """
    parameters = {one.name for one in fields(base)} if is_dataclass(base) else set()
    names = {name for one in base.__mro__ for name in vars(one) if not name.startswith("__")}
    found = set()
    for name in names - parameters - HINTS.keys() - vars(Protocol).keys() - {"name"}:
        given, inherited = _raw_attribute(kind, name), _raw_attribute(base, name)
        if given is not inherited and not getattr(inherited, "__isabstractmethod__", False) and (_is_code(given) or _is_code(inherited)):
            found.add(name)
    return frozenset(found)


def _raw_attribute(kind: type, name: str) -> object:
    """Look up a class attribute without invoking descriptors.  Return None if it is missing."""
    return next((vars(one)[name] for one in kind.__mro__ if name in vars(one)), None)


def _is_code(attribute: object) -> bool:
    return callable(attribute) or hasattr(attribute, "__get__")


class Specification(Protocol):
    """A sequential model of an object: its initial state and its legal steps.

    To write your own, subclass this class and define `initial` and `step`.  The other methods are optional.  Any object with the same
    methods also works.  Values are compared with `==`.

    Example:
        >>> class Toggle(Specification):
        ...     initial = False
        ...
        ...     def step(self, state, call):
        ...         if call.function == "flip":
        ...             return not state
        ...         if call.known and call.result != state:
        ...             return Refusal("the switch is {}", state)
        ...         return state
        >>> Toggle().step(False, Call("read", None, True))
        Refusal('the switch is False')
    """

    def __init_subclass__(cls, **options: object) -> None:
        """Reset the inherited hints of a subclass that changes its base's behavior, because they may no longer be true."""
        super().__init_subclass__(**options)
        for hint, others in HINTS.items():
            given, none = _raw_attribute(cls, hint), vars(Specification)[hint]
            if given is not none and hint not in vars(cls):
                base = next(one for one in cls.__bases__ if _raw_attribute(one, hint) is given)
                if overridden(cls, base) - others:
                    setattr(cls, hint, none)

    @property
    def name(self) -> str:
        """The name used in verdicts, such as `Register`.  The default is the class name."""
        return type(self).__name__

    @property
    @abstractmethod
    def initial(self) -> State:
        """The state before any operation."""
        ...

    @abstractmethod
    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply one call to a state.  This must be a pure function.

        Args:
            state: The state before the call.
            call: The call.  Ignore its result unless `call.known` is true.

        Returns:
            The next state, or a `Refusal` if the call is illegal in `state`.  None is accepted as a state only if `state` or `initial` is
            None, or the call passes None as an argument.  Otherwise it is reported as a missing `return`.

        Raises:
            SpecificationError: the function is unknown, or the argument has the wrong shape.
        """
        ...

    def may_enable(self, state: State, call: Call, other: Call) -> bool:  # noqa: ARG002  # used by subclasses
        """Return False if `other` cannot help to make `call` legal.  Return True if in doubt.

        The contract: no sequence of calls that all give False leads from `state` to a state in which `call` is legal.  The search
        backtracks at once if no operation that can still come first may enable `call`.  This keeps histories of appends tractable, where
        every order leads to a different state.

        Args:
            state: The current state.
            call: A call that is illegal in `state`.
            other: A call that could be linearized before `call`.
        """
        return True

    def reducer(self, calls: Sequence[Call]) -> Callable[[State], State] | None:  # noqa: ARG002  # used by subclasses
        """Return a function that maps each state to a representative of the states that `calls` cannot distinguish.

        For example, all register values that are never read are equivalent.  The search applies the function to every state, so that many
        orders of unobserved operations lead to the same state.

        Args:
            calls: All calls of the history being searched.

        Returns:
            The function, or None to leave states unchanged.
        """
        return None

    def condensed(self, calls: Sequence[Call]) -> Specification:  # noqa: ARG002  # used by subclasses
        """Return an equivalent specification with smaller states.  The default returns `self`.

        The search remembers every state, so states that grow with the history need quadratic memory.  The result must accept the same
        steps, but need not explain why a step is illegal.

        Args:
            calls: All calls of the history being searched.
        """
        return self

    def in_hindsight(self, operations: Sequence[Operation]) -> Specification:  # noqa: ARG002  # used by subclasses
        """Return a specification that uses knowledge of the whole history to prune dead ends early.  The default returns `self`.

        For example, a final read may reveal the order of all writes, so the search need not try other orders.  The result must admit the
        same linearizations of `operations`.  It may forbid any step that cannot be extended to a full linearization, and may treat unneeded
        pending calls as no-ops.

        Args:
            operations: All operations of the history being searched.
        """
        return self

    def partition(self, operation: Operation) -> Hashable:  # noqa: ARG002  # used by subclasses
        """Return the independent part of the object that an operation touches, such as its key.  By default there is one part.

        A history is linearizable if and only if each part's subhistory is, so the parts are checked separately.  Herlihy & Wing (1990) call
        this locality, and Horn & Kroening (2015) call it P-compositionality.
        """
        return None

    def evidence_of_failure(self, operation: Operation) -> bool:  # noqa: ARG002  # used by subclasses
        """Return True if this failed operation observed the state and should be passed to `step`.  By default it is dropped."""
        return False

    def pure(self, call: Call) -> bool:  # noqa: ARG002  # used by subclasses
        """Return True if `call` is read-only: once it leaves a state unchanged, it also leaves unchanged every later state that allows it.

        The search linearizes a pure call as soon as it is legal and changes nothing, and tries no alternative.  Reads are pure.  Writing 5
        over 5 is not, because that write may be needed later to overwrite another value.
        """
        return False
