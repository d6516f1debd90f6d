"""A planted bug: a transparency log that records the epoch of a restore, but serves every epoch."""

from . import serve
from .arguments import parse
from .served_log import LogHost

__all__ = ["main"]


class _UnfencedHost(LogHost):
    def is_replaced(self, epoch: int) -> bool:  # noqa: ARG002  # the method that it overrides
        return False

    def repeat_announcement(self) -> None:
        """Do nothing."""


def main() -> int:
    """Run `civictrust serve` with the faulty log, and return its exit code."""
    return serve.run(parse(None), log_host_type=_UnfencedHost)
