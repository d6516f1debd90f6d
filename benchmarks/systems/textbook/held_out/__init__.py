"""Pairs of a correct and a broken system that are held out from the design of the search."""
