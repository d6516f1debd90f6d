"""The director obeys the scenario, records ordinary actions, and finds bugs at any time scale."""

import sys
from functools import cache
from pathlib import Path

import pytest
import trio
from explore_scenarios import OneServer

import killpoint
from killpoint import Call, Cluster, Failed, Inject, Scenario, ScenarioError, faults, nemeses, operation
from killpoint.explore.campaign import search
from killpoint.explore.generate import calibrate, generate_named
from killpoint.properties import NoDuplicates, Progress
from killpoint.report.campaigns.failover import describe_failover
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.session import run

sys.path.insert(0, str(Path(__file__).parents[3] / "benchmarks" / "systems" / "protocols"))
from multi_paxos import SCENARIO as Paxos
from quorum_register import SCENARIO as Leaderless


def direct(scenario, number, nemesis="hand-overs", **options):
    return generate_named(scenario, 1, number, nemesis=nemesis, **options).record


def list_faults(*records):
    return [action.fault for record in records for action in record.schedule.actions if isinstance(action, Inject)]


@cache
def declare_tickets(timeout, *, has_roles=True):
    """Return a ticket counter without keys.  A leader that is cut off goes on counting, so tickets repeat after a failover."""

    async def node(host):
        host.observe(role="follower")
        count = 0
        patience = timeout * (1 + int(host.name[1]) / 4)
        with trio.move_on_after(patience) as silence:
            while True:
                message = await host.receive()
                if message.body == "take":
                    message.reply(None)
                else:
                    count, silence.deadline = max(count, message.body), trio.current_time() + patience
        host.observe(role="leader")
        while True:
            for peer in host.peers:
                host.send(peer, count)
            with trio.move_on_after(timeout / 4):
                while (message := await host.receive()).body != "take":
                    pass
                count += 1
                message.reply(count)

    class Tickets(Scenario):
        hosts = dict.fromkeys(("n1", "n2", "n3"), node)
        roles = ("leader", "follower") if has_roles else ()
        faults = killpoint.faults.partitions()
        properties = (NoDuplicates("take", across=True),)
        message_noise = ()

        @operation(timeout=3 * timeout)
        async def take(self, client):
            for name in client.servers:
                with trio.move_on_after(timeout / 3):
                    if ticket := await client.request(name, "take", timeout=timeout):
                        return (ticket,)
            raise Failed("no leader")

    return Tickets


@pytest.mark.medium
@pytest.mark.parametrize("has_roles", [True, False])
@pytest.mark.parametrize("timeout", [0.01, 2.1, 60.0])
def test_a_failover_is_measured_and_its_bug_is_found_at_any_time_scale(timeout, has_roles):
    scenario = declare_tickets(timeout, has_roles=has_roles)
    assert timeout < calibrate(scenario).election_seconds < 3.5 * timeout
    assert sum(direct(scenario, number).failure is not None for number in range(6)) >= 4


@pytest.mark.medium
def test_the_summary_gives_the_failover_time_or_says_that_there_is_none():
    tallies = {declare_tickets(60.0): Tally(), Leaderless: Tally()}
    for scenario, tally in tallies.items():
        search(scenario, seed=1, first=1, examples=2, each=lambda _, record, tally=tally: tally.add(record))
    slow, leaderless = tallies.values()
    assert "s after the leader is killed" in describe_failover(slow.failover)
    assert any("Set `calm = " in line for line in slow.warnings)
    assert describe_failover(leaderless.failover).startswith("No failover was measured")


@pytest.mark.medium
@pytest.mark.parametrize("scenario", [Paxos, Leaderless])
@pytest.mark.parametrize("nemesis", ["hand-overs", "chains", "hand-overs,late-messages"])
def test_a_directed_run_replays_from_its_ordinary_actions_and_depends_only_on_its_number(scenario, nemesis):
    record = direct(scenario, 3, nemesis)
    assert record.failure is None
    assert len(list_faults(record)) > 10
    assert max(fault.duration for fault in list_faults(record)) < 60
    assert run(record.schedule, scenario).digest == record.digest
    assert generate_named(scenario, 1, 3, nemesis=nemesis).schedule == record.schedule


@pytest.mark.medium
def test_a_directed_schedule_needs_no_injection_points():
    fresh = type("Fresh", (Paxos,), {})
    assert generate_named(fresh, 1, 1).nemeses[0] == "hand-overs"
    assert "points" not in vars(calibrate(fresh))


@pytest.mark.medium
@pytest.mark.parametrize("nemesis", ["hand-overs", "chains"])
def test_only_the_kinds_and_hosts_of_the_mix_are_hit(nemesis):
    class Narrow(Paxos):
        faults = killpoint.faults.FaultMix([("kill", lambda random, _: faults.Kill(target=random.choice(["n1", "n2"]), duration=1.0))])

    drawn = list_faults(*(direct(Narrow, number, nemesis) for number in range(3)))
    assert {(fault.kind(), fault.target) for fault in drawn} == {("kill", "n1"), ("kill", "n2")}


@pytest.mark.medium
def test_a_single_server_is_paused_and_cut_off():
    class Alone(OneServer):
        faults = killpoint.faults.pauses() | killpoint.faults.partitions()

    strikes = [strike for number in range(10) for strike in direct(Alone, number).strikes]
    assert {strike.fault for strike in strikes if strike.struck} == {"pause", "partition"}


@pytest.mark.medium
def test_a_background_action_after_the_last_phase_is_kept():
    late = Inject(500.0, faults.Pause(target="n1", duration=0.1))
    quiet = type("Quiet", (Leaderless,), {"clients": 1, "faults": faults.pauses()})
    record = direct(quiet, 0, nemeses.with_background(nemeses.hand_overs, lambda _: [late]))
    assert record.schedule.actions[-1] == late
    assert run(record.schedule, quiet).digest == record.digest


@pytest.mark.medium
def test_a_quorum_safe_run_stays_within_its_budget_and_checks_liveness():
    class Live(Paxos):
        liveness = (Progress(),)

    records = [direct(Live, number, budget="quorum-safe") for number in range(3)]
    effects = [strike.effect for record in records for strike in record.strikes]
    assert effects.count("struck") > 0.85 * len(effects)
    assert all(verdict.status.value == "valid" for record in records for verdict in record.verdicts)
    assert all(any(verdict.name.startswith("Progress") for verdict in record.verdicts) for record in records)


@pytest.mark.medium
def test_no_action_comes_after_run_for():
    record = direct(type("Short", (Paxos,), {"run_for": 2.0}), 0)
    assert list_faults(record)
    assert record.schedule.actions[-1].at <= 2.0


@pytest.mark.medium
def test_thefts_are_noticed_between_hand_overs():
    class Robbed(Paxos):
        keys = ("signer",)
        faults = Paxos.faults | killpoint.faults.key_compromise()

        def compromise(self, world, key):
            return ("n1",)

    strikes = [direct(Robbed, number).strikes for number in range(3)]
    assert any(each.fault == "compromise-key" and each.ended < some[-1].time for some in strikes for each in some)


@pytest.mark.slow
@pytest.mark.parametrize(("scenario", "mutant"), [(Paxos, "unsynced-promise"), (Leaderless, "torn-tail-kept")])
def test_the_default_search_finds_a_deep_bug_whose_schedule_passes_without_it(scenario, mutant):
    record = search(scenario, seed=1, examples=1000, mutant=mutant)  # the limit of a default search
    assert record.nemeses[0] == "hand-overs"
    assert run(record.schedule, scenario).digest == record.digest
    assert run(record.schedule.replace(mutant=None), scenario).failure is None


def test_a_partition_places_single_clients_on_either_side():
    with Cluster(Leaderless) as cluster:
        cluster.inject(faults.Partition(target="n1", companions=("n2", "c1"), lost_clients=("c2",)))
        is_cut = cluster._kp_session.world.network.is_cut
        reached = {name: [host for host in ("n1", "n3") if not is_cut(name, host)] for name in ("n2", "c1", "c2", "c3")}
        assert reached == {"n2": ["n1"], "c1": ["n1"], "c2": ["n3"], "c3": ["n1", "n3"]}
        with pytest.raises(ScenarioError, match="c9"):
            cluster.inject(faults.Partition(target="n1", lost_clients=("c9",)))
        cluster.call("put", client="c2", key="k1")


@pytest.mark.medium
def test_unique_values_rise_with_time():
    values = [
        action.arguments["value"] for action in direct(Paxos, 0).schedule.actions if isinstance(action, Call) and action.operation == "put"
    ]
    assert len(values) > 5
    assert values == sorted(set(values))
