"""Inject and end faults.  A fault can be user code, so its exceptions are reported as a one-line `FaultError`."""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from ...properties.history import Value
from ..base.frames import defined_at
from ..base.user_errors import AuthorError, describe_user_error, format_location
from ..fault import EFFECTS, Fault, FaultError, FaultOutcome
from ..injecting.membership import REMOVED, SPARE
from ..processes import find_refusal

if TYPE_CHECKING:
    from ..fault_world import FaultMachine, FaultWorld
    from ..world import World

__all__ = ["call_strike", "has_active_faults", "inject_fault", "outcome_detail"]


def inject_fault(fault: Fault, number: int, world: World) -> FaultOutcome:
    """Inject the fault of action `number` with `call_strike`, unless a process host refuses it."""
    if (refusal := find_refusal(fault, world)) is not None:
        return FaultOutcome("nothing", detail=refusal)
    return call_strike(fault, number, world, partial(fault.strike, world))


def call_strike[MachineT: FaultMachine](
    fault: Fault, number: int, world: FaultWorld[MachineT], strike: Callable[[], object]
) -> FaultOutcome:
    """Call `strike`, which injects the fault of action `number`, and return its outcome.

    Raises:
        FaultError: The fault raised an exception or did not return a valid `FaultOutcome`.
    """
    try:
        result = strike()
    except AuthorError:  # raised by a property that saw the fault's effect
        raise
    except Exception as error:
        raise FaultError(f"{_describe_action(fault, number, world)} failed to strike: {describe_user_error(error)}") from error
    if not isinstance(result, FaultOutcome) or result.effect not in EFFECTS or not set(result.hosts) <= set(world.machines):
        needed = f"it must return a FaultOutcome, with one of {', '.join(EFFECTS)} as its effect and names of hosts"
        raise FaultError(
            f"{_describe_action(fault, number, world)} returned {result!r}{format_location(defined_at(fault.strike))}: {needed}"
        )
    return result


def _describe_action[MachineT: FaultMachine](fault: Fault, number: int, world: FaultWorld[MachineT]) -> str:
    return f"the fault {fault.describe()} (action {number + 1}, at {world.now:.6f} s)"


def outcome_detail(result: FaultOutcome) -> dict[str, Value]:
    """Return the trace details for the outcome of a fault."""
    return {"effect": result.effect} | ({"why": result.detail} if result.effect != "struck" and result.detail else {})


def has_active_faults[MachineT: FaultMachine](world: FaultWorld[MachineT]) -> bool:
    """Return True if the recovery phase has anything to undo: an active fault, a down or paused host, or a cut link."""
    down = any(not (machine.alive or machine.coming_up or machine.role in (SPARE, REMOVED)) for machine in world.machines.values())
    return down or world.troubled or bool(world.network.cuts) or any(machine.paused for machine in world.machines.values())
