"""The probabilities of one directed run.  Many bugs need one thing to happen often and another not at all, so each run draws its own."""

from __future__ import annotations

from random import Random
from typing import NamedTuple

__all__ = ["Style", "draw_style"]


class Style(NamedTuple):
    """How a run is directed.

    Attributes:
        exclusions: The ways to exclude hosts, of which each hand-over draws one: `split`, `hold`, or a tag or kind of fault.
        restart: The probability that a hand-over restarts the shared host.
        take_clients: The probability that a partition takes clients with it.
        interrupt: The probability that the next hand-over comes in the middle of an election or a write.
        crash: The probability that a host crashes in the middle of one.
        rest: The probability that a phase lasts longer than its work, so that the excluded hosts time out again and again.
        most_writes: The most writes that a majority gets.
    """

    exclusions: tuple[str, ...]
    restart: float
    take_clients: float
    interrupt: float
    crash: float
    rest: float
    most_writes: int


def draw_style(random: Random, *, has_leader: bool, is_expensive: bool) -> Style:
    """Draw the style of a run.  Without a leader there are no elections to interrupt, so more writes crash."""
    other = random.choice(["split", "split", "crash", "crash", "pause", "hold", "hold", "cut"])
    style = Style(
        exclusions=("split", other),
        restart=random.choice([0.0, 0.5, 0.5, 0.9]),
        take_clients=random.choice([0.1, 0.6, 0.9]),
        interrupt=random.choice([0.1, 0.35, 0.55]),
        crash=random.choice([0.0, 0.0, 0.3, 0.8] if has_leader else [0.0, 0.4, 0.9]),
        rest=0.6 if other == "hold" else random.choice([0.0, 0.2]),
        most_writes=random.choice([1, 1, 2, 3]),
    )
    if is_expensive:  # few phases fit into a search, so most should be complete failovers with clients on both sides
        return style._replace(exclusions=("split", "split", other), take_clients=0.9, interrupt=style.interrupt / 3)
    return style
