"""Let `numpy.save` and `numpy.load` work on a host's files.

NumPy gives the descriptor of an ordinary file to the C library, which does not know simulated descriptors.  For any other file object it
calls `read` and `write`.  Its function `isfileobj` chooses between the two, so the replacement returns False for a host's file.
"""

import sys
from collections.abc import Callable
from functools import partial
from typing import Any

__all__ = ["adapt_numpy", "restore_numpy"]

_MODULES = ("numpy.lib.format", "numpy.lib._format_impl")
"""The modules that define `isfileobj`, in older and in newer versions of NumPy."""


def _is_real_file(real: Callable[[Any], bool], simulated: type, file: Any) -> bool:
    return not isinstance(getattr(file, "raw", file), simulated) and real(file)


def adapt_numpy(simulated: type) -> None:
    """Make NumPy, if it is imported, use the methods of raw files of the class `simulated`.  Real files are not affected.

    A host can import NumPy at any time, so call this whenever it opens a file.
    """
    for name in _MODULES:
        module: Any = sys.modules.get(name)
        real = getattr(module, "isfileobj", None)
        if real is not None and not isinstance(real, partial):
            module.isfileobj = partial(_is_real_file, real, simulated)


def restore_numpy() -> None:
    """Undo `adapt_numpy`."""
    for name in _MODULES:
        module: Any = sys.modules.get(name)
        adapted = getattr(module, "isfileobj", None)
        if isinstance(adapted, partial):
            module.isfileobj = adapted.args[0]
