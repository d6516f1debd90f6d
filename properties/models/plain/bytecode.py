"""Read the bytecode of a model.  The checkers cannot import `sim.cpython`, so all their knowledge of instructions is here."""

from __future__ import annotations

import dis
from functools import lru_cache
from types import CodeType, FrameType

__all__ = ["count_arguments", "list_stores"]


def count_arguments(frame: FrameType) -> int | None:
    """Return the number of arguments of the call that a frame is making, or None if it unpacks them or has keywords."""
    opcode, count = frame.f_code.co_code[frame.f_lasti : frame.f_lasti + 2]
    return count if dis.opname[opcode] == "CALL" else None


@lru_cache(maxsize=1024)
def list_stores(code: CodeType) -> list[tuple[str, str]]:
    """Return the instruction and the name of each assignment, also in inner functions."""
    stores = [(each.opname, each.argval) for each in dis.get_instructions(code) if each.opname.startswith("STORE_")]
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            stores += list_stores(constant)
    return stores
