"""The probabilities of one directed run.  Many bugs need one thing to happen often and another not at all, so each run draws its own."""

from random import Random
from typing import NamedTuple

from . import tuning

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
    """Draw the style of a run."""
    other = random.choice(tuning.EXCLUSION_CHOICES)
    style = Style(
        exclusions=("split", other),
        restart=random.choice(tuning.RESTART_CHOICES),
        take_clients=random.choice(tuning.TAKE_CLIENTS_CHOICES),
        interrupt=random.choice(tuning.INTERRUPT_CHOICES),
        crash=random.choice(tuning.CRASH_CHOICES if has_leader else tuning.LEADERLESS_CRASH_CHOICES),
        rest=tuning.REST_WITH_HOLDS_CHANCE if other == "hold" else random.choice(tuning.REST_CHOICES),
        most_writes=random.choice(tuning.MOST_WRITES_CHOICES),
    )
    if is_expensive:
        return style._replace(
            exclusions=("split", "split", other),
            take_clients=tuning.EXPENSIVE_TAKE_CLIENTS_CHANCE,
            interrupt=style.interrupt / tuning.EXPENSIVE_INTERRUPT_DIVISOR,
        )
    return style
