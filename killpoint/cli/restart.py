"""Start a command again under a fixed hash seed, which Python reads only at startup.  Its worker processes inherit the seed."""

import os
import re
import sys
from argparse import Namespace
from collections.abc import Sequence
from pathlib import Path
lazy import subprocess

lazy from ..explore.determinism.confirm import fresh_environment
lazy from ..explore.support.hash_seeds import SEED_LIMIT, read_hash_seed

__all__ = ["choose_hash_seed", "required_hash_seed", "restart_with_hash_seed"]

_LISTINGS = ("campaign", "faults", "mutants", "nemeses", "scenarios")
"""The commands that neither save nor replay a run."""

_INTERPRETER_OPTIONS = re.compile(r"(-[XW] ?\S+ |-[bBdOPqsSuv]*m? )*")


def choose_hash_seed(options: Namespace) -> int | None:
    """Return the hash seed of the command's file, or else its `--seed`.  Return None if the process should keep its own.

    Following `--seed` lets different searches try different orders of a set.
    """
    if options.command in _LISTINGS or os.environ.get("PYTHONHASHSEED") or not _is_plain_command():
        return None
    saved = read_hash_seed(Path(getattr(options, "file", None) or getattr(options, "scenario", None) or ""))
    if saved is not None:
        return saved
    return int(getattr(options, "seed", None) or 0) % SEED_LIMIT


def _is_plain_command() -> bool:
    """Return True if Python was started to run only this command.  A restart would detach a debugger, or repeat a caller of `main`."""
    launch = sys.orig_argv[1 : len(sys.orig_argv) - len(sys.argv) + 1]
    if not launch or Path(launch[-1]).name not in ("killpoint", "-mkillpoint"):
        return False
    return _INTERPRETER_OPTIONS.fullmatch("".join(f"{word} " for word in launch[:-1])) is not None


def required_hash_seed(error: BaseException | None) -> int | None:
    """Return the seed if `error` was caused by a wrong hash seed and a restart can correct that.  Otherwise return None."""
    module = sys.modules.get("killpoint.sim.scenario.hash_seed")  # importing the simulator is slow, and fails on Windows
    while module is not None and error is not None:
        if isinstance(error, module.HashSeedError):
            seed: int = error.seed
            return None if sys.flags.ignore_environment or os.environ.get("PYTHONHASHSEED") == str(seed) else seed
        error = error.__cause__ or error.__context__
    return None


def _copy_environment() -> dict[str, str]:
    """Return the variables for the restart.  If a scenario was loaded, the proxies that it has set must not pass for the machine's."""
    proxies = sys.modules.get("killpoint.sim.base.proxies")  # importing the simulator is slow, and fails on Windows
    return dict(os.environ if proxies is None else proxies.mark_real_proxies(os.environ))


def restart_with_hash_seed(seed: int, arguments: Sequence[str] | None) -> int | None:
    """Run the command again and return its exit code.  If Python cannot start itself, as under an emulator, warn and return None.

    If `arguments` is None, the command is this process's own, and the process is replaced.  Otherwise a program has called `main`, so the
    command runs in a child process.
    """
    sys.stdout.flush()
    sys.stderr.flush()
    try:
        if arguments is None:
            os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], {**_copy_environment(), "PYTHONHASHSEED": str(seed)})  # noqa: S606
        command = [sys.executable, "-P", "-m", "killpoint", *arguments]
        ended = subprocess.run(command, env=fresh_environment(seed), capture_output=True, text=True, check=False)  # noqa: S603
    except OSError as error:
        sys.stderr.write(f"killpoint: Python cannot restart itself ({error.strerror}); set PYTHONHASHSEED={seed} for repeatable runs\n")
        return None
    sys.stderr.write(ended.stderr)
    sys.stdout.write(ended.stdout)
    return ended.returncode
