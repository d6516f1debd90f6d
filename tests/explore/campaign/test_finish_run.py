"""The further runs that finish a schedule, and the counts that a search keeps of it."""

import pytest
import trio
from msgspec.structs import replace

from killpoint import Call, Inject, Scenario, Schedule, Trigger, faults, operation
from killpoint.explore.campaign.finish import FAULT_FREE, finish_run
from killpoint.explore.campaign.loop import pin_failure, search
from killpoint.explore.campaign.search_state import SearchState
from killpoint.explore.campaign.suspicions import Suspect, Suspicions
from killpoint.explore.support.catch_up import repeat_with_catch_up
from killpoint.explore.support.time_limits import TimeLimit
from killpoint.properties import Status, Verdict
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.base.doubts import Doubt, Severity
from killpoint.sim.session import run

KILL = Inject(0.5, faults.Kill(target="n1", duration=0.1))
CALLS = tuple(Call(at, "c1", "ask") for at in (0.1, 1.0))


async def answer(host):
    while True:
        (await host.receive()).reply("done")


async def answer_until_second_call(host):
    """Hang unless a kill comes between the first two calls."""
    if host.incarnation == 1:
        (await host.receive()).reply("done")
        await trio.sleep_forever()
    await answer(host)


def call_and_kill(_ctx):
    yield from (CALLS[0], KILL, CALLS[1])


class Healthy(Scenario):
    hosts = {"n1": answer}  # noqa: RUF012
    tolerates = clients = 1
    recovery_time = 5.0
    faults = faults.kills()
    nemesis = call_and_kill

    @operation()
    async def ask(self, client):
        await client.request("n1", "ask", timeout=0.2)


class Hanging(Healthy):
    hosts = {"n1": answer_until_second_call}  # noqa: RUF012


def play(scenario, fault=KILL):
    return run(Schedule(scenario.__name__, 0, (CALLS[0], fault, CALLS[1])), scenario)


def finish(record, scenario, number=0, reason=""):
    return finish_run(record, scenario, number, rerun=pytest.fail, first_run_seed=None, refuse_fault_free=lambda: reason)


def set_verdict(record, status, name="Converges"):
    return replace(record, verdicts=(Verdict(name, Status(status), "as planted"),))


# -- the rerun without faults -----------------------------------------------------------------------


@pytest.mark.parametrize(("number", "status"), [(0, "invalid"), (10, "valid"), (19, "valid"), (20, "invalid"), (40, "invalid")])
def test_every_twentieth_schedule_is_repeated_without_faults(number, status):
    assert finish(play(Hanging), Hanging, number).status == status


@pytest.mark.parametrize(("codes", "status"), [(["escape", "no-recovery"], "invalid"), (["escape"], "valid")])
def test_any_schedule_after_which_the_system_stayed_down_is_repeated_without_faults(codes, status):
    record = replace(play(Hanging), doubts=tuple(Doubt(code, Severity.WARNING, "It happened.", "") for code in codes))
    assert finish(record, Hanging, 7).status == status


def test_one_injected_fault_among_idle_ones_is_reason_for_a_rerun():
    idle = Inject(0.55, faults.Kill(target="n1", duration=0.1))
    record = run(Schedule("Hanging", 0, (CALLS[0], KILL, idle, CALLS[1])), Hanging)
    assert [strike.struck for strike in record.strikes] == [True, False]
    assert finish(record, Hanging).status == "invalid"


def test_a_failure_is_not_replaced_by_that_of_a_rerun():
    assert finish(set_verdict(play(Hanging), "invalid"), Hanging).failure.name == "Converges"


def test_a_passing_rerun_leaves_the_run_with_its_faults():
    assert [strike.fault for strike in finish(play(Healthy), Healthy).strikes] == ["kill"]


@pytest.mark.parametrize(("reasons", "is_gap"), [(["no"], True), (["no", "no"], True), (["no", ""], False), ([""], False)])
def test_a_search_that_refuses_every_rerun_has_a_gap(reasons, is_gap):
    state, record = SearchState(Healthy, Tally(), 0, keeps_runs=False), play(Healthy)
    for reason in reasons:
        state.count(0, finish(record, Healthy, reason=reason))
    assert (FAULT_FREE in state.tally.describe_gaps()) == is_gap


def test_a_refused_rerun_is_not_made_and_one_that_is_not_due_is_not_owed():
    assert finish(play(Hanging), Hanging, reason="no").failure is None
    assert FAULT_FREE not in finish(play(Hanging), Hanging, 7, reason="no").marks


# -- time to catch up -------------------------------------------------------------------------------


def make_late_failure():
    return replace(set_verdict(play(Healthy), "invalid"), may_be_late=True)


@pytest.mark.parametrize(
    ("name", "status", "doubts"),
    [
        ("Converges", "valid", [("short-calm", "warning")]),
        ("Converges", "unknown", [("recovery-unconfirmed", "unknown")]),
        ("NoCrash", "valid", [("recovery-unconfirmed", "unknown")]),
        ("Converges", "invalid", []),
    ],
)
def test_only_the_same_property_holding_after_time_to_catch_up_excuses_a_violation(name, status, doubts):
    again = set_verdict(play(Healthy), status, name)
    record = repeat_with_catch_up(make_late_failure(), lambda _schedule: again, is_long=True)
    assert (record.status, [(doubt.code, doubt.severity) for doubt in record.doubts]) == (status, doubts)


def test_no_time_is_given_to_a_violation_that_cannot_be_late_or_has_had_its_time():
    late = make_late_failure()
    for record in (replace(late, may_be_late=False), replace(late, schedule=late.schedule.replace(catch_up=True))):
        assert repeat_with_catch_up(record, lambda _schedule: play(Healthy), is_long=True).status == "invalid"


def test_a_triggered_failure_stays_if_its_pinned_schedule_passes():
    record = set_verdict(play(Healthy, Inject(0.5, KILL.fault, Trigger("any", "time", within=0.1))), "invalid")
    assert record.pinned is not None
    assert pin_failure(record, Healthy).status == "invalid"


# -- the state of a search --------------------------------------------------------------------------


@pytest.mark.medium
def test_a_search_counts_each_schedule_up_to_its_first_failure():
    def list_counted(*statuses):
        records = iter([set_verdict(play(Healthy), status) for status in statuses])
        counted = []
        failed = search(
            Healthy, seed=0, first=1, examples=4, execute=lambda _: next(records), each=lambda number, _: counted.append(number)
        )
        return counted, failed is not None

    assert list_counted("valid", "unknown", "valid") == ([1, 2, 3], False)
    assert list_counted("valid", "invalid", "valid") == ([1, 2], True)


@pytest.fixture
def state(tmp_path):
    """Return a search in which schedules 1 to 3 are deferred, 2 and 3 are suspected, and a worker has seen 3 fail."""
    state = SearchState(Healthy, Tally(), 0, Suspicions(Healthy, "file.py:Healthy", tmp_path, "seed 0", print, limit=TimeLimit(60)))
    state.deferred |= dict.fromkeys((1, 2, 3))
    state.suspicions.adopt([Suspect(2, "NoHang", "a stall"), Suspect(3, "Durable", "a loss", has_failed=True)])
    return state


def list_suspected(state, **options):
    state.close(**options)
    return [(doubt.subject, doubt.severity) for doubt in state.tally.doubts if doubt.code == "suspected"]


@pytest.mark.parametrize(
    ("settled", "options", "deferred", "doubts"),
    [
        (1, {}, [3, 2], [("Durable", "unknown"), ("NoHang", "warning")]),
        (3, {}, [2, 1], [("NoHang", "warning")]),
        (3, {"is_interrupted": True}, [2, 1], [("NoHang", "unknown")]),
        (1, {"has_failed": True}, [3, 2], []),
    ],
)
def test_each_suspect_that_is_not_settled_becomes_a_doubt(state, settled, options, deferred, doubts):
    state.settle(settled)
    assert state.suspicions.sort_last_turns(state.deferred) == deferred
    assert list_suspected(state, **options) == doubts


def test_the_end_of_a_search_keeps_its_earlier_doubts(state):
    stale = Doubt("stale-schedule", Severity.UNKNOWN, "The file is stale.", "")
    state.tally.given_doubts.append(stale)
    state.close()
    assert stale in state.tally.blocking


def test_a_suspect_stays_if_its_next_turn_is_interrupted_and_goes_if_that_turn_ends(state):
    with pytest.raises(KeyboardInterrupt), state.suspicions.watch(2):
        raise KeyboardInterrupt
    with state.suspicions.watch(3):
        pass
    assert list_suspected(state) == [("NoHang", "warning")]


@pytest.mark.parametrize(("program", "absent"), [(answer, 0), (lambda _host: None, 2)])
def test_a_search_counts_the_hosts_and_names_that_it_expects(program, absent):
    scenario = type("Pair", (Healthy,), {"hosts": {"n1": answer, "n2": program}})
    state, record = SearchState(scenario, Tally(), 0, keeps_runs=False), play(scenario)
    state.tally.expect(hosts=["n2"], aims=["kill point send", "role leader"])
    for number in range(2):
        state.count(number, record)
    assert (state.tally.absent, state.tally.aims) == ({"n2": absent}, {"kill point send": 2, "role leader": 0})


@pytest.mark.parametrize("statuses", [("valid", "unknown"), ("unknown", "valid")])
def test_the_worst_verdict_of_a_name_counts(statuses):
    verdicts = tuple(Verdict("Twice", Status(status), "as planted") for status in statuses)
    state = SearchState(Healthy, Tally(), 0, keeps_runs=False)
    state.count(0, replace(play(Healthy), verdicts=verdicts))
    assert state.tally.properties == {"Twice": {"unknown": 1}}
