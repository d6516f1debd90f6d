"""`recovery-faults` and `late-writes` find their bugs in different programs, pass the corrections, and stay within the mix."""

import pytest
import rehearsed_programs as programs

from killpoint import ClusterMachine, Inject, PropertyFailedError, faults
from killpoint.explore.campaign import search
from killpoint.explore.generate import check_nemesis, generate_named
from killpoint.explore.shrink import shrink
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.session import run

LOST, OVERWRITTEN = "acknowledged items are not in", "a saved draft was overwritten"
BUGS = [
    ("recovery-faults", programs.RequeuesOnce, programs.Outbox, LOST),
    ("late-writes", programs.OverwritesAfterTimeout, programs.Drafts, OVERWRITTEN),
    ("recovery-faults", programs.RequeuesOnceWhenCutOff, programs.ExternalOutbox, LOST),
    ("recovery-faults", programs.RewritesInPlace, programs.Journal, LOST),
    ("late-writes", programs.OverwritesAfterCancellation, programs.TcpDrafts, OVERWRITTEN),
    ("late-writes", programs.OverwritesByRetransmission, programs.TcpDrafts, OVERWRITTEN),
]
FIELDS = ("nemesis", "planted", "correct", "symptom")


def draw_records(scenario, nemesis, count):
    return (generate_named(scenario, 1, number, nemesis=nemesis).record for number in range(count))


def list_faults(scenario, nemesis, **attributes):
    records = draw_records(type("Limited", (scenario,), attributes), nemesis, 3)
    return [action.fault for record in records for action in record.schedule.actions if isinstance(action, Inject)]


@pytest.mark.medium
@pytest.mark.parametrize(FIELDS, BUGS)
def test_a_few_schedules_find_the_bug_and_the_correction_survives_the_failing_one(nemesis, planted, correct, symptom):
    record = next(record for record in draw_records(planted, nemesis, 12) if record.failure)
    assert symptom in str(record.failure)
    assert run(record.schedule, planted).digest == record.digest
    assert run(record.schedule, correct).failure is None


@pytest.mark.slow
@pytest.mark.parametrize(("planted", "symptom"), [(planted, symptom) for _, planted, _, symptom in BUGS[:2]])
def test_the_default_search_finds_the_bug_and_it_shrinks(planted, symptom):
    assert symptom in str(search(planted, seed=1, examples=200).failure)
    # The shares of the other nemeses decide which schedule that is, so the nemesis's own first failure is shrunk.
    nemesis = next(name for name, bug, _, _ in BUGS if bug is planted)
    record = next(record for record in draw_records(planted, nemesis, 12) if record.failure)
    assert len(shrink(planted, record, budget=300).schedule.actions) <= 10


@pytest.mark.slow
@pytest.mark.parametrize(("nemesis", "correct"), list(dict.fromkeys((nemesis, correct) for nemesis, _, correct, _ in BUGS)))
def test_a_correct_program_passes_and_each_schedule_repeats_its_run(nemesis, correct):
    for record in draw_records(correct, nemesis, 12):
        assert record.failure is None
        assert run(record.schedule, correct).digest == record.digest


@pytest.mark.slow
@pytest.mark.parametrize(("nemesis", "planted", "symptom"), [(nemesis, planted, symptom) for nemesis, planted, _, symptom in BUGS[:2]])
def test_a_step_of_a_machine_finds_the_bug(nemesis, planted, symptom):
    def play_variants():
        for variant in range(12):
            state = type("Steps", (ClusterMachine,), {"scenario": planted})()
            state.start(variant=variant, budget="unlimited")
            state.hand_over(phases=16, variant=variant, nemesis=nemesis)
            state.teardown()

    with pytest.raises(PropertyFailedError, match=symptom):
        play_variants()


def test_a_machine_refuses_a_nemesis_that_does_not_apply():
    state = type("Steps", (ClusterMachine,), {"scenario": programs.Drafts})()
    with pytest.raises(ScenarioError, match="use hand-overs or late-writes"):
        state.hand_over(phases=1, variant=0, nemesis="recovery-faults")


@pytest.mark.medium
def test_a_database_that_the_mix_spares_has_no_outage():
    drawn = list_faults(programs.Outbox, "recovery-faults", faults=faults.kills(hosts=["mailer"], longest=0.1))
    assert {fault.target for fault in drawn} == {"mailer"}
    assert max(fault.duration for fault in drawn) <= 0.1


@pytest.mark.medium
@pytest.mark.parametrize("mix", [faults.delays(max_delay=0.1), faults.pauses(longest=0.1)])
def test_a_request_is_held_no_longer_than_the_mix_allows(mix):
    assert max(fault.seconds for fault in list_faults(programs.Drafts, "late-writes", faults=mix)) == 0.1


@pytest.mark.medium
def test_no_request_is_overtaken_on_a_network_that_keeps_its_order():
    with pytest.raises(ScenarioError, match="late-writes does not apply"):
        check_nemesis(type("Ordered", (programs.Drafts,), {"message_noise": ()}), "late-writes")
