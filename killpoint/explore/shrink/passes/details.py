"""Passes that keep the number of actions, and simplify settings, faults, clients, numbers and times."""

from msgspec.structs import replace

from ....sim.faults import Kill, PowerLoss
from ....sim.schedule import Call, Inject
from ..runner import CandidateRunner
from ..simplify import list_keys, move_action, rename_keys, renumber_unique, replace_action, simpler_actions, time_of

DECIMALS = (0, 1, 2, 3)
"""The numbers of decimal places to which times are rounded."""


def simplify_actions(runner: CandidateRunner) -> None:
    """Simplify the settings, each action, the clients, the unique values and the keys."""
    runner.attempt(runner.schedule.replace(calm_at=0.0))
    for name, values in runner.scenario.settings.items():
        runner.attempt(runner.schedule.replace(settings={**runner.schedule.settings, name: values[0]}))
    for index, action in enumerate(runner.schedule.actions):
        runner.attempt_each(replace_action(runner.schedule, index, simpler) for simpler in simpler_actions(action))
    names = runner.scenario.client_names()
    used = sorted({action.client for action in runner.schedule.actions if isinstance(action, Call)}, key=names.index)
    for old, new in zip(used, names, strict=False):
        _rename_client(runner, old, new)
    for old in reversed(used[1:]):
        _rename_client(runner, old, names[0])
    runner.attempt(renumber_unique(runner.schedule, runner.scenario))
    _simplify_keys(runner)


def replace_harmless_power_losses(runner: CandidateRunner) -> None:
    """Try a kill in place of each power loss that lost nothing.  This runs early, because the time may not last until `simplify_actions`."""
    for strike in runner.record.strikes:
        action = runner.schedule.actions[strike.action]
        if not isinstance(action, Inject) or not isinstance(action.fault, PowerLoss):
            continue
        if all(loss.kept == loss.unsynced for loss in strike.losses):
            kill = Kill(target=action.fault.target, duration=action.fault.duration)
            runner.attempt(replace_action(runner.schedule, strike.action, replace(action, fault=kill)))


def _simplify_keys(runner: CandidateRunner) -> None:
    """Replace keys by the first one, and number the remaining keys from 1."""
    keys = list_keys(runner.schedule, runner.scenario)
    for key in reversed(keys[1:]):
        runner.attempt(rename_keys(runner.schedule, runner.scenario, {key: keys[0]}))
    numbered = {key: f"k{number}" for number, key in enumerate(list_keys(runner.schedule, runner.scenario), 1)}
    runner.attempt(rename_keys(runner.schedule, runner.scenario, numbered))


def _rename_client(runner: CandidateRunner, old: str, new: str) -> None:
    actions = list(runner.schedule.actions)
    for index, action in enumerate(actions):
        if isinstance(action, Call) and action.client == old:
            actions[index] = replace(action, client=new)
    runner.attempt(runner.schedule.replace(actions=tuple(actions)))


def simplify_times(runner: CandidateRunner, *, singly: bool = True) -> None:
    """Try to make the times of the actions earlier and rounder: all together, and with `singly` then one at a time."""
    actions = runner.schedule.actions
    for gap in (0.1, 0.05):
        even = tuple(move_action(action, round(gap * number, 3)) for number, action in enumerate(actions, 1))
        if even == actions or runner.attempt(runner.schedule.replace(actions=even)):
            return
    for start in (0.0, 1.0):  # one jump, because intermediate times may have more digits and be rejected
        earlier = tuple(move_action(action, round(action.at - actions[0].at + start, 4)) for action in actions)
        if start < actions[0].at and runner.attempt(runner.schedule.replace(actions=earlier)):
            break
    for decimals in DECIMALS:
        rounded = [move_action(action, round(action.at, decimals)) for action in runner.schedule.actions]
        if runner.attempt(runner.schedule.replace(actions=tuple(sorted(rounded, key=time_of)))):
            break
    if not singly:
        return
    for index in range(len(actions)):
        _shorten_gap(runner, index)
    for index in range(len(actions)):
        _round_time(runner, index)


def _shorten_gap(runner: CandidateRunner, index: int) -> None:
    """Shift the action at `index` and all after it towards the one before."""
    actions = runner.schedule.actions
    previous = actions[index - 1].at if index else 0.0
    for share in (1.0, 0.75, 0.5):
        shift = round((actions[index].at - previous) * share, 3)
        if shift <= 0.0005:
            return
        shifted = [move_action(action, round(max(action.at - shift, previous), 4)) for action in actions[index:]]
        if runner.attempt(runner.schedule.replace(actions=(*actions[:index], *shifted))):
            return


def _round_time(runner: CandidateRunner, index: int) -> None:
    """Round the time of the action at `index`, without changing the order of the actions."""
    action = runner.schedule.actions[index]
    for decimals in DECIMALS:
        candidate = replace_action(runner.schedule, index, move_action(action, round(action.at, decimals)))
        times = [each.at for each in candidate.actions]
        if times == sorted(times) and runner.attempt(candidate):
            return
