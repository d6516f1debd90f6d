"""Build an `os.stat_result` with all the fields that this platform has."""

import os
from collections.abc import Mapping
from typing import Any

__all__ = ["make_stat_result"]

_PICKLED: Any = os.stat_result((0,) * 10).__reduce__()
_NAMED: tuple[str, ...] = tuple(_PICKLED[1][1])
"""The fields that have a name and no index.  macOS has more than Linux, such as `st_flags`."""


def make_stat_result(indexed: tuple[int, ...], named: Mapping[str, float]) -> os.stat_result:
    """Return the result with these fields.  Leave out those that the platform lacks, and set the missing ones to 0 instead of None."""
    return os.stat_result(indexed, {name: named.get(name, 0) for name in _NAMED})
