"""Each white-box property fails on a planted violation, at the event that decides it, and on nothing else."""

import pytest

from killpoint.properties.history import Incident, Observe
from killpoint.properties.raft import ElectionSafety, LeaderCompleteness, LogMatching, PersistentState, StateMachineSafety
from killpoint.properties.verdict import Property, Status, verdict_of

ALL = (ElectionSafety(), LogMatching(), LeaderCompleteness(), StateMachineSafety(), PersistentState())


def told(*lines):
    """Build events from (host, values) or (host, incarnation, values)."""
    return [Observe(index, index / 10, line[0], line[1] if len(line) == 3 else 1, line[-1]) for index, line in enumerate(lines)]


def log(first, *entries):
    """Build a log from text.  `2a` is an entry of term 2 at which the log's hash is "a"."""
    return {"log": (first, tuple((int(entry[:-1]), entry[-1]) for entry in entries))}


def leads(term):
    return {"role": "leader", "term": term}


def judge(prop, events):
    """Return the verdict and the event that decided it.  Online and offline checking must agree."""
    monitor = prop.start()
    for event in events:
        if (verdict := monitor.feed(event)) is not None:
            assert verdict_of(prop, events) == verdict == monitor.finish()
            return verdict, event.index
    assert verdict_of(prop, events).status is Status.VALID
    return monitor.finish(), None


def fails(prop, kind, *lines):
    """Assert that only `prop` fails, with this evidence kind and at the last event."""
    verdict, at = judge(prop, told(*lines))
    assert verdict.status is Status.INVALID
    assert (verdict.name, verdict.evidence.kind) == (type(prop).__name__, kind)
    assert at == len(lines) - 1 == verdict.evidence.events[-1]
    assert all(judge(other, told(*lines))[1] is None for other in ALL if other != prop)
    return verdict


def test_the_raft_properties_have_names():
    for prop in ALL:
        assert isinstance(prop, Property)
        assert prop.name == type(prop).__name__
        assert verdict_of(prop, []).status is Status.VALID
        assert verdict_of(prop, [Incident(0, 0.0, "kill", "n1")]).status is Status.VALID


def test_an_ordinary_run_is_valid():
    events = told(
        ("n1", {"role": "follower", "term": 0, "leader": None}),
        ("n1", {"role": "candidate", "term": 1}),
        ("n1", log(1, "1a") | {"role": "leader"}),
        ("n2", {"role": "follower", "term": 1}),
        ("n2", log(1, "1a")),
        ("n1", {"commit": 1}),
        ("n1", {"applied": (1, "a")}),
        ("n1", log(2, "1b", "1c")),
        ("n2", {"commit": 1}),
        ("n2", {"applied": (1, "a")}),
        ("n2", log(2, "1b")),
        ("n1", 2, log(1, "1a", "1b", "1c")),
        ("n2", leads(2)),
        ("n2", log(3, "2x")),
        ("n1", 2, log(3, "2x")),
        ("n2", {"commit": 3}),
        ("n1", 2, {"term": 2, "role": "follower"}),
        ("n1", 2, {"commit": 3}),
        ("n1", 2, {"applied": (3, "x")}),
        ("n2", {"applied": (3, "x")}),
    )
    assert [judge(prop, events)[1] for prop in ALL] == [None] * len(ALL)


def test_two_leaders_in_a_term():
    verdict = fails(
        ElectionSafety(),
        "two-leaders",
        ("n1", leads(1)),
        ("n2", leads(2)),
        ("n3", {"role": "candidate", "term": 1}),
        ("n3", {"role": "leader"}),
    )
    assert verdict.evidence.hosts == ("n1", "n3")
    assert verdict.evidence.lines[:2] == (
        "n1 became leader of term 1 at 0.000 s (event 0)",
        "n3 became leader of term 1 too, at 0.300 s (event 3)",
    )
    assert verdict.reason == "term 1 had two leaders, n1 and n3"
    assert "one of these rules was broken: a member votes once" in verdict.evidence.lines[2]  # which one, the record does not show


def test_a_host_that_leads_a_term_twice_is_not_reported_as_two_leaders():
    """This needs no double vote: a host that lost only its term gets the same votes again."""
    verdict = fails(ElectionSafety(), "two-leaders", ("n1", 1, leads(4)), ("n1", 2, {"role": "follower"}), ("n1", 2, leads(4)))
    assert verdict.reason == "n1 became leader of term 4 twice, before and after a restart"
    assert "again, after a restart" in verdict.evidence.lines[1]
    assert "a host has its term on disk before it asks for votes" in verdict.evidence.lines[2]
    assert "votes once" not in verdict.evidence.lines[2]


def test_further_observations_by_a_leader_are_not_a_second_leader():
    other = {"phase": "commit"}
    events = told(("n1", leads(1)), ("n1", other), ("n1", {"role": "leader"}), ("n1", leads(2)), ("n1", 2, {"term": 2}))
    assert judge(ElectionSafety(), events)[1] is None


def test_the_same_entry_after_different_prefixes():
    verdict = fails(
        LogMatching(),
        "log-mismatch",
        ("n1", log(1, "1a", "2b", "3c")),
        ("n2", log(1, "1a", "1x")),
        ("n2", log(3, "3y")),
    )
    assert verdict.reason == "n1 and n2 had different logs up to index 3, each with an entry of term 3 there"
    assert verdict.evidence.hosts == ("n1", "n2")


def test_logs_may_differ_where_terms_do():
    events = told(("n1", log(1, "1a", "1b")), ("n2", log(1, "1a", "2x")), ("n1", log(2, "2x")))
    assert judge(LogMatching(), events)[1] is None


COMMITTED = (("n1", leads(1) | log(1, "1a", "1b")), ("n1", {"commit": 2}))


@pytest.mark.parametrize("short", [log(1), log(1, "1a"), log(1, "1a", "2x")])
def test_a_later_leader_that_lacks_a_committed_entry(short):
    verdict = fails(LeaderCompleteness(), "leader-lacks-committed", *COMMITTED, ("n2", short), ("n2", leads(2)))
    assert verdict.reason == "n2 led term 2 without the log up to index 2, which n1 took for committed in term 1"


def test_the_evidence_names_the_host_that_committed_too_early():
    """Figure 8 of the Raft paper: n1 is wrong to commit an entry of term 2 in term 4, and n2 is elected rightly."""
    verdict = fails(
        LeaderCompleteness(),
        "leader-lacks-committed",
        ("n1", leads(4) | log(1, "1a", "2b")),
        ("n1", {"commit": 2}),
        ("n2", leads(5) | log(1, "1a", "3c")),
    )
    assert verdict.reason == "n2 led term 5 without the log up to index 2, which n1 took for committed in term 4"
    assert "only what a majority has stored is committed, up to an entry of the leader's own term" in verdict.evidence.lines[2]


def test_a_commit_reported_after_a_later_leader_was_elected_without_it():
    verdict = fails(
        LeaderCompleteness(),
        "leader-lacks-committed",
        ("n1", leads(1) | log(1, "1a", "1b")),
        ("n2", leads(2) | log(1, "1a", "2x")),
        ("n1", {"commit": 1}),
        ("n1", {"commit": 2}),
    )
    assert verdict.evidence.hosts == ("n2", "n1")


def test_leaders_of_the_same_or_earlier_terms_need_not_have_a_committed_entry():
    assert judge(LeaderCompleteness(), told(*COMMITTED, ("n2", leads(1)), ("n3", leads(0))))[1] is None
    follower = told(("n3", {"term": 5} | log(1, "1a", "1b")), ("n3", {"commit": 2}), ("n2", leads(5)))
    assert judge(LeaderCompleteness(), follower)[1] is None


def test_a_commit_beyond_the_reported_log_is_not_a_violation():
    assert judge(LeaderCompleteness(), told(("n1", leads(1)), ("n1", {"commit": 7}), ("n2", leads(2))))[1] is None


def test_two_hosts_apply_different_entries():
    verdict = fails(
        StateMachineSafety(),
        "applied-differs",
        ("n1", log(1, "1a", "1b")),
        ("n2", log(1, "1a", "2x")),
        ("n1", {"applied": (2, "b")}),
        ("n2", {"applied": (2, "x")}),
    )
    assert verdict.evidence.hosts == ("n1", "n2")
    assert verdict.reason == "n1 and n2 applied different entries at index 2, or before it"


def test_batches_that_end_at_different_indices_are_compared_where_they_overlap():
    verdict = fails(
        StateMachineSafety(),
        "applied-differs",
        ("n1", log(1, "1a", "1b")),
        ("n1", {"applied": (2, "b")}),
        ("n2", log(1, "1a", "2x", "2y")),
        ("n2", {"applied": (3, "y")}),
    )
    assert "at index 2" in verdict.reason


def test_lagging_hosts_are_not_reported_as_having_applied_the_same():
    events = told(("n1", log(1, "1a", "1b")), ("n1", {"applied": (2, "b")}), ("n2", log(1, "1a")), ("n2", {"applied": (1, "a")}))
    reason = verdict_of(StateMachineSafety(), events).reason
    assert reason == "no two hosts applied different entries at one index, and none removed what it had applied"


def test_an_incarnation_that_applies_something_else_than_the_one_before():
    verdict = fails(
        StateMachineSafety(),
        "applied-differs",
        ("n1", log(1, "1a")),
        ("n1", {"applied": (1, "a")}),
        ("n1", 2, log(1, "2x")),
        ("n1", 2, {"applied": (1, "x")}),
    )
    assert verdict.reason == "n1 applied different entries at index 1, or before it, before and after a restart"


# ---- compacted and installed logs


def covers(index, entry, *behind):
    """Describe a snapshot up to `index`, which ends with this entry, and the entries after it."""
    return {"snapshot": (index, int(entry[:-1]), entry[-1])} | log(index + 1, *behind)


def test_a_run_with_snapshots_is_valid():
    events = told(
        ("n1", log(1, "1a", "1b", "1c") | leads(1)),
        ("n2", log(1, "1a", "1b", "1c")),
        ("n1", {"commit": 3}),
        ("n1", {"applied": (3, "c")}),
        ("n2", {"applied": (3, "c")}),
        ("n1", covers(2, "1b", "1c")),
        ("n3", covers(2, "1b")),  # installed
        ("n3", {"applied": (2, "b")}),
        ("n3", log(3, "1c")),
        ("n3", {"applied": (3, "c")}),
        ("n2", 2, covers(3, "1c")),  # recovered
        ("n2", 2, {"applied": (3, "c")}),
        ("n2", 2, leads(2) | log(4, "2d")),
        ("n1", 2, covers(2, "1b", "1c")),
        ("n1", 3, covers(2, "1b", "1c", "2d")),
        ("n1", 3, leads(3)),
    )
    assert [judge(prop, events)[1] for prop in ALL] == [None] * len(ALL)


def test_a_restored_cluster_is_checked_from_its_snapshot_on():
    begun = (("n1", covers(9, "4i")), ("n2", covers(9, "4i")), ("n1", {"applied": (9, "i")}), ("n2", {"applied": (9, "i")}))
    assert [judge(prop, told(*begun))[1] for prop in ALL] == [None] * len(ALL)
    fails(StateMachineSafety(), "applied-differs", *begun, ("n3", covers(9, "5x")), ("n3", {"applied": (9, "x")}))


def test_a_snapshot_of_another_log():
    verdict = fails(LogMatching(), "log-mismatch", ("n1", log(1, "1a", "2b", "3c")), ("n2", covers(3, "3y")))
    assert "up to index 3, each with an entry of term 3" in verdict.reason


@pytest.mark.parametrize(
    "elected",
    [
        covers(1, "1a"),  # it ends too early
        covers(1, "1a", "2x"),  # a different entry follows the snapshot
        covers(3, "2y"),  # the snapshot covers a different entry, as n3's log shows
    ],
)
def test_a_later_leader_whose_compacted_log_lacks_what_was_committed(elected):
    other = ("n3", log(1, "1a", "2x", "2y"))
    fails(LeaderCompleteness(), "leader-lacks-committed", *COMMITTED, other, ("n2", elected), ("n2", leads(2)))


def test_a_leader_that_committed_under_its_snapshot_is_compared_there():
    events = (("n1", log(1, "1a", "1b", "1c")), ("n1", leads(1)), ("n1", {"commit": 2}), ("n1", covers(3, "1c")))
    assert judge(LeaderCompleteness(), told(*events, ("n2", covers(3, "1c")), ("n2", leads(2))))[1] is None
    fails(LeaderCompleteness(), "leader-lacks-committed", *events, ("n2", log(1, "1a", "2x")), ("n2", leads(3)))


def test_entries_under_a_snapshot_are_compared_one_by_one():
    verdict = fails(
        StateMachineSafety(),
        "applied-differs",
        ("n1", log(1, "1a", "1b")),
        ("n1", {"applied": (2, "b")}),
        ("n3", log(1, "1a", "2x", "2y")),
        ("n2", covers(3, "2y")),
        ("n2", {"applied": (3, "y")}),
    )
    assert "at index 2" in verdict.reason


@pytest.mark.parametrize(("change", "what"), [(covers(1, "1a"), "nothing there"), (log(2, "2x"), "another log"), (log(2), "nothing there")])
def test_a_host_that_removes_from_its_log_what_it_has_applied(change, what):
    applied = (("n1", log(1, "1a", "1b")), ("n1", {"applied": (2, "b")}))
    verdict = fails(StateMachineSafety(), "applied-removed", *applied, ("n1", change))
    assert what in verdict.evidence.lines[1]
    assert judge(StateMachineSafety(), told(*applied, ("n1", 2, change)))[1] is None  # after a restart it has applied nothing yet
    assert judge(StateMachineSafety(), told(*applied, ("n1", log(2, "1b", "1c")), ("n1", covers(2, "1b"))))[1] is None


def test_a_host_that_comes_back_with_an_earlier_term():
    verdict = fails(PersistentState(), "term-lost", ("n1", {"role": "follower", "term": 5}), ("n1", 2, {"role": "follower", "term": 4}))
    assert verdict.reason == "n1 was in term 5, and in term 4 after a restart"


@pytest.mark.parametrize("rest", [["1a"], []], ids=["a part", "nothing"])
def test_a_host_that_comes_back_without_the_end_of_its_log(rest):
    began = [("n1", 2, log(1, *rest))] if rest else []
    verdict = fails(PersistentState(), "log-lost", ("n1", {"term": 1} | log(1, "1a", "1b", "1c")), *began, ("n1", 2, {"term": 1}))
    assert f"lost entries {1 + len(rest)} to 3" in verdict.reason
    last = fails(PersistentState(), "log-lost", ("n1", {"term": 1} | log(1, "1a")), ("n1", 2, {"term": 1}))
    assert last.reason == "n1 lost entry 1 of its log with a restart"
    assert ("came back with a log that ended at 1 at" if rest else "came back with an empty log at") in verdict.evidence.lines[1]


def test_a_host_may_restart_with_entries_that_it_had_not_reported():
    events = told(
        ("n1", {"term": 1} | log(1, "1a", "1b", "1c")),
        ("n1", 2, {"phase": "recovery"}),  # and crashes again before reporting anything
        ("n1", 3, log(1, "1a", "2x")),
        ("n1", 3, {"term": 2}),
        ("n1", 4, log(1, "1a", "2x", "2y")),
        ("n1", 4, {"term": 2}),
    )
    assert judge(PersistentState(), events)[1] is None


@pytest.mark.parametrize(("later", "what"), [(None, "does not know that it has voted"), ("n3", "has voted for n3")])
def test_a_host_that_forgets_or_changes_its_vote(later, what):
    lines = ("n1", {"vote": (3, "n2")}), ("n1", 2, {"vote": (3, later)})
    assert what in fails(PersistentState(), "vote-lost", *lines).reason


def test_a_host_may_vote_again_in_another_term():
    votes = ((1, (3, "n2")), (2, (3, "n2")), (2, (4, "n3")), (3, (5, None)))
    assert judge(PersistentState(), told(*(("n1", life, {"vote": vote}) for life, vote in votes)))[1] is None


def test_persistent_state_is_not_checked_after_corruption():
    rot = Incident(1, 0.1, "strike", None, {"fault": "bit-rot"})
    first, second = told(("n1", {"term": 5}), ("n1", 2, {"term": 1}))
    verdict = verdict_of(PersistentState(not_after=frozenset({"bit-rot"})), [first, rot, second])
    assert verdict.status is Status.VALID
    assert verdict.reason == "nothing is demanded after bit-rot", "n1 did come back without its term"
    assert verdict_of(PersistentState(), [first, rot, second]).status is Status.INVALID
