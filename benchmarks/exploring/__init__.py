"""Benchmarks of the cost of exploration and crash sweeps."""
