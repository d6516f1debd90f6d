"""Passes that delete actions.  Most apply delta debugging: Zeller and Hildebrandt's ddmin, with complements only."""

from contextlib import closing

from msgspec.structs import replace

from ....sim.faults.disk import Scar
from ....sim.schedule import Call, Inject, Schedule, find_last_time
from ....sim.session import LINGER, Session
from ..arming import arm_late
from ..idle_actions import without_idle
from ..ordering import SHORT
from ..resample import named_calls
from ..runner import CandidateRunner
from ..simplify import arm_at_injection, time_of
from ..swap import exchanges, recurrences

HANDFUL = 4
"""Above this many actions, swaps and other settings are tried."""

PARTS = 8
"""The first deletions from a long schedule take at least an eighth of its actions."""


def delete_actions(runner: CandidateRunner, smallest_chunk: int = 1) -> None:
    """Delete as many actions as possible."""
    runner.delete(runner.schedule.actions, lambda kept: runner.schedule.replace(actions=kept), smallest_chunk)


def delete_large_chunks(runner: CandidateRunner) -> None:
    """Delete chunks of at least 1/`PARTS` of the actions."""
    delete_actions(runner, max(len(runner.schedule.actions) // PARTS, 2))


def delete_chunks(runner: CandidateRunner) -> None:
    """Delete smaller chunks, but no single actions: on a long schedule that could use up the time limit."""
    delete_actions(runner, max(len(runner.schedule.actions) // (4 * PARTS), 2))


def keep_last_actions(runner: CandidateRunner) -> None:
    """Try the last few actions alone, if many are left.  Cost: at most `SHORT` runs.

    Under noise, almost any deletion shifts the later events.  A failure that needs exact timing then survives only a few of the cuts.
    """
    schedule = runner.schedule
    if len(schedule.actions) <= 2 * SHORT:
        return
    runner.attempt_each(schedule.replace(actions=schedule.actions[-count:]) for count in range(1, SHORT + 1))


def delete_idle(runner: CandidateRunner) -> None:
    """Delete the actions that had no effect, including those after the violation."""
    while runner.attempt(runner.schedule.replace(actions=without_idle(runner.record))):
        pass


def delete_after_failure(runner: CandidateRunner) -> None:
    """Delete the actions after the end of the run, except the first, which keeps the recovery phase from starting earlier."""
    actions = runner.schedule.actions
    reached = sum(action.at <= runner.record.ended for action in actions)
    runner.attempt(runner.schedule.replace(actions=actions[: reached + 1]))


def delete_delays(runner: CandidateRunner) -> None:
    """Delete actions without effect that only delay the recovery phase, and set `calm_at` to keep that delay."""
    schedule = runner.schedule
    effective = without_idle(runner.record)
    if len(effective) < len(schedule.actions):
        calm_at = max(round(find_last_time(schedule.actions) + LINGER, 6), schedule.calm_at)
        runner.attempt(schedule.replace(actions=effective, calm_at=calm_at))


def delete_after_arming(runner: CandidateRunner) -> None:
    """Arm each fault just before it fires, and then delete actions.

    Faults that wait for the same injection point fire at successive hits, so deleting one moves all later ones.  Arming them late makes
    them independent.
    """
    schedule = runner.schedule
    strikes = {strike.action: strike for strike in runner.record.strikes}
    actions = [arm_at_injection(action, strikes.get(index)) for index, action in enumerate(schedule.actions)]
    armed = schedule.replace(actions=tuple(sorted(actions, key=time_of)))
    if armed == schedule or runner.speculate(armed, delete_actions):
        return
    # An injection point can be hit several times at one instant, so retry with exact ordinals.
    runner.count_run()
    runner.speculate(arm_late(schedule, runner.scenario, runner.record.strikes), delete_actions)


def change_settings(runner: CandidateRunner) -> None:
    """Try other settings, which may need fewer actions.  For example, a low compaction threshold is reached with fewer writes."""
    if len(runner.schedule.actions) <= HANDFUL:
        return
    for name, values in runner.scenario.settings.items():
        for value in values:
            changed = runner.schedule.replace(settings={**runner.schedule.settings, name: value})
            runner.speculate(changed, delete_idle, delete_after_arming, delete_actions)


def swap_actions(runner: CandidateRunner) -> None:
    """Try to delete one action while changing or repeating another."""
    if len(runner.schedule.actions) <= HANDFUL:
        return
    schedule = _count_damage_from_end(runner)
    if runner.speculate(schedule, delete_after_arming, delete_actions):
        return
    for candidate in recurrences(schedule):
        if reduce_candidate(runner, candidate):
            return
    runner.attempt_each(exchanges(schedule, runner.scenario))


def reduce_candidate(runner: CandidateRunner, candidate: Schedule) -> bool:
    """Run a candidate of any size, and delete actions if it fails.  Keep the result and return True if it is smaller."""
    return runner.speculate(candidate, *REDUCTIONS)


def _delete_unnamed_calls(runner: CandidateRunner) -> None:
    """Delete the calls that the evidence does not name."""
    named = named_calls(runner.record)
    if named:
        kept = tuple(action for action in runner.schedule.actions if not isinstance(action, Call) or action in named)
        runner.attempt(runner.schedule.replace(actions=kept))


REDUCTIONS = (_delete_unnamed_calls, delete_idle, delete_after_arming, delete_actions)
"""The passes for a failing candidate that was not derived by deletion."""


def _count_damage_from_end(runner: CandidateRunner) -> Schedule:
    """Return the schedule with corruption offsets counted from the end of each file, so that earlier writes can be deleted."""
    actions = list(runner.schedule.actions)
    if not any(isinstance(action, Inject) and isinstance(action.fault, Scar) for action in actions):
        return runner.schedule
    runner.count_run()
    with closing(Session.under(runner.schedule, runner.scenario)) as session:
        for index, action in enumerate(actions):
            session.advance_to(action.at)
            if isinstance(action, Inject) and isinstance(action.fault, Scar) and action.fault.target in session.world.machines:
                disk = session.world.machines[action.fault.target].disk
                actions[index] = replace(action, fault=action.fault.from_end(disk))
            session.apply(action)
    return runner.schedule.replace(actions=tuple(actions))
