"""Short runs measure each host, wait for the system, and find the bugs that need a few steps in the right order."""

from itertools import combinations
from random import Random

import pytest
import trio

from killpoint import Call, Inject, KeyTheft, Scenario, Unknown, faults, operation, unique
from killpoint.explore.campaign import search
from killpoint.explore.generate import _make_context, calibrate, find_turn, generate_named
from killpoint.explore.inspection.reactions import REVOCATION
from killpoint.explore.nemeses.shares import Turn, put_ahead
from killpoint.explore.nemeses.short_runs.order import _cover, list_plans
from killpoint.explore.nemeses.short_runs.plans import Length, PlanDrawer
from killpoint.properties import Linearizable, RevocationEnforced
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

NODES = ("n1", "n2")
DEAD_AFTER, LONG_TIMER = 2.0, 9.0


async def coordinate(host):
    """Hold the value, and accept requests only from the primary."""
    disk = await host.disk.read("state") if await host.disk.exists("state") else b"n1 0"
    primary, value = disk.decode().split()
    heard = dict.fromkeys(NODES, trio.current_time())
    while True:
        message = await host.receive()
        kind, node, new = message.body
        before = primary, value
        if kind == "beat":
            heard[node] = trio.current_time()
            if trio.current_time() - heard[primary] > DEAD_AFTER:
                primary = node
        elif kind == "write" and node == primary:
            value = str(new)
        if (primary, value) != before:
            await host.disk.write("new", f"{primary} {value}".encode())
            await host.disk.fsync("new")
            await host.disk.rename("new", "state")
        message.reply((primary, int(value)))


def make_node(*, reads_locally):
    async def node(host):
        known = None, 0

        async def ask(kind, value=None):
            nonlocal known
            with trio.move_on_after(0.3):
                known = await host.request("coord", (kind, host.name, value), timeout=LONG_TIMER)
                return True
            return False

        async def beat():
            while True:
                await ask("beat")
                await trio.sleep(0.5)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(beat)
            while True:
                message = await host.receive()
                kind, value = message.body
                is_current = (reads_locally and kind == "read") or await ask(kind, value)
                if is_current:
                    message.reply(known[1] if known[0] == host.name else "moved")

    return node


class Value:
    def __init__(self):
        self.value = 0

    def write(self, value):
        self.value = value

    def read(self):
        return self.value


async def route(client, kind, value=None):
    node = client.memory.setdefault("node", NODES[0])
    try:
        reply = await client.request(node, (kind, value), timeout=0.4)
    except trio.TooSlowError:
        reply = "moved"
    if reply == "moved":
        client.memory["node"] = NODES[1 - NODES.index(node)]
        raise Unknown("moved")
    return reply


class Service(Scenario):
    hosts = {"coord": coordinate} | dict.fromkeys(NODES, make_node(reads_locally=False))
    faults = faults.partitions()
    properties = (Linearizable(Value),)
    message_noise = ()

    @operation(value=unique)
    async def write(self, client, value):
        await route(client, "write", value)

    @operation(final=True)
    async def read(self, client):
        return await route(client, "read")


class LocalReads(Service):
    hosts = Service.hosts | dict.fromkeys(NODES, make_node(reads_locally=True))


def draw(scenario, number):
    return generate_named(scenario, 1, number, nemesis="short-runs")


def list_called(scenario):
    return {action.operation for number in range(3) for action in draw(scenario, number).schedule.actions if isinstance(action, Call)}


def test_the_failover_of_a_host_that_is_not_the_busiest_is_measured():
    calibration = calibrate(Service)
    assert DEAD_AFTER - 0.5 < calibration.election_seconds < 2 * DEAD_AFTER
    assert calibration.report_failover().host in NODES
    assert calibration.reactions.find_part("coord").failover is None
    assert calibration.reactions.period == pytest.approx(0.5, abs=0.05)


def test_a_fault_is_scaled_by_its_own_target():
    ctx = _make_context(calibrate(Service), 1, 0, None, None, None)
    assert ctx._kp_measure_reaction("n1") > DEAD_AFTER > ctx._kp_measure_reaction("coord")


async def serve_shard(host):
    """Reach new code with the tenth value, as a compaction does."""
    values = set()
    while True:
        message = await host.receive()
        values.add(message.body)
        if len(values) == 10:
            await host.disk.write("compacted", b"")
        message.reply(None)


class Shards(Scenario):
    hosts = dict.fromkeys(("s0", "s1", "s2"), serve_shard)
    faults = faults.partitions()

    @operation(value=unique)
    async def write(self, client, value):
        await client.request(f"s{value % 3}", value, timeout=1.0)


def test_other_arguments_of_later_writes_are_neither_a_failover_nor_a_reaction():
    calibration = calibrate(Shards)
    assert calibration.election_seconds is None
    assert {part.outage.seconds for part in calibration.reactions.parts} == {0.0}


def test_an_outage_that_nothing_reacts_to_outlasts_the_timers():
    actions = [action for number in range(6) for action in draw(Shards, number).schedule.actions if isinstance(action, Inject)]
    assert sum(action.fault.duration > 1.0 for action in actions) > len(actions) / 3


def test_a_stale_read_of_an_idle_client_is_found():
    record = search(LocalReads, seed=1, examples=60, nemesis="short-runs")
    assert record.failure.name.startswith("Linearizable")


def test_the_correct_service_passes_and_each_run_replays():
    for number in range(15):
        drawn = draw(Service, number)
        assert drawn.record.failure is None
        assert run(drawn.schedule, Service).digest == drawn.record.digest


def test_some_outage_outlasts_the_longest_timer():
    assert calibrate(Service).reactions.longest_timer == pytest.approx(LONG_TIMER)
    actions = [action for number in range(8) for action in draw(Service, number).schedule.actions]
    assert max(action.fault.duration for action in actions if isinstance(action, Inject)) > LONG_TIMER


def test_the_limits_of_the_mix_hold():
    limited = type("Limited", (Service,), {"faults": faults.partitions(hosts=["n2"], longest=0.25)})
    injected = [action.fault for number in range(6) for action in draw(limited, number).schedule.actions if isinstance(action, Inject)]
    assert {fault.target for fault in injected} == {"n2"}
    assert max(fault.duration for fault in injected) <= 0.25


def test_a_final_read_is_called_early_only_if_it_is_linearizable_and_has_no_weight():
    class Unchecked(Service):
        properties = (Linearizable(Value, functions=["write"]),)

    class Weightless(Service):
        @operation(final=True, weight=0)
        async def read(self, client):
            return await route(client, "read")

    assert list_called(Service) == {"write", "read"}
    assert list_called(Unchecked) == list_called(Weightless) == {"write"}


def test_the_list_has_each_choice_before_it_has_all_pairs_and_no_plan_without_a_new_pair():
    drawer = PlanDrawer(_make_context(calibrate(Service), 1, 0, None, None, None), calibrate(Service).reactions)
    random = Random(0)
    candidates = [drawer.draw(random, host) for host in drawer.leading * 100]
    singles, pairs, gains = set(), set(), []
    for plan in _cover(candidates, drawer.leading):
        choices = plan.list_choices(drawer.leading)
        assert not pairs.issuperset(combinations(choices, 2))
        gains.append(len(set(choices) - singles))
        singles.update(choices)
        pairs.update(combinations(choices, 2))
    assert gains == sorted(gains, reverse=True)
    assert pairs == {pair for plan in candidates for pair in combinations(plan.list_choices(drawer.leading), 2)}


@pytest.mark.parametrize("seed", range(3))
def test_the_list_has_a_long_outage_of_each_part_in_which_no_write_hides_a_loss(seed):
    drawer = PlanDrawer(_make_context(calibrate(Service), 1, 0, None, None, None), calibrate(Service).reactions)
    silent = [plan.first for plan in list_plans(drawer, Random(seed)) if not (plan.early or plan.late or plan.idle_writes)]
    assert {outage.host for outage in silent if outage.length is not Length.SHORT} >= set(drawer.leading)


async def forget_revocations(host):
    revoked = False
    while True:
        message = await host.receive()
        revoked |= message.body == "revoke"
        message.reply(not revoked)


class Forgetful(KeyTheft):
    hosts = {"api": forget_revocations}  # noqa: RUF012  # read only
    tolerates = 1
    faults = faults.key_compromise() | faults.kills()
    properties = (RevocationEnforced(),)
    round_gap = 1.0

    @operation()
    async def check(self, client):
        await client.request("api", "check", timeout=1.0)

    async def steal(self, host, name):
        return name, name

    async def present(self, host, verifier, key, secret, claim):
        return await host.request(verifier, "check", timeout=1.0)

    async def revoke(self, host, revoker, key):
        await host.request(revoker, "revoke", timeout=1.0)


def test_an_outage_waits_for_the_revocation_of_a_thief_who_sleeps_between_rounds():
    assert dict(calibrate(Forgetful).reactions.calls)[REVOCATION].seconds >= Forgetful.round_gap
    assert search(Forgetful, seed=1, examples=20, nemesis="short-runs").failure.name.startswith("RevocationEnforced")


def test_a_run_that_run_for_has_ended_does_not_count_as_tried():
    tally = Tally()
    brief = type("Brief", (Service,), {"run_for": 0.05})
    search(brief, seed=1, examples=5, nemesis="short-runs", each=lambda _number, record: tally.add(record))
    assert tally.short_runs.tried == []
    assert "short runs: 0 of" in tally.describe_lists()


def test_a_slow_service_gets_three_short_runs_after_each_other_schedule():
    names = [find_turn(Service, 1, number).name for number in range(8)]
    assert [name == "short-runs" for name in names] == [False, True, True, True] * 2


def test_turns_that_are_put_ahead_skip_no_other_turn_and_repeat_none():
    def alternate(number):
        return Turn("ab"[number % 2], number // 2)

    turns = [put_ahead("a", number, alternate) for number in range(1000)]
    for name in "ab":
        counts = sorted(turn.earlier for turn in turns if turn.name == name)
        assert counts == list(range(len(counts)))


def test_a_pass_counts_the_hosts_and_the_list_and_estimates_the_rest():
    tally = Tally()
    assert search(Service, seed=1, examples=12, nemesis="short-runs", each=lambda _number, record: tally.add(record)) is None
    counts = tally.short_runs
    assert (counts.tried, counts.reacted, counts.hosts) == (list(range(12)), ["coord", "n1", "n2"], 3)
    assert f"3 of 3 hosts; short runs: 12 of {counts.listed} tried" in tally.describe_lists()
    assert tally.describe_remaining(12 * 600 / (counts.listed - 12) - 0.01).endswith("about 10 minutes")
