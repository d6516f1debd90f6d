"""Recognize a notebook's code, and name its cells as its tracebacks do: `In[3]` in place of the kernel's file `1530899669.py`.

Only text for readers changes.  Schedules keep the file's name, which follows from the cell's source and not from the order of execution.
"""

import re
import sys

__all__ = ["find_redefinition", "is_cell_reference", "is_interactive", "name_cells"]

_CELL_FILE = re.compile(r"(?<![\w./-])(?:[\w./-]*/ipykernel_\d+/)?(\d+\.py)\b")


def is_interactive() -> bool:
    """Return True in a notebook or at a prompt."""
    return hasattr(sys, "ps1") and not hasattr(sys.modules.get("__main__"), "__file__")


def is_cell_reference(reference: str) -> bool:
    """Return True if a schedule's reference names a class without a file, which no other process can import."""
    return reference.startswith("__main__:")


def find_redefinition(kind: type) -> type | None:
    """Return the class that a cell has since defined under the name of `kind`, or None."""
    if kind.__module__ != "__main__":
        return None
    latest = getattr(sys.modules["__main__"], kind.__qualname__, None)
    if isinstance(latest, type) and latest not in kind.__mro__:  # a resized scenario has the name of its base
        return latest
    return None


def name_cells(text: str) -> str:
    """Replace the path or the file name of each cell of the running kernel with the cell's name."""
    if "ipykernel.compiler" not in sys.modules or ".py" not in text:
        return text
    return _CELL_FILE.sub(_name_cell, text)


def _name_cell(match: re.Match[str]) -> str:
    shell = sys.modules["IPython"].get_ipython()
    if shell is None:
        return match[0]
    folder = sys.modules["ipykernel.compiler"].get_tmp_directory()
    label = shell.compile.format_code_name(f"{folder}/{match[1]}")
    return match[0] if label is None else str(label[1])
