"""Raise a declared refusal again in the script or the rule that made the call."""

from __future__ import annotations

from collections.abc import Sequence

from ..properties.history import Complete
from ..properties.models.plain.calls import list_subclasses
from ..sim.scenario import Failed

__all__ = ["make_refusal"]


def make_refusal(declared: Sequence[type[Exception]], end: Complete) -> Exception:
    """Return an exception that handlers of the refusal's class and of `Failed` both catch.  It has only the original's message."""
    for kind in list_subclasses(declared):
        if kind.__name__ == end.result:
            bases = (kind,) if issubclass(kind, Failed) else (kind, Failed)
            # The class's own constructor and text may need attributes that the history lacks.
            members = {"__init__": BaseException.__init__, "__str__": BaseException.__str__, "__module__": kind.__module__}
            error: Exception = type(kind.__name__, bases, members)(str(end.error).partition(": ")[2])
            return error
    return Failed(end.error)
