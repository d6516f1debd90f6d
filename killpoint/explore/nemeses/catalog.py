"""All built-in nemeses by name, including those that the default mix leaves out."""

from __future__ import annotations

from .default import DEFAULT
from .director.nemesis import chains, stale_leader
from .double_crash import crash_pairs
from .evidence import read_again, stop_writing
from .held_messages import held_messages
from .key_theft import key_theft
from .lasting_fault import lasting_fault
from .leader_churn import single_failover
from .leader_pause import leader_pause
from .pause_race import pause_race
from .single_faults.nemesis import first_start

__all__ = ["BUILT_IN"]

_ON_REQUEST = (chains, stale_leader, leader_pause, single_failover, crash_pairs, held_messages, stop_writing, read_again)
"""These run only when they are named."""

BUILT_IN = DEFAULT.named() | {nemesis.name: nemesis for nemesis in (key_theft, lasting_fault, first_start, pause_race, *_ON_REQUEST)}
