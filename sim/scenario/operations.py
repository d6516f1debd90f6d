"""Declare the client operations of a scenario, and collect them from its class."""

import sys
from collections.abc import Callable, Mapping, MutableMapping
from enum import StrEnum
from operator import is_
from typing import Any

import msgspec

from ...properties._support.signatures import read_parameters, read_types
from ...properties.values.snapshots import take_template
from ..base.frames import defined_at
from ..base.outcomes import Failed, Unknown
from ..base.user_errors import format_location
from .arguments import UNDRAWN
from .errors import ScenarioError

__all__ = ["Effect", "OperationSpec", "collect_operations", "operation", "require_sources"]


class Effect(StrEnum):
    """The declared effect of an operation on the system's data."""

    READ = "read"
    WRITE = "write"
    REMOVE = "remove"


class OperationSpec(msgspec.Struct, frozen=True):
    """The declaration of one client operation.  See `operation` for the meaning of the fields."""

    name: str
    function: Callable[..., Any]
    arguments: Mapping[str, object]
    timeout: float
    weight: float
    final: bool
    types: Mapping[str, object]
    effect: Effect | None = None
    may_block: bool = False
    must_end: bool = False
    raises: tuple[type[Exception], ...] = ()
    lacks_sources: bool = False
    """Whether the weight is 0 only because an argument has no source."""
    is_only_final: bool = False
    """Whether the weight is 0 only because the operation is `final`."""


def operation[Method: Callable[..., Any]](
    *_misused: object, timeout: float = 2.0, weight: float | None = None, final: bool = False, **arguments: object
) -> Callable[[Method], Method]:
    """Mark a method of a scenario as a client operation.

    Four more keywords describe the operation.  If the method itself has an argument of that name, the keyword is its source instead.

    - `effect` says what a call does to the data: `"read"` changes nothing, `"write"` leaves its key readable, and `"remove"` may leave it
      missing.  By default, the effect is guessed from the method's name.
    - `may_block=True` says that a call may go unanswered for ever, as with a lock without a lease.  `NoHang` then does not call it.
    - `must_end=True` says that a call ends by itself within its `timeout`, even under faults.  Otherwise `NoHang` fails.
    - `raises` is the exception class, or a tuple of them, with which the system rejects a call because of its data.  Such a call has the
      outcome `fail`, and counts as answered.  A plain model must raise the same exception.

    Args:
        timeout: The time limit in virtual seconds.  An operation that exceeds it has the outcome `info`.
        weight: How often the operation is drawn, relative to the others.  The default is 1, or 0 for a `final` operation.  With 0,
            only rules and scripts call it.  That also holds if an argument has no source, but a search then demands `weight=0`.
            Short runs also call a `final` read that `Linearizable` checks, unless its weight is given as 0.
        final: Call the operation after all faults have ended, for example to read the final state.  It is called for each combination of
            its listed arguments, and again after an unknown outcome.  A read that takes `any_key` is called for each written key.
        **arguments: How to draw each argument: a Hypothesis strategy, `unique`, `unique.text()`, `any_key`, `earlier(...)`, or a
            sequence of values.  `unique` and `any_key` may also stand inside the values of a strategy or a sequence, at any depth.

    Returns:
        A decorator that marks the method and returns it.

    Raises:
        ScenarioError: The decorator was used without parentheses, or one of those four keywords has a wrong value.
    """
    if _misused:
        where = format_location(defined_at(_misused[0]))
        raise ScenarioError(f"write @operation() and not @operation{where}: the parentheses are required")

    def mark(method: Method) -> Method:
        share = weight if weight is not None else 0.0 if final else 1.0
        sources = {name: _copy_source(source) for name, source in arguments.items()}
        declared = _pop_effect(method, sources), _pop_flag(method, sources, "may_block"), _pop_flag(method, sources, "must_end")
        raises = _pop_raises(method, sources)
        if not weight and not final:
            sources = _add_undrawn(method, sources)
        lacks_sources = weight is None and any(source is UNDRAWN for source in sources.values())
        if lacks_sources:
            share = 0.0
        flags = (*declared, raises, lacks_sources, final and weight is None)
        method.__killpoint_operation__ = (timeout, share, final, sources, flags)  # type: ignore[attr-defined]
        _note_declaration(sys._getframe(1).f_locals, method)
        return method

    return mark


def _copy_source(source: object) -> object:
    """Return a list or a tuple of values with snapshots in place of the mutable ones.  Return any other source as it is."""
    if type(source) is not list and type(source) is not tuple:
        return source
    snapshots = list(map(take_template, source))
    return source if all(map(is_, snapshots, source, strict=False)) else type(source)(snapshots)


def _note_declaration(namespace: MutableMapping[str, Any], method: Callable[..., Any]) -> None:
    """List an operation in the class body that declares it.  The finished class has only the last definition of each name."""
    if "__qualname__" in namespace:
        namespace.setdefault("__killpoint_declared__", []).append(method)


def _refuse_replaced(owner: type) -> None:
    """Raise `ScenarioError` if a later definition in a class body has replaced one of its operations."""
    members = vars(owner)
    for method in members.get("__killpoint_declared__", ()):
        name = getattr(method, "__name__", "")
        marks = (getattr(member, "__killpoint_operation__", None) for member in (members.get(name), *members.values()))
        if name in members and not any(mark is method.__killpoint_operation__ for mark in marks):
            first, second = format_location(defined_at(method)), format_location(defined_at(members[name]))
            raise ScenarioError(f"{owner.__name__}: operation {name}{first} is replaced by a later definition{second}: rename one of them")


def _pop_keyword(method: Callable[..., Any], keywords: dict[str, object], name: str, kind: type) -> object:
    """Remove a declaration from the keywords of `operation`, and return it.  Return None if the keyword is the source of an argument.

    The declarations are not parameters of `operation`, because an argument of such a name must keep its place in the history's tuple.
    """
    if name not in keywords:
        return None
    parameter = read_parameters(method).get(name)
    if parameter is not None and (parameter.default is parameter.empty or not isinstance(keywords[name], kind)):
        return None
    return keywords.pop(name)


def _pop_flag(method: Callable[..., Any], keywords: dict[str, object], name: str) -> bool:
    declared = _pop_keyword(method, keywords, name, bool)
    if declared is not None and not isinstance(declared, bool):
        where = format_location(defined_at(method))
        raise ScenarioError(f"`{name}` of operation {method.__name__}{where} is True or False, and not {declared!r}")
    return bool(declared)


def _pop_effect(method: Callable[..., Any], keywords: dict[str, object]) -> Effect | None:
    declared = _pop_keyword(method, keywords, "effect", str)
    if declared is None:
        return None
    if declared not in list(Effect):
        where = format_location(defined_at(method))
        raise ScenarioError(f'the effect of operation {method.__name__}{where} is "read", "write" or "remove", and not {declared!r}')
    return Effect(str(declared))


def _pop_raises(method: Callable[..., Any], keywords: dict[str, object]) -> tuple[type[Exception], ...]:
    declared = _pop_keyword(method, keywords, "raises", type)
    if declared is None:
        return ()
    kinds = tuple(declared) if isinstance(declared, tuple | list) else (declared,)
    what = f"`raises` of operation {method.__name__}{format_location(defined_at(method))}"
    for kind in kinds:
        if not isinstance(kind, type) or not issubclass(kind, Exception):
            raise ScenarioError(f"{what} is an exception class or a tuple of them, and not {declared!r}")
        if kind is Failed or any(issubclass(each, kind) for each in (Unknown, TimeoutError, ConnectionError)):
            raise ScenarioError(f"{what} has {kind.__name__}, which a fault can cause: name the errors that the system's data causes")
    return kinds


def _add_undrawn(method: Callable[..., Any], sources: dict[str, object]) -> dict[str, object]:
    """Return the sources with `UNDRAWN` for each required argument without one.  They then have the order of the parameters."""
    parameters = list(read_parameters(method).values())[2:]
    required = [each.name for each in parameters if each.default is each.empty and each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)]
    if sources.keys() >= set(required):
        return sources
    return {each.name: UNDRAWN for each in parameters if each.name in required or each.name in sources} | sources


def require_sources(operations: Mapping[str, OperationSpec]) -> None:
    """Raise `ScenarioError` if a search without rules would leave out an operation only because it cannot draw its arguments."""
    for spec in operations.values():
        if spec.lacks_sources:
            missing = next(name for name, source in spec.arguments.items() if source is UNDRAWN)
            problem = f"operation {spec.name} takes {missing!r}, but @operation does not say how to draw it"
            raise ScenarioError(f"{problem}{format_location(defined_at(spec.function))}; to search without this operation, add weight=0")


def collect_operations(scenario: type, root: type) -> dict[str, OperationSpec]:
    """Return the operations in order of definition, base classes first.  The base class `root` is not searched."""
    found: dict[str, OperationSpec] = {}
    for base in reversed(scenario.__mro__):
        if base is root or base is object:
            continue  # they have none
        _refuse_replaced(base)
        for name, member in vars(base).items():
            mark = getattr(member, "__killpoint_operation__", None)
            if mark is not None and getattr(scenario, name) is not None:  # a subclass removes an operation with None
                timeout, weight, final, arguments, declared = mark
                types = getattr(member, "__killpoint_types__", None)
                if types is None:  # cached, because every run calls this method
                    types = read_types(member, arguments)
                    member.__killpoint_types__ = types
                # A subclass may override the method and inherit its `@operation` arguments.
                found[name] = OperationSpec(name, getattr(scenario, name), arguments, timeout, weight, final, types, *declared)
    return found
