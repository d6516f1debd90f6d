"""Passes for the steps of a state machine.  The actions that a rule has made go and move with its step."""

from msgspec.structs import replace

from ....sim.schedule import drop_rule_actions
from ....sim.session import PLAYERS, ValueShrinker
from ..runner import CandidateRunner


def delete_steps(runner: CandidateRunner) -> None:
    """Delete as many steps as possible."""
    schedule = runner.schedule  # a run renames the variables of bundles, so all candidates come from one schedule
    runner.delete(schedule.steps, schedule.with_steps)


def space_steps(runner: CandidateRunner) -> None:
    """Try to put the steps and the actions at even distances, in their present order."""
    schedule = drop_rule_actions(runner.schedule)
    if not schedule.steps:
        return
    times = sorted({step.at for step in schedule.steps} | {action.at for action in schedule.actions})
    for gap in (0.1, 1.0):
        moved = {time: round(gap * number, 1) for number, time in enumerate(times)}
        actions = tuple(replace(action, at=moved[action.at]) for action in schedule.actions)
        if runner.attempt(schedule.replace(actions=actions).with_steps(replace(step, at=moved[step.at]) for step in schedule.steps)):
            return


def simplify_values(runner: CandidateRunner) -> None:
    """Let Hypothesis shrink the rules' arguments and draws.  The strategies build the values, so each one stays valid."""
    schedule = runner.schedule
    if schedule.machine is None or not any(value.choices for step in schedule.steps for value in step.values):
        return
    source = PLAYERS.get((schedule.machine.reference, schedule.machine.name))
    if isinstance(source, ValueShrinker):
        source.shrink_values(lambda: runner.reproduce(schedule), runner.keep)
