"""Passes that remove noise, or replace it with explicit faults, other timings or individual decisions."""

from itertools import chain, combinations, pairwise

from msgspec.structs import replace

from ....sim.schedule import Call, Noise
from ..denoise import faults_for, shift_all_actions, shift_one_action, slow_parts, without_noise
from ..ordering import SHORT, has_noise
from ..preemptions import preempt_one_line
from ..runner import CandidateRunner
from ..simplify import move_action, replace_action, variant, with_action, without_crash
from .deletion import delete_actions
from .gil import move_to_gil_switches
from .injection import strike_of

VARIANTS = 16
"""The number of variants without noise that are tried for a noisy schedule."""

_PAIR_SEEDS = 4
"""The number of seeds under which two simultaneous calls are tried."""

RETIMINGS = 60
"""The number of randomly retimed candidates that are tried in place of noise."""


def remove_all_noise(runner: CandidateRunner) -> None:
    """Try the schedule without any noise.  Cost: one run."""
    runner.attempt(without_noise(runner.schedule))


def align_calls(runner: CandidateRunner) -> None:
    """Try to replace the noise by starting a call together with the previous one.  Noise often only makes two requests overlap."""
    if not has_noise(runner.schedule):
        return
    quiet = without_noise(runner.schedule)
    candidates = []
    for index, (earlier, later) in enumerate(pairwise(quiet.actions), 1):
        if isinstance(earlier, Call) and isinstance(later, Call) and earlier.client != later.client:
            candidates.append(replace_action(quiet, index, move_action(later, earlier.at)))
    runner.attempt_each(candidates)


def keep_two_calls(runner: CandidateRunner) -> None:
    """Try two simultaneous calls of one operation and nothing else, which is the shape of a lost update.

    Several seeds are tried, because clients that choose a host at random must choose different ones.
    """
    quiet = without_noise(runner.schedule)
    calls = [action for action in quiet.actions if isinstance(action, Call)]
    pairs: dict[str, tuple[Call, Call]] = {}
    for earlier, later in combinations(calls, 2):
        if earlier.operation == later.operation and earlier.client != later.client:
            pairs.setdefault(earlier.operation, (earlier, later))
    for seed in range(_PAIR_SEEDS):
        for earlier, later in pairs.values():
            if runner.attempt(quiet.replace(actions=(earlier, move_action(later, earlier.at)), seed=seed)):
                return


def remove_noise(runner: CandidateRunner, seeds: int = VARIANTS) -> None:
    """Try to remove all noise, also under other seeds.  Otherwise remove one kind of noise at a time."""
    if not has_noise(runner.schedule):
        _delete_decisions(runner)  # only TCP writes and delays of processes can be left
        return
    quiet = without_noise(runner.schedule)
    variants = (variant(quiet, number, runner.scenario) for number in range(seeds))
    if runner.attempt(quiet) or runner.attempt_each(variants):
        return
    for kind in Noise.__struct_fields__:
        runner.attempt(runner.schedule.replace(noise=replace(runner.schedule.noise, **{kind: 0.0})))
    if has_noise(runner.schedule):
        _replace_preemptions(runner)
    noise = runner.schedule.noise
    if noise.tcp and noise == Noise(tcp=noise.tcp):
        delete_actions(runner)  # first, because a decision belongs to a time, and deleting an action can shift later writes
        list_decisions(runner)


def _replace_preemptions(runner: CandidateRunner) -> None:
    """Try to replace all noise with one `Preemption` fault, or else with a few decisions, if the run has preemptions."""
    candidates = list(preempt_one_line(runner.record, runner.scenario))
    if not candidates:
        return
    if not runner.attempt_each(candidates):
        list_decisions(runner)  # the failure needs several places, or one particular hit
    move_to_gil_switches(runner)


def replace_noise(runner: CandidateRunner) -> None:
    """Try to replace the noise with one fault or with other timings."""
    schedule = runner.schedule
    if not has_noise(schedule):
        return
    retimed = (shift_all_actions(schedule, number) for number in range(RETIMINGS))
    runner.attempt_each(chain(slow_parts(schedule, runner.scenario), shift_one_action(schedule), retimed))


def list_decisions(runner: CandidateRunner) -> None:
    """Convert random noise to individual decisions, and then delete or replace as many of them as possible."""
    schedule = runner.schedule
    if schedule.noise:
        decisions = runner.observe(schedule, keep_noise=True).noise
        runner.speculate(schedule.replace(noise=Noise(), overrides=decisions), _delete_decisions, _delete_crashes, _replace_decisions)
    elif has_noise(schedule):
        _delete_decisions(runner)
        _delete_crashes(runner)
        _replace_decisions(runner)


def _delete_decisions(runner: CandidateRunner) -> None:
    runner.delete(runner.schedule.overrides, lambda kept: runner.schedule.replace(overrides=kept))


def _delete_crashes(runner: CandidateRunner) -> None:
    """Try to delete each crash, and renumber the incarnations in later noise decisions to match."""
    for index in reversed(range(len(runner.schedule.actions))):
        if runner.schedule.overrides and strike_of(runner.record, index) is not None:
            runner.attempt(without_crash(runner.schedule, index, runner.record.strikes))


def _replace_decisions(runner: CandidateRunner) -> None:
    """Try to replace each noise decision with an explicit fault, if few decisions are left."""
    if len(runner.schedule.overrides) > SHORT:
        return
    for decision in reversed(runner.schedule.overrides):
        schedule = runner.schedule
        rest = schedule.replace(overrides=tuple(other for other in schedule.overrides if other != decision))
        runner.attempt_each(with_action(rest, fault) for fault in faults_for(decision, schedule, runner.scenario))
