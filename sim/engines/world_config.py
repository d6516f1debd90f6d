"""The options of a world, which are fixed before its hosts are created."""

from collections.abc import Callable, Collection, Mapping
from typing import Any

import msgspec

from ...properties.history import Value
from ..base.decisions import PreemptionScope
from ..devices.clock import UPTIME
from ..fs.models import POSIX
from .host_errors import NETWORK_ERRORS

__all__ = ["WorldConfig"]


class WorldConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The options of a world.  `Schedule`, `Scenario` and `ScenarioHooks` document those that are not listed here, under the same names.

    Attributes:
        tolerates: How many system hosts may be impaired at once, or None for any number.
        trace: Whether to record the full trace.
        start: The first virtual time.  The hosts' clocks begin as they would at time 0.
        preemption: The code in which threads may be preempted, or None for no preemption.
        clients_share_host: Whether all clients run on the first client's host.
        may_lose_power: False if the whole schedule is known and has no power loss.  Servers then keep no copies of synced data.
        import_hook: If set, it executes each imported module.  It gets the function that would do so, and the module's spec.
    """

    seed: int = 0
    settings: Mapping[str, Value] | None = None
    uptime: int = UPTIME
    persistence: str = POSIX
    repeatable: bool = True
    fresh_threads: bool = False
    presents_all_keys: bool = False
    shared_lead: bool = False
    wall_clock_start: int | None = None
    reload: frozenset[str] = frozenset()
    loop: str = "trio"
    repeatable_ids: tuple[str, ...] = ()
    shared_localhost: bool | None = None
    shared_tls_loads: bool | None = None
    has_process_hosts: bool = False
    tolerated_errors: Collection[type[BaseException] | str] = NETWORK_ERRORS
    tolerated_refusals: Collection[str] = ()
    threads_must_return: bool = False
    exact_timers: bool = False
    tolerates: int | None = None
    trace: bool = False
    start: float = 0.0
    preemption: PreemptionScope | None = PreemptionScope()
    clients_share_host: bool = False
    may_lose_power: bool = True
    import_hook: Callable[[Callable[[Any], Any], Any], Any] | None = None
