"""Spread the single faults over their turns, so that costly ones keep to the share of the list."""

from __future__ import annotations

from ..context import Context
from .nemesis import list_cases

__all__ = ["select_case"]

_LEAST_TURN_WORK = 1_000
"""The least work that a turn pays for.  Delaying a cheaper case would save only milliseconds."""


def select_case(ctx: Context) -> bool:
    """Replace the turn in `ctx.earlier` by the position of the case that is due.  Return False if none is.

    Each turn pays for the work of an ordinary run.  A case is due once the cases before it are paid for.
    """
    if not ctx.kinds or ctx.scenario.mutant(ctx.header.mutant).nemesis is not None:  # the turns of its own nemesis are not counted
        return False
    cases = list_cases(ctx, -1)
    if ctx.earlier < len(cases):  # these come before the survey, which measures the work
        return True
    place = due = len(cases)
    spent = 0
    while due <= ctx.earlier:
        if place == len(cases):  # each further part costs a survey
            cases = list_cases(ctx, place)
        if place == len(cases):
            break
        if due == ctx.earlier:
            ctx.turn, ctx.earlier = ctx.turn - due + place, place
            return True
        spent += cases[place].work
        place, due = place + 1, due + 1
        if spent > due * _LEAST_TURN_WORK:  # only then is the measurement needed
            due = max(due, spent // max(ctx.calibration.usual_work, _LEAST_TURN_WORK))
    return False
