"""Reduce a long table of statements to the rows of the story."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import groupby
from typing import Literal

from msgspec.structs import replace

from ..failures.statements import StatementRow
from ..failures.story import Story
from ..formatting import format_count
from .exchanges import Exchange

__all__ = ["Entry", "choose_rows"]

_VARYING = re.compile(r"[\w.-]*\d[\w.-]*")


@dataclass(eq=False)
class Entry:
    """A possible row.

    Attributes:
        position: The index of its event.  A fraction places it after another row of that event.
        host: The host of the row.
        exchange: The statement, or None for a fault or a change of role.
        has_trouble: Whether it waited for a lock, overlapped another, failed or got no reply.
        changes_role: Whether it asks a server to change its role.
        routine: `idle` for one of many polls that found nothing, and `repeated` in the middle of identical rounds.
    """

    position: float
    host: str
    row: StatementRow
    exchange: Exchange | None = None
    has_trouble: bool = False
    changes_role: bool = False
    routine: Literal["", "idle", "repeated"] = ""

    @cached_property
    def shape(self) -> str:
        """The statement without its numbers."""
        return _VARYING.sub("#", self.exchange.text if self.exchange else self.row.text)

    def list_events(self) -> tuple[int, ...]:
        """Return the trace events of the statement.  The send of the request is the first."""
        exchange = self.exchange
        events = () if exchange is None else (exchange.sent, exchange.arrived, *exchange.replies)
        return tuple(dict.fromkeys(event.index for event in events if event is not None))


def choose_rows(entries: Sequence[Entry], limit: int | None, story: Story | None) -> list[StatementRow]:
    """Return all rows if there are at most `limit`.  Otherwise return the rows in `story`, and a row that counts each stretch of others.

    Without a story, the last faults and busy statements are shown.  `entries` must be in order.
    """
    told = _find_told(entries, story or Story())
    if limit is None or len(entries) <= limit:
        chosen = set(entries)
    elif told:
        # Both rows of a statement that waits are needed to read it.
        exchanges = {entry.exchange for entry in told} - {None}
        chosen = {entry for entry in entries if entry in told or entry.exchange in exchanges}
    else:
        busy = [entry for entry in reversed(entries) if not entry.routine]
        faults = [entry for entry in busy if entry.exchange is None or entry.changes_role][: limit // 3]
        chosen = set([*dict.fromkeys(faults + busy)][:limit])
    if limit is not None and any(entry.row.time >= 0 for entry in told):  # the set-up has succeeded
        chosen = {entry for entry in chosen if entry.row.time >= 0 or entry in told}
    rows: list[StatementRow] = []
    for shown, group in groupby(entries, key=chosen.__contains__):
        stretch = list(group)
        if shown:
            rows += [replace(entry.row, mark="related") if told.get(entry) else entry.row for entry in stretch]
        else:
            kinds = {entry.routine for entry in stretch}
            noun = f"{stretch[0].routine} row".lstrip() if len(kinds) == 1 else "row"
            rows.append(StatementRow("skipped", stretch[0].row.time, "", "", f"... {format_count(len(stretch), noun)} not shown"))
    return rows


def _find_told(entries: Sequence[Entry], story: Story) -> dict[Entry, bool]:
    """Return the entries that the story shows, each with True if it concerns the violation directly."""
    rows = {(index, row.text): row for row in story.rows if row.is_statement for index in row.events}
    events = {index for row in story.rows for index in row.events}
    told = {}
    for entry in entries:
        if entry.exchange is None and entry.position in events:
            told[entry] = False
        elif row := rows.get((next(iter(entry.list_events()), -1), entry.row.text)):
            told[entry] = not row.is_context
    return told
