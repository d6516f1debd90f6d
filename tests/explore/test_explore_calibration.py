"""Calibration finds the injection points of a scenario by role and phase, and schedules aim at them."""

from collections import Counter
from random import Random
from typing import ClassVar

import pytest
import trio
from explore_scenarios import OneServer
from replicated_register import ReplicatedRegister

from killpoint import Host, faults
from killpoint.explore.calibration import InjectionPoint, choose
from killpoint.explore.generate import calibrate, generate
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.sim.fault import ANY
from killpoint.sim.schedule import Inject


async def changing(host: Host) -> None:
    """Lead from 0.5 s on and write periodically.  Never reach the kill point `unreached`."""
    host.observe(role="follower", phase="starting", mood="fine")
    await host.disk.write("f", b"x")
    await trio.sleep(0.5)
    host.observe(role="leader", phase="working")
    while True:
        await trio.sleep(0.1)
        await host.killpoint("tick")


class Changing(OneServer):
    """A host with two roles and two phases, of which one role is declared."""

    hosts: ClassVar = {"n1": changing}
    faults = faults.kills()
    roles: ClassVar = ("leader",)
    phases: ClassVar = ("starting", "working")
    killpoints: ClassVar = ("tick", "unreached")


def test_points_are_distinguished_by_declared_roles_and_phases() -> None:
    found = calibrate(Changing).points
    assert InjectionPoint("starting", "", "disk", "disk:write_at") in found
    assert InjectionPoint("working", "leader", "killpoint", "tick") in found
    assert InjectionPoint("", "", "killpoint", "unreached") in found
    assert {(crossing.phase, crossing.role) for crossing in found} <= {("", ""), ("starting", ""), ("working", "leader")}
    assert list(found) == sorted(set(found))


def test_a_scenario_without_declarations_gets_its_observed_points() -> None:
    found = calibrate(ReplicatedRegister).points
    assert {crossing.event for crossing in found} == {"send", "deliver"}
    assert {(crossing.phase, crossing.role) for crossing in found} == {("", "")}


@pytest.mark.medium
def test_calibration_is_cached_and_deterministic() -> None:
    assert calibrate(CivicTrust).points is calibrate(CivicTrust).points
    again = type("Again", (Changing,), {"name": "Changing"})
    assert calibrate(again).points == calibrate(Changing).points


def test_rare_situations_are_chosen_as_often_as_common_ones() -> None:
    random = Random(1)
    among = [InjectionPoint("busy", "leader", "killpoint", f"k{number}") for number in range(20)]
    among += [InjectionPoint("election", "follower", "killpoint", "vote"), InjectionPoint("election", "follower", "message", "send")]
    chosen = Counter(choose(random, among).event for _ in range(3000))
    assert 0.28 < chosen["vote"] / 3000 < 0.39
    assert 0.13 < chosen["send"] / 3000 < 0.21
    assert all(chosen[f"k{number}"] > 30 for number in range(20))


@pytest.mark.medium
@pytest.mark.usefixtures("without_director")
def test_schedules_target_roles_phases_and_any_host() -> None:
    aims: Counter[str] = Counter()
    for number in range(200):
        boundaries = [a.boundary for a in generate(CivicTrust, 3, number).actions if isinstance(a, Inject) and a.boundary is not None]
        hosts, phases = {boundary.host for boundary in boundaries}, {boundary.phase for boundary in boundaries} - {""}
        aims["one role"] += len(boundaries) > 5 and len(hosts) == 1 and ANY not in hosts
        aims["one phase"] += len(boundaries) > 5 and len(phases) == 1
        aims["any"] += ANY in hosts
        aims["one place"] += len(boundaries) > 5 and len({boundary.event for boundary in boundaries}) == 1
    assert all(aims[aim] > 15 for aim in ("one role", "one phase", "any", "one place")), aims


@pytest.mark.medium
def test_without_calibration_all_faults_are_timed() -> None:
    actions = [action for number in range(20) for action in generate(CivicTrust, 4, number, where=()).actions]
    assert sum(isinstance(action, Inject) for action in actions) > 50
    assert all(action.boundary is None for action in actions if isinstance(action, Inject))
