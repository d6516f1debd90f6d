"""List and load the planted bugs of all benchmark sets.  A bug is named `SET/SYSTEM/MUTANT`."""

from collections.abc import Iterable
from pathlib import Path

from benchmarks.search._guide_mutants import EXAMPLES
from benchmarks.search._systems import HELD_OUT, PRODUCTION, PROTOCOLS, load
from benchmarks.search.services import FOLDER, SERVICES, is_installed
from benchmarks.support.optional import can_run
from killpoint.explore.catalog import find_scenario
from killpoint.sim.scenario import Scenario

BUNDLED = ("civictrust", "shardex", "statehouse")
_HELD_OUT = (*HELD_OUT, "gossip_ring", "in_sync_log")

TUNED = {
    "civictrust": (
        *("ack-before-fsync", "append-truncates", "checkpoint-before-leaves", "directory-not-synced", "local-leader-read"),
        *("log-cut-before-snapshot", "no-request-dedup", "prior-term-commit", "rename-without-fsync", "revocation-off-by-one"),
        *("revocation-on-leader-only", "second-leaf-after-crash", "sessions-not-in-snapshot", "signer-time-trusted", "store-after-log"),
        *("vote-not-persisted", "recovered-not-synced", "forged-stays-valid", "copies-not-fetched", "receipt-over-later-tree"),
        *("minority-for-ever", "lower-term-ignored", "full-log-ignored", "deaf-leader-stays"),
    ),
    "shardex": (
        "damage-taken-for-torn-tail",
        "documents-sorted-alone",
        "fsync-error-left-to-the-next",
        "kept-though-refused",
        "replays-the-last-again",
        "shard-not-synced",
        "update-stays-removed",
        "search-misses-the-log",
        "half-written-manifest",
        "rest-of-shard-dropped",
        "spare-not-synced",
    ),
    "statehouse": (
        *("answer-before-fsync", "fsync-retried", "leftover-trusted", "log-cut-before-archive", "recovery-not-idempotent"),
        *("compaction-forgets-late-commits", "deadline-after-commit", "undecided-is-aborted"),
    ),
    "guide-store": (
        *("answer-before-sync", "name-not-synced", "recovery-not-synced", "torn-line-not-expected", "torn-tail-kept"),
        *("put-applied-twice", "only-last-put-remembered", "puts-forgotten-on-restart"),
    ),
    "guide-jobs": ("only-last-request-remembered",),
    "guide-service": ("start-not-synced", "written-in-place"),
}
"""The bundled mutants that the search was tuned with.  The others are the set `untuned`.  If you tune with one of those, add it here."""


def list_bundled() -> dict[str, list[str]]:
    """Return the mutants of the installed bundled systems and of the manual's examples, by system."""
    bundled = {name: sorted(find_scenario(name).mutants) for name in filter(can_run, BUNDLED)}
    return bundled | {name: sorted(example.mutants) for name, example in EXAMPLES.items()}


def list_bugs() -> list[str]:
    """Return the names of all bugs, sorted."""
    mutants = list_bundled()
    mutants |= {name: list(load(name).TRIGGERS) for name in PROTOCOLS + PRODUCTION}
    mutants |= {name: ["Broken"] for name in SERVICES}
    return sorted(f"{_choose_set(system, mutant)}/{system}/{mutant}" for system in mutants for mutant in mutants[system])


def _choose_set(system: str, mutant: str) -> str:
    for name, systems in (("held-out", _HELD_OUT), ("protocols", PROTOCOLS), ("production", PRODUCTION), ("services", SERVICES)):
        if system in systems:
            return name
    return "bundled" if mutant in TUNED[system] else "untuned"


def get_set(bug: str) -> str:
    """Return the name of the bug's set."""
    return bug.partition("/")[0]


def can_load(system: str) -> bool:
    """Return True if a system's packages and servers are installed."""
    if system in SERVICES:
        return is_installed(system)
    return system not in BUNDLED or can_run(system)


def select_installed(bugs: Iterable[str]) -> list[str]:
    """Return the bugs whose systems can be loaded."""
    return [bug for bug in bugs if can_load(bug.split("/")[1])]


def load_bug(system: str, mutant: str | None, folder: Path) -> tuple[type[Scenario], str | None]:
    """Return the scenario and the mutant to plant.  An example of the manual is written to `folder` with its bug already in it."""
    if system in EXAMPLES:
        return EXAMPLES[system].load(mutant, folder), None
    if system in SERVICES:
        return find_scenario(f"{FOLDER / system}.py:{mutant or 'Corrected'}"), None
    if system in BUNDLED:
        return find_scenario(system), mutant
    return load(system).SCENARIO, mutant
