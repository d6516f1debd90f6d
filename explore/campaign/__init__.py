"""Run the numbered schedules of a scenario in batches, on one process or many, and store the results."""

from .loop import search

__all__ = ["search"]
