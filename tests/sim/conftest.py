"""Shared fixtures of the simulator's tests."""

from __future__ import annotations

import gc
from collections.abc import Iterator

import pytest

from killpoint.sim.control.patching import rebind_imported_names


@pytest.fixture(scope="module", autouse=True)
def nothing_else_is_collected() -> Iterator[None]:
    """Freeze existing objects, so that the garbage collection at each world's teardown does not scan them."""
    rebind_imported_names()  # must run before the objects are frozen
    gc.collect()
    gc.freeze()
    yield
    gc.unfreeze()
