"""Decide how many processes a search uses without `--jobs`, and when it starts them."""

import os
from collections.abc import Iterator
from contextlib import suppress
from itertools import permutations
from math import ceil
from pathlib import Path, PurePosixPath

__all__ = ["count_usable_cores", "is_worth_workers"]

ALONE = 3.0
"""Seconds for which a search stays in one process.  Most failures are found by then."""

STARTUP = 1.0
"""Seconds that a worker needs to start, before it loads and calibrates the scenario."""


def is_worth_workers(*, elapsed: float, calibrating: float, remaining: float) -> bool:
    """Return True if a search should continue on worker processes.

    Each worker repeats the calibration first.  Two workers make up for that delay only if more than twice as much work remains.

    Args:
        elapsed: The seconds that the search has run.
        calibrating: The seconds that it took until its first calibrated schedule had run.
        remaining: The seconds that it would still take in one process.
    """
    return elapsed >= ALONE and remaining > 2 * (STARTUP + calibrating)


def count_usable_cores(root: Path = Path("/")) -> int:
    """Return the number of cores that this process may use, given its affinity and its cgroups under `root`.

    A process inside a worker of pytest-xdist gets only that worker's share.
    """
    allowed = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    cores = min([allowed, *map(ceil, _read_quotas(root))])
    with suppress(ValueError, ZeroDivisionError):
        cores //= int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    return max(cores, 1)


def _read_quotas(root: Path) -> Iterator[float]:
    """Yield the CPU quota, in cores, of each cgroup that contains this process and has one."""
    try:
        lines = (root / "proc/self/cgroup").read_text(encoding="utf-8", errors="surrogateescape").splitlines()
    except OSError:
        return
    for line in lines:
        controllers, _, path = line.partition(":")[2].partition(":")
        if not controllers:  # version 2
            names = ["cpu.max"]
        elif "cpu" in controllers.split(","):
            names = ["cpu.cfs_quota_us", "cpu.cfs_period_us"]
        else:
            continue
        spellings = (",".join(order) for order in permutations(controllers.split(",")[:3]))
        mounts = [root / "sys/fs/cgroup" / name for name in (controllers, *spellings)]
        mount = next(filter(Path.is_dir, mounts), mounts[0])
        group = PurePosixPath(path.lstrip("/"))
        for each in (group, *group.parents):  # a container sees its own group as the top folder
            folder = mount / each
            with suppress(OSError, ValueError):  # no limit is written as `max` or as -1
                quota, period = map(int, " ".join((folder / name).read_text(encoding="utf-8") for name in names).split())
                if quota > 0 and period > 0:
                    yield quota / period
