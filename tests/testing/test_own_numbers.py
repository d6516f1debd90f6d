"""Generated `unique` values stay clear of the numbers that a rule passes."""

from contextlib import suppress

import pytest
from hypothesis import settings
from hypothesis.stateful import rule, run_state_machine_as_test

from killpoint import ClusterMachine, Scenario, Unknown, faults, operation, unique
from killpoint.properties import NoDuplicates


async def journal(host):
    entries = []
    while True:
        message = await host.receive()
        entries += message.body
        message.reply(tuple(entries))


class Journal(Scenario):
    hosts = dict.fromkeys(["db"], journal)
    tolerates = 1
    faults = faults.pauses()
    message_noise = ()
    properties = (NoDuplicates("entries"),)

    @operation(entry=unique)
    async def note(self, client, entry):
        await client.request("db", (entry,), timeout=5)

    @operation(final=True)
    async def entries(self, client):
        return await client.request("db", (), timeout=5)


@pytest.mark.medium
def test_generated_values_skip_passed_numbers_and_do_not_count_on_from_them():
    class Noting(ClusterMachine):
        scenario = Journal

    state = Noting()
    state.start()
    for own in (2, 500, 501):
        state.cluster.call("note", entry=own)
        state.cluster.call("note")
    assert state.cluster.call("entries") == (2, 1, 500, 3, 501, 4)
    state.teardown()


@pytest.mark.medium
def test_a_rule_with_its_own_counter_meets_no_generated_value():
    class Counting(ClusterMachine):
        scenario = Journal
        last = 5000

        @rule()
        def note_next(self):
            self.last += 1
            with suppress(Unknown):
                self.cluster.call("note", entry=self.last)

    run_state_machine_as_test(Counting, settings=settings(max_examples=6, derandomize=True, database=None))
