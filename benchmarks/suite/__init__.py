"""Benchmarks of how well the tests notice mistakes."""
