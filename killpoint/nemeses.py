"""Nemeses draw the faults of a schedule and the calls around them.  Combine the built-in ones, or write your own::

    def isolate_then_read(ctx):
        yield ctx.inject(1.0, "cut", target=ctx.random.choice(ctx.hosts), duration=2.0)
        yield from ctx.operations(1.1)

    class Mine(Scenario):
        nemesis = nemeses.chance(0.3, isolate_then_read, otherwise=nemeses.DEFAULT)

`killpoint nemeses` lists them.
"""

from typing import TYPE_CHECKING

from .explore.nemeses.base import Nemesis, any_of, chance, first_of, when, with_background, with_rewrites
from .explore.nemeses.bridge_restart import bridge_restart
from .explore.nemeses.bursts import bursts
from .explore.nemeses.catalog import REPLACEMENTS
from .explore.nemeses.contested_elections import contested_elections
from .explore.nemeses.context import Context, NotApplicableError
from .explore.nemeses.default import DEFAULT
from .explore.nemeses.director.nemesis import chains, hand_overs
from .explore.nemeses.double_crash import double_crash
from .explore.nemeses.fault_pairs import fault_pairs
from .explore.nemeses.forks import forks
from .explore.nemeses.key_theft import key_theft
from .explore.nemeses.lasting_fault import lasting_fault
from .explore.nemeses.late_messages import late_messages
from .explore.nemeses.leader_churn import leader_churn
from .explore.nemeses.long_runs.nemesis import long_runs
from .explore.nemeses.poisson import poisson
from .explore.nemeses.quorum_contention import partial_broadcasts, quorum_contention
from .explore.nemeses.rehearsed.nemesis import late_writes, overlaps, recovery_faults, unsynced_writes
from .explore.nemeses.short_runs.nemesis import short_runs
from .explore.nemeses.single_faults.nemesis import single_faults
from .explore.nemeses.slow_disk import slow_disk
from .explore.nemeses.transaction_races import transaction_races

__all__ = [
    "DEFAULT",
    "Context",
    "Nemesis",
    "NotApplicableError",
    "any_of",
    "bridge_restart",
    "bursts",
    "chains",
    "chance",
    "contested_elections",
    "double_crash",
    "fault_pairs",
    "first_of",
    "forks",
    "hand_overs",
    "key_theft",
    "lasting_fault",
    "late_messages",
    "late_writes",
    "leader_churn",
    "long_runs",
    "overlaps",
    "partial_broadcasts",
    "poisson",
    "quorum_contention",
    "recovery_faults",
    "short_runs",
    "single_faults",
    "slow_disk",
    "transaction_races",
    "unsynced_writes",
    "when",
    "with_background",
    "with_rewrites",
]

if not TYPE_CHECKING:  # with this function, type checkers would accept any misspelt name

    def __getattr__(name: str) -> object:
        """Name the replacement of a removed nemesis."""
        if replacement := REPLACEMENTS.get(name.replace("_", "-")):
            raise AttributeError(f"nemeses.{name} was removed; use nemeses.{replacement.replace('-', '_')}, or nemeses.DEFAULT")
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
