"""Each doubt that follows from the counts of a search appears, and becomes graver, at exactly its amount of evidence."""

import pytest

from killpoint.properties import Judged
from killpoint.report.campaigns.single_faults import SingleFaultCounts
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.base.doubts import Doubt, Severity

SERVED = {"get": {"ok": 9}}
ENDED = {"NoCrash": {"valid": 1}}
FAILED = {"NoCrash": {"invalid": 1}}


def weigh(code, schedules=10, **counts):
    """Return the severity of the doubt with this code, or None.  The counts are merged, as those of a worker are."""
    tally = Tally()
    tally.merge(Tally(schedules=schedules, **{"operations": SERVED, "properties": ENDED} | counts))
    return next((doubt.severity for doubt in tally.doubts if doubt.code == code), None)


@pytest.mark.parametrize(
    ("schedules", "calls", "other_write", "severity"),
    [
        (10, 10, "fail", "unknown"),
        (10, 9, "fail", "warning"),
        (9, 29, "fail", "warning"),
        (3, 30, "fail", "unknown"),
        (2, 30, "fail", "warning"),
        (10, 30, "ok", "unknown"),
        (10, 29, "ok", "warning"),
        (9, 30, "ok", "warning"),
    ],
)
def test_a_write_that_never_succeeds_voids_a_search_once_chance_cannot_explain_it(schedules, calls, other_write, severity):
    operations = SERVED | {"cas": {"fail": 1, "info": calls - 1}, "put": {other_write: 1}}
    assert weigh("write-never-ok", schedules, operations=operations, writers=["cas", "put"]) == severity


def test_a_read_that_never_succeeds_voids_a_search():
    assert weigh("operation-never-ok", operations=SERVED | {"scan": {"fail": 99}}, writers=["put"]) == "unknown"


@pytest.mark.parametrize(("schedules", "properties", "severity"), [(1, ENDED, "unknown"), (20, FAILED, None), (21, FAILED, "unknown")])
def test_only_an_early_failure_explains_that_no_call_succeeded(schedules, properties, severity):
    assert weigh("nothing-ok", schedules, operations={"get": {"fail": 1, "info": 1}}, properties=properties) == severity


def test_one_successful_operation_shows_that_the_system_serves():
    assert weigh("nothing-ok", operations={"put": {"fail": 9}} | SERVED) is None


@pytest.mark.parametrize(("needs_calls", "severity"), [(True, "unknown"), (False, None)])
def test_only_a_script_may_make_no_calls(needs_calls, severity):
    assert weigh("no-calls", operations={}, needs_calls=needs_calls) == severity


@pytest.mark.parametrize(
    ("verdicts", "code", "severity"),
    [
        ({"unknown": 1, "valid": 9}, "undecided", "unknown"),
        ({"unknown": 9}, "undecided", "unknown"),
        ({"unknown": 10}, "never-decided", "unknown"),
        ({"unknown": 10, "valid": 1}, "undecided", "unknown"),
        ({"valid": 10}, "undecided", None),
    ],
)
def test_any_unknown_verdict_fails_and_ten_without_another_mean_never_decided(verdicts, code, severity):
    assert weigh(code, properties=ENDED | {"P": verdicts}, judged={"P": Judged(1, "read")}) == severity


@pytest.mark.parametrize(("unknown", "severity"), [(1, None), (2, "unknown")])
def test_a_violation_explains_one_unknown_verdict_of_another_property(unknown, severity):
    assert weigh("undecided", properties=FAILED | {"P": {"unknown": unknown}}) == severity


@pytest.mark.parametrize(
    ("schedules", "writers", "judged", "severity"),
    [
        (10, ["put"], Judged(1, "read", writes=0), "unknown"),
        (9, ["put"], Judged(1, "read", writes=0), "warning"),
        (1, [], Judged(1, "read", writes=0), "unknown"),
        (1, None, Judged(1, "read", writes=0), "warning"),
        (10, [], Judged(1, "read", writes=0, is_preset=True), "warning"),
        (10, ["put"], Judged(1, "read", writes=1), None),
        (10, [], Judged(1, "read"), None),
    ],
)
def test_reads_without_any_write_void_a_property(schedules, writers, judged, severity):
    assert weigh("never-written", schedules, writers=writers, judged={"P": judged}) == severity


@pytest.mark.parametrize(
    ("schedules", "injected", "ineffective", "boundaries", "severity"),
    [
        (10, 14, 14, {"send": 1}, "advice"),
        (10, 15, 15, {"send": 1}, "warning"),
        (10, 15, 14, {"send": 1}, None),
        (99, 1, 1, {"send": 1}, "advice"),
        (100, 1, 1, {"send": 1}, "warning"),
        (10, 1, 1, {}, "warning"),
    ],
)
def test_a_fault_that_never_changes_anything_warns_with_enough_evidence(schedules, injected, ineffective, boundaries, severity):
    counts = {"struck": {"loss": {"idle": injected}}, "ineffective": {"loss": ineffective}, "boundaries": boundaries}
    assert weigh("fault-ineffective", schedules, single_faults=SingleFaultCounts(["kill"]), **counts) == severity


@pytest.mark.parametrize(("reads", "severity"), [(0, "warning"), (1, None)])
def test_one_read_of_a_damaged_file_shows_that_the_damage_mattered(reads, severity):
    given = Doubt("fault-ineffective", Severity.WARNING, "No damaged file was read.", "", "bit-rot")
    assert weigh("fault-ineffective", given_doubts=[given], damaged_reads=reads) == severity


@pytest.mark.parametrize(
    ("injected", "unlimited", "checked", "severity"), [(0, 0, 10, "warning"), (3, 3, 5, "warning"), (3, 3, 10, None), (3, 2, 5, None)]
)
def test_a_fault_that_the_budget_always_holds_back_warns_if_liveness_was_not_checked_under_it(injected, unlimited, checked, severity):
    counts = {"struck": {"kill": {"idle": injected}}, "unlimited": {"kill": unlimited}, "idle": {"kill": {"over-budget": 1}}}
    assert weigh("fault-over-budget", liveness=["Progress"], properties={"Progress": {"valid": checked}}, **counts) == severity


@pytest.mark.parametrize(("schedules", "refused", "severity"), [(20, 15, "unknown"), (20, 14, "warning"), (19, 59, "warning")])
def test_a_fault_over_the_budget_voids_only_a_search_that_has_drawn_many_budgets(schedules, refused, severity):
    assert weigh("fault-over-budget", schedules, struck={"pause": {}}, idle={"pause": {"over-budget": refused}}) == severity


@pytest.mark.parametrize(
    ("code", "field", "suspect", "harmless", "severity"),
    [
        ("server-unused", "servers", 0, 1, "warning"),
        ("host-exited", "absent", 1, 0, "unknown"),
        ("condition-never-held", "conditions", 0, 1, "warning"),
        ("nemesis-unused", "nemeses", 0, 1, "unknown"),
        ("name-never-reported", "aims", 0, 1, "warning"),
    ],
)
def test_one_name_among_harmless_ones_gives_a_doubt(code, field, suspect, harmless, severity):
    assert weigh(code, 21, **{field: {"a": harmless, "b": suspect}}) == severity
    assert weigh(code, 21, **{field: {"a": harmless, "b": harmless}}) is None


def test_one_escape_warns():
    assert weigh("escape", escapes={"a real socket at app.py:1": 1}) == "warning"


@pytest.mark.parametrize("severities", [("warning", "unknown"), ("unknown", "warning")])
def test_the_gravest_run_sets_the_severity_of_its_code(severities):
    total = Tally()
    for severity in severities:
        alone = Tally(schedules=1, operations=SERVED, properties=ENDED)
        alone.add_run_doubt(Doubt("recovery-unconfirmed", Severity(severity), "It stalled.", ""))
        total.merge(alone)
    assert total.status == "unknown"


@pytest.mark.parametrize(("properties", "status"), [(ENDED, "valid"), ({}, "unknown")])
def test_a_waiver_that_names_a_property_needs_a_run_that_has_ended(properties, status):
    verdicts = properties | {"P": {"unknown": 1}}
    assert Tally(schedules=1, operations=SERVED, properties=verdicts, waive=["undecided:P", "never-decided:P"]).status == status
