"""`statehoused` with a planted bug in its health, which the argument names.  `examples/bundled/statehouse_health.py` finds each."""

import os
import sys
from functools import partial
from typing import Any

import trio

from .daemon import live
from .engine import Engine, Settings

__all__ = ["main"]


class AlwaysServing(Engine):
    """Hides failed commits from the health service."""

    def fail_batch(self, batch: list[Any], error: Exception) -> None:
        """Fail the commits, and forget the failure."""
        super().fail_batch(batch, error)
        self.failures.failing = False


class NeverRecovers(Engine):
    """Stays sick until a client's commit succeeds."""

    async def probe_if_failing(self) -> None:
        """Skip the test write."""


def main() -> None:
    """Run the daemon with the planted bug that the first argument names."""
    engine = {"always-serving": AlwaysServing, "never-recovers": NeverRecovers}[sys.argv[1]]
    trio.run(partial(live, Settings.from_environment(os.environ), log=print, create=True, engine_type=engine))
