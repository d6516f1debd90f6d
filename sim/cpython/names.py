"""List the attributes and outer variables that compiled code uses."""

import dis
from functools import lru_cache
from types import CodeType

__all__ = ["list_names"]

_STORES = frozenset(f"{verb}_{place}" for verb in ("STORE", "DELETE") for place in ("ATTR", "GLOBAL", "DEREF"))


@lru_cache(maxsize=1024)
def list_names(code: CodeType) -> tuple[frozenset[str], frozenset[str]]:
    """Return the names that the code and its inner functions use, and those that they assign.  A string counts as used, for `getattr`."""
    used = {*code.co_names, *code.co_freevars}
    assigned: set[str] = set()
    for instruction in dis.get_instructions(code):
        is_local = instruction.opname.endswith("DEREF") and instruction.argval in code.co_cellvars
        if instruction.opname in _STORES and not is_local:
            assigned.add(instruction.argval)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            inner_used, inner_assigned = list_names(constant)
            used |= inner_used
            assigned |= inner_assigned
        elif isinstance(constant, str) and "getattr" in code.co_names:
            used.add(constant)
    return frozenset(used), frozenset(assigned)
