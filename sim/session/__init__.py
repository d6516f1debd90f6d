"""Execute a schedule.  `session.py` has the `Session`, and explains how the other modules serve it."""

from .ending import LINGER, choose_properties
from .isolation import route_slices
from .own_memory import check_driven_run, check_own_memory
from .players import PLAYERS, Player, ValueShrinker
from .session import Session, execute, open_session, open_unjudged, run, run_with

__all__ = [
    "LINGER",
    "PLAYERS",
    "Player",
    "Session",
    "ValueShrinker",
    "check_driven_run",
    "check_own_memory",
    "choose_properties",
    "execute",
    "open_session",
    "open_unjudged",
    "route_slices",
    "run",
    "run_with",
]
