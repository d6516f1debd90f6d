"""Execute a schedule.  `session.py` has the `Session`, and explains how the other modules serve it."""

from .ending import LINGER, choose_properties
from .players import PLAYERS, Player, ValueShrinker
from .session import Session, execute, open_session, open_unjudged, run, run_with

__all__ = [
    "LINGER",
    "PLAYERS",
    "Player",
    "Session",
    "ValueShrinker",
    "choose_properties",
    "execute",
    "open_session",
    "open_unjudged",
    "run",
    "run_with",
]
