"""Inspect a scenario before it is searched: its arguments, its conditions, the cost of its runs and the packages to reload."""
