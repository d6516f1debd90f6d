"""Benchmarks of the bundled systems."""
