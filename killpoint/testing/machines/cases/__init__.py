"""The test of a machine: replay its saved failures, search, and report."""
