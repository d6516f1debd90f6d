"""Apply the project's warning filters to the warnings of a marked test.  A run ignores them, so that it replays outside pytest."""

import sys
import warnings
from collections.abc import Iterable
from typing import cast

from ..sim.engines.error_log import HostWarning

__all__ = ["repeat_warnings"]

__tracebackhide__ = True  # pytest shows the user's frames only


def repeat_warnings(issued: Iterable[HostWarning]) -> None:
    """Issue the warnings of a run again, outside it.  Raise the first one that a filter turns into an error."""
    for each in issued:
        with warnings.catch_warnings():
            cast("list[object]", warnings.filters)[:0] = each.own_filters
            try:
                warnings.warn_explicit(each.message, each.category, each.filename, each.line, _name_module(each.filename))
            except Warning as error:
                error.add_note(f"Issued at {each.filename}:{each.line}, in the run with the usual order.")
                raise


def _name_module(filename: str) -> str:
    """Return the name by which a filter selects the module in a file."""
    for name, module in list(sys.modules.items()):
        # Reading an attribute would load a lazy module.
        if isinstance(module, type(sys)) and object.__getattribute__(module, "__dict__").get("__file__") == filename:
            return name
    return filename.removesuffix(".py")
