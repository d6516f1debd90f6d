"""Estimate from bytecode which shared variables a line reads and writes, between the points at which a thread can be preempted.

A variable is known only by its last name: `self.table[key] = 1` writes `table`.  That is imprecise, so the result only weights the choice
of preemptions, and never decides a verdict.

Cost: about a millisecond per function, once per process.
"""

import dis
import sys
from dataclasses import dataclass, field
from functools import lru_cache
from types import CodeType
from typing import NamedTuple

from .opcodes import CALLS, ENDS, ITEM_STORES, NAMED_STORES, line_of, name_of
from .switch_points import InnerPoint, find_switch_points

__all__ = ["LinePart", "split_line"]

_SHARED_LOADS = frozenset(("LOAD_ATTR", "LOAD_GLOBAL", "LOAD_DEREF"))
_ENDS = ENDS - {"JUMP_BACKWARD_NO_INTERRUPT"}  # the line continues after the loop of an `await`

_QUERIES = frozenset(("get", "keys", "values", "items", "copy", "index", "count", "is_set", "empty", "full", "qsize", "done", "locked"))
"""The methods that do not change their object.  Any other method of an attribute or a global is assumed to."""
_UPDATES = frozenset(
    {"append", "appendleft", "extend", "insert", "pop", "popleft", "popitem", "remove", "clear", "add", "discard", "update", "setdefault"}
    | {"move_to_end", "sort", "put", "put_nowait", "get_nowait", "set", "write", "close"}
)
"""The methods that count as a write on a local variable too."""
_RECEIVERS = ("self", "cls")
_LOCKING = frozenset(("acquire", "release", "wait", "wait_for", "notify", "notify_all"))


@dataclass(eq=False, slots=True)
class LinePart:
    """The instructions from one point of preemption to the next.

    Attributes:
        point: The point inside the line at which the part starts, or None for the start of the line.
        reads: The names that it reads.
        writes: The names that it assigns, and the names of the objects that it may change.
        locks: The names of the locks that it uses, and of other context managers.
    """

    point: InnerPoint | None
    reads: set[str] = field(default_factory=set)
    writes: set[str] = field(default_factory=set)
    locks: set[str] = field(default_factory=set)


class _Load(NamedTuple):
    name: str
    opname: str
    position: int  # in the list of instructions


class _Effect(NamedTuple):
    """The access of one instruction.  At most one field is not empty."""

    read: str = ""
    write: str = ""
    lock: str = ""


class _Listing(NamedTuple):
    instructions: list[dis.Instruction]
    effects: list[_Effect]
    indices: dict[int, int]  # by offset


def split_line(code: CodeType, offset: int) -> list[LinePart]:
    """Return the parts of the line whose event occurs at `offset`.  Branches inside the line count as taken."""
    instructions, effects, indices = _list_effects(code)
    inner = find_switch_points(code).inner
    parts = [LinePart(None)]
    start = indices.get(offset)
    if start is None:
        return parts
    line = line_of(instructions[start])
    for index in range(start, len(instructions)):
        instruction, effect = instructions[index], effects[index]
        if line_of(instruction) not in (line, None):
            break
        for point in inner.get(instruction.offset, ()):
            last = parts[-1]
            # A preemption before a store equals one at the previous point, unless something was accessed in between.
            if point.is_distinct and (point.call or last.reads or last.writes or last.locks):
                parts.append(LinePart(point))
        if effect.read:
            parts[-1].reads.add(effect.read)
        elif effect.write:
            parts[-1].writes.add(effect.write)
        elif effect.lock:
            parts[-1].locks.add(effect.lock)
        if instruction.opname in _ENDS:
            break
    return parts


@lru_cache(maxsize=4096)
def _list_effects(code: CodeType) -> _Listing:
    instructions = list(dis.get_instructions(code))
    # `self`, `self.table`, `self.table.get` and `self.table.get(key)` all start at the same place in the source.
    chains: dict[object, list[_Load]] = {}
    latest = ""  # the object that was last loaded or queried
    effects: list[_Effect] = []
    for instruction in instructions:
        opname, positions = name_of(instruction), instruction.positions
        chain = chains.setdefault(positions and (positions.lineno, positions.col_offset), [])
        effect = _Effect()
        if opname in _SHARED_LOADS or opname.startswith("LOAD_FAST"):
            # An instruction that loads two variables has the position of the first one.
            names = instruction.argval if isinstance(instruction.argval, tuple) else (instruction.argval,)
            chain.append(_Load(names[0], opname, len(effects)))
            latest = names[-1]
            if opname in _SHARED_LOADS and latest not in _RECEIVERS:
                effect = _Effect(read=latest)
        elif opname in NAMED_STORES:
            effect = _Effect(write=instruction.argval)
        elif opname in ITEM_STORES:
            effect = _Effect(write=chain[-1].name if chain else latest)
            if chain:
                effects[chain[-1].position] = _Effect()  # loading a container does not read its items
        elif opname in ("BINARY_SUBSCR", "BINARY_SLICE"):
            latest = chain[-1].name if chain else latest
            effect = _Effect(read=latest)
        elif opname in ("CONTAINS_OP", "FOR_ITER"):
            effect = _Effect(read=latest)
        elif opname == "LOAD_SPECIAL":
            effect = _Effect(lock=latest)
            chain.clear()  # or the call of `__exit__` would count as a method call
        elif opname in CALLS:
            effect = _estimate_call(chain)
            latest = effect.read
        effects.append(effect)
    return _Listing(instructions, effects, {instruction.offset: index for index, instruction in enumerate(instructions)})


def _estimate_call(chain: list[_Load]) -> _Effect:
    """Return the effect of a method call on its object.  A Python function has lines of its own, which are analysed separately."""
    if len(chain) < 2:
        return _Effect()
    subject, method = chain[-2], chain[-1].name
    if subject.name in _RECEIVERS:
        return _Effect()
    if subject.opname == "LOAD_GLOBAL" and subject.name in sys.stdlib_module_names and method not in _UPDATES:
        return _Effect()
    if method in _LOCKING:
        return _Effect(lock=subject.name)
    if method in _QUERIES:
        return _Effect(read=subject.name)
    if method in _UPDATES or subject.opname in _SHARED_LOADS:
        return _Effect(write=subject.name)
    return _Effect()
