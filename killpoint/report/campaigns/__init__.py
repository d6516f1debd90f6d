"""The counts, warnings and summaries of many runs: searches, campaigns and crash sweeps."""
