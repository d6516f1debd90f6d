"""Find the points of a function at which a thread can be preempted, and whether CPython with the GIL can switch threads there.

`opcodes.can_switch_after` says where CPython switches.  A later point is equivalent to such a switch if the instructions in between touch
only local variables.  A forward data-flow analysis finds them.

A point inside a line is numbered by its order in the source, because bytecode offsets differ between versions of Python.  Entering
the item of a `with` statement counts as a call, and is numbered after the line's written calls.

Cost: about a millisecond per function, once per process.
"""

import dis
from collections.abc import Iterable, Iterator
from enum import Enum, auto
from functools import lru_cache, reduce
from types import CodeType
from typing import NamedTuple

from .opcodes import CALLS, ENDS, ITEM_STORES, JUMPS, NAMED_STORES, can_switch_after, line_of, name_of

__all__ = ["InnerPoint", "Switch", "SwitchPoints", "SwitchState", "find_point_after", "find_switch_points", "list_switching_calls"]

_STORES = NAMED_STORES | ITEM_STORES
_READS = frozenset(("LOAD_ATTR", "LOAD_GLOBAL", "LOAD_DEREF", "BINARY_SUBSCR", "BINARY_SLICE", "BINARY_OP", "CONTAINS_OP", *CALLS))
_LOCAL = (
    *("LOAD_FAST", "STORE_FAST", "LOAD_CONST", "LOAD_SMALL_INT", "POP_TOP", "NOP", "NOT_TAKEN", "COPY", "SWAP", "PUSH_NULL", "IS_OP"),
    *("EXTENDED_ARG", "BUILD_LIST", "BUILD_TUPLE", "JUMP_FORWARD", "JUMP_BACKWARD", "POP_EXCEPT"),
)
"""The prefixes of the instructions that no other thread can affect or notice."""
_TRUTH_TESTS = ("POP_JUMP", "TO_BOOL", "UNARY_NOT")
_CONDITIONS = frozenset(("IS_OP", "CONTAINS_OP", "COMPARE_OP", "TO_BOOL", "UNARY_NOT", "WITH_EXCEPT_START", *CALLS))


class Switch(Enum):
    """Whether CPython with the GIL can switch threads at a point."""

    NO = auto()
    YES = auto()


class SwitchState(NamedTuple):
    """The result of the analysis for one point.  It is void if a Python function was called from an offset in one of `calls`."""

    switch: Switch
    calls: frozenset[range] = frozenset()

    def allows_switch(self, python_call: int) -> bool:
        """Return True if the GIL can switch here.  `python_call` is the offset of the frame's latest plain Python call, or -1."""
        return self.switch is Switch.YES and not any(python_call in call for call in self.calls)


_NO, _YES = SwitchState(Switch.NO), SwitchState(Switch.YES)


class InnerPoint(NamedTuple):
    """A point inside a line: after its call number `call`, or before its store number `store`.

    Attributes:
        is_distinct: False if a preemption here has the same effect as one at a neighbouring point.
        is_entry: Whether the call enters the item of a `with` statement.
    """

    line: int
    call: int
    store: int
    state: SwitchState
    is_distinct: bool
    is_entry: bool = False

    @property
    def has_noise(self) -> bool:
        """Whether random noise preempts here.  Entries are left to plans, because saved schedules have noise that did not know them."""
        return self.is_distinct and not self.is_entry


class SwitchPoints(NamedTuple):
    """The points of one code object, by bytecode offset.

    Attributes:
        entries: The state at a line's start, for each line that can precede it.
        calls: The offsets of each call, and the point after it.
    """

    entries: dict[int, dict[int, SwitchState]]
    inner: dict[int, list[InnerPoint]]
    calls: list[tuple[range, InnerPoint]]

    def state_at_line(self, offset: int, previous_line: int) -> SwitchState:
        """Return the state at the start of a line.  If `previous_line` is unknown, return the state that holds on every path."""
        states = self.entries.get(offset)
        if not states:
            return _NO
        return states.get(previous_line) or reduce(_join, states.values())


class _Op(NamedTuple):
    """An instruction with its `EXTENDED_ARG` prefixes and inline caches, which occupy `offsets`."""

    instruction: dis.Instruction
    offsets: range
    line: int
    name: str


@lru_cache(maxsize=4096)
def find_switch_points(code: CodeType) -> SwitchPoints:
    """Analyse one code object."""
    ops = _list_ops(code)
    states, entries = _propagate(ops)
    inner: dict[int, list[InnerPoint]] = {}
    calls = []
    written = _list_written_calls(ops)
    entering = [index for index in range(len(ops)) if _is_entry(ops, index)]
    for index, number in _number_in_lines(ops, written + entering):
        after, is_entry = ops[index + 1], index in entering
        state = _YES if is_entry else states[index + 1]  # a thread that has to wait for a lock releases the GIL
        point = InnerPoint(ops[index].line, number, 0, state, _is_distinct_call(ops, index), is_entry)
        inner.setdefault(after.offsets.start, []).append(point)
        calls.append((ops[index].offsets, point))
    for index, number in _number_in_lines(ops, (index for index, op in enumerate(ops) if op.name in _STORES)):
        op, state = ops[index], states[index]
        is_distinct = state.switch is not Switch.YES and _follows_read(ops, index)
        inner.setdefault(op.offsets.start, []).append(InnerPoint(op.line, 0, number, state, is_distinct))
    return SwitchPoints(entries, inner, calls)


def find_point_after(code: CodeType, offset: int) -> InnerPoint | None:
    """Return the point after the call at a bytecode offset, or None if there is no call."""
    return next((point for offsets, point in find_switch_points(code).calls if offset in offsets), None)


def list_switching_calls(code: CodeType, line: int) -> list[int]:
    """Return the numbers of a line's calls after which the line still touches shared state."""
    points = (point for points in find_switch_points(code).inner.values() for point in points)
    return sorted({point.call for point in points if point.line == line and point.call and point.is_distinct})


def _list_ops(code: CodeType) -> list[_Op]:
    instructions = list(dis.get_instructions(code))
    ends = [instruction.offset for instruction in instructions[1:]] + [len(code.co_code)]
    ops, start = [], 0
    for instruction, end in zip(instructions, ends, strict=True):
        if instruction.opname != "EXTENDED_ARG":
            ops.append(_Op(instruction, range(start, end), line_of(instruction) or 0, name_of(instruction)))
            start = end
    return ops


def _join(one: SwitchState, other: SwitchState) -> SwitchState:
    if one is other:
        return one
    weaker = min(one.switch, other.switch, key=lambda switch: switch.value)
    return SwitchState(weaker, one.calls | other.calls)


def _propagate(ops: list[_Op]) -> tuple[list[SwitchState], dict[int, dict[int, SwitchState]]]:
    """Return the state before each instruction, and the states at the starts of lines.

    One pass is enough, because a backward jump always allows a switch and therefore weakens no state.
    """
    incoming: dict[int, SwitchState] = {}
    entries: dict[int, dict[int, SwitchState]] = {}
    lines = {op.offsets.start: op.line for op in ops}
    states = []
    for index, op in enumerate(ops):
        before = incoming.get(op.offsets.start, _NO)
        states.append(before)
        for target, state in _list_edges(op, _transfer(ops, index, before)):
            incoming[target] = _join(incoming.get(target, state), state)
            if lines.get(target) != op.line or target < op.offsets.start:
                known = entries.setdefault(target, {})
                known[op.line] = _join(known.get(op.line, state), state)
    return states, entries


def _list_edges(op: _Op, after: SwitchState) -> Iterator[tuple[int, SwitchState]]:
    """Yield the offset of each instruction that can follow, with the state on the way there."""
    if op.name not in ENDS:
        yield op.offsets.stop, after
    if op.name in JUMPS:
        yield op.instruction.argval, _YES if can_switch_after(op.instruction) else after
    elif op.name == "END_ASYNC_FOR" and op.instruction.arg:  # not a jump, but the noise of saved schedules counts it
        yield op.instruction.argval, _YES


def _transfer(ops: list[_Op], index: int, before: SwitchState) -> SwitchState:
    """Return the state after an instruction."""
    op = ops[index]
    if op.name == "WITH_EXCEPT_START":  # an `__exit__` that swallows the error is Python code, whose start allows a switch
        return SwitchState(Switch.YES, frozenset((op.offsets,)))
    if op.name not in JUMPS and can_switch_after(op.instruction):
        return SwitchState(Switch.YES, frozenset((op.offsets,))) if op.name in CALLS else _YES
    return before if _is_local(ops, index) else _NO


def _is_local(ops: list[_Op], index: int) -> bool:
    name = ops[index].name
    if name.startswith(_TRUTH_TESTS):  # `if items:` reads a container that another thread may change
        return name.endswith("_NONE") or ops[index - 1].name in _CONDITIONS
    return name.startswith(_LOCAL)


def _list_written_calls(ops: list[_Op]) -> list[int]:
    """Return the indices of the calls in the source.  Only its position marks the call of a generator expression."""
    functions = [op.instruction for op in ops if isinstance(op.instruction.argval, CodeType)]
    generators = {each.positions for each in functions if each.argval.co_name == "<genexpr>"}
    return [index for index, op in enumerate(ops) if _is_written_call(ops, index) and op.instruction.positions not in generators]


def _is_written_call(ops: list[_Op], index: int) -> bool:
    """Return True for a call in the source, and False for those that the compiler adds for `with` and for comprehensions."""
    if ops[index].name not in CALLS:
        return False
    earlier = ops[index - 1]
    if earlier.name in ("GET_ITER", "GET_AITER", "LOAD_SPECIAL"):
        return False
    # The three arguments of `__exit__` have the position of the call itself.
    return earlier.instruction.positions != ops[index].instruction.positions or earlier.name != "LOAD_CONST"


def _is_entry(ops: list[_Op], index: int) -> bool:
    """Return True for the call of `__enter__` in a `with` statement."""
    return ops[index].name in CALLS and ops[index - 1].name == "LOAD_SPECIAL" and ops[index - 1].instruction.argrepr == "__enter__"


def _number_in_lines(ops: list[_Op], indices: Iterable[int]) -> Iterator[tuple[int, int]]:
    """Yield each index with its number in its line.  Copies that the compiler made, as of a `finally` block, get the same number."""
    numbers: dict[int, dict[object, int]] = {}
    for index in indices:
        known = numbers.setdefault(ops[index].line, {})
        key: object = ops[index].instruction.positions
        if _is_entry(ops, index):  # it has the position of its item, which may be a call too
            key = key, ops[index - 1].instruction.positions
        yield index, known.setdefault(key, len(known) + 1)


def _is_distinct_call(ops: list[_Op], index: int) -> bool:
    """Return True if the line touches shared state again after this call."""
    for later in range(index + 1, len(ops)):
        if ops[later].line != ops[index].line or ops[later].name == "RETURN_VALUE":
            return False
        if not _is_local(ops, later):
            return True
    return False


def _follows_read(ops: list[_Op], index: int) -> bool:
    """Return True if the line of this store has read or written shared state before."""
    for earlier in reversed(range(index)):
        if ops[earlier].line != ops[index].line:
            return False
        if ops[earlier].name in _READS or ops[earlier].name in _STORES:
            return True
    return False
