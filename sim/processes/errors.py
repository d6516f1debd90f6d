"""The errors of process hosts."""

from pathlib import PurePosixPath

from ..base.user_errors import AuthorError

__all__ = ["HostKilledError", "ServerError", "SpinError", "StuckError", "UnsupportedProgramError"]


class ServerError(AuthorError):
    """A server is missing, cannot start, or rejects its schema.  The message says what to do."""


class StuckError(Exception):
    """A process computes for too long, or waits in a call that the preloaded library does not replace.  `pid` is its real id."""

    def __init__(self, activity: str, pid: int) -> None:
        super().__init__(activity)
        self.pid = pid


class SpinError(StuckError):
    """A process has computed for too long.  `call` names the simulated call that it keeps making, or is ""."""

    def __init__(self, activity: str, pid: int, call: str = "") -> None:
        super().__init__(activity, pid)
        self.call = call


class UnsupportedProgramError(Exception):
    """A host has started an executable that cannot run in lock-step."""

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(f"{PurePosixPath(path).name} cannot be simulated: {reason}")


class HostKilledError(Exception):
    """A fault has killed the host during its own slice, which must end at once."""
