"""What the tests of the simulator share."""

from __future__ import annotations

import gc
from collections.abc import Iterator

import pytest

from killpoint.sim.interpose.patching import rebind_imported_names


@pytest.fixture(scope="module", autouse=True)
def nothing_else_is_collected() -> Iterator[None]:
    """A world that is over collects its garbage; whatever other tests have left in this process need not be walked over each time."""
    rebind_imported_names()  # while the collector still sees what modules hold
    gc.collect()
    gc.freeze()
    yield
    gc.unfreeze()
