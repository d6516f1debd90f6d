"""Check that this process has the hash seed that a scenario pins.

The order of a set of strings depends on `PYTHONHASHSEED`, which Python reads only at startup.  A library that iterates over such a set
makes runs differ between processes, unless all of them have the same seed.
"""

import os
import sys

from . import Scenario, ScenarioError

__all__ = ["OWN_SEED", "HashSeedError", "require_hash_seed"]


def _read_seed() -> int | None:
    if not sys.flags.hash_randomization:
        return 0
    text = "" if sys.flags.ignore_environment else os.environ.get("PYTHONHASHSEED", "")
    # A 0 here was assigned after startup, or randomization would be off.
    return int(text) or None if text.isdecimal() else None


OWN_SEED = _read_seed()
"""The hash seed of this process, or None if it is random."""


class HashSeedError(ScenarioError):
    """The process does not have the scenario's hash seed.  The command line then starts again with `seed`."""

    seed = 0


def require_hash_seed(scenario: type[Scenario]) -> None:
    """Raise `HashSeedError` if the scenario pins a hash seed that this process does not have."""
    seed = scenario.hash_seed
    if seed is not None and seed != OWN_SEED:
        error = HashSeedError(
            f"{scenario.label()} sets hash_seed = {seed}, but the hash seed of this process is "
            f"{'random' if OWN_SEED is None else OWN_SEED}, "
            f"and it cannot change after startup; start Python or pytest with PYTHONHASHSEED={seed} (and without -E or -I)"
        )
        error.seed = seed
        raise error
