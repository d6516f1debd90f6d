"""The severity of a doubt decides the verdict of a search, from exactly the documented amount of evidence on."""

import pytest

from killpoint import Scenario
from killpoint.explore.campaign.suspicions import Suspect, Suspicions
from killpoint.explore.support.options import ExploreOptions
from killpoint.explore.support.time_limits import TimeLimit
from killpoint.properties import Judged, Need, Status, Verdict
from killpoint.report.campaigns.decision import decide
from killpoint.report.campaigns.gaps import list_unjudged
from killpoint.report.campaigns.ledger import Ledger
from killpoint.report.campaigns.single_faults import SingleFaultCounts
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.base.doubts import Doubt, Severity
from killpoint.sim.base.marks import HELD, excuse, make_mark
from killpoint.testing.doubts import list_failing


def make_doubt(severity, code="escape", subject=""):
    return Doubt(code, Severity(severity), "Something happened.", "", subject)


@pytest.mark.parametrize(
    ("severity", "status", "strict_status"),
    [("unknown", "unknown", "unknown"), ("warning", "valid", "unknown"), ("note", "valid", "unknown"), ("advice", "valid", "valid")],
)
def test_a_severity_decides_with_and_without_strictness(severity, status, strict_status):
    doubts = [make_doubt("advice", "few-ok"), make_doubt(severity)]
    assert (decide((), doubts).status, decide((), doubts, strict=True).status) == (status, strict_status)
    assert decide((), doubts, strict=True, waive=["escape"]).status == "valid"
    assert decide((), doubts, has_failed=True, waive=["escape"]).status == "invalid"


@pytest.mark.parametrize(
    ("waiver", "left"), [("fault-ineffective", []), ("fault-ineffective:loss", ["delay"]), ("escape:loss", ["loss", "delay"])]
)
def test_a_waiver_with_a_subject_leaves_the_other_subjects(waiver, left):
    doubts = [make_doubt("warning", "fault-ineffective", subject) for subject in ("loss", "delay")]
    assert [doubt.subject for doubt in decide((), doubts, strict=True, waive=[waiver]).blocking] == left


@pytest.mark.parametrize(("mild", "grave"), [("operation-never-ok", "write-never-ok"), ("undecided", "never-decided")])
def test_the_waiver_of_a_code_leaves_its_graver_form(mild, grave):
    doubts = [make_doubt("unknown", code) for code in (mild, grave)]
    assert [doubt.code for doubt in decide((), doubts, waive=[mild]).blocking] == [grave]


def test_an_undecided_run_makes_a_search_unknown_unless_that_is_waived():
    doubts = [make_doubt("unknown", "undecided")]
    assert (decide((), doubts).status, decide((), doubts, waive=["undecided"]).status) == ("unknown", "valid")


@pytest.mark.parametrize(("setting", "code"), [("require_sometimes", "condition-never-held")])
def test_a_setting_of_the_machine_or_of_the_session_makes_one_warning_fail(setting, code):
    doubts = [make_doubt("warning", each) for each in ("condition-never-held", "escape")]
    assert list_failing(doubts, ExploreOptions()) == []
    assert [doubt.code for doubt in list_failing(doubts, ExploreOptions(), **{setting: True})] == [code]
    assert [doubt.code for doubt in list_failing(doubts, ExploreOptions(**{setting: True}))] == [code]


def list_gap_severities(*marks):
    """Count each mark in a ledger of its own, as workers do."""
    total = Ledger()
    total.owe("recovery")
    for mark in marks:
        ledger = Ledger()
        ledger.add_run({"recovery": mark})
        total.merge(ledger)
    return [gap.severity for gap in list_unjudged(total, len(marks))]


def test_five_excused_runs_make_a_warning_unless_one_run_judges_the_check():
    stall, expected = excuse("it stalled"), excuse("it stopped", warn_after=None)
    assert list_gap_severities(*[stall] * 4, expected) == ["advice"]
    assert list_gap_severities(*[stall] * 5, expected) == ["warning"]
    assert list_gap_severities(*[stall] * 5, HELD) == []


@pytest.mark.parametrize("finding", [make_doubt("warning"), Verdict("P", Status.UNKNOWN, "no time")])
def test_a_check_that_ends_in_doubt_is_not_judged(finding):
    assert len(list_gap_severities(make_mark(finding))) == 1


@pytest.mark.parametrize(("schedules", "status"), [(9, "valid"), (10, "unknown")])
def test_one_unmet_need_leaves_a_property_unjudged_and_voids_ten_schedules(schedules, status):
    tally = Tally(
        schedules=schedules, needs_calls=False, judged={"P": Judged(1, "read", (Need("a read", met=True), Need("a write", met=False)))}
    )
    assert tally.status == status
    assert "Not judged: P" in tally.describe_gaps()


DEFERRED = Suspect(1, "NoHang", "no call succeeded")


@pytest.mark.parametrize(
    ("others", "options", "severities"),
    [
        ([], {}, ["warning"]),
        ([], {"is_interrupted": True}, ["unknown"]),
        ([DEFERRED._replace(number=2, has_failed=True)], {}, ["unknown"]),
        ([DEFERRED._replace(number=2, is_given_up=True)], {}, ["unknown"]),
        ([DEFERRED._replace(number=2, has_failed=True, check="Available")], {}, ["unknown", "warning"]),
        ([DEFERRED._replace(number=2, has_failed=True)], {"has_failed": True}, []),
    ],
)
def test_the_gravest_suspect_of_each_property_sets_its_severity(tmp_path, others, options, severities):
    suspicions = Suspicions(Scenario, "file.py:Scenario", tmp_path, "seed 0", print, limit=TimeLimit(60))
    suspicions.adopt([DEFERRED, *others])
    assert [doubt.severity for doubt in suspicions.close(**options)] == severities


def test_a_failure_that_a_worker_has_proved_gets_the_first_turn_until_it_is_decided(tmp_path):
    suspicions = Suspicions(Scenario, "file.py:Scenario", tmp_path, "seed 0", print, limit=TimeLimit(60))
    suspicions.adopt([DEFERRED, DEFERRED._replace(number=2, has_failed=True)])
    assert suspicions.sort_last_turns([0, 1, 2]) == [2, 1, 0]
    suspicions.clear(2)
    assert [doubt.severity for doubt in suspicions.close()] == ["warning"]


@pytest.mark.parametrize(("idle", "severity"), [({"nothing": 4}, "advice"), ({"nothing": 5}, "warning"), ({"never-reached": 9}, "advice")])
def test_five_attempts_in_vain_show_that_a_fault_is_never_injected(idle, severity):
    tally = Tally(schedules=5, struck={"kill": {}}, idle={"kill": idle}, mix=["kill"], single_faults=SingleFaultCounts(["pause"]))
    assert [doubt.severity for doubt in tally.doubts if doubt.code == "fault-never-injected"] == [severity]
