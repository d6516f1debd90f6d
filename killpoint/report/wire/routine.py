"""Find the statements that are idle polls, or repeat the previous round."""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from itertools import groupby

from .excerpt import Entry

__all__ = ["mark_routine"]

_FEWEST_POLLS = 4
_LONGEST_ROUND = 8
"""The most statements in one round of polling."""
_TIME = re.compile(r"\b1\d{9,18}(?:\.\d+)?|\d{4}-\d\d-\d\d[T ][\d:.]+")
_NOTHING = re.compile(r"(?:nil|no rows|(?:UPDATE|DELETE|INSERT) |[a-z_]\w*=|NULL|false|0|[^\w'])++")
_ALWAYS_WRITES = re.compile(r"HSET|ZADD|GETSET|\w*(?:INCR|DECR)\w*")
"""The commands that change data even if their result looks empty."""


def mark_routine(entries: Sequence[Entry], items: Mapping[Entry, Collection[str]]) -> None:
    """Set `routine` of each entry.  `entries` must be in order, and `items` has the violation's keys and values in them."""
    for series in _find_polls(entries):
        # A statement that found nothing is not a mere poll if it asked for the violation's key while most others did not.
        counts = Counter(item for entry in series for item in items.get(entry, ()))
        for entry in series[1:]:
            if all(2 * counts[item] > len(series) for item in items.get(entry, ())):
                entry.routine = "idle"
    _mark_idle_transactions(entries)
    _mark_repeats([entry for entry in entries if not entry.routine])


def _find_polls(entries: Sequence[Entry]) -> list[list[Entry]]:
    """Return each long series of a host's statements that have an empty result, and differ only in their numbers."""
    polls: defaultdict[tuple[str, str], list[Entry]] = defaultdict(list)
    for entry in entries:
        exchange = entry.exchange
        if exchange is None or entry.has_trouble or _ALWAYS_WRITES.fullmatch(exchange.name):
            continue
        if _NOTHING.fullmatch(exchange.outcome or exchange.result or ""):
            polls[entry.host, entry.shape].append(entry)
    return [series for series in polls.values() if len(series) >= _FEWEST_POLLS]


def _mark_idle_transactions(entries: Sequence[Entry]) -> None:
    """Mark the start and the end of each transaction whose statements are all idle."""
    transactions: dict[tuple[str, str], list[Entry]] = {}
    for entry in entries:
        name = entry.exchange.name if entry.exchange else ""
        connection = entry.row.client, entry.row.server
        if name in ("BEGIN", "START", "MULTI"):
            transactions[connection] = []
        transactions.get(connection, []).append(entry)
        if name in ("COMMIT", "ROLLBACK", "EXEC") and connection in transactions:
            first, *inner, last = transactions.pop(connection)
            if inner and all(each.routine for each in inner) and not last.has_trouble:
                first.routine = last.routine = "idle"


def _mark_repeats(entries: Sequence[Entry]) -> None:
    """Mark the entries between the first and the last round of each series of identical rounds."""
    by_client: defaultdict[tuple[str, str], list[Entry]] = defaultdict(list)
    for entry in entries:
        by_client[entry.row.client, entry.row.server].append(entry)
    for own in by_client.values():
        for period in range(1, _LONGEST_ROUND + 1):
            pairs = zip(own, own[period:], strict=False)
            for same, group in groupby(pairs, key=lambda pair: _is_repeat(*pair)):
                series = [later for _, later in group]
                if same and len(series) >= (_FEWEST_POLLS - 1) * period:
                    for entry in series[:-period]:
                        entry.routine = "repeated"


def _is_repeat(first: Entry, second: Entry) -> bool:
    """Return True if both are the same statement, apart from timestamps, with the same result and without any trouble."""
    if first.exchange is None or second.exchange is None or first.has_trouble or second.has_trouble:
        return False
    return first.exchange.result == second.exchange.result and _TIME.sub("", first.exchange.text) == _TIME.sub("", second.exchange.text)
