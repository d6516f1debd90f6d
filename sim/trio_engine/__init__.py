"""Run an `async def` program on trio, in virtual time.

Each incarnation of a host has its own trio runner.  With a shared runner, the only way to end one host's tasks would be to cancel them,
which runs `finally` blocks that a killed process never runs.  A runner of its own is simply never resumed.

- `engine.py` drives the runner, which is built from `runner.py`, `clock.py` and `timers.py`.  `teardown.py` frees it.
- `global_state.py` installs the hooks that all hosts share: `batches.py`, `thread_cache.py` and `async_generators.py`.
- `waiters.py` and `scopes.py` are faster forms of trio's waits and cancel scopes.
- `delays.py`, `handlers.py` and `signals.py` inject timing noise, cancellations and signals.
- `stacks.py` and `deadlocks.py` describe the tasks for reports, and `channels.py` their channels.

trio's public interface cannot interleave several runs in one thread, so this package uses its private names.  The only other module that
imports them is `interpose/network/trio_sockets.py`.  `tests/sim/trio_engine/test_private_trio_names.py` reports any that change.
`base/trio_versions.py` has the supported range.
"""

from ..base.platform import require_platform
from ..base.trio_versions import require_trio

require_platform()
require_trio()

# ruff: noqa: E402  # these modules import only on a supported platform
from .channels import resolve_channel
from .engine import TrioEngine
from .waiters import list_thread_timers, move_timer

__all__ = ["NURSERY_JOIN", "NURSERY_MODULE", "SYNC_MODULE", "TrioEngine", "list_thread_timers", "move_timer", "resolve_channel"]

NURSERY_MODULE = "trio._core._run"
"""The module whose frames wait for a nursery's tasks."""
NURSERY_JOIN = "_nested_child_finished"
"""The function of that module in which a task waits at the end of its nursery."""
SYNC_MODULE = "trio._sync"
"""The module whose frames create events, locks and semaphores."""
