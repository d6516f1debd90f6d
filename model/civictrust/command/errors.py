"""Which errors are answered with their sentence, and which of them mean that nobody knows."""

from __future__ import annotations

__all__ = ["BadInputError", "NobodyKnowsError", "UnhealthyError", "sentence_of", "unknown"]


class BadInputError(ValueError):
    """Something is wrong with what the user gave: says what, where, and what to do."""


class NobodyKnowsError(Exception):
    """Nobody could say in time what is so, or what became of a request."""


class UnhealthyError(Exception):
    """A process is not in the state that the command was to bring it to.  The exit code is 1."""


def unknown(error: BaseException) -> bool:
    """True if it is not the input's fault."""
    return isinstance(_leaf(error), NobodyKnowsError)


def sentence_of(error: BaseException) -> str | None:
    """What to tell the user, or None if the error is a defect of ours, whose traceback is worth having."""
    from ....real.service.client import RefusedError  # noqa: PLC0415  # commands that need no network do not load it
    from ....real.service.lifecycle import ServiceError  # noqa: PLC0415
    from ...wal import WalCorruptionError  # noqa: PLC0415
    from ..store import StoreCorruptionError  # noqa: PLC0415

    leaf = _leaf(error)
    expected = (BadInputError, NobodyKnowsError, RefusedError, ServiceError, StoreCorruptionError, UnhealthyError, WalCorruptionError)
    if isinstance(leaf, expected):
        return str(leaf)
    if isinstance(leaf, OSError):
        return f"{leaf.filename}: {leaf.strerror}" if leaf.filename else str(leaf.strerror or leaf)
    return None


def _leaf(error: BaseException) -> BaseException:
    """The one error in a group of one."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error
