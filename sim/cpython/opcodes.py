"""The groups of instructions that the analyses share, the rule of the GIL, and simple questions about a code object."""

import dis
from collections.abc import Container
from types import CodeType, FrameType

__all__ = ["CALLS", "ENDS", "ITEM_STORES", "JUMPS", "NAMED_STORES", "TRUTH_TESTS"]
__all__ += [
    "calls_method",
    "can_switch_after",
    "find_assigned_globals",
    "find_attribute_lines",
    "is_discarding",
    "is_raising",
    "is_suspending",
]
__all__ += ["line_of", "name_of"]

CALLS = frozenset(("CALL", "CALL_KW", "CALL_FUNCTION_EX"))
NAMED_STORES = frozenset(f"{verb}_{what}" for verb in ("STORE", "DELETE") for what in ("ATTR", "GLOBAL", "DEREF"))
ITEM_STORES = frozenset(("STORE_SUBSCR", "DELETE_SUBSCR", "STORE_SLICE"))
TRUTH_TESTS = frozenset(name for name in dis.opmap if "_IF_TRUE" in name or "_IF_FALSE" in name) | {"TO_BOOL", "UNARY_NOT"}
_RAISES = frozenset(("RAISE_VARARGS", "RERAISE"))
ENDS = _RAISES | {"RETURN_VALUE", "JUMP_FORWARD", "JUMP_BACKWARD", "JUMP_BACKWARD_NO_INTERRUPT"}
"""The instructions after which the next one is not executed."""
JUMPS = frozenset(dis.opname[number] for number in dis.hasjump) - {"END_ASYNC_FOR"}
"""The instructions that can jump.  `dis` lists `END_ASYNC_FOR` too, whose argument only locates its loop."""
_COMMON_LITERALS = frozenset(map(repr, (None, "", True, False, -1)))
"""The literals that Python loads with the instruction for built-in names such as `AssertionError`."""
_AWAIT_RESUME = 2
"""From this value on, the low bits of `RESUME`'s argument mean an `await` or `yield from`."""


def can_switch_after(instruction: dis.Instruction) -> bool:
    """Return True if CPython with the GIL can switch threads when an instruction ends.

    It switches when a function starts or resumes after a `yield`, at a backward jump that is taken, and after a call.  It does not switch
    after a plain call of a Python function, which the bytecode does not show.
    """
    name = instruction.opname
    if name == "RESUME":
        return (instruction.arg or 0) & 3 < _AWAIT_RESUME
    return name in CALLS or name == "JUMP_BACKWARD"


def name_of(instruction: dis.Instruction) -> str:
    """Return the name of an instruction.  A subscript is `BINARY_SUBSCR` and a literal such as None is `LOAD_CONST`."""
    name = instruction.opname
    if name == "BINARY_OP" and instruction.argrepr == "[]":
        return "BINARY_SUBSCR"
    if name == "LOAD_COMMON_CONSTANT" and instruction.argrepr in _COMMON_LITERALS:
        return "LOAD_CONST"
    return name


def line_of(instruction: dis.Instruction) -> int | None:
    """Return the line of an instruction, or None if it has none."""
    return instruction.positions.lineno if instruction.positions else None


def is_raising(code: CodeType, offset: int) -> bool:
    """Return True if the instruction at `offset` raises an exception on purpose."""
    return dis.opname[code.co_code[offset]] in _RAISES


def is_discarding(frame: FrameType) -> bool:
    """Return True if a frame is dropping the value of an expression."""
    return dis.opname[frame.f_code.co_code[frame.f_lasti]] == "POP_TOP"


def is_suspending(frame: FrameType) -> bool:
    """Return True if a coroutine is leaving its frame without having ended."""
    return dis.opname[frame.f_code.co_code[frame.f_lasti]] in ("YIELD_VALUE", "RESUME")


def calls_method(code: CodeType, name: str) -> bool:
    """Return True if the code calls a method of this name.  Passing the bound method on does not count."""
    return any(each.argval == name and "self" in each.argrepr for each in dis.get_instructions(code))


def find_attribute_lines(code: CodeType, names: Container[str]) -> frozenset[int | None]:
    """Return the lines that load an attribute or method with one of these names."""
    loads = (each for each in dis.get_instructions(code) if each.opname == "LOAD_ATTR")
    return frozenset(line_of(each) for each in loads if each.argval in names)


def find_assigned_globals(code: CodeType) -> set[str]:
    """Return the globals that some code assigns."""
    if dis.opmap["STORE_GLOBAL"] not in code.co_code[::2]:  # disassembling is slow
        return set()
    return {each.argval for each in dis.get_instructions(code) if each.opname == "STORE_GLOBAL"}
