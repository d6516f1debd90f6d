"""`ClusterMachine` gets the generator's faults, noise and keys."""

from pathlib import Path

import pytest
from hypothesis import Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import initialize, invariant, rule
from small_systems import Correct

import killpoint
from killpoint import (
    Call,
    Cluster,
    ClusterMachine,
    Inject,
    PropertyFailedError,
    Scenario,
    ScenarioError,
    Trigger,
    any_key,
    faults,
    nemeses,
    operation,
    planted,
    unique,
)
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import KeyValue, Linearizable, Register
from killpoint.sim import codec
from killpoint.sim.schedule import follows_read_back
from killpoint.sim.session import run
from killpoint.testing.machines.search.progress import Progress


async def store(host, compact):
    """Serve a log of puts, and compact it at every start."""
    log = await host.disk.read("log") if await host.disk.exists("log") else b""
    await compact(host.disk, log)
    entries = [line.split() for line in log.decode().splitlines()]
    while True:
        message = await host.receive()
        match message.body:
            case ("put", key, value):
                if [key, str(value)] not in entries:
                    entries.append([key, str(value)])
                    await host.disk.append("log", f"{key} {value}\n".encode())
                message.reply("done")
            case ("get", key):
                value = dict(entries).get(key)
                message.reply(value and int(value))


async def compact_by_renaming(disk, log):
    await disk.write("next", log)
    await disk.rename("next", "log")


async def compact_in_place(disk, log):
    await disk.append("log", b"")
    await disk.truncate("log", 0)
    await disk.append("log", log)


class Store(Scenario):
    hosts = {"db": lambda host: store(host, compact_by_renaming)}  # noqa: RUF012
    tolerates = 1
    calm = 0.5
    faults = faults.FaultMix([("crash", draw) for _, draw in faults.kills()])  # under its own name, so there is no rule `kill_at`
    properties = (Linearizable(KeyValue()),)
    mutants = planted(__name__, "InPlace")

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        await client.request("db", ("put", key, value), timeout=0.2)

    @operation(key=any_key)
    async def get(self, client, key):
        return await client.request("db", ("get", key), timeout=0.2)


class InPlace(Store):
    """A second kill, between two disk operations of the recovery, loses the log."""

    hosts = {"db": lambda host: store(host, compact_in_place)}  # noqa: RUF012


class Steps(ClusterMachine):
    scenario = Store


def explore(kind, examples, *, steps=20, shrinks=False):
    phases = [Phase.generate, Phase.shrink] if shrinks else [Phase.generate]
    kind.TestCase.settings = settings(settings.get_profile("default"), database=None, stateful_step_count=steps, phases=phases)
    options = ExploreOptions(seed=1, examples=examples)
    with use(options):
        kind.TestCase("runTest").runTest()
    return options.notes


@pytest.fixture
def records(monkeypatch):
    found, add = [], Progress.add
    monkeypatch.setattr(Progress, "add", lambda self, record: (found.append(record), add(self, record)))
    return found


def list_faults(*schedules):
    return [action for schedule in schedules for action in schedule.actions if isinstance(action, Inject)]


@pytest.mark.slow
def test_a_hand_over_finds_a_crash_during_recovery_and_is_shrunk_and_saved_as_ordinary_actions(records):
    class Planted(Steps):
        mutant = "in-place"
        inject_at = inject_background = None

    with pytest.raises(PropertyFailedError, match="Linearizable") as caught:
        explore(Planted, 500, steps=3, shrinks=True)
    assert {"hand-overs", "recovery-faults"} & set(records[-1].nemeses)
    replayed = killpoint.load(caught.value.path)
    assert replayed.identical
    injected = list_faults(replayed.schedule)
    assert len(injected) == 2
    assert len(replayed.schedule.actions) <= 4
    assert len(replayed.schedule.actions) < len(records[-1].schedule.actions)
    assert not any(isinstance(action.boundary, Trigger) for action in injected)
    assert "Shrunk from" in str(caught.value)

    with pytest.raises(PropertyFailedError) as again:
        explore(Planted, 500, steps=3, shrinks=True)
    assert again.value.path.samefile(caught.value.path)
    assert again.value.record.digest == caught.value.record.digest


@pytest.mark.slow
def test_faults_between_steps_miss_the_crash_during_a_quick_recovery(records):
    class Planted(Steps):
        mutant = "in-place"
        inject_at = hand_over = None

        def _kp_inject_within_limits(self, fault, boundary=None):
            if fault.kind() != "slow-disk":  # it exposes the bug, as the next test shows
                super()._kp_inject_within_limits(fault, boundary)

    explore(Planted, 30)
    assert {"kill", "duplicate", "reorder"} <= list_kinds(records)


@pytest.mark.medium
def test_faults_between_steps_find_the_crash_during_recovery_on_a_slow_disk():
    class Planted(Steps):
        mutant = "in-place"

    def kill_twice(state, background):
        state.start()
        state.cluster.call("put", key="x")
        state.inject_background(background)
        for _ in range(2):
            state.inject(faults.Kill(target="db", duration=0.01))
            state.advance(0.46)  # a slow recovery is between its truncation and its last append
        state.teardown()

    slow_disk = {"slow-disk": faults.SlowDisk(target="db", seconds=0.1, duration=2.0)}
    kill_twice(Planted(), {})
    kill_twice(Steps(), slow_disk)
    with pytest.raises(PropertyFailedError, match="Linearizable"):
        kill_twice(Planted(), slow_disk)


@pytest.mark.slow
@pytest.mark.parametrize("follows", [False, True], ids=["free", "following"])
def test_the_correct_store_passes_with_hand_overs_and_both_kinds_of_keys_and_its_runs_replay(records, follows):
    explore(Steps if follows else type("Free", (Steps,), {"follow_schedule": None}), 30)
    injected = list_faults(*(record.schedule for record in records))
    background = {"duplicate", "reorder", "slow-disk", "delay"}  # `late-writes` adds the delay
    kinds = {action.fault.kind() for action in injected}
    assert {"kill", "slow-disk", "delay"} <= kinds <= {"kill", *background}
    assert any("hand-overs" in record.nemeses for record in records)
    if not follows:  # only the rules `inject_at` and `inject_background` draw these, and a schedule of `explore` takes neither
        assert kinds == {"kill", *background}
        assert any(map(follows_read_back, injected))
    written = [[call.arguments["key"] for call in record.schedule.actions if getattr(call, "operation", "") == "put"] for record in records]
    assert any(len(set(keys)) == len(keys) > 3 for keys in written)
    assert any(len(set(keys)) < len(keys) for keys in written)
    assert any(record.read_back for record in records)
    for record in records:
        values = [each.argument[1] for each in record.history.operations if each.function == "put"]
        assert len(set(values)) == len(values)
        assert Cluster.from_schedule(Store, record.schedule)._kp_finish().digest == record.digest


@pytest.mark.medium
def test_drawn_faults_obey_the_budget(records):
    class Safe(Steps):
        scenario = type("Fragile", (Store,), {"tolerates": 0, "waive": ["fault-over-budget"]})
        budget = "quorum-safe"
        inject_background = None

    explore(Safe, 9)
    effects = {strike.effect for record in records for strike in record.strikes}
    assert "over-budget" in effects
    assert "struck" not in effects


@pytest.mark.medium
def test_the_nemeses_do_not_bypass_an_overridden_or_removed_rule(records):
    class Gentle(ClusterMachine):
        scenario = type("OnlyRead", (Correct,), {"waive": ["never-written"]})
        call_write = inject_background = None

        @rule(host=st.just("n3"))
        def pause(self, host):
            super().pause(host)

    explore(Gentle, 18)
    injected = list_faults(*(record.schedule for record in records))
    assert {action.fault.target for action in injected if action.fault.kind() == "pause"} == {"n3"}
    assert {action.fault.kind() for action in injected if action.boundary} == {"partition"}
    assert {each.function for record in records for each in record.history.operations} == {"read"}


@pytest.mark.medium
def test_a_failed_invariant_saves_the_faults_that_struck():
    class Watched(Steps):
        inject = inject_at = inject_background = None

        @rule()
        def kill_at_a_message(self):
            self.inject_chain([Inject(0.0, faults.Kill(target="db"), Trigger("any", "deliver")), Call(0.1, "c1", "get", {"key": "k1"})])

        @invariant()
        def no_chain_has_struck(self):
            assert not self.cluster.down

    with pytest.raises(AssertionError):
        explore(Watched, 50)
    (path,) = Path(".killpoint").glob("*.json")
    replayed = run(codec.read(path, Store).schedule.replace(machine=None), Store)
    assert [strike.effect for strike in replayed.strikes].count("struck") == 1


def list_kinds(records):
    return {action.fault.kind() for action in list_faults(*(record.schedule for record in records))}


@pytest.mark.medium
def test_background_faults_and_held_messages_join_the_mix_and_the_summary_names_their_switch(records):
    class Disturbed(ClusterMachine):
        scenario = Correct
        follow_schedule = None

    notes = explore(Disturbed, 27)
    assert {"duplicate", "partial-broadcast", "hold"} <= list_kinds(records)
    assert "`extra_faults = False`" in notes["background"]
    assert "hold" in notes["background"]


@pytest.mark.medium
@pytest.mark.parametrize(
    "body", [{"inject_background": None}, {"scenario": type("Chosen", (Correct,), {"nemesis": nemeses.poisson})}], ids=["rule", "nemesis"]
)
def test_only_the_mix_is_injected_without_the_background_rule_or_with_another_nemesis(records, body):
    notes = explore(type("Plain", (ClusterMachine,), {"scenario": Correct, **body}), 18)
    assert list_kinds(records) <= {"pause", "resume", "partition", "heal"}
    assert not notes.get("background")


async def apply_every_request(host):
    value = None
    while True:
        message = await host.receive()
        if message.body[0] == "put":
            value = message.body[1]
        message.reply(value)


class Repeating(Scenario):
    """A duplicate of a write is applied again, which shows only if another write has come between."""

    hosts = {"db": apply_every_request}  # noqa: RUF012
    faults = faults.pauses()
    properties = (Linearizable(Register()),)
    waive = ("fault-over-budget:pause",)  # the only host is never paused within the budget

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("db", ("put", value), timeout=1.0)

    @operation()
    async def read(self, client):
        return await client.request("db", ("get",), timeout=1.0)


@pytest.mark.slow
def test_a_late_duplicate_exposes_a_write_that_is_not_idempotent():
    class Quiet(ClusterMachine):
        scenario = Repeating
        inject_at = hand_over = None

        @initialize(variant=st.integers(1, 2**32))
        def start(self, variant):
            super().start(variant=variant)

    explore(type("Undisturbed", (Quiet,), {"inject_background": None}), 100, steps=50)
    with pytest.raises(PropertyFailedError, match="duplicate"):
        explore(Quiet, 300, steps=50)


@pytest.mark.medium
def test_a_noise_variant_gives_the_noise_of_generated_schedules_and_the_run_replays():
    noises = []
    for seed in range(60):
        state = Steps()
        state.start(variant=5, noise_variant=seed)
        state.cluster.start("put", key="x")
        state.teardown()
        schedule = state.cluster.schedule
        assert Cluster.from_schedule(Store, schedule)._kp_finish().digest == state.cluster._kp_record.digest
        noises.append(schedule.noise)
    assert all(any(getattr(noise, kind) for noise in noises) for kind in ("latency", "loss", "tcp", "threads", "timers", "jobs"))


@pytest.mark.parametrize(("arguments", "cause"), [({"noisy": True}, "leave out one"), ({"budget": "safe"}, "'safe' is neither")])
def test_start_refuses_arguments_that_it_would_ignore(arguments, cause):
    with pytest.raises(ScenarioError, match=cause):
        Steps().start(noise_variant=1, **arguments)
