"""The `stale-leader` nemesis brings deposed leaders back while clients write, so that clients can observe a faulty failover."""

from functools import partial
from random import Random

import pytest
import trio
from explore_scenarios import OneServer

from killpoint import Scenario, faults, nemeses, operation, unique
from killpoint._compat.stale_leader import StaleLeader
from killpoint.explore.calibration import FailoverMeasurement, InjectionPoint
from killpoint.explore.generate import Draft, Traits, generate
from killpoint.explore.nemeses.plans import Intent
from killpoint.explore.nemeses.swarm import SLOW_NETWORK
from killpoint.explore.shrink import shrink
from killpoint.properties import KeyValue, Linearizable
from killpoint.sim.fault import Cast
from killpoint.sim.faults import Kill
from killpoint.sim.schedule import Call, Inject
from killpoint.sim.session import run

HOSTS = ("n1", "n2", "n3")
CLIENTS = ("c1", "c2", "c3")
VOTED = InjectionPoint("", "follower", "killpoint", "voted")


def plans(kinds, failover=1.0, places=(VOTED,)):
    cast, replacement = Cast(HOSTS, roles=("leader",)), FailoverMeasurement(failover, places, ())
    return [StaleLeader(Random(number), cast, replacement, CLIENTS, list(kinds), lambda _fault: True).plan() for number in range(60)]


def test_a_plan_deposes_several_leaders_writes_meanwhile_and_ends_with_reads_by_all_clients():
    for plan in plans(faults.partitions() | faults.kills()):
        falls = [step.at for step in plan if isinstance(step, Inject) and step.fault.target == "leader"]
        calls = [step for step in plan if isinstance(step, Intent)]
        assert [step.at for step in plan] == sorted(step.at for step in plan)
        assert len(falls) >= 2
        assert max(call.at for call in calls if call.changing) < falls[-1]
        assert {call.client for call in calls if call.at > falls[-1]} == set(CLIENTS)


def test_only_kinds_that_the_scenario_has_are_planned():
    assert {type(step.fault) for plan in plans(faults.kills() | faults.clocks()) for step in plan if isinstance(step, Inject)} == {Kill}


@pytest.mark.parametrize(("places", "event"), [((VOTED,), "voted"), ((), "send")])
def test_faults_wait_for_an_injection_point_of_the_failover(places, event):
    struck = [step for plan in plans(faults.pauses(), places=places) for step in plan if isinstance(step, Inject) and step.boundary]
    assert {(step.fault.target, step.boundary.event) for step in struck} == {("any", event)}


def test_times_grow_with_the_time_that_a_failover_takes():
    for slow, fast in zip(plans(faults.kills(), 10.0), plans(faults.kills()), strict=True):
        assert slow[-1].at == pytest.approx(10 * fast[-1].at, abs=0.001)


async def replica(host, *, rank):
    """A replicated log in which host number `view % 3` leads.  A new leader takes the better of two logs by `rank`.  It must not crash."""
    view = written = 0  # `written` is the view in which the log was last taken or extended
    log, waiting, heard = (), {}, trio.current_time()
    while True:
        leader = HOSTS[view % 3]
        leads = leader == host.name and written == view
        host.observe(role="leader" if leads else "follower", term=view)
        if leads:
            for peer in host.peers:
                host.send(peer, ("log", view, log))
        elif trio.current_time() - heard > 0.3:
            view, heard = view + 1, trio.current_time()
            host.send(HOSTS[view % 3], ("vote", view, written, log))
        with trio.move_on_after(0.1):
            while True:
                message = await host.receive()
                match message.body:
                    case ("log", new, entries) if new >= view:
                        log = entries if new > written else max(log, entries, key=len)
                        view, written, heard, waiting = new, new, trio.current_time(), {}
                        host.send(message.sender, ("has", view, len(log)))
                        break
                    case ("vote", new, theirs, entries) if new >= view and new > written and message.sender != host.name:
                        log = max((written, log), (theirs, entries), key=rank)[1]
                        view, written, waiting = new, new, {}
                        break
                    case ("has", new, length) if leads and new == view:
                        for place in [place for place in waiting if place < length]:
                            # The first entry of a value counts, however often it was sent.
                            puts = [value for key, value in dict.fromkeys(log[: place + 1]) if key == log[place][0] and value]
                            waiting.pop(place).reply(puts[-1] if puts else None)
                    case ("call", entry) if leads:
                        waiting[len(log)] = message
                        log += (entry,)
                        break


class Replicated(Scenario):
    hosts = dict.fromkeys(HOSTS, partial(replica, rank=lambda vote: (vote[0], len(vote[1]))))
    roles = ("leader", "follower")
    faults = faults.partitions()
    properties = (Linearizable(KeyValue()),)

    async def ask(self, client, entry):
        """Ask each host in turn, starting with the host that answered last."""
        while True:
            place = client.memory.setdefault("place", 0)
            with trio.move_on_after(0.1):
                return await client.request(HOSTS[place], ("call", entry), timeout=1.0)
            client.memory["place"] = (place + 1) % 3

    @operation(key=("x", "y", "z"), value=unique)
    async def put(self, client, key, value):
        await self.ask(client, (key, value))

    @operation(key=("x", "y", "z"))
    async def get(self, client, key):
        return await self.ask(client, (key, None))


class LongestLogWins(Replicated):
    hosts = dict.fromkeys(HOSTS, partial(replica, rank=lambda vote: len(vote[1])))


def rivalries(scenario, examples):
    return (generate(scenario, 0, number, nemesis="stale-leader") for number in range(examples))


def test_the_calls_of_a_draft_mostly_share_a_key_and_its_network_is_not_slow():
    # Only a draft needs a shared key.  The nemesis reads the keys that it saw written, and the searches below test its result.
    keys = []
    for number in range(30):
        draft, random = Draft(Replicated, Random(number), seed=number, traits=Traits(rivals=True)), Random(number)
        keys.append([action.arguments["key"] for action in iter(partial(draft.next, random), None) if isinstance(action, Call)])
        assert draft.header.noise.latency < SLOW_NETWORK
    assert sum(max(map(some.count, some)) for some in keys) > 0.8 * sum(map(len, keys))


def test_planned_calls_use_the_callers_argument_source():
    draft, random = Draft(Replicated, Random(1), seed=1, traits=Traits(rivals=True)), Random(2)
    actions = list(iter(lambda: draft.next(random, lambda _random, _description: "given"), None))
    assert {action.arguments["key"] for action in actions if isinstance(action, Call)} == {"given"}


def test_a_system_without_leaders_has_no_such_schedules():
    before = [generate(OneServer, 1, number, nemesis=nemeses.poisson) for number in range(10)]
    assert [generate(OneServer, 1, number, nemesis=nemeses.stale_leader) for number in range(10)] == before


@pytest.mark.slow
def test_a_new_leader_that_takes_the_longest_log_is_found_by_what_clients_see():
    records = (run(schedule, LongestLogWins) for schedule in rivalries(LongestLogWins, 20))
    small = shrink(LongestLogWins, next(record for record in records if record.failure is not None), budget=300)
    assert run(small.schedule, LongestLogWins).failure.name == "Linearizable(KeyValue)"
    assert run(small.schedule, Replicated).failure is None


@pytest.mark.slow
def test_a_new_leader_that_takes_the_log_of_the_latest_view_survives():
    for schedule in rivalries(Replicated, 60):
        assert schedule.noise.latency < SLOW_NETWORK
        assert run(schedule, Replicated).failure is None
