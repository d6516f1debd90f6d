"""A recovery that the probes have caused must last, whatever the deadline is."""

from itertools import count
from math import inf

import pytest
import trio

from killpoint import Call, Inject, Scenario, Schedule, Unknown, faults, operation
from killpoint.sim.base.marks import HELD, RECOVERY
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

BY_ROUNDS, BY_BURST = 45, 200
"""The errors of four rounds, which only a short deadline brings within ten seconds, and more errors than all rounds cause."""


def play(*, errors, window=10.0, seconds=inf, calls=inf, deadline=30.0, heartbeat=None, again=None, others=(), **times):
    """Run a server that fails two calls in three after its restart.

    After `errors` of them within `window` seconds, it works for `seconds` and for `calls`.  From then on, `again` errors are
    enough.  It works for good after `repaired` seconds.  With or without a restart, it fails the first call after `idle` silent seconds,
    and every call after `expires` seconds.
    """
    expires, repaired, idle = (times.get(name, inf) for name in ("expires", "repaired", "idle"))

    async def tick():
        while heartbeat:  # noqa: ASYNC110
            await trio.sleep(heartbeat)

    async def serve(host):
        began, recent, last_time, last_call = trio.current_time(), [], -inf, -inf
        now, needed = began, errors
        async with trio.open_nursery() as nursery:
            nursery.start_soon(tick)
            for number in count():
                message = await host.receive()
                previous, now = now, trio.current_time()
                is_masked = (now < last_time and number < last_call) or now > began + repaired
                is_broken = host.incarnation > 1 and number % 3 and not is_masked
                if is_broken:
                    recent = [*(time for time in recent if time > now - window), now]
                if len(recent) >= needed:
                    recent, last_time, last_call, needed = [], now + seconds, number + calls, again or errors
                message.reply("error" if is_broken or now > began + expires or now > previous + idle else "done")

    class Masking(Scenario):
        hosts = dict.fromkeys(["n1", "n2"], serve)
        tolerates = 1
        recovery_time = deadline

        @operation()
        async def ask(self, client):
            if await client.request("n1", "ask", timeout=0.2) != "done":
                raise Unknown("status 502")

    actions = Call(0.1, "c1", "ask"), Inject(0.5, faults.Kill(target="n1", duration=0.1)), Call(0.7, "c1", "ask"), Call(0.8, "c1", "ask")
    return run(Schedule("Masking", 0, (*actions, *others)), Masking)


def summarize(record):
    return record.failure.name if record.failure else [(doubt.code, doubt.severity) for doubt in record.doubts]


UNKNOWN = [("recovery-unconfirmed", "unknown")]


@pytest.mark.parametrize(("deadline", "seconds"), [(5.0, 30 * 86400.0), (30.0, 60.0), (600.0, 3600.0)])
@pytest.mark.parametrize("errors", [5, BY_ROUNDS, BY_BURST], ids=["at once", "by the rounds", "by a burst"])
@pytest.mark.smoke
def test_a_mask_that_expires_fails_under_every_deadline(errors, seconds, deadline):
    assert summarize(play(errors=errors, seconds=seconds, deadline=deadline)) == "NoHang"


def test_the_report_of_a_relapse_says_when_the_failure_returned():
    lines = play(errors=BY_ROUNDS, seconds=60.0).failure.evidence.lines
    assert any("it returned after 40 idle seconds" in line for line in lines)


def test_a_lasting_repair_by_the_rounds_holds():
    record = play(errors=BY_ROUNDS)
    assert (summarize(record), record.marks[RECOVERY]) == ([], HELD)


def test_a_lasting_repair_by_a_burst_is_a_warning():
    assert summarize(play(errors=BY_BURST)) == [("stuck-operation", "warning")]


@pytest.mark.parametrize("window", [10.0, inf])
def test_a_mask_that_lasts_for_some_calls_fails(window):
    assert summarize(play(errors=BY_BURST, window=window, calls=1500)) == "NoHang"


def test_a_stall_that_returns_during_the_burst_is_unknown_although_the_last_rounds_work():
    assert summarize(play(errors=BY_BURST, again=1, calls=1500)) == UNKNOWN


@pytest.mark.parametrize("deadline", [30.0, 600.0])
def test_a_repair_long_after_the_deadline_does_not_excuse_a_burst_that_masks(deadline):
    assert summarize(play(errors=BY_BURST, seconds=60.0, repaired=3600.0, deadline=deadline)) == "NoHang"


def test_a_repair_long_after_a_short_deadline_does_not_confirm_rounds_that_mask():
    assert summarize(play(errors=BY_ROUNDS, seconds=60.0, repaired=3600.0)) == UNKNOWN


@pytest.mark.parametrize(("errors", "doubts"), [(BY_ROUNDS, []), (BY_BURST, [("stuck-operation", "warning")])])
@pytest.mark.smoke
def test_an_idle_timeout_hides_neither_a_repair_nor_a_mask(errors, doubts):
    assert summarize(play(errors=errors, idle=300.0)) == doubts
    assert summarize(play(errors=errors, idle=300.0, seconds=3600.0)) == "NoHang"


def test_a_mask_that_returns_within_the_round_after_an_idle_timeout_is_unknown():
    assert summarize(play(errors=BY_BURST, again=3, idle=300.0, seconds=3600.0)) == UNKNOWN


def test_a_host_that_has_lost_its_disk_may_be_ejected_again_and_again():
    loss = Inject(1.0, faults.DiskLoss("n1", duration=0.1))
    call = Call(1.3, "c1", "ask")  # the first call after a start succeeds, and as a probe it would end the check
    record = play(errors=10, seconds=60.0, others=[loss, call])
    assert summarize(record) == []
    assert "could not be shown that the recovery lasts" in record.marks[RECOVERY].reason


def test_a_relapse_that_needs_no_fault_is_unknown():
    assert summarize(play(errors=BY_BURST, expires=86400.0)) == UNKNOWN


def test_the_short_mask_of_a_busy_system_fails():
    assert summarize(play(errors=BY_ROUNDS, seconds=60.0, heartbeat=0.1)) == "NoHang"


@pytest.mark.parametrize("errors", [BY_ROUNDS, BY_BURST], ids=["by the rounds", "by a burst"])
def test_a_mask_that_outlasts_the_simulation_is_unknown(errors):
    assert summarize(play(errors=errors, seconds=86400.0, heartbeat=0.1)) == UNKNOWN


@pytest.mark.parametrize("settings", [{"heartbeat": 0.1}, {"expires": 86400.0}], ids=str)
def test_an_unconfirmed_repair_that_needs_no_fast_calls_leaves_only_its_run_unjudged(settings):
    record = play(errors=BY_ROUNDS, window=inf, **settings)
    assert (summarize(record), record.marks[RECOVERY].status) == ([], "unknown")
