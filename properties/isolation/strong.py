"""Decide the strong isolation levels exactly: serializability and snapshot isolation, with their session and real-time variants.

A history is serializable if its transactions could have run one at a time.  It satisfies snapshot isolation if each transaction read the
state committed at its start, and no two writers of a key overlap.  Both need an order of begin and commit events, which `polygraph.py`
finds or refutes.  Levels that need only a partial order go to `visibility.py`.

Levels are tried strongest first.  An order for one level satisfies all weaker levels, and more constraints make the search faster.  After a
refutation, the transactions in the proof are shrunk to a small set.  Removing transactions preserves a valid order, so the small set
refutes the whole history.  `explain_proof.py` explains it.

For lists, only the order of unread appends is unknown.  Serializability does not depend on it, because an acyclic dependency graph has a
serial order.  Snapshot isolation does, but only among the transactions on cycles.

If no order exists, every version order has a cycle that the level forbids.  The anomaly is named after that cycle: G-nonadjacent for
snapshot isolation and G2-item for serializability.

A transaction of unknown outcome counts as committed once one of its writes is read.  Its own reads are unknown.  Cost: see `polygraph.py`.
If the search gives up, the level is reported as undecided.
"""

from collections.abc import Collection, Sequence

from .anomalies import Anomaly
from .commit_order import CommitOrderSearch, LevelSpec
from .explain_proof import explain_refutation
from .levels import ruled_out
from .visibility import VisibilitySearch
from .weak import CommitIndex

__all__ = ["strong_anomalies"]

type _Search = CommitOrderSearch | VisibilitySearch

SHRINK_BUDGET = 100_000
"""The budget for shrinking a refuted set, as the total number of transactions over all attempts."""

SERIAL = (
    LevelSpec("strict-serializable", "G2-item-realtime", sessions=True, real_time=True),
    LevelSpec("strong-session-serializable", "G2-item-process", sessions=True),
    LevelSpec("serializable", "G2-item"),
)
SNAPSHOTS = (
    LevelSpec("strong-snapshot-isolation", "G-nonadjacent-realtime", snapshots=True, sessions=True, real_time=True),
    LevelSpec("strong-session-snapshot-isolation", "G-nonadjacent-process", snapshots=True, sessions=True),
    LevelSpec("snapshot-isolation", "G-nonadjacent", snapshots=True),
)
PARTIAL_ORDERS = (
    LevelSpec("parallel-snapshot-isolation", "G-single-process", sessions=True, order=False),
    LevelSpec("consistent-view", "G-single", order=False),
    LevelSpec("cursor-stability", "lost-update", order=False, updates=True),
)

ROWS_NEEDED = {
    "strict-serializable": (1, 0, 0),
    "strong-session-serializable": (2, 0, 0),
    "serializable": (3, 0, 0),
    "repeatable-read": (3, 0, 0),
    "strong-snapshot-isolation": (1, 1, 0),
    "strong-session-snapshot-isolation": (2, 2, 0),
    "snapshot-isolation": (3, 3, 0),
    "parallel-snapshot-isolation": (2, 2, 1),
    "consistent-view": (3, 3, 2),
    "cursor-stability": (3, 3, 3),
}
"""For each level, the number of rows of `SERIAL`, `SNAPSHOTS` and `PARTIAL_ORDERS` needed to decide it.

An order from one table also satisfies the matching levels of the later tables, and is found faster.  Without predicates, repeatable read
equals serializability.
"""


def strong_anomalies(
    commits: CommitIndex, out: Collection[str], asked: str | None, *, serial: bool
) -> tuple[list[Anomaly], list[str], list[str]]:
    """Decide the levels that are not in `out`.  Return the anomalies, the undecided levels and the unchecked levels.

    Only the searches needed for the level `asked` are run, or all of them if it is None.  `serial` means that the serializable levels not
    in `out` are already known to hold.
    """
    kinds: list[str] = []
    anomalies: list[Anomaly] = []
    undecided: list[str] = []
    unasked: list[str] = []
    holding = len(SERIAL)  # levels from this row of the table on are known to hold
    first, *others = (3, 3, 3) if asked is None else ROWS_NEEDED.get(asked, (0, 0, 0))
    for table, rows in zip((SERIAL, SNAPSHOTS, PARTIAL_ORDERS), (3 if serial else first, *others), strict=True):
        refuted = None
        if table is PARTIAL_ORDERS:  # its first row follows from the second row of `SNAPSHOTS`, and so on
            holding = (0, 0, 1, len(PARTIAL_ORDERS))[holding]
        for row, promise in enumerate(table[: min(rows, holding)]):
            if promise.level in out or promise.level in ruled_out(kinds):
                continue
            search = None if serial and table is SERIAL else _make_search(commits, promise, commits.counted)
            possible = search is None or search.is_satisfiable()
            if possible:
                holding = row
                break
            if possible is None:
                undecided.append(promise.level)
            else:
                refuted = search
        unasked += [promise.level for promise in table[rows:holding]]
        if refuted is not None:
            broken = _find_failed_searches(refuted, out)
            kinds += [search.promise.kind for search in broken]
            anomalies += [explain_refutation(commits, search.promise, _shrink_failed_search(search)) for search in broken]
    for levels in (undecided, unasked):
        if "serializable" in levels:
            levels.append("repeatable-read")
    known = {*out, *ruled_out(kinds)}
    return anomalies, [level for level in undecided if level not in known], [level for level in unasked if level not in known]


def _make_search(commits: CommitIndex, promise: LevelSpec, numbers: Sequence[int]) -> _Search:
    return (CommitOrderSearch if promise.order else VisibilitySearch)(commits, promise, numbers)


def _find_failed_searches(refuted: _Search, out: Collection[str]) -> list[_Search]:
    """Return a failed search for each level that the shrunk proof of `refuted` rules out, weakest first.  Skip implied levels."""
    commits, numbers = refuted.commits, _shrink_failed_search(refuted)
    found: list[_Search] = []
    for promise in (*reversed(PARTIAL_ORDERS), *reversed(SNAPSHOTS), *reversed(SERIAL)):
        if promise.level not in out and promise.level not in ruled_out(search.promise.kind for search in found):
            search = _make_search(commits, promise, numbers)
            if search.is_satisfiable() is False:
                found.append(search)
            elif promise == refuted.promise:  # fewer transactions get a smaller budget, so the second search can give up
                found.append(refuted)
    return found


def _shrink_failed_search(search: _Search) -> Sequence[int]:
    """Shrink a failed search to a small set of transactions that still violates the level."""
    commits, promise = search.commits, search.promise
    numbers = search.conflicting_transactions()
    effort = SHRINK_BUDGET
    for number in reversed(numbers):
        effort -= len(numbers)
        if effort < 0:
            break
        if number in numbers:
            fewer = _make_search(commits, promise, [one for one in numbers if one != number])
            if fewer.is_satisfiable() is False:
                numbers = fewer.conflicting_transactions()
    return numbers
