"""Benchmarks of checking, reading and drawing histories."""
