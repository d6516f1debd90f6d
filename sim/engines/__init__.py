"""The protocols between a world and its engines, and the services that the engines share.

The modules form four layers without an import cycle, also for type annotations:

1. Data that a world or a machine holds, or an engine returns, such as `world_config`, `delays`, `finalizers`, `waits` and `task_stack`.
   These modules are given what they need, and never ask which host is running.
2. `engine`, whose protocols name that data.
3. `driving`, which knows the running host.
4. Services that act on the running host, such as `patches`, `watchdog`, `debugging`, `error_log` and `host_threads`.
"""

from ..base.platform import require_platform

require_platform()

# ruff: noqa: E402  # these modules import only on a supported platform
from .deadlines import Deadline, identify_origin, locate_caller, locate_innermost, name_definition
from .delays import DelaySource
from .engine import Waiter
from .expiries import ExpiryLog
from .host_errors import NO_REFUSAL, is_among, locate
from .host_threads import HostThread
from .process_state import Identity, state_of
from .refused_calls import note_refusal
from .waits import IDLE, JOIN, SLEEP, Wait

__all__ = ["IDLE", "JOIN", "NO_REFUSAL", "SLEEP", "HostThread", "Wait", "Waiter", "is_among", "locate", "locate_caller"]
__all__ += [
    "Deadline",
    "DelaySource",
    "ExpiryLog",
    "Identity",
    "identify_origin",
    "locate_innermost",
    "name_definition",
    "note_refusal",
    "state_of",
]
