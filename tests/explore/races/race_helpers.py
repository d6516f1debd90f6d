"""Run small programs as marked tests, with a chosen preemption or one decision of noise, and explain their failures."""

import inspect
from pathlib import Path

from killpoint.explore.explain.races import explain_races
from killpoint.explore.marked.body import Body
from killpoint.explore.marked.scenario import make_scenario
from killpoint.report.failures.races import Interruption, RaceLine
from killpoint.sim.faults import Preemption
from killpoint.sim.schedule import Inject, Noise, Schedule
from killpoint.sim.session import run


def as_scenario(function, loop="asyncio"):
    return make_scenario(Body(function, {}), f"tests.py::{function.__name__}", Path(__file__), {"loop": loop})


def line_of(function, text):
    """Return the number of the only line of a function that contains `text`."""
    lines, first = inspect.getsourcelines(function)
    (number,) = (number for number, line in enumerate(lines, first) if text in line)
    return number


def run_preempted(function, text="# preempted", hit=1, **place):
    """Return the record and scenario of a run that is preempted at the line with `text`."""
    scenario = as_scenario(function)
    file = Path(inspect.getsourcefile(function)).name
    fault = Preemption(target="test", file=file, line=line_of(function, text), hit=hit, **place)
    return run(Schedule(scenario.reference, 0, actions=(Inject(0.0, fault),)), scenario, trace=True), scenario


def explain_preempted(function, **options):
    """Return the only interleaving of a program that fails when it is preempted at its line with the comment `preempted`."""
    return explain_one(*run_preempted(function, **options))


def explain_one(record, scenario):
    assert record.failure is not None
    report = explain_races(record, scenario)
    assert report.notes == ()
    (interleaving,) = report.interleavings
    return interleaving


def explain_decision(function, loop, noise, what=None):
    """Return the interleaving of the first single decision of `noise` that makes a program fail.  `what` selects a kind of delay."""
    scenario = as_scenario(function, loop)
    quiet = Schedule(scenario.reference, 0)
    assert run(quiet, scenario).failure is None
    for seed in range(100):
        for decision in run(quiet.replace(seed=seed, noise=Noise(**noise)), scenario, keep_noise=True).noise:
            if getattr(decision, "what", None) == what and (record := run(quiet.replace(overrides=(decision,)), scenario)).failure:
                return explain_one(record, scenario)
    raise AssertionError("no single decision makes the program fail")


def list_lines(interleaving):
    return [row for row in interleaving.rows if isinstance(row, RaceLine)]


def list_interruptions(interleaving):
    return [row for row in interleaving.rows if isinstance(row, Interruption)]


def list_variables(interleaving):
    return [variable.name for variable in interleaving.variables]
