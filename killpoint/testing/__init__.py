"""Killpoint in tests: the scripted `Cluster`, the Hypothesis state machines, and the test case that runs them."""
