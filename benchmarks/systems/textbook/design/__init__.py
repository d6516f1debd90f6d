"""Pairs of a correct and a broken distributed system, each with a classic design bug from the literature."""
