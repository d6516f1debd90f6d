"""Reads and writes of registers, whatever a model calls them: what the weaker models of this package are defined for.

A single register (`read`, `write`), many of them in one history (`Independent`: arguments and answers are pairs of key and value), and a
key-value store (`get`, `put`) are the same to these models.  A compare-and-set or an append reads and writes at once, which regular
registers and sessions of reads and writes do not define, so histories with one are refused rather than guessed at.  So is a register of
somebody's own that does anything else than ours, but for what it holds at first: no step is asked for here.

Operations that failed did not happen, and a pending read says nothing.  A pending write may take effect at any later time, or never.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import NamedTuple

from .._support.time_format import spans
from ..history import Operation, Outcome, Value, render
from ..linearizability.explanation import aligned
from ..models.independent import Independent
from ..models.kv import KeyValue
from ..models.registers import CasRegister, Register
from ..models.user_model import guarded
from ..specification import Specification, SpecificationError, UnknownFunctionError, overridden

__all__ = ["Access", "Registers", "registers", "told"]


class Access(NamedTuple):
    """A read or a write: of which key, and what was read or written; `part` is what the specification calls the key."""

    operation: Operation
    key: Value
    value: Value
    writes: bool
    part: Hashable

    @property
    def called(self) -> int:
        """When it was invoked."""
        return self.operation.invoked

    @property
    def told(self) -> Value:
        """The value as the history has it: a `get` may have returned nil for what a missing key holds."""
        return None if not self.writes and self.operation.result is None else self.value


class Registers(NamedTuple):
    """The accesses of a history, in the order of their invocations, and what every key holds in the beginning."""

    accesses: tuple[Access, ...]
    initial: Value

    def by_key(self) -> dict[Value, list[Access]]:
        """The accesses of each key."""
        found: dict[Value, list[Access]] = {}
        for access in self.accesses:
            found.setdefault(access.key, []).append(access)
        return found

    def repeated(self) -> str:
        """What makes it ambiguous who wrote what was read, in words; empty if nothing does."""
        writers: dict[tuple[Value, Value], Operation] = {}
        for access in self.accesses:
            if access.writes:
                place = access.key, access.value
                where = "" if access.key is None else f" to {render(access.key)}"
                if access.value == self.initial:
                    return f"{render(access.value)} is written{where}, which is what was there in the beginning"
                if place in writers:
                    return f"{render(access.value)} is written{where} more than once"
                writers[place] = access.operation
        return ""


def registers(specification: Specification, operations: Iterable[Operation], model: str) -> Registers:
    """The reads and writes among some operations.

    Raises:
        SpecificationError: the specification is none of registers, or an operation is no read or write; `model` says for what.
    """
    each = specification.each if type(specification) is Independent else specification
    kind = next((kind for kind in (KeyValue, Register, CasRegister) if isinstance(each, kind)), None)
    if kind is None or overridden(type(each), kind) - {"initial", "partition"}:
        raise SpecificationError(f"{model} is about registers (register, cas-register, kv), and {specification.name} is none")
    read, write = ("get", "put") if kind is KeyValue else ("read", "write")
    initial = guarded(each).initial
    found = []
    for operation in operations:
        function = operation.function
        if function not in (read, write):
            if function in ("cas", "append") and not isinstance(each, Register):
                what = f"operation {operation.id} of {operation.process} is {function}, which reads and writes at once"
                raise SpecificationError(f"{model} is about reads and writes: {what}")
            raise UnknownFunctionError(specification.name, function, read, write)
        if operation.outcome is Outcome.FAIL or (function == read and not operation.ok):
            continue
        inner = specification.inner(operation) if isinstance(specification, Independent) else operation
        value = inner.argument if function == write else inner.result
        if isinstance(each, KeyValue):
            assert function == read or isinstance(inner.argument, tuple)
            value = inner.argument[1] if isinstance(inner.argument, tuple) and function == write else value
            # A get may return nil for either, so that a nil that was put is as ambiguous as a value that was there from the beginning.
            value = each.missing if value is None else value
        part = specification.partition(operation)
        key = part[0] if isinstance(specification, Independent) and isinstance(part, tuple) else part
        found.append(Access(operation, key, value, function == write, part))
    found.sort(key=lambda access: access.called)
    return Registers(tuple(found), initial)


def told(*rows: tuple[Operation, str]) -> tuple[str, ...]:
    """Operations with a note on each, in a line each: `c1 read() -> 3   0.100 s .. 0.141 s   note`."""
    times = spans([operation for operation, _note in rows])
    return (*aligned([(operation.describe(), when, note) for (operation, note), when in zip(rows, times, strict=True)]),)
