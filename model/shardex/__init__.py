"""Shardex: a vector index with a write-ahead log, which recovers from a crash at any point.

::

    from killpoint.model.shardex import Config, Posting, Shardex

    with Shardex.create("index", Config(vector_size=3)) as index:
        index.add_postings([Posting(document=1, start=0, length=10, vector=[1, 0, 0])])
        index.search([1, 0.1, 0], k=1)

Read `index` first, which describes the files and the order in which they are written.  `recovery` handles damaged indexes.  The package
needs numpy, from the extra `shardex`.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from .errors import BusyError, DamageError, DirectoryError, InputError, ShardexError, StorageError, UnknownOutcomeError
from .settings import Config

if TYPE_CHECKING:
    from .index import Shardex, Stats
    from .postings import Posting
    from .recovery import CrashRecovery, RecoveryStatistics
    from .search import Found
    from .verification import Verification, Verifier

__all__ = [
    "BusyError",
    "Config",
    "CrashRecovery",
    "DamageError",
    "DirectoryError",
    "Found",
    "InputError",
    "Posting",
    "RecoveryStatistics",
    "Shardex",
    "ShardexError",
    "Stats",
    "StorageError",
    "UnknownOutcomeError",
    "Verification",
    "Verifier",
]

_LATER = {
    "CrashRecovery": "recovery",
    "Found": "search",
    "Posting": "postings",
    "RecoveryStatistics": "recovery",
    "Shardex": "index",
    "Stats": "index",
    "Verification": "verification",
    "Verifier": "verification",
}
"""The module of each lazily imported name.  These need numpy.  Listing the scenario and reporting a missing numpy must work without it."""


def __getattr__(name: str) -> object:
    if name not in _LATER:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f".{_LATER[name]}", __name__), name)
