"""Identify the objects that running code accesses, for the survey of threads and for the explanation of races."""
