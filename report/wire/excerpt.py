"""Choose the rows of a long table of statements.

First, a client's polling is reduced to its first and last round.  If the table is still too long, it keeps the rows that are nearest to the
evidence of the failure, to a fault, to a lock wait or error, and to the end of the run.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby
from math import inf

from ..formatting import format_count
from ..statements import StatementRow

__all__ = ["Entry", "choose_rows"]

_LONGEST_ROUND = 8
"""The most statements in one round of polling."""
_FEWEST_ROUNDS = 4


@dataclass(eq=False)
class Entry:
    """A candidate row.

    Attributes:
        position: The index of its event.  A fraction places it after another row of that event.
        host: The host of the row.
        content: The full statement and result, for finding repeats.  None if the row must not be left out as a repeat.
        weight: How far the rows around it matter, or 0.  Distances from it are divided by this.
    """

    position: float
    host: str
    row: StatementRow
    content: tuple[str, str | None] | None = None
    weight: int = 0


def choose_rows(entries: Sequence[Entry], limit: int | None) -> list[StatementRow]:
    """Return the rows of at most `limit` entries, and a row that counts each stretch of the others.  `entries` must be in order."""
    if limit is None or len(entries) <= limit:
        return [entry.row for entry in entries]
    repeats = _find_repeats(entries)
    chosen = _choose_nearest([entry for entry in entries if entry not in repeats], limit)
    rows: list[StatementRow] = []
    for shown, group in groupby(entries, key=chosen.__contains__):
        stretch = list(group)
        if shown:
            rows += [entry.row for entry in stretch]
        else:
            noun = "repeated row" if repeats.issuperset(stretch) else "row"
            rows.append(StatementRow("skipped", stretch[0].row.time, "", "", f"... {format_count(len(stretch), noun)} not shown"))
    return rows


def _find_repeats(entries: Sequence[Entry]) -> set[Entry]:
    """Return the entries between the first and the last round of each series of identical rounds."""
    by_client: defaultdict[tuple[str, str], list[Entry]] = defaultdict(list)
    for entry in entries:
        by_client[entry.row.client, entry.row.server].append(entry)
    repeats: set[Entry] = set()
    for own in by_client.values():
        for period in range(1, _LONGEST_ROUND + 1):
            pairs = zip(own, own[period:], strict=False)
            for same, group in groupby(pairs, key=lambda pair: pair[0].content is not None and pair[0].content == pair[1].content):
                series = [later for _, later in group]
                if same and len(series) >= (_FEWEST_ROUNDS - 1) * period:
                    repeats.update(series[:-period])
    return repeats


def _choose_nearest(entries: Sequence[Entry], limit: int) -> set[Entry]:
    anchors: defaultdict[int, list[int]] = defaultdict(list)
    for place, entry in enumerate(entries):
        if entry.weight:
            anchors[entry.weight].append(place)
    anchors[1].append(len(entries) - 1)

    def measure_distance(place: int) -> float:
        distance = inf
        for weight, places in anchors.items():
            following = bisect_left(places, place)
            for anchor in places[max(following - 1, 0) : following + 1]:
                distance = min(distance, (abs(anchor - place) + 1) / weight)
        return distance

    ranked = sorted(range(len(entries)), key=lambda place: (measure_distance(place), -place))
    return {entries[place] for place in ranked[:limit]}
