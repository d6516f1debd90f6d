"""Give each process its own state for the time-based functions of `uuid`, which keep their last timestamp in globals.

Shared timestamps would order the ids of all hosts, whatever their clocks show.  Programs store these functions, as in
`default_factory=uuid.uuid7`, so the function objects themselves are changed while a world is driven.
"""

import uuid
from collections.abc import Callable
from functools import partial
from types import FunctionType
from typing import TYPE_CHECKING, Any

from ...engines.patches import Real, Toggle, for_hosts_with_real
from ...engines.process_state import state_of

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "getnode", "uuid1"]

_INITIAL = {"_last_timestamp_v6": None, "_last_timestamp_v7": None, "_last_counter_v7": 0}


def getnode(machine: Machine) -> int:
    """Return a locally administered MAC address that contains the machine's number."""
    return 0x02_00_00_00_00_00 | (machine.index + 1)


def uuid1(machine: Machine, node: int | None = None, clock_seq: int | None = None) -> uuid.UUID:
    """Simulate `uuid.uuid1` with the host's clock and MAC address.  The results of one process are unique."""
    state = state_of(machine)
    ticks = max(round(machine.clock.wall() * 10_000_000) + 0x01B21DD213814000, state.last_uuid + 1)
    state.last_uuid = ticks
    sequence = machine.entropy.getrandbits(14) if clock_seq is None else clock_seq
    fields = (ticks & 0xFFFFFFFF, (ticks >> 32) & 0xFFFF, (ticks >> 48) & 0x0FFF, sequence >> 8 & 0x3F, sequence & 0xFF)
    return uuid.UUID(fields=(*fields, getnode(machine) if node is None else node), version=1)


def _call_simulated(simulated: Callable[..., Any], machine: Machine, _real: Real, *args: Any) -> Any:
    return simulated(machine, *args)


def _call_with_own_globals(machine: Machine, real: FunctionType, *args: Any) -> Any:
    return state_of(machine).bind(real, _INITIAL)(*args)


# These keep the positional parameters of the real functions, because SQLAlchemy and pydantic inspect a default's signature.
def _forward(*, _target: Real) -> Any:
    return _target()


def _forward_fields(node: int | None = None, clock_seq: int | None = None, *, _target: Real) -> Any:
    return _target(node, clock_seq)


def _in_place(function: FunctionType, simulated: Callable[..., Any]) -> Toggle:
    """Return a patch that swaps the function's code.  Hosts get `simulated(machine, real, *arguments)` through every reference."""
    real = FunctionType(function.__code__, function.__globals__, function.__name__, function.__defaults__)
    forward = _forward_fields if real.__code__.co_argcount else _forward
    defaults = {"_target": for_hosts_with_real(real, simulated)}

    # Another thread may call the function at any time, so the forwarding code must never lack its default.
    def replace() -> None:
        function.__kwdefaults__ = defaults
        function.__code__ = forward.__code__

    def restore() -> None:
        function.__code__ = real.__code__
        function.__kwdefaults__ = None

    return Toggle(replace, restore)


_SIMULATED: dict[str, Callable[..., Any]] = {
    "getnode": partial(_call_simulated, getnode),
    "uuid1": partial(_call_simulated, uuid1),
    "uuid6": _call_with_own_globals,
    "uuid7": _call_with_own_globals,
}

PATCHES = tuple(
    _in_place(function, _SIMULATED[name])
    for name, function in vars(uuid).items()
    if name in _SIMULATED and getattr(function, "__globals__", None) is vars(uuid)  # a backport may have added its own function
)
