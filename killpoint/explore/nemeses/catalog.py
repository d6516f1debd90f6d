"""All built-in nemeses by name, and the replacements of those that earlier releases had."""

from .default import DEFAULT
from .director.nemesis import chains
from .key_theft import key_theft
from .lasting_fault import lasting_fault

__all__ = ["BUILT_IN", "REPLACEMENTS"]

BUILT_IN = DEFAULT.named() | {nemesis.name: nemesis for nemesis in (key_theft, lasting_fault, chains)}

REPLACEMENTS = {
    "crash-pairs": "double-crash",
    "first-start": "single-faults",
    "held-messages": "hand-overs",
    "leader-pause": "short-runs",
    "pause-race": "quorum-contention",
    "read-again": "hand-overs",
    "single-failover": "short-runs",
    "spared-host": "single-faults",
    "stale-leader": "hand-overs",
    "stop-writing": "short-runs",
    "targeted": "fault-pairs",
}
