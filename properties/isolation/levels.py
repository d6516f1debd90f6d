"""Isolation levels, the anomalies that each forbids, and the implications between them.

A level is defined by the phenomena that it forbids (Adya 1999, "Weak Consistency", chapters 3 and 4).  An anomaly rules out every level
that forbids it, and every stronger level.  A level is *standing* if no anomaly found rules it out, which does not prove that the database
provides it.

Most of the table is Adya's.  PL-1 forbids G0, PL-2 forbids G1, PL-2+ (consistent view) forbids G-single, PL-2.99 (repeatable read) forbids
G2-item, and PL-3 forbids G2.  The other entries have these reasons:

- Snapshot isolation forbids every cycle without two adjacent `rw` edges (Cerone & Gotsman 2016).  An `rw` edge means that a snapshot
  preceded a commit, and any other edge means that a commit preceded a snapshot.  Such a cycle would always advance in time.  Adding session
  or real-time edges gives strong session and strong snapshot isolation (Daudjee & Salem 2006).
- An `internal` anomaly cannot occur in a transaction that reads one snapshot or holds its locks.  It rules out snapshot isolation and
  repeatable read (Cerone et al. 2015, axiom INT).  It also rules out consistent view: reading two external versions creates a cycle with
  one `rw` edge, and a transaction must see its own writes (Adya, section 3.1).  Read committed allows two reads to differ.
- A lost update rules out cursor stability (Adya; Bailis et al. 2014).
- Dirty updates, incompatible list orders and future reads count as G1, following Kingsbury & Alvaro (2020, "Elle").  A dirty update carries
  an aborted append into a committed list.  Incompatible lists cannot all be committed states.  A future read is a cycle of one transaction.
- Duplicate elements, garbage reads and cyclic versions fit no history in Adya's model, so they rule out every level.
- Parallel snapshot isolation forbids cycles with fewer than two `rw` edges, including session edges (Cerone & Gotsman 2016).  That is
  G-single-process.
- Monotonic atomic view, read atomic and causal consistency are defined in `weak.py`, not by these cycles.  The last two include session
  order.  Plain serializability may reorder a session, so it implies neither.

The suffix `-process` adds process order to the dependencies, and `-realtime` adds real-time order.  These workloads have no predicate
reads, so G2 and G2-item coincide, and G-single counts as G2-item.

Some named levels are omitted because their phenomena are not searched for: update serializability, forward consistent view, monotonic
snapshot reads and prefix consistency.
"""

from collections.abc import Collection, Iterable, Mapping
from functools import cache

__all__ = ["ANOMALIES", "LEVELS", "SYNONYMS", "implied_anomalies", "ruled_out", "strongest", "weakest"]

SYNONYMS = {
    "strong-serializable": "strict-serializable",
    "PL-SS": "strict-serializable",
    "PL-3": "serializable",
    "PL-2.99": "repeatable-read",
    "PL-SI": "snapshot-isolation",
    "PL-2+": "consistent-view",
    "PL-CS": "cursor-stability",
    "PL-2": "read-committed",
    "PL-1": "read-uncommitted",
}
"""The other names that Elle and Adya have for levels."""

LEVELS: Mapping[str, tuple[str, ...]] = {
    "strict-serializable": ("strong-session-serializable", "strong-snapshot-isolation"),
    "strong-session-serializable": ("serializable", "strong-session-snapshot-isolation"),
    "strong-snapshot-isolation": ("strong-session-snapshot-isolation", "strong-read-committed"),
    "serializable": ("repeatable-read", "snapshot-isolation"),
    "strong-session-snapshot-isolation": ("snapshot-isolation", "parallel-snapshot-isolation"),
    "strong-read-committed": ("strong-session-read-committed", "strong-read-uncommitted"),
    "parallel-snapshot-isolation": ("consistent-view", "causal-consistency"),
    "causal-consistency": ("read-atomic",),
    "read-atomic": ("strong-session-monotonic-atomic-view",),
    "strong-session-monotonic-atomic-view": ("monotonic-atomic-view", "strong-session-read-committed"),
    "snapshot-isolation": ("consistent-view",),
    "repeatable-read": ("cursor-stability", "monotonic-atomic-view"),
    "consistent-view": ("cursor-stability", "monotonic-atomic-view"),
    "cursor-stability": ("read-committed",),
    "strong-session-read-committed": ("read-committed", "strong-session-read-uncommitted"),
    "strong-read-uncommitted": ("strong-session-read-uncommitted",),
    "monotonic-atomic-view": ("read-committed",),
    "read-committed": ("read-uncommitted",),
    "strong-session-read-uncommitted": ("read-uncommitted",),
    "read-uncommitted": (),
}
"""Every isolation level, strongest first, mapped to the levels that it directly implies."""

FORBIDDEN: Mapping[str, tuple[str, ...]] = {
    "read-uncommitted": ("garbage-read", "duplicate-elements", "cyclic-versions", "G0"),
    "read-committed": ("G1a", "dirty-update", "incompatible-order", "G1b", "future-read", "G1c"),
    "cursor-stability": ("lost-update",),
    "consistent-view": ("internal", "G-single"),
    "repeatable-read": ("internal", "G2-item"),
    "snapshot-isolation": ("G-nonadjacent",),
    "monotonic-atomic-view": ("OTV",),
    "strong-session-monotonic-atomic-view": ("OTV-process",),
    "read-atomic": ("internal", "fractured-read"),
    "causal-consistency": ("causality-violation",),
    "parallel-snapshot-isolation": ("G-single-process",),
    "strong-session-read-uncommitted": ("G0-process",),
    "strong-session-read-committed": ("G1c-process",),
    "strong-session-snapshot-isolation": ("G-nonadjacent-process",),
    "strong-session-serializable": ("G2-item-process",),
    "strong-read-uncommitted": ("G0-realtime",),
    "strong-read-committed": ("G1c-realtime",),
    "strong-snapshot-isolation": ("G-nonadjacent-realtime",),
    "strict-serializable": ("G2-item-realtime",),
}
"""The anomalies that each level forbids and weaker levels allow.  `implied_anomalies` gives the implications between
anomalies."""

CYCLES = ("G0", "G1c", "G-single", "G-nonadjacent", "G2-item")

SUFFIXES = ("", "-process", "-realtime")

ANOMALIES: tuple[str, ...] = (
    "garbage-read",
    "duplicate-elements",
    "cyclic-versions",
    "G0",
    "G1a",
    "dirty-update",
    "incompatible-order",
    "G1b",
    "future-read",
    "G1c",
    "internal",
    "lost-update",
    "G-single",
    "G-nonadjacent",
    "G2-item",
    *(f"{cycle}{suffix}" for suffix in SUFFIXES[1:] for cycle in CYCLES),
    "OTV",
    "OTV-process",
    "fractured-read",
    "causality-violation",
)
"""Every kind of anomaly, most severe first.  The last four are exceptions: they are reported only if no cycle explains more."""

FOLLOWS: Mapping[str, tuple[str, ...]] = {"G0": ("G1c",), "G-single": ("G-nonadjacent",), "G-nonadjacent": ("G2-item",)}
"""For each kind of cycle, the other kinds that it also counts as."""

WEAKER: Mapping[str, tuple[str, ...]] = {
    "OTV": ("OTV-process",),
    "OTV-process": ("fractured-read",),
    "fractured-read": ("causality-violation",),
}
"""The implications between the anomalies of `weak.py`.  Each level there makes more writes visible than the previous one."""


def _list_implied_anomalies(anomaly: str) -> list[str]:
    for place, suffix in reversed([*enumerate(SUFFIXES)]):
        if anomaly.endswith(suffix) and anomaly.removesuffix(suffix) in CYCLES:
            cycle = anomaly.removesuffix(suffix)
            weaker = [f"{cycle}{SUFFIXES[place + 1]}"] if place + 1 < len(SUFFIXES) else []
            return weaker + [f"{other}{suffix}" for other in FOLLOWS.get(cycle, ())]
    return [*WEAKER.get(anomaly, ())]


def implied_anomalies(anomalies: Iterable[str]) -> frozenset[str]:
    """Return `anomalies` together with all anomalies that they imply.

    A process is single-threaded, so process order is part of real-time order.  `G0` therefore implies `G0-process`, which implies
    `G0-realtime`.
    """
    found = [*anomalies]
    for anomaly in found:
        found += [other for other in _list_implied_anomalies(anomaly) if other not in found]
    return frozenset(found)


def ruled_out(anomalies: Iterable[str]) -> tuple[str, ...]:
    """Return the levels that `anomalies` rule out, strongest first."""
    present = implied_anomalies(anomalies)
    return tuple(level for level in LEVELS if not present.isdisjoint(_collect_forbidden_anomalies(level)))


def strongest(anomalies: Iterable[str], unknown: Collection[str] = ()) -> tuple[str, ...]:
    """Return the strongest levels that `anomalies` do not rule out, excluding the `unknown` levels."""
    out = {*ruled_out(anomalies), *unknown}
    standing = [level for level in LEVELS if level not in out]
    covered = {weaker for level in standing for weaker in _implied_levels(level)[1:]}
    return tuple(level for level in standing if level not in covered)


def weakest(levels: Iterable[str]) -> tuple[str, ...]:
    """Return the members of `levels` that imply no other member."""
    chosen = [*levels]
    return tuple(level for level in chosen if not any(weaker in chosen for weaker in _implied_levels(level)[1:]))


@cache
def _collect_forbidden_anomalies(level: str) -> frozenset[str]:
    """Return the anomalies that `level` or any weaker level forbids."""
    return frozenset(anomaly for weaker in _implied_levels(level) for anomaly in FORBIDDEN.get(weaker, ()))


@cache
def _implied_levels(level: str) -> tuple[str, ...]:
    """Return `level` followed by all levels that it implies."""
    found = [level]
    for one in found:
        found += [weaker for weaker in LEVELS[one] if weaker not in found]
    return tuple(found)
