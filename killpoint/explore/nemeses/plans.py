"""Plans: short schedules whose times are drawn up front, and whose operations are filled in later by the `Context`."""

from collections.abc import Iterable, Sequence
from random import Random
from typing import NamedTuple

from ...sim.schedule import Inject

__all__ = ["Intent", "Plan", "draw_intents", "sort_plan"]


class Intent(NamedTuple):
    """A write (`changing`) or a read at `at` seconds.  Calls with the same `subject` usually get the same arguments."""

    at: float
    client: str
    changing: bool
    subject: int = 0


type Plan = list[Inject | Intent]


def draw_intents(at: float, clients: Sequence[str], count: int, random: Random, *, changing: bool) -> list[Intent]:
    """Return simultaneous calls by `count` different clients."""
    return [Intent(round(at, 4), client, changing) for client in random.sample(clients, count)]


def sort_plan(entries: Iterable[Inject | Intent]) -> Plan:
    """Sort faults and intents by time.  Simultaneous entries keep their order."""
    return sorted(entries, key=lambda entry: entry.at)
