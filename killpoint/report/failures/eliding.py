"""Shorten the texts of a table where its rows agree, and never where they differ."""

import re
from collections.abc import Collection, Sequence
from difflib import SequenceMatcher
from itertools import groupby

__all__ = [
    "elide",
]

_TOKEN = re.compile(r"\w{1,32}|\W")
"""A longer word, such as a signature, may be cut."""
_HEAD = 24
"""The first characters, which name the request or the statement and its key."""
_SIMILARITY = 0.6
"""The cutoff of `difflib.get_close_matches`.  A less similar text is about something else."""
_DIFFERENCE = 40
"""The characters that one difference keeps.  A UUID fits, and the start of a longer difference tells the rows apart."""
_SHORTEST_GAP = 6
"""Cutting fewer characters would save next to nothing."""


def elide(text: str, others: Collection[str], values: Sequence[str], limit: int) -> str:
    """Cut a masked text to `limit` characters, the longest stretches first.  The result is longer if too little may be cut.

    The start stays, and so do the `values`, and each word in which the text differs from the most similar of the `others`.
    """
    if len(text) <= limit:
        return text
    spans = [found.span() for found in _TOKEN.finditer(text)]
    tokens = [text[start:end] for start, end in spans]
    kept = [(0, _HEAD), *(found.span() for value in values for found in re.finditer(rf"\W?(?<!\w){re.escape(value)}(?!\w)\W?", text))]
    for first, last in _find_differences(tokens, [other for other in others if other != text]):
        label = max((place for place in range(min(first, len(tokens))) if tokens[place].isidentifier()), default=first)
        start, end = spans[min(first, len(spans) - 1)][0], spans[max(last - 1, 0)][1]
        kept.append((spans[min(label, len(spans) - 1)][0], min(end, start + _DIFFERENCE)))
    gaps = []
    for is_kept, run in groupby(spans, lambda span: any(start < span[1] and span[0] < end for start, end in kept)):
        stretch = list(run)
        if not is_kept:
            gaps.append((stretch[0][0], stretch[-1][1]))
    excess, cuts = len(text) - limit, []
    for start, end in sorted(gaps, key=lambda gap: gap[0] - gap[1]):
        if excess > 0 and end - start >= _SHORTEST_GAP:
            cuts.append((max(start, end - excess - 1), end))
            excess -= end - cuts[-1][0] - 1
    for start, end in sorted(cuts, reverse=True):
        text = f"{text[:start]}\u2026{text[end:]}"
    return text


def _find_differences(tokens: list[str], others: Sequence[str]) -> list[tuple[int, int]]:
    """Return the ranges of tokens in which a text differs from the most similar other text."""
    matchers = [SequenceMatcher(None, tokens, _TOKEN.findall(other), autojunk=False) for other in others]
    matchers = [matcher for matcher in matchers if matcher.quick_ratio() >= _SIMILARITY]
    nearest = max(matchers, key=SequenceMatcher.quick_ratio, default=None)
    if nearest is None or nearest.ratio() < _SIMILARITY:
        return []
    return [(first, last) for tag, first, last, _, _ in nearest.get_opcodes() if tag != "equal"]
