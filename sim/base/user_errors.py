"""Report errors in user code that runs outside hosts: properties, faults and fault generators.

Such an error is neither a violation nor a host crash.  The run ends with an `AuthorError` that names the part of the scenario, the user's
source line and the cause.
"""

from ...properties._secrets.masking import mask
from ...properties.history import HistoryError
from .frames import innermost_user_frame, is_checker

__all__ = ["AuthorError", "FaultError", "SimulatorError", "describe_user_error", "format_location"]


class AuthorError(ValueError):
    """A property, fault or fault generator of the scenario failed."""

    def __str__(self) -> str:
        return mask(super().__str__())


class SimulatorError(AuthorError):
    """The simulator's own code failed while it ran a host.  The run has no verdict."""


def describe_user_error(error: Exception) -> str:
    """Describe an exception on one line, with the innermost source line of user code if there is one."""
    try:
        text = str(error)
    except Exception:  # noqa: BLE001  # `__str__` is user code
        text = "whose text cannot be made"
    # A HistoryError is already a complete sentence.
    what = text if isinstance(error, HistoryError) else f"{type(error).__name__}{f': {text}' if text else ''}"
    frame = innermost_user_frame(error)
    where = format_location(f"{frame.filename}:{frame.lineno} in {frame.name}") if frame is not None else ""
    # Omit the location if the message already has it, or if a built-in checker rejected its input.
    if where in what or (isinstance(error, HistoryError) and frame is not None and is_checker(frame.filename)):
        where = ""
    return "; ".join([what + where, *map(str, getattr(error, "__notes__", ()))])


def format_location(where: str) -> str:
    """Return ` (where)`, or "" if `where` is empty."""
    return f" ({where})" if where else ""


class FaultError(AuthorError):
    """A fault raised an error while it was drawn, injected or ended.  The message names the fault and the source line."""
