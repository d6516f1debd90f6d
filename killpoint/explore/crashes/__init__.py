"""Crash sweeps: crash a workload at every injection point.  The runs share a common prefix, which makes them cheap."""
