"""Decide the length and the budget of an aimed fault, and whether a finished run has tried it."""

from math import inf
from random import Random
from typing import NamedTuple

from msgspec.structs import replace

from ....explore.calibration import log_uniform
from ....explore.nemeses.context import Context
from ....explore.nemeses.rehearsed.nemesis import overlaps
from ....explore.nemeses.single_faults.cases import Case, list_timed_cases
from ....explore.nemeses.single_faults.nemesis import guess_impaired, single_faults
from ....explore.nemeses.single_faults.player import measure_unit
from ....sim.fault import AT_ONCE, Fault, vary_fault
from ....sim.faults import SlowDisk
from ....sim.record import HeldSteps, Record, SingleFault, Strike
from ....sim.schedule import QUORUM_SAFE, UNLIMITED
from ..runs.core import MachineCore
from ..standard.overrides import create_drawer
from .aims import Aim, AimKind, Attempt

__all__ = ["NEMESES", "AimedFault", "label_attempt", "list_aims_between", "prepare_fault"]

NEMESES = {AimKind.BETWEEN: single_faults.name, AimKind.POINT: single_faults.name, AimKind.HOLD: overlaps.name}
"""The nemesis that gives a scenario's calls each kind of aim."""

_FAULT_UNITS = 3
"""The least units for which a host is paused or cut off, or a step is held.  That is long enough for a failover."""


class AimedFault(NamedTuple):
    """The values that an attempt needs before its run begins.

    Attributes:
        unit: The virtual seconds in which the system should recover.
        fault: The fault with its length, if the attempt has one.
        seconds: The virtual seconds for which it lasts.
    """

    ctx: Context
    unit: float
    budget: str
    fault: Fault | None = None
    seconds: float = 0.0


def list_aims_between(kind: type[MachineCore], seed: int) -> list[Aim]:
    """Return the faults that can come between two steps.  This runs nothing."""
    cases = list_timed_cases(kind._kp_find_drawn_scenario(), kind.mutant, seed)
    faults = [(case.name, case.fault) for case in cases if not case.is_long and not case.is_quorum_safe]
    return [Aim(AimKind.BETWEEN, name, (name,), f"{name} between rules", fault) for name, fault in faults if fault is not None]


def prepare_fault(kind: type[MachineCore], attempt: Attempt, seed: int) -> AimedFault:
    """Return the fault of an attempt.  Every second try lasts longer, and may exceed the budget.  This may run the scenario."""
    ctx = create_drawer(kind).make_context(seed)
    ctx.budget_is_free = kind.budget is None
    ctx.header = ctx.header.replace(budget=kind.budget or QUORUM_SAFE)
    unit, aim = measure_unit(ctx), attempt.aim
    if aim is None:
        return AimedFault(ctx, unit, ctx.header.budget)
    is_harsh = attempt.tries % 2 == 1
    scenario = kind.scenario.mutant(kind.mutant)
    impaired = 1 if isinstance(aim.fault, SlowDisk) else guess_impaired(ctx, Case("", aim.fault))
    is_tolerated = impaired <= scenario._kp_count_tolerated(None)
    checks_liveness = bool(scenario.liveness) and is_tolerated and not is_harsh  # only a quorum-safe run does, and it may refuse the fault
    budget = kind.budget or (QUORUM_SAFE if checks_liveness else UNLIMITED)
    patience = 0.0 if attempt.survey is None else attempt.survey.patience
    seconds = _FAULT_UNITS * unit + min(aim.timeout, patience)
    if is_harsh and aim.kind is not AimKind.BETWEEN:
        seconds = log_uniform(Random(f"{seed} {aim.name}"), seconds, max(patience, seconds))
    return AimedFault(ctx, unit, budget, *_set_length(aim, round(seconds, 4)))


def _set_length(aim: Aim, seconds: float) -> tuple[Fault, float]:
    """Return the fault of an aim and its seconds.  A crash at a point stays brief, and other kinds keep their drawn length."""
    fault = aim.fault
    if aim.kind is AimKind.HOLD:
        seconds = min(seconds, getattr(fault, "seconds", 0.0))  # the limits of the mix allow no more
        return vary_fault(fault, seconds=seconds), seconds
    is_outage = "crash" in fault.tagged() and aim.kind is AimKind.BETWEEN
    if is_outage or "halt" in fault.tagged():
        return vary_fault(fault, duration=seconds), seconds
    return fault, max(fault.duration, AT_ONCE)


def label_attempt(record: Record, attempt: Attempt, action: int | None) -> Record:
    """Return a run with the names of the aims.  `action` is the position of its fault, or None if the fault has missed its place."""
    holds = tuple(name for name, kind in attempt.listed if kind is AimKind.HOLD)
    faults = tuple(name for name, kind in attempt.listed if kind is not AimKind.HOLD)
    aim = attempt.aim
    if aim is None:
        return replace(record, held_steps=HeldSteps(holds))
    strike = next((each for each in record.strikes if each.action == action and each.struck), None)
    record = replace(record, nemeses=(NEMESES[aim.kind], *record.nemeses))
    if aim.kind is AimKind.HOLD:
        is_tried = strike is not None and strike.effective and _has_other_call(record, aim, strike)
        return replace(record, held_steps=HeldSteps(holds, (aim.name,) if is_tried else ()))
    shortfall = "it could not be injected" if strike is None else ""
    return replace(record, single_fault=SingleFault(aim.name, shortfall, faults), held_steps=HeldSteps(holds))


def _has_other_call(record: Record, aim: Aim, strike: Strike) -> bool:
    """Return True if a call has begun while a step was held, or two calls were open then."""
    hold = getattr(record.schedule.actions[strike.action], "fault", None)
    end = aim.time + getattr(hold, "seconds", 0.0)
    calls = [call for call in record.history.client_calls if call.invoked_at < end and (call.completed_at or inf) > aim.time]
    return len(calls) > 1 or any(call.invoked_at > aim.time for call in calls)
