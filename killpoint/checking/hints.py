"""Add hints to a verdict about common mistakes in recording a history.

A hint never changes the status.  Typical mistakes are an undeclared initial value, a timeout recorded as `fail`, and a lock's name in the
place of the client's.
"""

import sys
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import chain

import msgspec

from ..properties._support.interruption import Interrupted
from ..properties.evidence_rows import EvidenceRow
from ..properties.history import Operation, Outcome, Value, call_text, clients_of, render
from ..properties.isolation import Isolation
from ..properties.linearizability.checker import Linearizable
from ..properties.linearizability.specialized.multi_register import find_unwritten_reads
from ..properties.linearizability.specialized.result import returned
from ..properties.models.counter import SIGNS, Counter
from ..properties.models.independent import Independent
from ..properties.models.kv import KeyValue, Mutex
from ..properties.models.registers import UNKNOWN, CasRegister, MultiRegister, Register
from ..properties.readers.field_names import QUERY_FUNCTIONS
from ..properties.specification import Specification
from ..properties.verdict import Status, Verdict
from .limits import Limits
from .request import format_option

__all__ = [
    "CSV_NUMBERS",
    "add_counter_result_hint",
    "add_ignored_data_hint",
    "add_initial_value_hint",
    "add_missing_result_hint",
    "add_shared_client_hint",
    "add_type_mismatch_hint",
    "add_unwritten_value_hint",
    "append_hint",
]

WRITES = frozenset({"append", "cas", "put", "write"})

OPTION = "with the option {} the history is valid: that may be the initial value"

CSV_NUMBERS = 'a CSV cell such as 12 is read as a number, so write a string of digits with quotes in it, as in """12"""'

LONGEST_NUMBER = 30

BASE_STEPS, STEPS_PER_OPERATION = 50_000, 10
"""The step budget of a search that tests a hint: a fixed part, and a part per operation."""


def add_unwritten_value_hint(verdict: Verdict, specification: Specification, operations: Sequence[Operation], limits: Limits) -> Verdict:
    """Add a hint to an invalid verdict if it reports an unwritten value that a recording mistake would explain."""
    evidence = verdict.evidence
    if evidence is None or not evidence.operations:
        return verdict
    found, each = next(one for one in operations if one.id == evidence.operations[-1]), specification
    keys: tuple[Value, ...] = ()
    if isinstance(specification, Independent):
        keys = (found.argument[0],)
        found, each = specification.inner(found), specification.each
    elif isinstance(specification, KeyValue):
        keys = (found.argument,)
    unheard = next(_unwritten_values(found, evidence.list_rows()), None)
    if unheard is None:
        return verdict  # the unwritten value belongs to another operation
    value, reason = unheard
    functions = getattr(each, "puts", WRITES if isinstance(each, Register | CasRegister | KeyValue) else ("add",))
    writer = _find_writer((*keys, value), [one for one in operations if one.function in functions])
    told = evidence.lines
    if writer is not None and writer.invoked < returned(found):
        if writer.outcome is not Outcome.FAIL:
            return verdict
        advice = f"{_describe_call(writer)} ended `fail`, so it surely did not happen; record a timeout as `info`"
    else:
        advice = _initial_value_hint(value, each, specification, operations, limits)
        if writer is not None:
            advice = advice or f"{_describe_call(writer)} began only later"
            told = tuple(line for line in told if line != reason)
        elif not advice:
            return verdict
    return msgspec.structs.replace(verdict, evidence=msgspec.structs.replace(evidence, lines=(*told, f"({advice})")))


def add_initial_value_hint(verdict: Verdict, prop: Isolation, operations: Sequence[Operation]) -> Verdict:
    """Suggest the `initial` option for an invalid `rw-register` history whose reads return a single unwritten value."""
    if verdict.status is not Status.INVALID or prop.workload != "rw-register" or prop.initial_value is not None:
        return verdict
    written = {part[1:] for one in operations for part in _split_transaction(one.argument) if part[0] == "w"}
    read = dict.fromkeys(part[1:] for one in operations if one.ok for part in _split_transaction(one.result) if part[0] == "r")
    nowhere = {value for key, value in read if value is not None and (key, value) not in written}
    if len(nowhere) != 1 or type(value := nowhere.pop()) not in (int, str):
        return verdict
    other, option = replace(prop, initial_value=value).judge(operations), format_option("initial", value)
    if other.status is Status.VALID:
        return append_hint(verdict, f"{OPTION.format(option)} in all registers")
    same = other.reason == verdict.reason
    return (
        verdict
        if same
        else append_hint(verdict, f"if all registers held {render(value)} at the beginning, say so with the option {option}")
    )


def _split_transaction(transaction: Value) -> list[tuple[Value, ...]]:
    """Return the transaction's micro-operations of the form (function, key, value)."""
    given = transaction if isinstance(transaction, tuple) else ()
    return [part for part in given if isinstance(part, tuple) and len(part) == 3]


def _unwritten_values(found: Operation, rows: Sequence[EvidenceRow]) -> Iterator[tuple[Value, str]]:
    """Yield each value of this operation that the evidence reports as never written, with that line."""
    several = (found.argument, found.result)  # also look inside: a cas has a pair, and a set read has many elements
    for row in rows:
        if row.kind == "unwritten":
            values = (*several, *chain.from_iterable(some for some in several if isinstance(some, tuple | frozenset)))
            yield from ((value, row.text) for value in values if render(value) == row.value)


def add_shared_client_hint(verdict: Verdict, operations: Sequence[Operation]) -> Verdict:
    """Add a hint to the verdict on an owned lock if two processes use the same client name.

    They may be threads of one client.  But the name may also be the lock's, which would change the verdict.
    """
    clients = clients_of(operations)
    last = {clients.get(one.process, one.process): one for one in operations}
    claimed: dict[Value, str] = {}
    for one in operations:
        name, process = one.argument, clients.get(one.process, one.process)
        first = claimed.setdefault(name, process) if isinstance(name, str | int) else process
        # Jepsen gives a client a new process number after an unknown outcome, so such a pair is not suspicious.
        if first != process and not last[first].pending:
            who = f"{last[first].who} and {last[process].who} both call as the client {render(name)}"
            return append_hint(verdict, f"{who}; if that is the name of a lock, it belongs in the field `key`")
    return verdict


def add_ignored_data_hint(verdict: Verdict, specification: Specification, operations: Sequence[Operation]) -> Verdict:
    """Add a hint about data that a multi-register, mutex or counter specification ignores or has to assume."""
    if isinstance(specification, MultiRegister) and verdict.status is Status.VALID and specification.initial_value is UNKNOWN:
        known = dict(specification.initial_values)
        for _read, key, value in find_unwritten_reads(specification, operations):
            if value is not None and key not in known:
                said = f"nobody wrote {render(value)} to {render(key)}, so it is assumed to be the initial value"
                return append_hint(verdict, f"{said}; use the option initial=nil if the registers began empty")
    if isinstance(specification, Mutex) and verdict.status is Status.INVALID:
        return _add_mutex_hint(verdict, operations)
    each = specification.each if isinstance(specification, Independent) else specification
    if isinstance(each, Counter):
        return add_counter_result_hint(verdict, operations, keyed=each is not specification)
    return verdict


def _add_mutex_hint(verdict: Verdict, operations: Sequence[Operation]) -> Verdict:
    results = [one.result for one in operations if one.function == "acquire" and one.ok]
    if any(type(result) is int and result == 0 for result in results):
        return append_hint(verdict, "an acquire returned 0; if that means it was rejected, record it as `fail`")
    names = list(dict.fromkeys(one.argument for one in operations if one.argument is not None))
    if len(names) > 1:
        both = f"{render(names[0])} and {render(names[1])}"
        return append_hint(verdict, f"this is about one lock; if {both} are names of locks, they belong in the field `key`")
    return verdict


def add_type_mismatch_hint(verdict: Verdict, operations: Sequence[Operation], *, is_csv: bool = False) -> Verdict:
    """Add a hint to an invalid verdict if a value was written as a number or boolean and read as a string, or the reverse."""
    if verdict.status is not Status.INVALID or verdict.evidence is None:
        return verdict
    told = {*verdict.evidence.operations}
    found = _collect_scalars(one.result for one in operations if one.id in told)
    given: dict[Value, None] = {}
    for value in found:
        others = _other_spellings(value)
        given = given or (_collect_scalars(one.argument for one in operations) if others else {})
        if value not in given and (other := next((one for one in others if one in given), None)) is not None:
            text, plain = (value, other) if isinstance(value, str) else (other, value)
            kind = "a truth value" if isinstance(plain, bool) else "a number"
            advice = CSV_NUMBERS if is_csv and not isinstance(plain, bool) else "record both with one type"
            return append_hint(verdict, f"{render(plain)} is {kind} and {render(text)} a string, so they differ: {advice}")
    return verdict


def _other_spellings(value: Value) -> tuple[Value, ...]:
    """Return the string forms of a number or boolean, or the number or boolean that a string spells."""
    if isinstance(value, bool):
        return str(value), str(value).lower()
    if isinstance(value, int | float):
        return (str(value), f"{float(value):g}") if abs(value) <= sys.float_info.max else ()
    if not isinstance(value, str) or len(value) > LONGEST_NUMBER:
        return ()
    if value.lower() in ("true", "false"):
        return (value.lower() == "true",)
    try:
        return (int(value) if value.removeprefix("-").isdecimal() else float(value),)
    except ValueError:
        return ()


def _collect_scalars(values: Iterable[Value]) -> dict[Value, None]:
    """Return all scalars in these nested tuples, as an ordered set."""
    found: dict[Value, None] = {}
    level = dict.fromkeys(values)
    while level:
        found |= {value: None for value in level if not isinstance(value, tuple)}
        level = dict.fromkeys(chain.from_iterable(value for value in level if isinstance(value, tuple)))
    return found


def add_missing_result_hint(verdict: Verdict, operations: Iterable[Operation]) -> Verdict:
    """Add a hint to an invalid verdict if a query function always returned None, because `Attempt.result` was probably never set."""
    if verdict.status is not Status.INVALID:
        return verdict
    answers: dict[str, bool] = {}
    for one in operations:
        if one.ok and one.function in QUERY_FUNCTIONS:
            answers[one.function] = answers.get(one.function, False) or one.result is not None
    silent = [function for function, answered in answers.items() if not answered]
    return append_hint(verdict, f"{silent[0]} never returned anything: assign its result to `attempt.result`") if silent else verdict


def add_counter_result_hint(verdict: Verdict, operations: Sequence[Operation], *, keyed: bool = False) -> Verdict:
    """Note in a counter's verdict that the results of increments are not checked.  `keyed` means that arguments are (key, amount)."""
    changes = (one for one in operations if one.function in SIGNS and one.ok and one.result != one.argument)
    telling = next((one for one in changes if type(one.result[-1] if keyed and isinstance(one.result, tuple) else one.result) is int), None)
    return verdict if telling is None else append_hint(verdict, f"only reads are checked, not the results of {telling.function}")


def append_hint(verdict: Verdict, advice: str) -> Verdict:
    """Return the verdict with `advice` appended to its evidence, or to its reason if it has no evidence."""
    if verdict.evidence is None:
        return msgspec.structs.replace(verdict, reason=f"{verdict.reason}. But {advice}")
    lines = (*verdict.evidence.lines, f"({advice})")
    return msgspec.structs.replace(verdict, evidence=msgspec.structs.replace(verdict.evidence, lines=lines))


def _describe_call(operation: Operation) -> str:
    return f"{call_text(operation.function, operation.argument)} of {operation.who}"


def _find_writer(value: tuple[Value, ...], operations: Sequence[Operation]) -> Operation | None:
    """Return an operation that wrote `value`, or else one that tried and failed, or None.  `value` is (key, value) or (value,)."""
    found = None
    for one in operations:
        given = one.argument if len(value) > 1 else (one.argument,)
        if one.function == "cas" and isinstance(given, tuple) and given and isinstance(given[-1], tuple) and given[-1]:
            if given[-1][0] == given[-1][-1] or (one.outcome is Outcome.FAIL and one.error is None):
                continue  # this cas changes nothing, or its comparison failed
            given = (*given[:-1], given[-1][-1])
        if given == value:
            if one.outcome is not Outcome.FAIL:
                return one
            found = found or one
    return found


def _initial_value_hint(
    value: Value, each: Specification, specification: Specification, operations: Sequence[Operation], limits: Limits
) -> str:
    """Return a hint if `value` as the initial value makes the history valid.  Return "" otherwise, or if the search runs out of budget."""
    if not (type(each) is Register or type(each) is CasRegister) or each.initial_value is not None or type(value) not in (int, str):
        return ""
    other = replace(each, initial_value=value)
    prop = Linearizable(other if each is specification else Independent(other), budget=BASE_STEPS + STEPS_PER_OPERATION * len(operations))
    try:
        right = prop.judge(operations, limits.expired, fast=True).status is Status.VALID
    except Interrupted as stop:
        stop.heard = True
        return ""
    return OPTION.format(format_option("initial", value)) if right else ""
