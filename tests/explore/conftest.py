"""Put this folder on the import path, so that the tests in its subfolders can import the helper modules here."""

import pytest

from killpoint.explore.nemeses.default import ONE_IN


@pytest.fixture
def without_director(monkeypatch):
    """Leave all schedules of the default mix to the nemeses that place faults by time."""
    monkeypatch.setitem(ONE_IN, "hand-overs", 0)
