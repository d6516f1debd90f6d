"""Passes for the steps of a state machine.  The actions that a rule has made go and move with its step."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from ....sim.schedule import Schedule, Step, drop_rule_actions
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
    """Simplify the choices behind the rules' arguments.  The strategies build the values, so each one stays valid."""
    for place in range(len(runner.schedule.steps)):
        while runner.attempt_each(_vary_step(runner.schedule, place)):
            pass


def _vary_step(schedule: Schedule, place: int) -> Iterator[Schedule]:
    steps: list[Step] = list(schedule.steps)
    if place >= len(steps):
        return
    step = steps[place]
    for number, value in enumerate(step.values):
        for choices in _list_simpler(value.choices):
            steps[place] = replace(step, values=(*step.values[:number], replace(value, choices=choices), *step.values[number + 1 :]))
            yield schedule.with_steps(steps)


def _list_simpler(choices: tuple[str, ...]) -> Iterable[tuple[str, ...]]:
    """Yield simpler sequences.  A missing choice takes its simplest value."""
    for place, choice in enumerate(choices):
        before, after = choices[:place], choices[place + 1 :]
        yield before
        yield (*before, *after[1:])  # an item of a collection has a flag and a value
        if choice.removeprefix("-").isdecimal():
            sign, size = "-" * choice.startswith("-"), abs(int(choice))
            smaller = [*(2**bits - 1 for bits in range(size.bit_length())), *(size - (size >> bits) for bits in range(size.bit_length()))]
            yield from ((*before, f"{sign}{number}", *after) for number in sorted(set(smaller)))
        elif choice.startswith("'") and "\\" not in choice:
            yield from ((*before, choice[:cut] + choice[cut + 1 :], *after) for cut in range(1, len(choice) - 1))
