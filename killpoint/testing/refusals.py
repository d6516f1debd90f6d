"""Raise a declared refusal again in the script or the rule that made the call."""

from __future__ import annotations

from collections.abc import Sequence

from ..properties.history import Complete
from ..properties.models.plain.calls import list_subclasses
from ..sim.scenario import Failed, Unknown

__all__ = ["describe_uncaught", "make_refusal"]

_REFUSAL = "_kp_is_refusal"
"""The attribute that marks the exceptions of `make_refusal`."""


def make_refusal(declared: Sequence[type[Exception]], end: Complete) -> Exception:
    """Return an exception that handlers of the refusal's class and of `Failed` both catch.  It has only the original's message."""
    for kind in list_subclasses(declared):
        if kind.__name__ == end.result:
            bases = (kind,) if issubclass(kind, Failed) else (kind, Failed)
            # The class's own constructor and text may need attributes that the history lacks.
            members = {"__init__": BaseException.__init__, "__str__": BaseException.__str__, "__module__": kind.__module__}
            error: Exception = type(kind.__name__, bases, members)(str(end.error).partition(": ")[2])
            break
    else:
        error = Failed(end.error)
    vars(error)[_REFUSAL] = True
    return error


def describe_uncaught(rule: str, error: Failed | Unknown) -> str:
    """Return the advice for the outcome of a call that has escaped from a rule or an invariant."""
    if _REFUSAL in vars(error):
        return (
            f"{rule}() got the declared refusal {type(error).__name__}.  The system gave this answer itself, so it may have lost data.  "
            "Check whether the refusal is right in this state."
        )
    return (
        f"{rule}() did not catch {'Failed' if isinstance(error, Failed) else 'Unknown'}.  "
        "Under faults, a call can end that way in a correct system too.  "
        "Catch it, as in `with contextlib.suppress(Failed, Unknown):`.  After Unknown, the call may still take effect."
    )
