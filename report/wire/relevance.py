"""Rate the statements of a run by their bearing on its violation.

The violation's *values* are the arguments and results of the operations in its evidence, and the numbers and quoted strings in its reason.
Its *keys* are the keys and tables of the statements that those operations caused.  A statement is relevant if it has such terms.  A rare
term counts more than a frequent one, and a write more than a read.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from math import inf, log2

import msgspec

from ...properties.history import Operation
from ...sim.record import Record
from .excerpt import EVIDENCE, TROUBLE, Entry

__all__ = ["rate_entries"]

_FEWEST_POLLS = 4
_MOST_OPERATIONS, _MOST_TERMS = 30, 200
_IN_REASON, _KEY, _VALUE = 6, 2, 1
"""The weights of terms."""
_LITERAL = re.compile(r"""(?<!\w)'([^']{1,80})'|"([^"]{1,80})"|(?<![\w.:/])([\w-]*\d[\w-]*)(?![\w-]|\.\d)""")
_VARYING = re.compile(r"[\w.-]*\d[\w.-]*")
_NOTHING = re.compile(r"(?:nil|no rows|(?:UPDATE|DELETE|INSERT) |[a-z_]\w*=|NULL|false|0|[^\w'])++")
_ALWAYS_WRITES = re.compile(r"HSET|ZADD|GETSET|\w*(?:INCR|DECR)\w*")
"""The commands that change data even if their result looks empty."""
_ROW_COUNT = re.compile(r"\A(?:(?:INSERT|UPDATE|DELETE) \d+|[\d,]+ rows)")
_READS = re.compile(r"SELECT|FETCH|\w?GET(?:ALL)?|HMGET|\w+RANGE\w*|\w*(?:LEN|CARD|SCAN|MEMBERS?|EXISTS|SCORE|TTL|KEYS)|XREAD|WATCH")


def rate_entries(record: Record, entries: Sequence[Entry]) -> None:
    """Set `is_idle` and `relevance` of each entry, and give weight to those of the evidence.  `entries` must be in order."""
    polls = _find_polls(entries)
    for series in polls:
        for entry in series[1:]:
            entry.is_idle = True
    matches = _match_terms(entries, _weigh_evidence(record, entries))
    for series in polls:
        # A statement that found nothing is not a mere poll if it asked for the violation's key while most others did not.
        counts = Counter(term for entry in series for term in matches[entry])
        for entry in series:
            if any(2 * counts[term] <= len(series) for term in matches[entry]):
                entry.is_idle = False
    _mark_idle_transactions(entries)
    _score({entry: terms for entry, terms in matches.items() if not entry.is_idle})


def _find_polls(entries: Sequence[Entry]) -> list[list[Entry]]:
    """Return each long series of a host's statements that have an empty result, and differ only in their numbers."""
    polls: defaultdict[tuple[str, str], list[Entry]] = defaultdict(list)
    for entry in entries:
        exchange = entry.exchange
        if exchange is None or entry.weight == TROUBLE or _ALWAYS_WRITES.fullmatch(exchange.name):
            continue
        if _NOTHING.fullmatch(exchange.result or ""):
            polls[entry.host, _VARYING.sub("#", exchange.text)].append(entry)
    return [series for series in polls.values() if len(series) >= _FEWEST_POLLS]


def _weigh_evidence(record: Record, entries: Sequence[Entry]) -> dict[str, int]:
    """Give weight to the statements that the operations of the evidence caused.  Return the violation's terms with their weights."""
    failure = record.failure
    if failure is None:
        return {}
    named = failure.evidence.operations if failure.evidence is not None else ()
    operations = [operation for operation in record.history.operations if operation.id in named][-_MOST_OPERATIONS:]
    terms = {"".join(groups): _IN_REASON for groups in _LITERAL.findall(failure.reason)}
    for operation in operations:
        for entry in _find_caused(record, operation, entries):
            entry.weight, entry.is_idle = entry.weight or EVIDENCE, False
            terms |= dict.fromkeys(entry.exchange.keys if entry.exchange else (), _KEY)
    for operation in reversed(operations):
        for value in _list_scalars((operation.argument, operation.result)):
            terms.setdefault(value, _VALUE)
    return {term: terms[term] for term in list(terms)[:_MOST_TERMS] if term}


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
            if inner and all(each.is_idle for each in inner) and not last.weight:
                first.is_idle = last.is_idle = True


def _find_caused(record: Record, operation: Operation, entries: Sequence[Entry]) -> list[Entry]:
    """Return the statements during an operation that are most likely its own.  Of idle polls, only the last can be among them."""
    end = inf if operation.completed is None else operation.completed
    during = [entry for entry in entries if entry.exchange and operation.invoked <= entry.position <= end]
    sends = (event for event in record.trace or () if event.kind == "send" and event.host == operation.process)
    contacted = {event.detail["to"] for event in sends if operation.invoked <= event.index <= end}
    own = [entry for entry in during if entry.host == operation.process]
    caused = own or [entry for entry in during if entry.host in contacted] or during
    return [entry for entry in caused if not entry.is_idle] or caused[-1:]


def _list_scalars(value: object) -> Iterator[str]:
    """Yield the numbers and strings in a value, as text."""
    if isinstance(value, Mapping):
        yield from _list_scalars(tuple(value.items()))
    elif isinstance(value, tuple | list):
        for item in value:
            yield from _list_scalars(item)
    elif isinstance(value, bytes):
        yield value.decode(errors="replace")
    elif isinstance(value, str | int | float) and not isinstance(value, bool):
        yield str(value)


def _match_terms(entries: Sequence[Entry], terms: Mapping[str, int]) -> dict[Entry, dict[str, int]]:
    """Return the terms in each statement and its result.  A term is not found within a word, a decimal number or a time of day."""
    alternatives = "|".join(map(re.escape, sorted(terms, key=len, reverse=True))) or "(?!)"
    pattern = re.compile(rf"(?<![^\W_])(?<!\d[.:])(?:{alternatives})(?![^\W_]|[.:]\d)")
    matches = {}
    for entry in entries:
        if entry.exchange is not None:
            text = f"{entry.exchange.text} {_ROW_COUNT.sub('', entry.exchange.result or '')}"
            matches[entry] = {term: terms[term] for term in pattern.findall(text)}
    return matches


def _score(matches: Mapping[Entry, Mapping[str, int]]) -> None:
    """Set the relevance of each statement, and mark the rows with the highest."""
    counts = Counter(term for terms in matches.values() for term in terms)
    for entry, terms in matches.items():
        entry.relevance = sum(weight / (1 + log2(counts[term])) for term, weight in terms.items())
        if entry.exchange is not None and not _READS.fullmatch(entry.exchange.name):
            entry.relevance *= 2
    best = max((entry.relevance for entry in matches), default=0)
    for entry in matches:
        if entry.relevance > best / 2:
            entry.row = msgspec.structs.replace(entry.row, mark="related")
