"""Name a variable as the source code that writes it does."""

import ast
import linecache
from types import CodeType

from ....properties._secrets.masking import mask, mask_bytes
from ....sim.cpython.bytecode import Instruction
from .timeline import WHOLE, Access
from .variables import ObjectKey

__all__ = ["name_variable", "quote_operand", "read_source_line"]


def read_source_line(code: CodeType, line: int) -> str:
    """Return a line of source code without its indentation, or "" if the file cannot be read."""
    return linecache.getline(code.co_filename, line).strip()


def name_variable(code: CodeType, write: Access, *, whole: bool) -> str:
    """Return a name such as `self.hits['page']` for the variable of a write, or for its container if `whole` is true."""
    instruction, variable = write.instruction, write.variable
    if instruction.name.endswith(("_GLOBAL", "_DEREF")):
        return instruction.symbol
    target = _parse_target(code, instruction)
    if instruction.name.endswith("_ATTR"):
        if isinstance(target, ast.Attribute):  # the instruction has the mangled form of a private name
            return ast.unparse(target)
        return f"{write.owner_type}.{instruction.symbol}"
    if isinstance(target, ast.Call):
        target = target.func
    container = ast.unparse(target.value) if isinstance(target, ast.Attribute | ast.Subscript) else f"a {write.owner_type}"
    if whole or variable.member == WHOLE or write.owner_type == "set":
        return container
    return f"{container}[{_format_key(variable.member[1])}]"


def quote_operand(code: CodeType, instruction: Instruction) -> str:
    """Return the source of a call, with its arguments abbreviated, or of the target of a store."""
    target = _parse_target(code, instruction)
    if isinstance(target, ast.Call):
        arguments = "..." if target.args or target.keywords else ""
        return f"{ast.unparse(target.func)}({arguments})"
    if isinstance(target, ast.Attribute | ast.Subscript):
        return ast.unparse(target)
    return instruction.symbol


def _format_key(key: object) -> str:
    if isinstance(key, ObjectKey):
        return "..."
    if isinstance(key, tuple):
        return f"({', '.join(map(_format_key, key[1:]))})"
    if isinstance(key, int) and key.bit_length() > 128:
        return "..."
    if isinstance(key, str):
        return repr(mask(key)[:40])
    return repr(mask_bytes(key)[:40] if isinstance(key, bytes) else key)


def _parse_target(code: CodeType, instruction: Instruction) -> ast.expr | None:
    """Return the expression that an instruction was compiled from, or None if its source is not available."""
    if instruction.positions is None:
        return None
    first, last, start, end = instruction.positions
    if first is None or last is None or start is None or end is None:
        return None
    lines = [linecache.getline(code.co_filename, number).encode() for number in range(first, last + 1)]  # columns count bytes
    lines[-1] = lines[-1][:end]
    lines[0] = lines[0][start:]
    try:
        return ast.parse(b"(" + b"".join(lines) + b")", mode="eval").body
    except SyntaxError, ValueError:
        return None
