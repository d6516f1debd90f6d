"""Raise a declared refusal again in the script or the rule that made the call."""

from __future__ import annotations

from ..sim.scenario import Failed, Unknown

__all__ = ["describe_uncaught", "mark_refusal"]

_REFUSAL = "_kp_is_refusal"
"""The attribute that `mark_refusal` sets."""


def mark_refusal(error: Exception) -> Exception:
    """Mark the exception of a refused call for `describe_uncaught`, and return it."""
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
