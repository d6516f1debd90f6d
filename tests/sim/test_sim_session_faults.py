"""Faults in a session: their injection points, the budget and the recovery phase."""

from typing import ClassVar

import pytest
from sim_worlds import Register, call, idle, inject
from test_sim_session import MIXED, schedule
from test_sim_session_operations import outcomes

from killpoint.properties.history import Incident
from killpoint.sim import faults
from killpoint.sim.faults import Kill, Partition, Pause, PowerLoss
from killpoint.sim.scenario import Scenario, operation
from killpoint.sim.session import LINGER, Session, run


def effects(record):
    return [(strike.fault, strike.effect) for strike in record.strikes]


def test_strikes_record_the_outcome_of_every_fault():
    record = run(
        schedule(
            inject(0.1, Kill(target="n1", duration=0.5)),
            inject(0.2, Kill(target="n1")),
            inject(0.3, Pause(target="n2", duration=0.1)),
            inject(0.4, Kill(target="n9")),
            inject(0.5, Kill(target="n2"), "n2", "never", 1),
            inject(1.0, Pause(target="c1", duration=0.1)),
            inject(1.05, Pause(target="c1", duration=0.1)),
        ),
        Register,
    )
    assert [(strike.action, strike.fault, strike.effect, strike.time, strike.hosts) for strike in record.strikes] == [
        (0, "kill", "struck", 0.1, ("n1",)),
        (1, "kill", "nothing", 0.2, ()),
        (2, "pause", "over-budget", 0.3, ()),
        (3, "kill", "nothing", 0.4, ()),
        (5, "pause", "struck", 1.0, ("c1",)),
        (6, "pause", "nothing", 1.05, ()),
        (4, "kill", "never-reached", pytest.approx(1.05 + LINGER), ()),
    ]
    assert record.strikes[0].phase == "serving"
    assert [strike.struck for strike in record.strikes].count(True) == 2


def test_a_fault_that_does_nothing_changes_nothing_else():
    base = run(schedule(call(0.5, "c1", "write", value=1)), Register)
    more = run(schedule(call(0.5, "c1", "write", value=1), inject(0.2, Kill(target="n9"))), Register)

    def essence(record):
        return [
            (event.time, type(event).__name__) for event in record.history if not (isinstance(event, Incident) and event.kind == "strike")
        ]

    assert essence(more) == essence(base)


@pytest.mark.parametrize("budget", ["quorum-safe", "unlimited"])
def test_the_budget_is_checked_at_injection_time(budget):
    plan = schedule(
        inject(0.1, Kill(target="n1", duration=0.5)),
        inject(0.2, PowerLoss(target="n2", duration=0.5)),
        inject(0.3, Pause(target="n3", duration=0.1)),
        inject(0.3, Partition(target="n3", duration=0.1)),
        inject(0.4, Kill(target="c1", duration=0.1)),
        inject(0.72, Partition(target="n2", duration=0.1)),
        inject(0.75, Kill(target="n2", duration=0.2)),
        inject(0.85, Kill(target="n1", duration=0.1)),
        budget=budget,
    )
    found = [effect for _, effect in effects(run(plan, Register))]
    if budget == "unlimited":
        assert found == ["struck"] * 8
    else:
        # A second fault on the same host uses no more budget, and clients do not count.
        expected = ["struck", "over-budget", "over-budget", "over-budget", "struck", "struck", "struck", "over-budget"]
        assert found == expected


def test_moving_two_legal_faults_together_does_not_make_them_illegal():
    apart = schedule(inject(0.1, Kill(target="n1", duration=0.1)), inject(0.5, Kill(target="n2", duration=0.1)))
    together = schedule(inject(0.1, Kill(target="n1", duration=0.1)), inject(0.1, Kill(target="n2", duration=0.1)))
    assert [effect for _, effect in effects(run(apart, Register))] == ["struck", "struck"]
    assert [effect for _, effect in effects(run(together, Register))] == ["struck", "over-budget"]


def test_the_recovery_phase_ends_all_faults():
    plan = schedule(
        inject(0.1, Kill(target="n1")),
        inject(0.2, Pause(target="n2")),
        inject(0.3, Partition(target="n3", shape="outbound")),
        inject(0.4, PowerLoss(target="c2", duration=100.0)),
        inject(0.5, Kill(target="n2"), "n2", "never"),
        inject(0.6, Pause(target="c1", duration=50.0)),
        budget="unlimited",
    )
    session = Session.under(plan, Register)
    for action in plan.actions:
        session.apply(action)
    session.calm()
    world = session.world
    assert all(machine.alive and not machine.paused and not machine.armed for machine in world.machines.values())
    assert world.network.cuts == ()
    assert world.noise.quiet
    record = session.finish()
    calm = next(event.index for event in record.history if isinstance(event, Incident) and event.kind == "calm")
    after = {event.kind for event in record.history if isinstance(event, Incident) and event.index > calm}
    assert after == {"restart", "resume", "heal"}
    assert outcomes(record) == [("c1", "audit", "ok", None)]


class Vault(Scenario):
    """Has keys that can be stolen.  The attacker and the operator report the messages that they receive."""

    hosts: ClassVar = {"n1": idle}
    keys: ClassVar = ("k1", "k2")
    calm = 1.0

    @operation()
    async def nothing(self, client):
        pass

    def compromise(self, world, key):
        if key not in self.keys:
            return ()
        world.tell("thief", ("stolen", key))
        return ("thief",)

    def notice(self, world, key):
        world.tell("operator", ("noticed", key))


async def repeats(host):
    while True:
        message = await host.receive()
        host.observe(told=message.body)


Vault.outsiders = {"thief": repeats, "operator": repeats}


def test_stolen_keys_are_noticed_after_their_time_or_in_the_recovery_phase():
    record = run(
        schedule(
            inject(0.1, faults.CompromiseKey(issuer="k1", duration=0.5)),
            inject(0.2, faults.CompromiseKey(issuer="k2")),
            inject(0.3, faults.CompromiseKey(issuer="k3")),
            scenario="Vault",
        ),
        Vault,
    )
    told = [(event.host, event.values["told"], round(event.time, 6)) for event in record.history if hasattr(event, "values")]
    assert told == [
        ("thief", ("stolen", "k1"), 0.1),
        ("thief", ("stolen", "k2"), 0.2),
        ("operator", ("noticed", "k1"), 0.6),
        ("operator", ("noticed", "k2"), round(0.3 + LINGER, 6)),
    ]
    assert [effect for _, effect in effects(record)] == ["struck", "struck", "nothing"]


def test_a_role_boundary_follows_the_current_holder():
    record = run(
        schedule(
            inject(0.1, Kill(target="leader", duration=0.1), "leader", "before-fsync", 2),
            *[call(0.2 + 0.1 * n, "c1", "write", value=n) for n in range(1, 5)],
        ),
        Register,
    )
    (strike,) = record.strikes
    assert (strike.effect, strike.hosts, strike.phase) == ("struck", ("n1",), "writing")
    assert strike.time == pytest.approx(0.401)


def test_statistics_agree_with_the_trace():
    record = run(MIXED, Register, trace=True)
    counts = {kind: sum(event.kind == kind for event in record.trace) for kind in ("send", "deliver", "drop", "disk", "killpoint")}
    statistics = record.statistics
    assert statistics.events == record.trace[-1].index
    assert (statistics.messages_sent, statistics.messages_delivered, statistics.messages_dropped) == (
        counts["send"],
        counts["deliver"],
        counts["drop"],
    )
    boundaries = dict(statistics.boundaries)
    fsyncs = sum(event.kind == "disk" and event.detail["operation"] == "fsync" for event in record.trace)
    # A boundary counts as crossed also if the host died at it.
    assert 0 <= boundaries["disk"] - counts["disk"] <= 2
    assert 0 <= boundaries["disk:fsync"] - fsyncs <= 2
    assert 0 <= boundaries["send"] - counts["send"] <= 2
    assert boundaries["before-fsync"] + boundaries["before-reply"] == counts["killpoint"]
    assert sum(number for name, number in boundaries.items() if name.startswith("disk:")) == boundaries["disk"]
    assert record.hosts == ("n1", "n2", "n3", "c1", "c2")
