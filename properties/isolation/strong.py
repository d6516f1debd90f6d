"""Strong isolation decided exactly: serializability and snapshot isolation, with sessions and real time or without.

A history is serializable if its transactions can have run one after another.  It has snapshot isolation if each can have read what was
committed when it began, while of two that wrote the same key one had committed before the other began (first committer wins).  Both ask
for an order of beginnings and commits, which `polygraph.py` finds, or shows that there is none.

Levels are asked from the strongest down, since an order that shows one shows all below it, and is found sooner the more is known.  Where
there is none, a few transactions are told that have none among themselves: those that the proof needs, without each that is not missed.
What has an order still has one without some of its transactions, so these few refute the whole history (`explain_proof.py` has the words).

Of lists only the order of what nobody read is unknown.  Serializability does not need it: a history without cycles of dependencies has
a serial order.  Snapshots do, since two that wrote the same must not overlap; but only among transactions on cycles, as all others can
run one after another.

Adya defines these levels by cycles that must not be.  Without such an order every order of versions has one, so it is called by what the
level forbids: G-nonadjacent if snapshots are refuted, else G2-item.

Transactions of unknown outcome count once their writes were seen; what they read is unknown.  Cost: see `polygraph.py`; where the search
gives up, the level is undecided, and is said to be.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from .anomalies import Anomaly
from .commit_order import Promise, Schedule
from .explain_proof import refutation
from .levels import ruled_out
from .visibility import Sights
from .weak import Commits

__all__ = ["strong_anomalies"]

SHRINKING = 100_000
"""How many transactions may be put in order, one attempt after another, in search of fewer that have none."""

SERIAL = (
    Promise("strict-serializable", "G2-item-realtime", sessions=True, real_time=True),
    Promise("strong-session-serializable", "G2-item-process", sessions=True),
    Promise("serializable", "G2-item"),
)
SNAPSHOTS = (
    Promise("strong-snapshot-isolation", "G-nonadjacent-realtime", snapshots=True, sessions=True, real_time=True),
    Promise("strong-session-snapshot-isolation", "G-nonadjacent-process", snapshots=True, sessions=True),
    Promise("snapshot-isolation", "G-nonadjacent", snapshots=True),
)
SIGHTS = (
    Promise("parallel-snapshot-isolation", "G-single-process", sessions=True, order=False),
    Promise("consistent-view", "G-single", order=False),
    Promise("cursor-stability", "lost-update", order=False, updates=True),
)

LOOKS = {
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
"""How many rows of the three tables decide a level.  A serial order shows snapshot isolation too, and that what the last table promises,
and each is found sooner than the next.  Repeatable read is serializability where there are no predicates."""


def strong_anomalies(
    commits: Commits, out: Collection[str], asked: str | None, *, serial: bool
) -> tuple[list[Anomaly], list[str], list[str]]:
    """What shows that levels do not hold which are not in `out`, the levels that could not be decided, and those that nobody asked for.

    Only what is needed to know of the level that is `asked` is looked for; None asks for all.  If `serial`, the serial levels that are not
    in `out` are known to hold.
    """
    kinds: list[str] = []
    anomalies: list[Anomaly] = []
    undecided: list[str] = []
    unasked: list[str] = []
    holding = len(SERIAL)  # the levels of a table from this row on are known to hold
    first, *others = (3, 3, 3) if asked is None else LOOKS.get(asked, (0, 0, 0))
    for table, rows in zip((SERIAL, SNAPSHOTS, SIGHTS), (3 if serial else first, *others), strict=True):
        refuted = None
        if table is SIGHTS:  # whose first row follows from the second of snapshots, and so on
            holding = (0, 0, 1, len(SIGHTS))[holding]
        for row, promise in enumerate(table[: min(rows, holding)]):
            if promise.level in out or promise.level in ruled_out(kinds):
                continue
            question = None if serial and table is SERIAL else _question(commits, promise, commits.counted)
            possible = question is None or question.possible()
            if possible:
                holding = row
                break
            if possible is None:
                undecided.append(promise.level)
            else:
                refuted = question
        unasked += [promise.level for promise in table[rows:holding]]
        if refuted is not None:
            broken = _broken(commits, _fewest(refuted), out)
            kinds += [question.promise.kind for question in broken]
            anomalies += [refutation(commits, question.promise, _fewest(question)) for question in broken]
    for levels in (undecided, unasked):
        if "serializable" in levels:
            levels.append("repeatable-read")
    known = {*out, *ruled_out(kinds)}
    return anomalies, [level for level in undecided if level not in known], [level for level in unasked if level not in known]


def _question(commits: Commits, promise: Promise, numbers: Sequence[int]) -> Schedule | Sights:
    return (Schedule if promise.order else Sights)(commits, promise, numbers)


def _broken(commits: Commits, numbers: Sequence[int], out: Collection[str]) -> list[Schedule | Sights]:
    """What a few transactions rule out, the gravest first, without what follows from it."""
    found: list[Schedule | Sights] = []
    for promise in (*reversed(SIGHTS), *reversed(SNAPSHOTS), *reversed(SERIAL)):
        if promise.level not in out and promise.level not in ruled_out(question.promise.kind for question in found):
            question = _question(commits, promise, numbers)
            if question.possible() is False:
                found.append(question)
    return found


def _fewest(question: Schedule | Sights) -> Sequence[int]:
    """Transactions that cannot be what was promised among themselves, and few others."""
    commits, promise = question.commits, question.promise
    numbers = question.involved()
    effort = SHRINKING
    for number in reversed(numbers):
        effort -= len(numbers)
        if effort < 0:
            break
        if number in numbers:
            fewer = _question(commits, promise, [one for one in numbers if one != number])
            if fewer.possible() is False:
                numbers = fewer.involved()
    return numbers
