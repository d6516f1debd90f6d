"""Describe the instructions of a code object: their lines, the depth of the value stack, and whether CPython switches threads there."""

import dis
from functools import lru_cache
from types import CodeType
from typing import NamedTuple

from .opcodes import ENDS, JUMPS, can_switch_after, line_of, name_of

__all__ = [
    "Instruction",
    "can_return",
    "describe_code",
    "find_start",
    "is_leaving_handler",
    "is_return",
    "is_unwinding",
    "is_yield",
    "list_code_parts",
    "repeats_line",
]

_SILENT = frozenset(
    {"RESUME", "SEND", "END_SEND", "YIELD_VALUE", "JUMP_BACKWARD_NO_INTERRUPT", "CLEANUP_THROW", "RETURN_GENERATOR", "POP_TOP", "NOP"}
    | {"MAKE_CELL", "COPY_FREE_VARS", "RETURN_VALUE", "LOAD_CONST", "RERAISE", "POP_EXCEPT", "COPY", "SWAP", "NOT_TAKEN"}
    | {"STORE_FAST", "JUMP_FORWARD", "END_FOR", "POP_ITER", "PUSH_EXC_INFO", "CALL_INTRINSIC_1", "PUSH_NULL"}
)
"""The instructions that do not show that a line runs.  Many of them only pass control through a frame, as each `await` of a chain does."""
_YIELDS = frozenset({dis.opmap["YIELD_VALUE"], dis.opmap["RESUME"]})
_AWAITS_EXIT = 2
"""The argument of the `GET_AWAITABLE` that follows a call of `__aexit__`."""


class Instruction(NamedTuple):
    """One instruction.

    Attributes:
        name: Its name, from `opcodes.name_of`.
        argument: Its numeric argument.
        symbol: The name of the attribute or variable that it concerns, or "".
        line: Its line, or 0 if it has none.
        top: The index of the first free slot of the frame's variables and value stack before it runs, or 0 if that is not known.
        visible: Whether its execution is shown as a visit to its line.
        switches: Whether CPython with the GIL can switch threads when it ends.  The start of a function does not count.
    """

    name: str
    argument: int
    symbol: str
    line: int
    top: int
    visible: bool
    switches: bool
    positions: dis.Positions | None


def describe_code(code: CodeType) -> dict[int, Instruction]:
    """Return the instructions of a code object by their offsets."""
    listed = list(dis.get_instructions(code))
    depths = _compute_depths(code, listed)
    variables = len({*code.co_varnames, *code.co_cellvars}) + len(code.co_freevars)
    exits = _find_exit_calls(listed)
    described: dict[int, Instruction] = {}
    for each in listed:
        if each.opname == "EXTENDED_ARG":
            continue
        name, line = name_of(each), line_of(each) or 0
        top = variables + depths[each.offset] if each.offset in depths else 0
        symbol = each.argval if isinstance(each.argval, str) else ""
        visible = bool(line) and name not in _SILENT and each.offset not in exits
        switches = name != "RESUME" and can_switch_after(each)
        described[each.offset] = Instruction(name, each.arg or 0, symbol, line, top, visible, switches, each.positions)
    return described


def find_start(code: CodeType) -> int:
    """Return the offset at which a call starts.  A generator or coroutine resumes at a later one."""
    return 2 * code.co_code[::2].find(dis.opmap["RESUME"])


def can_return(code: CodeType) -> bool:
    """Return False if only an exception can end the code, as in an endless loop."""
    return any(is_return(code, instruction.offset) for instruction in dis.get_instructions(code))


def is_return(code: CodeType, offset: int) -> bool:
    """Return True if a frame that is left at this offset returns a value."""
    return dis.opname[code.co_code[offset]] == "RETURN_VALUE"


def is_unwinding(code: CodeType, offset: int) -> bool:
    """Return True at an instruction that gets an exception before `sys.exception` shows it."""
    return dis.opname[code.co_code[offset]] in ("PUSH_EXC_INFO", "CLEANUP_THROW", "END_ASYNC_FOR", "RERAISE", "SWAP")


def is_leaving_handler(code: CodeType, offset: int) -> bool:
    """Return True where an exception leaves a handler or a `finally`.  A line event there does not mean that its line runs."""
    return code.co_code[offset : offset + 4 : 2] == bytes([dis.opmap["COPY"], dis.opmap["POP_EXCEPT"]])


def is_yield(code: CodeType, offset: int) -> bool:
    """Return True if a frame that is left at this offset is only suspended.  A frame may report the instruction after the yield."""
    return code.co_code[offset] in _YIELDS


def _find_exit_calls(listed: list[dis.Instruction]) -> set[int]:
    """Return the offsets of the calls of `__exit__(None, None, None)`.  They have the line of the `with`, which would seem to run twice."""
    offsets: set[int] = set()
    for place in range(3, len(listed)):
        arguments, call = listed[place - 3 : place], listed[place]
        if call.opname != "CALL" or any(name_of(each) != "LOAD_CONST" or each.argval is not None for each in arguments):
            continue
        if all(each.positions == call.positions for each in arguments):  # written arguments have their own columns
            offsets.add(call.offset)
    return offsets | {each.offset for each in listed if each.opname == "GET_AWAITABLE" and each.arg == _AWAITS_EXIT}


def _compute_depths(code: CodeType, listed: list[dis.Instruction]) -> dict[int, int]:
    """Return the depth of the value stack before each reachable instruction, as the compiler computes it.

    Return nothing if the depths are inconsistent, because reading a wrong slot of a frame could crash the interpreter.
    """
    places = {each.offset: place for place, each in enumerate(listed)}
    pending = [(0, 0)]
    pending += [(entry.target, entry.depth + 1 + entry.lasti) for entry in vars(dis.Bytecode(code))["exception_entries"]]
    depths: dict[int, int] = {}
    while pending:
        offset, depth = pending.pop()
        if offset not in places or not 0 <= depth <= code.co_stacksize or depths.get(offset, depth) != depth:
            return {}
        if offset in depths:
            continue
        depths[offset] = depth
        place = places[offset]
        each = listed[place]
        if each.opname in JUMPS:
            pending.append((each.argval, depth + dis.stack_effect(each.opcode, each.arg, jump=True)))
        if each.opname not in ENDS and place + 1 < len(listed):
            pending.append((listed[place + 1].offset, depth + dis.stack_effect(each.opcode, each.arg, jump=False)))
    return depths


def list_code_parts(code: CodeType) -> tuple[object, ...]:
    """Return the values that identify a code object in any process of this interpreter."""
    return code.co_filename, code.co_firstlineno, code.co_code, code.co_consts, code.co_names, code.co_varnames


@lru_cache(maxsize=256)
def repeats_line(code: CodeType, source: int, target: int) -> bool:
    """Return True for a backward jump within a line.  Iterators are left out, because events would slow every comprehension down."""
    lines = {line for start, end, line in code.co_lines() if start <= source < end or start <= target < end}
    return target <= source and len(lines) == 1 and code.co_code[target] != dis.opmap["FOR_ITER"]
