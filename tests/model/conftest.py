"""Keep garbage collection cheap in the tests of the bundled systems."""

import gc

import pytest

from killpoint.sim.control.patching import rebind_imported_names


@pytest.fixture(scope="module", autouse=True)
def older_objects_are_frozen():
    """Tearing down a world collects garbage, which would otherwise scan the objects of all earlier tests each time."""
    rebind_imported_names()  # it cannot see frozen objects
    gc.collect()
    gc.freeze()
    yield
    gc.unfreeze()
