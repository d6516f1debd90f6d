"""Find the statements that carry a value.

A small number also occurs as a row id, a count or an option.  These rules leave such statements out:

- If the value is in some place of a statement before a client has supplied it, that place is not searched.
- A column such as `id` is searched only if the value first reached the server in such a column.
- Counts in replies, and limits and timeouts in requests, are not searched.

A value is also followed by its **aliases**: the id that its `INSERT` returned, and the UUIDs that first appeared together with it.
"""

import re
from collections.abc import Iterator, Sequence

from .exchanges import Exchange

__all__ = ["follow_value"]

_UUID = re.compile(r"\b[0-9a-f]{8}(?:-?[0-9a-f]{4}){3}-?[0-9a-f]{12}\b")
_LABEL = re.compile(r"([A-Za-z_]\w*)[^A-Za-z_]*\Z")
_ID_COLUMN = re.compile(r"""\b(?:id|pk)"?\s*(?:[<>=]+|IN\b)\s*(?:ANY\s*)?[({\[',\d\s]*\Z""", re.IGNORECASE)
_INSERTS_ID = re.compile(r"INSERT INTO [^(]*(?:VALUES|\([^)]*\b(?:id|pk)\b)", re.IGNORECASE)
_RETURNED_ID = re.compile(r"\b(?:id|pk)=(\d+)")
_ROW_COUNT = re.compile(r"\A(?:(?:INSERT|UPDATE|DELETE) \d+|[\d,]+ rows)")
_OPTIONS = re.compile(r"\b(?:LIMIT|OFFSET|COUNT|BLOCK|EX|PX|SELECT) \d+|\\x[0-9a-f]{2}\d*|\$\d+")
_RANGES = re.compile(r"B[LRZ]\w+|\w*RANGE\w*|P?EXPIRE\w*|LTRIM|WAIT\w*|\w?SCAN")
"""The commands whose numeric arguments are times or positions."""
_NUMBER = re.compile(r"(?<= )-?\d+(?= |\Z)")
_COUNTERS = re.compile(r"\w*(?:INCR|DECR)\w*|EVAL\w*|FCALL\w*|SELECT|FETCH|WITH")
"""The commands whose numeric reply can be data."""
_COUNTS = re.compile(r"[\d\[\], ]*")
_CONTEXT = 80
"""The characters before a value in which its label is sought."""


def follow_value(exchanges: Sequence[Exchange], value: str, supplied: int = 0) -> list[Exchange]:
    """Return the exchanges that carry `value` or one of its aliases.  Cost: linear in their texts.

    Args:
        exchanges: All exchanges, in the order in which they ended.
        value: A key or value, as text.
        supplied: The index of the event at which a client first passed the value, or 0.
    """
    unrelated: set[tuple[str, str]] = set()
    seen: set[str] = set()
    aliases: set[str] = set()
    rows: dict[str, set[str]] = {}  # the ids of the rows that hold the value, by table
    is_id = False
    found: list[Exchange] = []
    for exchange in exchanges:
        text = _extract_data(exchange)
        uuids = set(_UUID.findall(text))
        places = {(exchange.name, label) for label in _list_labels(text, value)} - unrelated
        ended = exchange.replies[-1] if exchange.replies else exchange.sent
        if ended is not None and ended.index < supplied:
            unrelated |= places
            places = set()
        if places and not found:
            is_id = not value.isdecimal() or _sends_as_id(exchange, value)
        if not is_id:
            places.discard((exchange.name, "id="))
        if places:
            aliases |= uuids - seen
            if exchange.name == "INSERT" and exchange.keys:
                rows.setdefault(exchange.keys[0], set()).update(_RETURNED_ID.findall(exchange.result or ""))
        names_row = any("id=" in _list_labels(text, row) for table in exchange.keys for row in rows.get(table, ()))
        # A message with new UUIDs is another message, although it may share the UUID of its sender.
        has_alias = bool(uuids & aliases) and uuids <= aliases
        if places or names_row or has_alias:
            found.append(exchange)
        seen |= uuids
    return found


def _sends_as_id(exchange: Exchange, value: str) -> bool:
    labels = list(_list_labels(exchange.text, value))
    if labels and _INSERTS_ID.match(exchange.text):
        return True
    return "id=" in labels


def _extract_data(exchange: Exchange) -> str:
    """Return the text of a request and its reply, without the numbers that cannot be the application's data."""
    request = _OPTIONS.sub("", exchange.text)
    if _RANGES.fullmatch(exchange.name):
        request = _NUMBER.sub("", request)
    elif exchange.name.startswith(("EVAL", "FCALL")):
        request = _NUMBER.sub("", request, count=1)
    reply = _ROW_COUNT.sub("", exchange.outcome or exchange.result or "")
    counts_up = exchange.name == "EXEC" and "INCR" in request
    if _COUNTS.fullmatch(reply) and not _COUNTERS.fullmatch(exchange.name) and not counts_up:
        reply = ""
    return f"{request} returns {reply} holds {exchange.content}"


def _list_labels(text: str, value: str) -> Iterator[str]:
    """Yield the word before each occurrence of `value`, or `id=` for a row id.  Parts of words, decimals and times do not count."""
    if value not in text:
        return
    for match in re.finditer(rf"(?<![^\W_])(?<!\d[.:-]){re.escape(value)}(?![^\W_]|[.:-]\d)", text):
        before = text[max(match.start() - _CONTEXT, 0) : match.start()]
        if _ID_COLUMN.search(before):
            yield "id="
        else:
            label = _LABEL.search(before)
            yield label[1] if label else ""
