"""Start a command again under the hash seed that its scenario pins.  Its worker processes inherit the seed."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence

__all__ = ["required_hash_seed", "restart_with_hash_seed"]


def required_hash_seed(error: BaseException | None) -> int | None:
    """Return the seed if `error` was caused by a wrong hash seed and a restart can correct that.  Otherwise return None."""
    module = sys.modules.get("killpoint.sim.scenario.hash_seed")  # importing the simulator is slow, and fails on Windows
    while module is not None and error is not None:
        if isinstance(error, module.HashSeedError):
            seed: int = error.seed
            return None if sys.flags.ignore_environment or os.environ.get("PYTHONHASHSEED") == str(seed) else seed
        error = error.__cause__ or error.__context__
    return None


def restart_with_hash_seed(seed: int, arguments: Sequence[str] | None) -> int:
    """Run the command again and return its exit code.

    If `arguments` is None, the command is this process's own, and the process is replaced.  Otherwise a program has called `main`, so the
    command runs in a child process.
    """
    import subprocess  # noqa: PLC0415  # slow to import

    from ..explore.determinism.confirm import fresh_environment  # noqa: PLC0415  # slow to import

    sys.stdout.flush()
    sys.stderr.flush()
    if arguments is None:
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], {**os.environ, "PYTHONHASHSEED": str(seed)})  # noqa: S606
    command = [sys.executable, "-P", "-m", "killpoint", *arguments]
    ended = subprocess.run(command, env=fresh_environment(seed), capture_output=True, text=True, check=False)  # noqa: S603
    sys.stderr.write(ended.stderr)
    sys.stdout.write(ended.stdout)
    return ended.returncode
