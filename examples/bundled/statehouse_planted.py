"""`statehoused` with a planted bug in its health, which the argument names. `statehouse_health.py` must find each."""

import os
import sys
from functools import partial

import trio

from killpoint.model.statehouse.daemon import live
from killpoint.model.statehouse.engine import Engine, Settings


class AlwaysServing(Engine):
    def fail_batch(self, batch: list, error: Exception) -> None:
        super().fail_batch(batch, error)
        self.failures.failing = False


class NeverRecovers(Engine):
    async def probe_if_failing(self) -> None:
        pass


if __name__ == "__main__":
    engine = {"always-serving": AlwaysServing, "never-recovers": NeverRecovers}[sys.argv[1]]
    trio.run(partial(live, Settings.from_environment(os.environ), log=print, engine_type=engine))
