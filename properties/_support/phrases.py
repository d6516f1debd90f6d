"""Build the parts of messages that checkers and reports share."""

from collections.abc import Iterable, Sequence

__all__ = ["escape_unprintable", "join_first", "join_with_and"]


def join_with_and(parts: Iterable[str]) -> str:
    """Join phrases as `a`, `a and b` or `a, b and c`."""
    *most, last = parts
    return f"{', '.join(most)} and {last}" if most else last


def join_first(parts: Sequence[str], limit: int, separator: str = ", ") -> str:
    """Join at most `limit` phrases and count the others: `a, b and 3 more`."""
    shown = separator.join(parts[:limit])
    return shown if len(parts) <= limit else f"{shown} and {len(parts) - limit:,} more"


def escape_unprintable(text: str) -> str:
    """Replace control characters and lone surrogates with their escape sequences."""
    if text.isprintable():
        return text
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)
