"""Each check of a drill fails on a run that violates it, and reports what happened instead."""

from functools import cache

import pytest
import trio
from drilled import Crashing, Lonely, Planned, Store

from killpoint import Drill, ends, faults, observes
from killpoint.explore.drills import conduct, drills_of, judged, planned, simulated
from killpoint.explore.drills.drill import DrillError
from killpoint.properties.verdict import Status
from killpoint.report.drills.result import DrillCheck, DrillReport
from killpoint.sim.scenario import Scenario
from killpoint.sim.schedule import Call, Inject


@cache
def report(scenario: type[Scenario], name: str, seed: int = 0) -> DrillReport:
    """Return the report of a scenario's drill."""
    return of(scenario, drills_of(scenario)[name], seed)


def of(scenario: type[Scenario], drill: Drill, seed: int = 0) -> DrillReport:
    """Return the report of any drill."""
    return judged(drill, simulated(planned(drill, scenario, seed=seed), scenario), scenario, command="killpoint drill")


def check(found: DrillReport, name: str) -> DrillCheck:
    """Return the check whose name has this prefix."""
    return next(one for one in found.checks if one.name.startswith(name))


@pytest.mark.parametrize("name", ["node-crash", "partition"])
def test_a_system_that_fails_over_passes(name: str) -> None:
    found = report(Store, name)
    assert found.status is Status.VALID, found.reason
    order = [moment.kind for moment in found.moments]
    assert order.index("injected") < order.index("degraded") < order.index("recovered") < order.index("calm")
    assert found.to_detect is not None
    assert found.to_recover is not None
    assert 0.1 < found.to_detect <= found.to_recover < 3


def test_a_system_that_does_not_fail_over_fails_and_says_what_was_seen() -> None:
    reached = check(report(Lonely, "node-crash"), "another host becomes primary")
    assert (reached.status, reached.said) == (Status.INVALID, "not seen; instead n2 n3 said nothing of role")


def test_lost_items_are_named() -> None:
    found = report(Lonely, "node-crash")
    assert found.counts.lost
    assert found.gone.startswith("1, 2, 3")
    assert check(found, "nothing acknowledged is lost").status is Status.INVALID
    assert found.counts.duplicated is None, "no property checks duplicates, so the count is not 0"


@pytest.mark.medium
def test_an_ends_sign_matches_or_reports_the_actual_outcomes() -> None:
    assert check(report(Planned, "outage"), "adds have no answer").status is Status.VALID
    refused = check(report(Planned, "refusal"), "adds are refused")
    assert refused.status is Status.INVALID
    assert refused.said.startswith("not seen; instead add ended: ")


def test_a_recovery_that_takes_too_long_fails() -> None:
    hasty = Drill("hasty", faults.Kill(target="primary", duration=2.0), within=0.1)
    late = check(of(Store, hasty), "recovered within 0.1 s")
    assert late.status is Status.INVALID
    assert late.said.startswith("after ")


def test_a_missing_recovery_sign_fails_the_drill() -> None:
    waiting = Drill("waiting", faults.Kill(target="primary", duration=1.0), recovery=observes(mode="normal"))
    assert check(of(Store, waiting), "recovered within").status is Status.INVALID


def test_a_fault_that_is_not_injected_does_not_pass() -> None:
    nobody = Drill("nobody", faults.Kill(target="replica", duration=1.0))
    silent = type("Silent", (Store,), {"roles": ("captain",), "drills": (nobody,)})
    found = report(silent, "node-crash")
    assert found.status is Status.UNKNOWN
    assert "its injection point was not reached" in check(found, "the fault is injected").said


def test_a_system_that_does_not_answer_was_never_steady() -> None:
    mute = type("Mute", (Store,), {"hosts": dict.fromkeys(("n1", "n2", "n3"), mute_host), "roles": ()})
    found = of(mute, Drill("pause", faults.Pause(target="n1", duration=0.5)))
    assert check(found, "a fresh request").status is Status.INVALID
    steady = check(found, "steady before")
    assert (steady.status, steady.said) == (Status.INVALID, "no call had an answer")


async def mute_host(_host: object) -> None:
    """A system that never responds."""
    await trio.sleep_forever()


@pytest.mark.medium
def test_a_drill_that_crashes_does_not_stop_the_others() -> None:
    drills = [drills_of(Crashing)[name] for name in ("broken", "node-crash")]
    broken, crash = conduct(
        drills, Crashing, lambda drill: planned(drill, Crashing), lambda _, schedule: simulated(schedule, Crashing), command=str
    )
    assert (broken.report, broken.status) == (None, Status.INVALID)
    assert "KeyError: 'no such thing'" in broken.reason
    assert crash.status is Status.VALID


@pytest.mark.medium
def test_half_of_the_requests_are_in_flight_when_the_fault_is_injected() -> None:
    schedule = planned(drills_of(Store)["node-crash"], Store, requests=40)
    (injection,) = [action for action in schedule.actions if isinstance(action, Inject)]
    calls = [action for action in schedule.actions if isinstance(action, Call)]
    assert len(calls) == 41
    assert sum(call.at == injection.at for call in calls) == 20
    assert len({call.client for call in calls if call.at == injection.at}) == 20
    assert simulated(schedule, Store).statistics.busy == 0, "no call waited for another"


@pytest.mark.parametrize(
    ("wrong", "said"),
    [
        ({"fault": "kill"}, "`fault` must be a fault such as"),
        ({"name": " "}, "must be a non-empty string"),
        ({"sign": "role=leader"}, "`sign` must come from"),
        ({"within": 0}, "`within` must be a positive number of seconds"),
        ({"load": "add"}, r"`load` must be a tuple of operation names, such as \('add',\)"),
    ],
)
def test_an_invalid_drill_argument_is_explained(wrong: dict[str, object], said: str) -> None:
    fields: dict[str, object] = {"name": "mine", "fault": faults.Kill(target="n1"), **wrong}
    with pytest.raises(DrillError, match=said):
        Drill(**fields)  # type: ignore[arg-type]  # deliberately invalid


def test_an_invalid_drills_attribute_is_refused() -> None:
    for listed, said in (([faults.kills()], "must be a list of killpoint.Drill"), ("nowhere:DRILLS", "cannot be imported")):
        with pytest.raises(DrillError, match=said):
            drills_of(type("Wrong", (Store,), {"drills": listed}))
    with pytest.raises(DrillError, match="calls the unknown operation 'subtract'; Store has add, everything"):
        planned(Drill("mine", faults.Kill(target="n1"), load=("subtract",)), Store)
    with pytest.raises(ValueError, match="not 'somebody'"):
        observes("somebody", role="leader")
    with pytest.raises(ValueError, match="maybe"):
        ends("add", "maybe")
