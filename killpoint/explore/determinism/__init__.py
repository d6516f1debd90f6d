"""Check that a scenario's runs depend only on their schedules.  `compare.py` is the entry point."""
