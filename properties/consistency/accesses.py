"""Normalize register operations into reads and writes, because the weak models define no other operations.

A single register (`read`, `write`), `Independent` registers and a key-value store (`get`, `put`) give the same accesses.  Compare-and-set
and append both read and write, so histories with them are rejected.  These checks never call the specification's `step`, so a subclass that
overrides more than `initial` and `partition` is rejected too.

Failed operations and pending reads are dropped.  A pending write may take effect at any later time, or never.
"""

from collections.abc import Hashable, Iterable, Sequence
from typing import NamedTuple

from .._support.time_format import format_intervals
from ..evidence_rows import type_line
from ..history import Operation, Outcome, Value, render
from ..linearizability.explanation import align_columns
from ..models.independent import Independent
from ..models.kv import KeyValue, settle_absence
from ..models.registers import CasRegister, Register
from ..models.user_model import guard_specification
from ..specification import Specification, SpecificationError, UnknownFunctionError, overridden
from ..verdict import Evidence

__all__ = ["Access", "RegisterAccesses", "build_evidence", "extract_accesses", "format_noted_operations"]


class Access(NamedTuple):
    """A read or write of `value` at `key`.  `part` is the specification's partition for the key."""

    operation: Operation
    key: Value
    value: Value
    writes: bool
    part: Hashable

    @property
    def invoked_at(self) -> int:
        """The event index of the invocation."""
        return self.operation.invoked

    @property
    def recorded_value(self) -> Value:
        """The value as recorded.  It differs from `value` if a `get` returned None for a missing key."""
        return None if not self.writes and self.operation.result is None else self.value


class RegisterAccesses(NamedTuple):
    """The accesses of a history in invocation order, and the initial value of every key."""

    accesses: tuple[Access, ...]
    initial: Value

    def group_by_key(self) -> dict[Value, list[Access]]:
        """Return the accesses grouped by key."""
        found: dict[Value, list[Access]] = {}
        for access in self.accesses:
            found.setdefault(access.key, []).append(access)
        return found

    def describe_repeated_write(self) -> str:
        """Describe the first write whose value is not unique for its key, or return "" if all are unique."""
        writers: dict[tuple[Value, Value], Operation] = {}
        for access in self.accesses:
            if access.writes:
                place = access.key, access.value
                where = "" if access.key is None else f" to {render(access.key)}"
                if access.value == self.initial:
                    return f"{render(access.value)} is written{where}, which is also the initial value"
                if place in writers:
                    return f"{render(access.value)} is written{where} more than once"
                writers[place] = access.operation
        return ""


def extract_accesses(specification: Specification, operations: Iterable[Operation], model: str) -> RegisterAccesses:
    """Extract the reads and writes from `operations`.  `model` names the consistency model in error messages.

    Raises:
        SpecificationError: The specification is not a register, or an operation is neither a read nor a write.
    """
    each = specification.each if type(specification) is Independent else specification
    kind = next((kind for kind in (KeyValue, Register, CasRegister) if isinstance(each, kind)), None)
    if kind is None or overridden(type(each), kind) - {"initial", "partition"}:
        raise SpecificationError(f"{model} needs a register model (register, cas-register or kv), not {specification.name}")
    operations = [*operations]
    each = settle_absence(each, operations)
    read, write = ("get", "put") if kind is KeyValue else ("read", "write")
    initial = guard_specification(each).initial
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
            # A get may return None for a missing key, so a put of None is indistinguishable from the initial value.
            value = each.missing if value is None else value
        part = specification.partition(operation)
        key = part[0] if isinstance(specification, Independent) and isinstance(part, tuple) else part
        found.append(Access(operation, key, value, function == write, part))
    found.sort(key=lambda access: access.invoked_at)
    return RegisterAccesses(tuple(found), initial)


def format_noted_operations(*rows: tuple[Operation, str]) -> tuple[str, ...]:
    """Format (operation, note) pairs as aligned lines, such as `c1 read() -> 3   0.100 s .. 0.141 s   note`."""
    times = format_intervals([operation for operation, _note in rows])
    lines = align_columns([(operation.describe(), when, note) for (operation, note), when in zip(rows, times, strict=True)])
    return tuple(type_line(line, "text" if note else "call", operation.id) for line, (operation, note) in zip(lines, rows, strict=True))


def build_evidence(kind: str, lines: Iterable[str], operations: Sequence[Operation]) -> Evidence:
    """Return evidence that cites `operations`, with their invocations and completions as its events."""
    events = tuple(event for one in operations for event in (one.invoked, one.completed) if event is not None)
    return Evidence(kind, tuple(lines), tuple(one.id for one in operations), events)
