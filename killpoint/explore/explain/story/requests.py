"""Propose rows for HTTP requests."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterator

from ....report.failures.story import StoryRow
from .selection import ITEM, RARE, Candidate, Context
from .statements import list_shown_values

__all__ = ["propose_requests"]


def propose_requests(context: Context) -> Iterator[Candidate]:
    """Yield a row for each request with its response.  Those that were sent more than once weigh most."""
    calls = {call.invoked for call in context.calls}
    counts = Counter(request.text for request in context.requests)
    values = list_shown_values(context)
    for request in context.requests:
        sent = request.sent
        is_related = request.call in calls or bool(context.items.find_in(f"{request.text} {request.result}"))
        topics: dict[Hashable, float] = {("request", is_related): RARE if is_related else RARE / 2 / counts[request.text] ** 0.5}
        if request.attempt > 1 or request.is_resent:
            # Hosts that poll a dead peer also repeat their requests.
            topics["resent", is_related, request.has_arrived] = ITEM * 4 if is_related else ITEM * 2 / request.attempt
        stack = context.find_stack(sent.index)
        text, summary = request.describe(values), request.summarize(values)
        row = StoryRow(sent.time, sent.index, str(sent.host), "request", "", text, stack, (*request.events,), summary=summary)
        yield Candidate(row, topics)
