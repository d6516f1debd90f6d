"""A search aims single faults at a machine's own rules, and Hypothesis draws every step of those runs."""
# ruff: noqa: RUF012

import re
from contextlib import suppress
from functools import partial

import pytest
import trio
from hypothesis import Phase, assume, reproduce_failure, seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import Bundle, consumes, initialize, invariant, rule, run_state_machine_as_test

from killpoint import ClusterMachine, Failed, Scenario, Unknown, faults, operation
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.testing.machines.search import allotment

pytestmark = pytest.mark.medium

RARE = 3
"""The deposits after which the bank compacts its file."""


async def bank(host, *, is_atomic):
    """Keep one byte for each coin.  Without `is_atomic`, a kill in the middle of a compaction loses all of them."""
    disk = host.disk
    deposits = 0
    while True:
        message = await host.receive()
        coins = await disk.read("coins") if await disk.exists("coins") else b""
        if message.body != "balance":
            await disk.append("coins", b"o" * message.body)
            deposits += 1
            if deposits % RARE == 0:
                coins = await disk.read("coins")
                if not is_atomic:
                    await disk.remove("coins")
                await disk.write("new", coins)
                await disk.rename("new", "coins")
        message.reply(len(coins))


class Bank(Scenario):
    hosts = {"bank": partial(bank, is_atomic=True)}
    tolerates = 1
    faults = faults.kills()
    message_noise = ()

    @operation(amount=[1])
    async def deposit(self, client, amount):
        await client.request("bank", amount, timeout=0.5)

    @operation()
    async def balance(self, client):
        return await client.request("bank", "balance", timeout=0.5)


class LosingBank(Bank):
    hosts = {"bank": partial(bank, is_atomic=False)}


class PausedBank(Bank):
    """Steps run during a pause, because it lasts."""

    faults = faults.pauses()


class Saver(ClusterMachine):
    scenario = Bank
    call_deposit = None

    def __init__(self):
        super().__init__()
        self.saved = 0

    @rule(amount=st.integers(1, 9))
    def save(self, amount):
        with suppress(Failed, Unknown):
            self.cluster.call("deposit", amount)
            self.saved += amount

    @rule()
    def nothing_is_lost(self):
        with suppress(Failed, Unknown):
            assert self.cluster.call("balance") >= self.saved, "coins were lost"


class Loser(Saver):
    scenario = LosingBank


def search(machine, tmp_path, examples=20, steps=50, print_blob=False, **options):
    """Run a machine, and return the notes of its summary."""
    chosen = ExploreOptions(folder=tmp_path, **options)
    with use(chosen):
        given = settings(max_examples=examples, stateful_step_count=steps, print_blob=print_blob, database=None, phases=[Phase.generate])
        run_state_machine_as_test(seed(1)(machine), settings=given)
    return chosen.notes


@pytest.fixture
def waived_repetition(monkeypatch):
    """Waive `rule-not-repeated`, so that a failure which is taken for one would be discarded."""
    for scenario in (Saver.scenario, Loser.scenario):
        monkeypatch.setattr(scenario, "waive", [*scenario.waive, "rule-not-repeated"])


@pytest.mark.smoke
def test_one_kill_inside_a_rule_shows_in_a_later_assertion(tmp_path):
    with pytest.raises(AssertionError, match="coins were lost"):
        search(Loser, tmp_path, 30)


@pytest.mark.smoke
def test_a_pass_counts_its_single_faults_and_held_steps(tmp_path):
    notes = search(Saver, tmp_path)
    assert "single faults" in notes["single"]
    assert "rule-not-repeated" not in str(notes)


def test_the_counts_do_not_depend_on_the_jobs(tmp_path):
    alone, shared = search(Saver, tmp_path, 40), search(Saver, tmp_path, 40, jobs=2)
    assert (alone["single"], alone["struck"]) == (shared["single"], shared["struck"])


@pytest.mark.smoke
def test_a_rule_that_cannot_run_twice_fails_unless_that_is_waived(tmp_path, monkeypatch):
    taken = set()

    class Forgetful(Saver):
        @rule(name=st.uuids())
        def save(self, name):
            """Use a store outside the simulation, which outlives the run.  Every survey has this rule, because no other one writes."""
            assert name not in taken, "the name is taken"
            taken.add(name)
            super().save(1)

    with pytest.raises(AssertionError, match="the name is taken") as raised:
        search(Forgetful, tmp_path / "first")
    assert '`waive = ["rule-not-repeated"]`' in "".join(raised.value.__notes__)
    taken.clear()
    monkeypatch.setattr(Forgetful.scenario, "waive", [*Forgetful.scenario.waive, "rule-not-repeated"])
    assert "rule-not-repeated" in search(Forgetful, tmp_path / "second")["waived"]


def test_an_invariant_that_makes_calls_raises_no_alarm(tmp_path):
    class Watcher(Saver):
        nothing_is_lost = None

        @invariant()
        def keeps_coins(self):
            with suppress(Failed, Unknown):
                assert self.cluster.call("balance") >= self.saved

    assert "single faults" in search(Watcher, tmp_path)["single"]


@pytest.mark.smoke
def test_ids_from_arguments_and_from_draws_never_collide(tmp_path):
    class Naming(Saver):
        scenario = PausedBank
        save = nothing_is_lost = None

        def __init__(self):
            super().__init__()
            self.names = set()

        @rule(name=st.uuids())
        def open_account(self, name):
            self.names.add(name)
            Saver.save(self, 1)

        @rule(data=st.data())
        def a_new_name_is_free(self, data):
            assert data.draw(st.uuids()) not in self.names

    assert "single faults" in search(Naming, tmp_path, 40)["single"]


@pytest.mark.smoke
def test_a_read_of_a_consumed_value_is_left_out(tmp_path):
    class Spending(Saver):
        scenario = PausedBank
        nothing_is_lost = None
        receipts = Bundle("receipts")

        @rule(target=receipts)
        def get_receipt(self):
            self.save(1)
            return self.saved

        @rule(receipt=consumes(receipts))
        def discard(self, receipt):
            self.save(1)

        @rule(receipt=receipts)
        def is_covered(self, receipt):
            assert receipt <= self.saved

    assert "rule-not-repeated" not in str(search(Spending, tmp_path, 80))


@pytest.fixture
def only_aimed(monkeypatch):
    monkeypatch.setattr(allotment, "_IN_PLACE_OF_CALLS", {allotment.AIMED: 1})


@pytest.mark.usefixtures("only_aimed")
@pytest.mark.usefixtures("waived_repetition")
def test_a_violation_counts_although_a_range_depends_on_the_run(tmp_path):
    class Doubling(Loser):
        @rule(data=st.data())
        def save(self, data):
            with suppress(Failed, Unknown):
                super().save(data.draw(st.integers(1, self.cluster.call("balance") % 7 + 1)))

    with pytest.raises(AssertionError, match="coins were lost"):
        search(Doubling, tmp_path, 30)


@pytest.mark.usefixtures("only_aimed")
@pytest.mark.usefixtures("waived_repetition")
def test_a_rule_that_sees_the_damage_of_a_fault_within_it_fails(tmp_path):
    class Checking(Loser):
        nothing_is_lost = None

        @rule()
        def save(self):
            super().save(1)
            self.cluster.advance(1.0)  # the bank restarts
            super().nothing_is_lost()

    with pytest.raises(AssertionError, match="coins were lost"):
        search(Checking, tmp_path, 30)


@pytest.mark.usefixtures("only_aimed")
@pytest.mark.parametrize("limit", [7, 50])
def test_no_aimed_run_exceeds_the_step_count_or_skips_the_overridden_check(limit, tmp_path):
    class Counted(Saver):
        scenario = PausedBank
        checks = 0

        @initialize()
        def begin(self):
            self.checks = 1  # `start` was a step too

        def check_invariants(self, *arguments, **keywords):
            if self.checks:
                self.checks += 1
                self.checked_at = self.cluster.now
            assert self.checks <= limit
            super().check_invariants(*arguments, **keywords)

        @rule()
        def no_time_has_passed_unseen(self):
            assert self.cluster.now == self.checked_at

    assert "single faults" in search(Counted, tmp_path, 12, steps=limit)["single"]


@pytest.mark.usefixtures("only_aimed")
def test_a_strategy_that_reads_a_variable_gives_its_present_value(tmp_path):
    latest = []

    class Mirrored(Saver):
        scenario = PausedBank

        def __init__(self):
            super().__init__()
            latest[:] = [self]

        @rule(saved=st.builds(lambda: latest[0].saved))
        def is_current(self, saved):
            assert saved == self.saved

    assert "rule-not-repeated" not in str(search(Mirrored, tmp_path, 12))


@pytest.mark.usefixtures("only_aimed")
def test_the_blob_of_an_aimed_run_repeats_its_fault(tmp_path, monkeypatch):
    with pytest.raises(AssertionError, match="coins were lost") as caught:
        search(Loser, tmp_path / "first", 30, print_blob=True)
    version, blob = re.search(r"@reproduce_failure\('(.*)', b'(.*)'\)", "\n".join(caught.value.__notes__)).groups()
    monkeypatch.undo()
    with pytest.raises(AssertionError, match="coins were lost"):
        search(reproduce_failure(version, blob.encode())(type("Again", (Loser,), {})), tmp_path / "second", 1)


@pytest.mark.usefixtures("only_aimed")
def test_an_assumption_that_every_fault_breaks_does_not_fail_the_test(tmp_path):
    class Picky(Saver):
        @invariant()
        def nothing_is_down(self):
            assume(not self.cluster.down)

    assert "4 schedules" in search(Picky, tmp_path, 4)["summary"]


async def count_ticks(host):
    for ticks in range(100):
        host.observe(ticks=ticks)
        await trio.sleep(0.2)


class Ticking(Scenario):
    hosts = {"clock": count_ticks}
    tolerates = 1
    faults = faults.pauses()
    run_for = 2.0


@pytest.mark.usefixtures("only_aimed")
def test_a_scenario_without_operations_gets_aimed_faults(tmp_path):
    class Waiting(ClusterMachine):
        scenario = Ticking

        @rule()
        def wait(self):
            self.cluster.advance(0.3)

    assert "pause" in search(Waiting, tmp_path, 4)["struck"]


@pytest.mark.usefixtures("only_aimed")
@pytest.mark.usefixtures("waived_repetition")
def test_a_fault_that_an_invariant_meets_at_once_is_not_taken_for_unrepeatable_steps(tmp_path):
    failing = []

    class Prompt(Saver):
        nothing_is_lost = None

        @invariant()
        def survives_a_kill(self):
            """Fail only if a fault that was armed in the latest step strikes within these calls."""
            armed = getattr(self.cluster.schedule.actions[-1], "boundary", None) if self.cluster.schedule.actions else None
            try:
                for _ in range(RARE):
                    self.cluster.call("deposit", 1)
            except Unknown:
                if armed is not None:
                    failing.append(self.cluster.schedule.actions)
                assert armed is None, "the fault has struck"

    with pytest.raises(AssertionError, match="the fault has struck"):
        search(Prompt, tmp_path, 8)
    assert failing[0] == failing[-1], "the first failure was discarded"


@pytest.mark.usefixtures("only_aimed")
def test_an_assumption_that_every_long_sequence_of_rules_breaks_does_not_fail_the_test(tmp_path):
    class Picky(Saver):
        nothing_is_lost = None

        @rule()
        def save(self):
            assume(not self.saved)
            self.saved = 1

    assert "1 schedule" in search(Picky, tmp_path, 1)["summary"]


async def hold_value(host, *, lost_write):
    """Forget one write.  The next write repairs the loss."""
    value = writes = 0
    while True:
        message = await host.receive()
        if message.body != "balance":
            writes += 1
            value = 0 if writes == lost_write else message.body
        message.reply(value)


@pytest.mark.parametrize(("lost_write", "examples"), [(23, 30), (36, 60)])
def test_a_late_loss_is_found_although_the_next_write_repairs_it(tmp_path, lost_write, examples):
    class Forgetting(Bank):
        hosts = {"bank": partial(hold_value, lost_write=lost_write)}
        faults = faults.pauses()

    class Overwriting(Saver):
        scenario = Forgetting

        @rule()
        def save(self):
            with suppress(Failed, Unknown):
                self.cluster.call("deposit", self.saved + 1)
                self.saved += 1

    with pytest.raises(AssertionError, match="coins were lost"):
        search(Overwriting, tmp_path, examples)
