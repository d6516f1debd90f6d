"""Benchmarks of how well planted bugs are found, shrunk and explained."""
