"""Raise a rejection again in the script or the rule that made the call."""

from ..sim.scenario import Failed, Unknown

__all__ = ["describe_uncaught", "mark_rejection"]

_REJECTION = "_kp_is_rejection"
"""The attribute that `mark_rejection` sets."""


def mark_rejection(error: Exception) -> Exception:
    """Mark the exception of a rejected call for `describe_uncaught`, and return it."""
    vars(error)[_REJECTION] = True
    return error


def describe_uncaught(rule: str, error: Exception) -> str:
    """Return the advice for the outcome of a call that has escaped from a rule or an invariant."""
    if _REJECTION in vars(error):
        return (
            f"{rule}() got the rejection {type(error).__name__}.  The system gave this answer itself, so it may have lost data.  "
            "Check whether the rejection is right in this state."
        )
    if not isinstance(error, Failed | Unknown):
        return f"{rule}() did not catch {type(error).__name__}.  Under faults, a request can end that way in a correct system too."
    return (
        f"{rule}() did not catch {'Failed' if isinstance(error, Failed) else 'Unknown'}.  "
        "Under faults, a call can end that way in a correct system too.  "
        "Catch it, as in `with contextlib.suppress(Failed, Unknown):`.  After Unknown, the call may still take effect."
    )
