"""A session executes a schedule.  The run does not depend on how it is stepped, and every action has an outcome."""

from typing import ClassVar

import pytest
import trio
from sim_worlds import ROUGH, Register, call, idle, inject

from killpoint.properties.history import Complete, History, Incident, Invoke
from killpoint.properties.verdict import Evidence, Status, Verdict
from killpoint.sim.fault import Fault, FaultError, FaultOutcome
from killpoint.sim.faults import Kill, Partition, Pause, PowerLoss
from killpoint.sim.recording.monitoring import PropertyError
from killpoint.sim.scenario import Scenario, ScenarioError, operation
from killpoint.sim.schedule import Noise, Schedule
from killpoint.sim.session import Session, run
from killpoint.sim.session.startup import may_cut_power


def schedule(*actions, scenario="Register", seed=7, **fields):
    return Schedule(scenario, seed, tuple(sorted(actions, key=lambda action: action.at)), **fields)


MIXED = schedule(
    *[call(0.03 * n, f"c{1 + n % 2}", "write", value=n) for n in range(40)],
    *[call(0.05 * n, "c2", "read") for n in range(20)],
    inject(0.2, Kill(target="n1", duration=0.05)),
    inject(0.5, PowerLoss(target="n1", keep="prefix:2", duration=0.1), "n1", "before-fsync", 2),
    inject(0.7, Pause(target="n2", duration=0.2)),
    inject(0.8, Partition(target="n3", duration=0.2)),
    inject(1.0, Kill(target="c1", duration=0.1), "c1", "send"),
    noise=ROUGH,
    settings={"slow": 0.01},
    budget="unlimited",
)


def one_by_one(plan, scenario=Register, between=lambda session, action: None, **options):
    session = Session.under(plan, scenario, **options)
    for action in plan.actions:
        between(session, action)
        session.apply(action)
    return session.finish()


# -- the same run -------------------------------------------------------------------------------------


@pytest.mark.medium
def test_applying_actions_singly_equals_running_the_schedule():
    whole = run(MIXED, Register)
    assert one_by_one(MIXED) == whole
    assert whole.schedule == MIXED
    assert len(whole.history.operations) > 10


@pytest.mark.medium
def test_stepping_and_looking_in_between_changes_nothing():
    def look(session, action):
        while session.now < action.at - 0.01:
            session.advance_to(session.now + 0.007)
            session.world.event_log.digest.hexdigest()
            repr(session.world.machines)

    assert one_by_one(MIXED, between=look) == run(MIXED, Register)


@pytest.mark.medium
def test_single_events_in_between_change_nothing():
    def step(session, action):
        while session.world.heap and session.world.heap[0][0] < action.at:
            session.world.step()

    assert one_by_one(MIXED, between=step) == run(MIXED, Register)


@pytest.mark.medium
def test_interleaved_sessions_are_independent():
    sessions = [Session.under(MIXED.replace(seed=seed), Register) for seed in range(3)]
    for action in MIXED.actions:
        for session in sessions:
            session.apply(action)
    assert [session.finish() for session in sessions] == [run(MIXED.replace(seed=seed), Register) for seed in range(3)]


@pytest.mark.medium
def test_light_and_traced_runs_are_the_same_run():
    light, traced = run(MIXED, Register), run(MIXED, Register, trace=True)
    assert (light.digest, light.history, light.strikes, light.verdicts) == (
        traced.digest,
        traced.history,
        traced.strikes,
        traced.verdicts,
    )
    assert light.statistics == traced.statistics
    assert light.trace is None
    indices = [event.index for event in traced.trace]
    assert indices == list(range(1, traced.statistics.events + 1))
    by_index = {event.index: event for event in traced.trace}
    for event in light.history:
        kinds = {"Invoke": "invoke", "Complete": "complete", "Observe": "observe"}
        kind = event.kind if isinstance(event, Incident) else kinds[type(event).__name__]
        assert (by_index[event.index].kind, by_index[event.index].time) == (kind, event.time)


def test_causes_come_before_their_effects():
    record = run(MIXED, Register, trace=True)
    caused = [event for event in record.trace if event.cause is not None]
    assert {event.kind for event in caused} >= {"deliver", "drop", "complete", "kill", "power-loss", "pause", "cut", "heal"}
    assert all(event.cause < event.index for event in caused)


def test_finishing_twice_gives_the_same_record():
    session = Session.under(MIXED, Register)
    assert session.finish() is session.finish()
    session.close()


def test_an_action_in_the_past_is_injected_now():
    session = Session(Register)
    session.apply(call(1.0, "c1", "write", value=1))
    session.apply(call(0.5, "c2", "read"))
    record = session.finish()
    assert [operation.invoked_at for operation in record.history.operations[:2]] == [1.0, 1.0]


# -- verdicts -----------------------------------------------------------------------------------------


class Tripwire:
    """Reports a violation when one value is observed, and raises an exception at another."""

    name = "Tripwire"

    def __init__(self, at, error=None):
        self.at = at
        self.error = error

    def start(self):
        return self

    def feed(self, event):
        if hasattr(event, "values") and event.values.get("value") == self.at:
            if self.error is not None:
                raise self.error
            return Verdict(self.name, Status.INVALID, "tripped", Evidence("tripped", events=(event.index,)))
        return None

    def finish(self):
        return Verdict(self.name, Status.VALID, "not tripped")


def guarded(*properties):
    class Guarded(Register):
        hosts = Register.hosts

    Guarded.properties = properties
    return Guarded


def test_a_violation_stops_the_run_at_once():
    plan = schedule(*[call(0.1 * n, "c1", "write", value=n) for n in range(1, 10)], inject(0.85, Kill(target="n1")))
    record = run(plan, guarded(Tripwire(4), Tripwire(99)))
    assert record.failure.signature == ("Tripwire", "tripped")
    assert record.ended == pytest.approx(0.401)
    # Properties may share a name.  Only the violated one is invalid.
    assert [verdict.status for verdict in record.verdicts] == [Status.UNKNOWN, Status.INVALID, Status.UNKNOWN]
    assert record.strikes == ()
    assert record.schedule.actions == plan.actions
    assert record.statistics.events < 200


def test_a_run_that_is_stopped_takes_no_more_actions_but_keeps_them():
    session = Session(guarded(Tripwire(1)))
    session.apply(call(0.1, "c1", "write", value=1))
    session.apply(call(0.5, "c1", "nonsense"))
    assert session.stopped
    record = session.finish()
    assert len(record.schedule.actions) == 2
    assert len(record.history.operations) == 1


@pytest.mark.parametrize("value", [0, 2])
def test_a_property_that_raises_is_not_blamed_on_a_program(value):
    with pytest.raises(PropertyError, match=r"the property Tripwire failed .*LookupError: of the property"):
        run(schedule(*[call(0.1 * n, "c1", "write", value=n) for n in (1, 2, 3)]), guarded(Tripwire(value, LookupError("of the property"))))


class _Clumsy(Fault, frozen=True, kw_only=True):
    """A fault whose author made a mistake."""

    def strike(self, world) -> FaultOutcome:
        raise LookupError("of the fault")


@pytest.mark.parametrize("boundary", [(), ("n1", "before-reply"), ("n1", "deliver"), ("n1", "send")])
def test_a_fault_that_raises_is_not_blamed_on_a_program(boundary):
    with pytest.raises(FaultError, match=r"_-clumsy \(action 1, at 0\..* failed to strike: LookupError: of the fault \(.*in strike\)"):
        run(schedule(inject(0.1, _Clumsy(), *boundary), call(0.2, "c1", "read")), Register)


async def crashes(host):
    await trio.sleep(0.1)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(fails)


async def fails():
    raise KeyError("unexpected")


class Crashing(Scenario):
    """A node with a bug."""

    hosts: ClassVar = {"n1": idle, "n2": crashes}

    @operation()
    async def nothing(self, client):
        pass


def test_a_crash_of_a_node_names_host_error_and_place():
    record = run(schedule(scenario="Crashing"), Crashing)
    failure = record.failure
    assert failure.signature == ("NoCrash", "crash:KeyError")
    assert failure.evidence.hosts == ("n2",)
    crash = next(event for event in record.history if isinstance(event, Incident) and event.kind == "crash")
    assert (crash.host, crash.time, crash.detail["error"]) == ("n2", 0.1, "KeyError")
    assert crash.detail["where"].split("/")[-1].startswith("test_sim_session.py:")
    assert crash.detail["where"].endswith(" in fails")
    assert "unexpected" in "".join(crash.detail["traceback"])
    assert not any("/trio/" in line for line in crash.detail["traceback"])


def test_a_scenario_without_hosts_or_with_an_unknown_mutant_is_refused():
    with pytest.raises(ScenarioError, match="has no hosts"):
        Session(Scenario)
    with pytest.raises(ScenarioError, match="has no mutant 'x'; it has none"):
        Session(Register, mutant="x")


def test_recorded_histories_are_well_formed():
    record = run(MIXED, Register)
    assert History(record.history) == record.history
    invoked = [event for event in record.history if isinstance(event, Invoke)]
    completed = [event for event in record.history if isinstance(event, Complete)]
    assert len(invoked) == len(completed) == len(record.history.operations)


def test_the_simplest_world_is_the_default():
    session = Session(Register)
    record = session.finish()
    assert record.schedule.noise == Noise()
    assert record.schedule.settings == {"slow": 0.0}
    assert record.schedule.budget == "quorum-safe"


def test_a_record_lists_non_default_settings():
    assert Session(Register).finish().changed == {}
    assert Session(Register, settings={"slow": 0.0}).finish().changed == {}
    assert Session(Register, settings={"slow": 0.01}).finish().changed == {"slow": 0.01}


def test_under_keeps_every_parameter_of_the_schedule():
    header = run(MIXED, Register).schedule.replace(actions=(), calm_at=2.0, uptime=5, catch_up=True, keeps_fault=True)
    assert Session.under(header, Register).finish().schedule == header


def test_only_a_run_that_may_cut_the_power_pays_for_copies_of_synced_data(monkeypatch):
    monkeypatch.setattr(Fault, "registry", dict(Fault.registry))

    class Own(Kill):
        pass

    assert not may_cut_power([Kill(target="a"), Pause(target="a")])
    assert may_cut_power([Kill(target="a"), PowerLoss(target="a")])
    assert may_cut_power([Own(target="a")])
