"""Execute a schedule.  `session.py` has the `Session`, and explains how the other modules serve it."""

from .session import LINGER, Session, run, run_with

__all__ = ["LINGER", "Session", "run", "run_with"]
