"""The `leader-churn` nemesis deposes leaders repeatedly, and crashes other hosts during the elections."""

from random import Random

import pytest

from killpoint import faults
from killpoint.explore.calibration import FailoverMeasurement, InjectionPoint
from killpoint.explore.generate import calibrate, generate
from killpoint.explore.nemeses.leader_churn import LeaderChurn
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.sim.fault import AT_ONCE, Cast
from killpoint.sim.faults import Kill, Pause
from killpoint.sim.schedule import Call, Inject

CAST = Cast(("n1", "n2", "n3"), ("leader", "follower"))
VOTED = InjectionPoint("election", "follower", "killpoint", "raft-after-vote")
LED = InjectionPoint("idle", "leader", "killpoint", "raft-after-commit")


def rounds(number: int, meanwhile: tuple[InjectionPoint, ...] = (VOTED,), after: tuple[InjectionPoint, ...] = (LED,)) -> list[Inject]:
    """Draw the faults of a schedule for a system whose failover takes half a second."""
    random = Random(number)

    def volley(first: float, _gap: float, _random: Random) -> list[Call]:
        return [Call(first, "c1", "read")]

    every = list(faults.kills() | faults.pauses())
    made = LeaderChurn(random, CAST, FailoverMeasurement(0.5, meanwhile, after), (*meanwhile, *after), every, volley, lambda _fault: True)
    actions = [action for turn in range(made.rounds) for action in made.next(turn * made.gap, random)]
    return [action for action in actions if isinstance(action, Inject)]


def test_a_voter_is_killed_during_the_election_and_restarts_at_once() -> None:
    for number in range(50):
        struck = [action for action in rounds(number, after=()) if action.boundary is not None]
        assert {(action.boundary.event, action.boundary.phase) for action in struck} == {("raft-after-vote", "election")}
        assert {(action.fault.target, action.fault.duration) for action in struck} == {("follower", AT_ONCE)}


def test_a_crash_or_a_pause_precedes_each_election() -> None:
    before = [action.fault for number in range(50) for action in rounds(number, after=()) if action.boundary is None]
    assert {(type(fault), fault.target) for fault in before} == {(Kill, "leader"), (Pause, "all"), (Pause, "leader")}
    halts = [fault.duration for fault in before if (type(fault), fault.target) == (Pause, "leader")]
    assert 0.35 <= min(halts) < 0.5 < max(halts) <= 0.75  # it restarts during the election, or just after


def test_a_write_follows_the_last_failover() -> None:
    for number in range(40):
        last = generate(CivicTrust, 1, number, nemesis="leader-churn").actions[-1]
        assert isinstance(last, Call)


def test_successive_leaders_are_killed_at_injection_points_and_at_random_times() -> None:
    struck = [action for number in range(50) for action in rounds(number, meanwhile=())]
    assert {action.fault.target for action in struck} == {"leader"}
    assert {action.boundary and action.boundary.event for action in struck} == {"raft-after-commit", None}


def test_calibration_finds_the_points_during_and_after_a_failover() -> None:
    known = calibrate(CivicTrust).failover
    assert known is not None
    assert 0.1 < known.seconds < 1.0
    assert InjectionPoint("election", "follower", "killpoint", "raft-after-send") in known.meanwhile
    assert {crossing.role for crossing in known.after} == {"leader"}
    assert "raft-after-commit" in {crossing.event for crossing in known.after}


@pytest.mark.medium
@pytest.mark.usefixtures("without_director")
def test_many_schedules_replace_leaders_again_and_again() -> None:
    schedules = [generate(CivicTrust, 3, number) for number in range(200)]
    blows = [[a.fault for a in one.actions if isinstance(a, Inject) and a.at > 0] for one in schedules]  # without the background faults
    assert sum(len(each) > 5 and {getattr(fault, "target", None) for fault in each} == {"leader"} for each in blows) > 7
