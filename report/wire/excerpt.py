"""Choose the rows of a long table of statements.

Idle polls are left out first, and then the middle of each series of identical rounds.  Of the rest, the table keeps the last faults and
changes of role, and the statements that are most relevant to the violation.  It is filled up with the rows that are nearest to those, to the
evidence, to a lock wait, overlap or error, and to the end of the run.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby
from math import inf

from ..failures.statements import StatementRow
from ..formatting import format_count
from .exchanges import Exchange

__all__ = ["EVIDENCE", "TROUBLE", "Entry", "choose_rows"]

EVIDENCE, _FAULT, _RELATED, TROUBLE = 4, 3, 2, 1
"""The weights of rows (see `Entry`)."""
_LONGEST_ROUND = 8
"""The most statements in one round of polling."""
_FEWEST_ROUNDS = 4
_TIME = re.compile(r"\b1\d{9,18}(?:\.\d+)?|\d{4}-\d\d-\d\d[T ][\d:.]+")


@dataclass(eq=False)
class Entry:
    """A candidate row.

    Attributes:
        position: The index of its event.  A fraction places it after another row of that event.
        host: The host of the row.
        exchange: The statement, or None for a fault or a change of role.
        weight: How far the rows around it matter, or 0.  Distances from it are divided by this.
        relevance: How closely its keys and values match those of the violation, or 0.
        is_idle: Whether it is one of many polls that found nothing.
        is_landmark: Whether it is a fault, a change of role, or a command that asks for such a change.
    """

    position: float
    host: str
    row: StatementRow
    exchange: Exchange | None = None
    weight: int = 0
    relevance: float = 0.0
    is_idle: bool = False
    is_landmark: bool = False

    def repeats(self, other: Entry) -> bool:
        """Return True if both are the same statement, apart from timestamps, with the same result and without any trouble."""
        if self.exchange is None or other.exchange is None or TROUBLE in (self.weight, other.weight):
            return False
        return self.exchange.result == other.exchange.result and _TIME.sub("", self.exchange.text) == _TIME.sub("", other.exchange.text)


def choose_rows(entries: Sequence[Entry], limit: int | None) -> list[StatementRow]:
    """Return the rows of at most `limit` entries, and a row that counts each stretch of the others.  `entries` must be in order."""
    if limit is None or len(entries) <= limit:
        return [entry.row for entry in entries]
    busy = [entry for entry in entries if not entry.is_idle]
    repeats = _find_repeats(busy) if len(busy) > limit else set()
    chosen = _choose_entries([entry for entry in busy if entry not in repeats], limit)
    rows: list[StatementRow] = []
    for shown, group in groupby(entries, key=chosen.__contains__):
        stretch = list(group)
        if shown:
            rows += [entry.row for entry in stretch]
        else:
            noun = "repeated row" if repeats.issuperset(stretch) else "row"
            if all(entry.is_idle for entry in stretch):
                noun = "idle row"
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
            for same, group in groupby(pairs, key=lambda pair: pair[0].repeats(pair[1])):
                series = [later for _, later in group]
                if same and len(series) >= (_FEWEST_ROUNDS - 1) * period:
                    repeats.update(series[:-period])
    return repeats


def _choose_entries(entries: Sequence[Entry], limit: int) -> set[Entry]:
    """Return the faults, the most relevant statements, and the entries near them.  No group may take the room of the others."""
    faults = [entry for entry in reversed(entries) if entry.is_landmark][: limit // 3]
    for entry in faults:
        entry.weight = _FAULT
    related = sorted((entry for entry in _sort_by_distance(entries) if entry.relevance), key=lambda entry: -entry.relevance)[: limit // 2]
    for entry in related:
        entry.weight = max(entry.weight, _RELATED)
    return set([*dict.fromkeys([*faults, *related, *_sort_by_distance(entries)])][:limit])


def _sort_by_distance(entries: Sequence[Entry]) -> list[Entry]:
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
    return [entries[place] for place in ranked]
