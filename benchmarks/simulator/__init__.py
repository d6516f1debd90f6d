"""Benchmarks of the simulator, alone and beside other tools."""
