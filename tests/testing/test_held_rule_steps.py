"""A search holds the syncs and the locks that a machine's rules reach, and runs other rules meanwhile."""
# ruff: noqa: RUF012

import threading
from contextlib import nullcontext, suppress
from functools import partial

import pytest
import trio
from hypothesis import Phase, seed, settings
from hypothesis.stateful import rule, run_state_machine_as_test

from killpoint import ClusterMachine, Failed, Scenario, Unknown, faults, operation
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.sim.faults import Preemption, SlowDisk
from killpoint.sim.schedule import Inject
from killpoint.testing.machines.aiming.aimed_steps import AimedSteps
from killpoint.testing.machines.search import allotment

pytestmark = pytest.mark.medium

BATCH = 3
"""The letters after which the mailbox is archived."""


async def mailbox(host, *, stops_deliveries):
    """Keep one byte for each letter.  Without `stops_deliveries`, archiving drops the letters that arrive during its sync."""
    disk, lock = host.disk, trio.Lock()
    for path in ("inbox", "archive"):
        await disk.append(path, b"")
    count = len(await disk.read("inbox") + await disk.read("archive"))

    async def archive():
        async with lock if stops_deliveries else nullcontext():
            await disk.append("archive", await disk.read("inbox"))
            await disk.fsync("archive")
            await disk.truncate("inbox", 0)

    async with trio.open_nursery() as nursery:
        while True:
            message = await host.receive()
            if message.body == "deliver":
                async with lock:
                    await disk.append("inbox", b"l")
                count += 1
                if count % BATCH == 0:
                    nursery.start_soon(archive)
            message.reply(count)


class Mailbox(Scenario):
    hosts = {"box": partial(mailbox, stops_deliveries=True)}
    tolerates = 1
    faults = faults.kills()
    message_noise = ()

    @operation()
    async def deliver(self, client):
        await client.request("box", "deliver", timeout=2.0)

    @operation(effect="read")
    async def count(self, client):
        return await client.request("box", "count", timeout=2.0)


class LosingMailbox(Mailbox):
    hosts = {"box": partial(mailbox, stops_deliveries=False)}


class Sender(ClusterMachine):
    scenario = Mailbox
    call_deliver = call_count = None

    def __init__(self):
        super().__init__()
        self.delivered = 0

    @rule()
    def deliver_one(self):
        with suppress(Failed, Unknown):
            self.cluster.call("deliver")
            self.delivered += 1

    @rule()
    def nothing_is_lost(self):
        with suppress(Failed, Unknown):
            assert self.cluster.call("count") >= self.delivered, "a letter was lost"


def counter(host, *, reads_under_lock):
    """Count in a thread for each request.  Without `reads_under_lock`, a thread can store an outdated count."""
    lock, total = threading.Lock(), [0]

    def serve(message):
        seen = total[0]
        with lock:
            total[0] = (total[0] if reads_under_lock else seen) + (message.body == "deliver")
            message.reply(total[0])

    while True:
        threading.Thread(target=serve, args=(host.receive(),)).start()


class Counter(Mailbox):
    hosts = {"box": partial(counter, reads_under_lock=True)}
    faults = faults.pauses()


class RacingCounter(Counter):
    hosts = {"box": partial(counter, reads_under_lock=False)}


class PairSender(Sender):
    @rule()
    def deliver_two(self):
        for call in [self.cluster.start("deliver"), self.cluster.start("deliver")]:
            with suppress(Failed, Unknown):
                call.wait()
                self.delivered += 1


async def journal(host, *, joins_sync):
    """With `joins_sync`, a letter that arrives during a sync only waits for that sync.  A start syncs whatever a kill has left."""
    disk, syncing = host.disk, trio.Lock()
    await disk.append("log", b"")
    await disk.fsync("log")
    await disk.fsync_directory()

    async def serve(message):
        if message.body == "deliver":
            await disk.append("log", b"l")
            is_covered = joins_sync and syncing.locked()
            async with syncing:
                if not is_covered:
                    await disk.fsync("log")
        message.reply((await disk.read("log")).count(b"l"))

    async with trio.open_nursery() as nursery:
        while True:
            nursery.start_soon(serve, await host.receive())


class Journal(Mailbox):
    hosts = {"box": partial(journal, joins_sync=False)}
    faults = faults.kills() | faults.power_losses()


class JoiningJournal(Journal):
    hosts = {"box": partial(journal, joins_sync=True)}


class StaggeredSender(Sender):
    @rule()
    def deliver_one(self):
        """Begin the second call when the first would have ended."""
        calls = [self.cluster.start("deliver")]
        self.cluster.advance(0.0015)
        for call in [*calls, self.cluster.start("deliver")]:
            with suppress(Failed, Unknown):
                call.wait()
                self.delivered += 1


async def busy_disk(host):
    """Pass further sites between the begin of a sync and its own site."""
    disk = host.disk
    await disk.append("inbox", b"")

    async def flush():
        await disk.fsync("inbox")
        began = trio.current_time()
        await disk.append("marks", b"m")
        host.sometimes("a later write was slow", trio.current_time() > began)

    async with trio.open_nursery() as nursery:
        while True:
            message = await host.receive()
            nursery.start_soon(flush)
            await trio.lowlevel.checkpoint()
            await trio.lowlevel.checkpoint()
            message.reply(10**6)


@pytest.fixture
def aimed(monkeypatch):
    """Collect the aimed runs.  The failure of any other run would end the search too early, so there are none."""
    records = []
    label = AimedSteps.label

    def keep(steps, record):
        records.append(label(steps, record))
        return records[-1]

    monkeypatch.setattr(AimedSteps, "label", keep)
    monkeypatch.setattr(allotment, "_IN_PLACE_OF_CALLS", {allotment.AIMED: 1})
    return records


def search(rules, system, tmp_path, examples=30):
    """Run a machine, and return the notes of its summary."""
    options = ExploreOptions(folder=tmp_path)
    machine = seed(1)(type("Rules", (rules,), {"scenario": system}))
    with use(options):
        run_state_machine_as_test(machine, settings=settings(max_examples=examples, database=None, phases=[Phase.generate]))
    return options.notes


def list_faults(record):
    return [action.fault for action in record.schedule.actions if isinstance(action, Inject)]


def has_hold(records, kind):
    return any(isinstance(fault, kind) for record in records for fault in list_faults(record))


@pytest.mark.smoke
def test_a_write_passes_a_held_sync_and_a_kill_shows_its_loss(tmp_path, aimed):
    with pytest.raises(AssertionError, match="a letter was lost"):
        search(Sender, LosingMailbox, tmp_path)
    assert [fault.kind() for fault in list_faults(aimed[-1])] == ["slow-disk", "kill"]


@pytest.mark.smoke
def test_a_correct_store_survives_its_held_sync_and_the_pass_counts_it(tmp_path, aimed):
    assert "held steps: 2 of 2" in search(Sender, Mailbox, tmp_path)["single"]
    assert has_hold(aimed, SlowDisk)


def test_no_sync_is_held_without_extra_faults(tmp_path, aimed):
    search(Sender, type("Strict", (Mailbox,), {"extra_faults": False}), tmp_path, 20)
    assert aimed
    assert not has_hold(aimed, SlowDisk)


@pytest.mark.smoke
def test_one_call_of_a_rule_passes_another_that_is_held_before_a_lock(tmp_path, aimed):
    with pytest.raises(AssertionError, match="a letter was lost"):
        search(PairSender, RacingCounter, tmp_path)
    assert has_hold(aimed[-1:], Preemption)


@pytest.mark.smoke
def test_a_correct_counter_survives_its_held_lock(tmp_path, aimed):
    assert "held steps: 2 of 2" in search(PairSender, Counter, tmp_path, 15)["single"]
    assert has_hold(aimed, Preemption)


def test_no_lock_is_held_in_a_call_that_is_awaited_alone(tmp_path, aimed):
    search(Sender, RacingCounter, tmp_path, 15)
    assert aimed
    assert not has_hold(aimed, Preemption)


@pytest.mark.smoke
def test_a_power_loss_follows_the_acknowledgement_of_a_write_that_has_joined_a_held_sync(tmp_path, aimed):
    with pytest.raises(AssertionError, match="a letter was lost"):
        search(StaggeredSender, JoiningJournal, tmp_path)
    assert [fault.kind() for fault in list_faults(aimed[-1])] == ["slow-disk", "power-loss"]


def test_a_journal_that_syncs_each_write_survives_that(tmp_path, aimed):
    assert "held steps: 2 of 2" in search(StaggeredSender, Journal, tmp_path)["single"]
    assert has_hold(aimed, SlowDisk)


@pytest.mark.smoke
def test_a_sync_that_has_escaped_its_hold_is_not_counted(tmp_path, aimed):
    search(Sender, type("Busy", (Mailbox,), {"hosts": {"box": busy_disk}}), tmp_path, 20)
    holds = [record for record in aimed if has_hold([record], SlowDisk)]
    escaped = [record for record in holds if record.statistics.conditions["a later write was slow"]]
    assert escaped
    assert not any(record.held_steps.tried for record in escaped)
