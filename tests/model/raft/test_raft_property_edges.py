"""Each condition of Raft's white-box properties, beside a history that lacks only that condition."""

import pytest
from test_raft_properties import leads, log, told

from killpoint.properties.history import Incident
from killpoint.properties.raft import ElectionSafety, LeaderCompleteness, LogMatching, PersistentState, StateMachineSafety
from killpoint.properties.verdict import verdict_of


def judge(prop, *lines):
    return verdict_of(prop, told(*lines)).status


@pytest.mark.parametrize(("term", "status"), [(2, "invalid"), (3, "valid")])
def test_a_leader_that_reports_only_a_new_term_leads_that_term(term, status):
    assert judge(ElectionSafety(), ("n1", leads(1)), ("n2", leads(2)), ("n1", {"term": term})) == status


@pytest.mark.parametrize(("entry", "status"), [("1x", "invalid"), ("1b", "valid")])
def test_each_entry_of_a_report_is_compared(entry, status):
    assert judge(LogMatching(), ("n1", log(1, "1a", "1b")), ("n2", log(1, "1a", entry, "2c"))) == status


@pytest.mark.parametrize(("entries", "status"), [(["1a"], "invalid"), (["1a", "1b"], "valid")])
@pytest.mark.parametrize("commits", [(2, 1), (1, 2)])
def test_the_highest_commit_of_a_term_counts_in_any_order(commits, entries, status):
    reports = [(host, {"term": 1, "commit": index} | log(1, "1a", "1b")) for host, index in zip(("n1", "n2"), commits, strict=True)]
    assert judge(LeaderCompleteness(), *reports, ("n3", log(1, *entries) | leads(2))) == status


@pytest.mark.parametrize(("entries", "status"), [(["1a"], "invalid"), (["1a", "2b"], "valid")])
def test_a_leader_needs_the_commits_of_every_earlier_term(entries, status):
    commits = ("n1", leads(1) | log(1, "1a") | {"commit": 1}), ("n1", leads(2) | log(2, "2b") | {"commit": 2})
    assert judge(LeaderCompleteness(), *commits, ("n2", log(1, *entries) | leads(3))) == status


@pytest.mark.parametrize(("term", "status"), [(1, "invalid"), (2, "valid")])
def test_a_late_commit_binds_only_the_leaders_of_later_terms(term, status):
    assert judge(LeaderCompleteness(), ("n2", leads(2)), ("n1", {"term": term, "commit": 1} | log(1, "1a"))) == status


@pytest.mark.parametrize(("first", "status"), [("2x", "invalid"), ("1a", "valid")])
def test_the_first_entry_of_an_applied_batch_is_compared(first, status):
    lines = ("n1", log(1, "1a") | {"applied": (1, "a")}), ("n2", log(1, first, "2y") | {"applied": (2, "y")})
    assert judge(StateMachineSafety(), *lines) == status


@pytest.mark.parametrize(("later", "status"), [("n2", "invalid"), ("n3", "valid")])
def test_the_vote_of_the_latest_term_must_survive(later, status):
    votes = ("n1", {"vote": (3, "n2")}), ("n1", {"vote": (4, "n3")}), ("n1", 2, {"vote": (4, later)})
    assert judge(PersistentState(), *votes) == status


def test_a_host_may_vote_after_reporting_that_it_has_not_voted():
    assert judge(PersistentState(), ("n1", {"vote": (3, None)}), ("n1", {"vote": (3, "n2")})) == "valid"


@pytest.mark.parametrize(("term", "status"), [(4, "invalid"), (5, "valid")])
def test_each_restart_is_compared_with_the_incarnation_before_it(term, status):
    assert (
        judge(PersistentState(), ("n1", {"term": 1}), ("n1", 2, {"term": 1}), ("n1", 2, {"term": 5}), ("n1", 3, {"term": term})) == status
    )


@pytest.mark.parametrize(("fault", "place", "status"), [("bit-rot", 1, "valid"), ("kill", 1, "invalid"), ("bit-rot", 2, "invalid")])
def test_only_a_named_fault_before_the_loss_excuses_it(fault, place, status):
    events = told(("n1", {"term": 5}), ("n1", 2, {"term": 1}))
    events.insert(place, Incident(place, 0.1, "strike", None, {"fault": fault}))
    assert verdict_of(PersistentState(not_after=frozenset({"bit-rot"})), events).status == status


def test_a_monitor_keeps_a_violation_after_a_fault_that_would_have_excused_it():
    monitor = PersistentState(not_after=frozenset({"bit-rot"})).start()
    for event in (*told(("n1", {"term": 5}), ("n1", 2, {"term": 1})), Incident(2, 0.2, "strike", None, {"fault": "bit-rot"})):
        monitor.feed(event)
    assert monitor.finish().status == "invalid"


def test_a_new_host_may_report_that_it_has_no_vote_in_term_zero():
    assert judge(PersistentState(), ("n1", {"term": 0, "vote": (0, None)})) == "valid"


@pytest.mark.parametrize(("again", "status"), [("n3", "invalid"), ("n1", "valid")])
def test_the_vote_of_an_earlier_term_must_not_change(again, status):
    votes = [("n1", {"vote": vote}) for vote in ((1, "n1"), (2, "n2"), (1, again))]
    assert judge(PersistentState(), *votes) == status


@pytest.mark.parametrize(("entry", "status"), [("1x", "invalid"), ("2a", "valid")])
@pytest.mark.parametrize("order", [1, -1])
def test_a_commit_of_another_log_is_not_hidden_by_a_higher_one(order, entry, status):
    commits = [("n1", {"term": 2, "commit": 2} | log(1, "2a", "2b")), ("n2", {"term": 2, "commit": 1} | log(1, entry))]
    assert judge(LeaderCompleteness(), *commits[::order], ("n1", leads(3))) == status


@pytest.mark.parametrize(("first", "status"), [(1, "invalid"), (2, "valid")])
def test_a_leader_must_keep_a_committed_entry_after_its_election(first, status):
    elected = ("n1", {"term": 1, "commit": 1} | log(1, "1a")), ("n1", leads(2))
    assert judge(LeaderCompleteness(), *elected, ("n1", log(first, "2b"))) == status


@pytest.mark.parametrize(("chain", "status"), [("x", "invalid"), ("a", "valid")])
def test_a_snapshot_must_keep_an_applied_entry(chain, status):
    assert judge(StateMachineSafety(), ("n1", log(1, "1a") | {"applied": (1, "a")}), ("n1", {"snapshot": (1, 1, chain)})) == status
