"""The campaign loop finds planted bugs, and the shrinker makes them small."""

import gc
from array import array
from functools import cache
from typing import ClassVar

import pytest
import trio
from effort import effort
from explore_scenarios import Forgetful, OneServer
from replicated_register import ReplicatedRegister

from killpoint import Client, Host, Scenario, faults, operation
from killpoint.explore.campaign import search
from killpoint.explore.shrink import Shrinker, Shrunk, shrink
from killpoint.properties import Event, Evidence, Observe, Status, Verdict
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.faults import Kill
from killpoint.sim.record import Record
from killpoint.sim.schedule import Call, Inject, MessageNoise, Schedule
from killpoint.sim.session import run


@cache
def first_failure(seed: int) -> Record:
    """Return a cached failure that several tests start from."""
    record = search(ReplicatedRegister, seed=seed, examples=50)
    assert record is not None
    return record


@cache
def first_shrunk(seed: int) -> Shrunk:
    return shrink(ReplicatedRegister, first_failure(seed))


@pytest.mark.smoke
@pytest.mark.slow
def test_a_stale_read_is_found_within_fifty_schedules_from_any_seed() -> None:
    for seed in range(10):
        failure = first_failure(seed).failure
        assert failure is not None
        assert failure.name == "Linearizable(Register)"


@pytest.mark.slow
def test_a_system_without_a_bug_passes() -> None:
    seen: list[int] = []
    assert search(OneServer, seed=0, examples=40, each=lambda number, _: seen.append(number)) is None
    assert seen == list(range(40))


@pytest.mark.slow
def test_a_campaign_resumes_where_it_stopped() -> None:
    def digests(first: int, examples: int) -> list[str]:
        found: list[str] = []
        search(OneServer, seed=3, examples=examples, first=first, each=lambda _, record: found.append(record.digest))
        return found

    assert digests(0, 6) + digests(6, 12) == digests(0, 12)


def test_a_campaign_that_is_asked_to_stop_runs_nothing_more() -> None:
    seen: list[int] = []
    assert search(OneServer, seed=0, examples=40, each=lambda number, _: seen.append(number), stop=lambda: len(seen) == 3) is None
    assert seen == [0, 1, 2]


@pytest.mark.medium
def test_a_campaign_leaves_the_garbage_collector_as_it_was() -> None:
    assert gc.isenabled()
    gc.unfreeze()
    frozen = gc.get_freeze_count()
    search(ReplicatedRegister, seed=0, examples=20)
    assert gc.isenabled()
    assert gc.get_freeze_count() == frozen
    gc.freeze()
    search(ReplicatedRegister, seed=0, examples=20)
    assert gc.get_freeze_count() > frozen, "objects that other code froze stay frozen"
    gc.unfreeze()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(effort(3, 10)))
def test_a_stale_read_shrinks_to_a_write_a_read_and_at_most_one_cause(seed: int) -> None:
    found = first_failure(seed)
    shrunk = first_shrunk(seed)
    schedule = shrunk.schedule
    calls = [action.operation for action in schedule.actions if isinstance(action, Call)]
    causes = len(schedule.actions) - len(calls) + len(schedule.overrides)
    assert sorted(calls) == ["read", "write"]
    assert causes <= 1
    assert not schedule.noise
    assert shrunk.runs <= 600
    assert found.failure is not None
    assert shrunk.record.failure is not None
    assert shrunk.record.failure.signature == found.failure.signature


@pytest.mark.medium
def test_a_shrunk_schedule_replays_to_the_record_it_came_with() -> None:
    shrunk = first_shrunk(1)
    assert run(shrunk.schedule, ReplicatedRegister).digest == shrunk.record.digest


@pytest.mark.slow
def test_shrinking_twice_gives_the_same_schedule() -> None:
    one, other = first_shrunk(2), shrink(ReplicatedRegister, first_failure(2))
    assert one.schedule == other.schedule
    assert one.runs == other.runs


@pytest.mark.medium
def test_shrinking_respects_its_budget_and_reports_the_original_size() -> None:
    found = first_failure(3)
    shrunk = shrink(ReplicatedRegister, found, budget=7)
    assert shrunk.runs <= 7
    assert shrunk.before == len(found.schedule.actions)
    assert shrunk.record.failure is not None


@pytest.mark.medium
def test_shrinking_that_is_asked_to_stop_keeps_the_best_so_far() -> None:
    found = first_failure(4)
    runs: list[int] = []
    shrinker = Shrinker(ReplicatedRegister, found, each=lambda: runs.append(shrinker.runs), stop=lambda: len(runs) >= 12)
    shrunk = shrinker.shrink()
    assert shrunk.runs == len(runs) == 12
    assert shrunk.record is shrinker.best
    assert len(shrunk.schedule.actions) < len(found.schedule.actions)


@pytest.mark.slow
def test_a_kill_that_loses_a_write_shrinks_to_write_kill_read() -> None:
    actions = (
        Inject(0.13, Kill(target="n1", duration=0.2)),
        Call(0.51, "c2", "read"),
        Call(0.74, "c2", "write", {"value": 7}),
        Call(0.92, "c2", "write", {"value": 4}),
        Call(1.08, "c1", "read"),
        Inject(1.37, Kill(target="n1", duration=0.3)),
        Call(2.15, "c2", "read"),
    )
    found = run(Schedule("forgetful", 1, actions, budget="unlimited"), Forgetful)
    schedule = shrink(Forgetful, found).schedule
    kinds = [action.operation if isinstance(action, Call) else action.fault.kind() for action in schedule.actions]
    assert kinds == ["write", "kill", "read"]
    assert {action.client for action in schedule.actions if isinstance(action, Call)} == {"c1"}


@pytest.mark.slow
def test_shrinking_a_host_that_hangs_hangs_twice_at_most(monkeypatch: pytest.MonkeyPatch) -> None:
    hangs = array("b")  # runs do not undo the changes of an array

    async def computes_once_told(host: Host) -> None:
        while True:
            message = await host.receive()
            if message.body[:2] == ("write", 5):
                hangs.append(1)
                while message.body:
                    pass
            message.reply(None)

    monkeypatch.setattr(watchdog, "limit", 0.1)
    hanging = type("Hanging", (OneServer,), {"hosts": {"n1": computes_once_told}, "properties": ()})
    record = search(hanging, seed=0, examples=50)
    assert record is not None
    assert record.failure is not None
    assert record.failure.signature == ("NoCrash", "crash:NeverYields")
    shrinker = Shrinker(hanging, record, budget=600)
    hangs.clear()
    shrunk = shrinker.shrink()
    assert len(hangs) == 2
    assert shrunk.cut_short
    assert shrunk.actions < len(record.schedule.actions)


async def done_soon_or_never(host: Host) -> None:
    """Report "done" after a second, or crash on request.  The message "quiet" suppresses both."""
    quiet = False
    while True:
        with trio.move_on_after(1.0) as waited:
            match (await host.receive()).body:
                case "quiet":
                    quiet = True
                case "break" if not quiet:
                    raise RuntimeError("broken")
        if waited.cancelled_caught and not quiet:
            host.observe(done=True)


class Finishes:
    """A liveness property: some host eventually reports "done"."""

    name = "Finishes"

    def start(self) -> Finishes:
        other = Finishes()
        other.done = False
        return other

    done = False

    def feed(self, event: Event) -> None:
        self.done = self.done or (isinstance(event, Observe) and "done" in event.values)

    def finish(self) -> Verdict:
        never = Evidence("never-done", ("nobody was ever done",))
        return Verdict(self.name, Status.VALID, "done") if self.done else Verdict(self.name, Status.INVALID, "not done", never)


class Told(Scenario):
    """One host, with an operation for each of its two messages."""

    hosts: ClassVar = {"n1": done_soon_or_never}
    clients = 1
    properties: ClassVar = [Finishes()]

    @operation(order=("quiet", "break"))
    async def tell(self, client: Client, order: str) -> None:
        client.send("n1", order)


def test_a_crash_is_not_accepted_in_place_of_a_liveness_failure() -> None:
    orders = (Call(0.2, "c1", "tell", {"order": "quiet"}), Call(0.3, "c1", "tell", {"order": "break"}))
    record = run(Schedule("Told", 1, orders), Told)
    assert record.failure is not None
    assert record.failure.signature == ("Finishes", "never-done")
    crashed = run(Schedule("Told", 1, orders[1:]), Told)
    assert crashed.failure is not None
    assert crashed.failure.name == "NoCrash"
    shrunk = shrink(Told, record)
    assert shrunk.record.failure is not None
    assert shrunk.record.failure.name == "Finishes"
    assert [action.arguments for action in shrunk.schedule.actions if isinstance(action, Call)] == [{"order": "quiet"}]


async def hasty(host: Host) -> None:
    """Acknowledge each write two milliseconds before it is durable."""
    value = int(await host.disk.read("value")) if await host.disk.exists("value") else None
    while True:
        message = await host.receive()
        if message.body == ("read",):
            message.reply(value)
            continue
        value = message.body[1]
        message.reply("ok")
        await trio.sleep(0.002)
        await host.disk.write("value", b"%d" % value)
        await host.disk.fsync("value")
        await host.disk.fsync_directory()


class Hasty(OneServer):
    """A bug that only a kill within those two milliseconds exposes."""

    hosts: ClassVar = {"n1": hasty}
    faults = faults.kills()


@pytest.mark.slow
def test_a_fault_that_needed_noise_is_retimed_without_it() -> None:
    actions = (Call(0.0, "c1", "write", {"value": 1}), Inject(0.0525, Kill(target="n1", duration=0.1)), Call(1.0, "c1", "read"))
    late = MessageNoise("c1", "n1", 1, 0.0, 0, delay=0.05)
    record = run(Schedule("hasty", seed=1, actions=actions, overrides=(late,)), Hasty)
    assert record.failure is not None
    shrunk = shrink(Hasty, record)
    assert not shrunk.schedule.noise
    assert not shrunk.schedule.overrides
    assert shrunk.actions == 3
