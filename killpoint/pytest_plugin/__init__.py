"""The parts of the pytest plugin that `_killpoint_pytest.py` imports once a session uses Killpoint.  They get its state as arguments."""
