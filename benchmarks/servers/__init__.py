"""Benchmarks of real servers and apps as hosts."""
