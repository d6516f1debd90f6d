"""Word the doubts of a search in the same way for the command line and for pytest."""

import json
import re
from collections.abc import Collection, Iterable

from ..sim.base.doubts import Doubt, Severity
from .formatting import clean

__all__ = ["advise_waiver", "describe_waived", "format_doubt", "list_codes", "list_replay", "make_stale_doubt"]

_LONGEST = 1000
"""The most characters of one doubt.  Its message may quote a program's error, and JSON has all of it."""

_BY_SUBJECT = ("operation-never-ok", "write-never-ok", "fault-never-injected", "fault-over-budget", "host-exited", "rule-never-ran")


def format_doubt(doubt: Doubt) -> str:
    """Return the doubt as one printable line."""
    return clean(str(doubt), _LONGEST)


def list_replay(command: str) -> list[str]:
    """Return the line with a doubt's replay command, or no line."""
    return [f"    Replay: {command}"] if command else []


def list_codes(doubts: Iterable[Doubt]) -> list[str]:
    """Return each code once, in order."""
    return list(dict.fromkeys(doubt.code for doubt in doubts))


def advise_waiver(doubts: Iterable[Doubt], place: str = "scenario") -> str:
    """Return the sentence that shows how to accept these doubts, or "".  No user intends a suspected failure."""
    codes = dict.fromkeys(_name_waiver(doubt) for doubt in doubts if doubt.can_waive and doubt.code != "suspected")
    line = json.dumps(list(codes))
    if place == "marker":
        return f"If this is intended, give the marker `waive={line}`." if codes else ""
    return f"If this is intended, add `waive = {line}` to the {place}." if codes else ""


def _name_waiver(doubt: Doubt) -> str:
    """Return the narrowest entry of `waive` that accepts a doubt, so that it hides no other."""
    is_name = re.fullmatch(r"[\w.-]+", doubt.subject) is not None
    return f"{doubt.code}:{doubt.subject}" if is_name and doubt.code in _BY_SUBJECT else doubt.code


def describe_waived(doubts: Collection[Doubt]) -> str:
    """Return `Waived: no-faults`, or "" if there is no such doubt."""
    return f"Waived: {', '.join(list_codes(doubts))}" if doubts else ""


def make_stale_doubt(message: str, *, is_regression: bool) -> Doubt:
    """Return the doubt about a saved schedule that passes, but no longer tests its failure.  A regression file is a declared check."""
    return Doubt("stale-schedule", Severity.UNKNOWN if is_regression else Severity.WARNING, message, "Replace or delete the file.")
