"""Test each rule of the Raft core in isolation."""

from random import Random

import pytest

from killpoint.model.raft import (
    Append,
    AppendReply,
    Config,
    Entry,
    HardState,
    Persist,
    Raft,
    Role,
    Saved,
    VoteReply,
    VoteRequest,
)

CONFIG = Config()


def member(terms=(), term=0, vote=None, peers=("n2", "n3"), config=CONFIG, core=Raft):
    """Return n1 at time 0, with one log entry for each of these terms."""
    entries = tuple(Entry(t, f"{t}.{i}") for i, t in enumerate(terms, 1))
    saved = Saved(HardState(max(term, *terms, 0) if terms else term, vote), entries)
    return core("n1", peers, Random(1), 0.0, saved, config)


def elect(raft, now=1.0):
    """Elect the host, so that its no-op is appended and its first round is sent."""
    raft.tick(now)
    for pre in (True, False):
        for peer in raft._progress:
            raft.receive(now, peer, VoteReply(raft.term + pre, True, pre))
    assert raft.role is Role.LEADER
    raft.take_effects()
    return raft


def replies(raft):
    effects = raft.take_effects()
    return [message for _, message in effects.messages] if effects else []


def reply(raft, now, sender, message):
    raft.receive(now, sender, message)
    (answer,) = replies(raft)
    return answer


# ---- elections


def test_a_timeout_asks_for_pre_votes_without_a_new_term():
    raft = member([1, 1])
    raft.tick(raft.deadline)
    effects = raft.take_effects()
    assert (raft.role, raft.term) == (Role.PRE_CANDIDATE, 1)
    assert effects.persist is None
    assert effects.messages == [(peer, VoteRequest(2, 2, 1, True)) for peer in ("n2", "n3")]


def test_a_majority_of_pre_votes_begins_an_election_whose_own_vote_is_persisted():
    raft = member()
    raft.tick(raft.deadline)
    raft.take_effects()
    raft.receive(raft.deadline, "n3", VoteReply(1, True, True))
    effects = raft.take_effects()
    assert effects.persist == Persist(HardState(1, "n1"))
    assert effects.messages == [(peer, VoteRequest(1, 0, 0, False)) for peer in ("n2", "n3")]


def test_a_vote_is_given_once_in_a_term_and_remembered_over_a_restart():
    raft = member()
    assert reply(raft, 0, "n2", VoteRequest(1, 0, 0)).granted
    assert not reply(raft, 0, "n3", VoteRequest(1, 0, 0)).granted
    assert reply(raft, 0, "n2", VoteRequest(1, 0, 0)).granted
    again = member(term=1, vote="n2")
    assert not reply(again, 0, "n3", VoteRequest(1, 0, 0)).granted
    assert reply(again, 0, "n3", VoteRequest(2, 0, 0)).granted


def test_a_vote_is_persisted_in_the_batch_that_sends_it():
    raft = member()
    raft.receive(0, "n2", VoteRequest(4, 0, 0))
    effects = raft.take_effects()
    assert effects.persist == Persist(HardState(4, "n2"))
    assert effects.messages == [("n2", VoteReply(4, True))]


def test_a_vote_is_persisted_although_its_term_is_known_already():
    raft = member(term=4)
    raft.receive(0, "n2", VoteRequest(4, 0, 0))
    assert raft.take_effects().persist == Persist(HardState(4, "n2"))


@pytest.mark.parametrize(
    ("last", "last_term", "granted"),
    [(2, 2, True), (3, 2, True), (1, 3, True), (1, 2, False), (9, 1, False), (0, 0, False)],
)
def test_votes_and_pre_votes_require_an_up_to_date_log(last, last_term, granted):
    for pre in (True, False):
        assert reply(member([1, 2]), 0, "n2", VoteRequest(5, last, last_term, pre)).granted is granted


def test_pre_votes_are_refused_while_the_leader_is_alive():
    raft = member()
    reply(raft, 1.0, "n2", Append(1, 0, 0, 0, 1))
    assert not reply(raft, 1.1, "n3", VoteRequest(2, 0, 0, True)).granted
    assert raft.term == 1
    assert reply(raft, 1.2, "n3", VoteRequest(2, 0, 0, True)).granted
    assert raft.term == 1


def test_a_host_that_was_cut_off_does_not_disrupt_when_it_returns():
    raft = elect(member())
    assert not reply(raft, 1.2, "n3", VoteRequest(2, 0, 0, True)).granted
    assert (raft.role, raft.term) == (Role.LEADER, 1)


def test_votes_of_earlier_elections_do_not_count():
    raft = member(config=Config(pre_vote=False))
    raft.tick(raft.deadline)
    raft.tick(raft.deadline)
    assert raft.term == 2
    raft.receive(1.0, "n2", VoteReply(1, True))
    assert raft.role is Role.CANDIDATE
    raft.receive(1.0, "n2", VoteReply(2, True, True))
    assert raft.role is Role.CANDIDATE
    raft.receive(1.0, "n2", VoteReply(2, True))
    assert raft.role is Role.LEADER


def test_one_host_voting_twice_is_one_vote():
    raft = member(peers=("n2", "n3", "n4", "n5"), config=Config(pre_vote=False))
    raft.tick(raft.deadline)
    for _ in range(3):
        raft.receive(1.0, "n2", VoteReply(1, True))
    assert raft.role is Role.CANDIDATE
    raft.receive(1.0, "n3", VoteReply(1, True))
    assert raft.role is Role.LEADER


def test_a_higher_term_in_any_message_ends_leadership():
    for message in (Append(9, 0, 0, 0, 1), AppendReply(9, False, 0, 1), VoteRequest(9, 0, 0), VoteReply(9, False)):
        raft = elect(member())
        raft.receive(1.0, "n2", message)
        assert (raft.role, raft.term) == (Role.FOLLOWER, 9)
        assert raft.take_effects().persist.hard_state.term == 9


def test_a_leader_that_hears_from_no_majority_steps_down():
    raft = elect(member(), now=1.0)
    raft.receive(1.15, "n2", AppendReply(1, True, 1, 1))
    raft.tick(1.4)
    assert raft.role is Role.LEADER
    raft.tick(1.5)
    assert (raft.role, raft.leader, raft.term) == (Role.FOLLOWER, None, 1)


def test_election_timeouts_are_drawn_from_the_given_generator_and_range():
    deadlines = {Raft("n1", ("n2",), Random(seed), 0.0, Saved(), CONFIG).deadline for seed in range(50)}
    assert len(deadlines) == 50
    assert all(0.15 <= deadline <= 0.3 for deadline in deadlines)


def test_heartbeats_postpone_the_election():
    raft = member()
    for beat in range(20):
        raft.receive(beat * 0.05, "n2", Append(1, 0, 0, 0, beat))
    assert raft.deadline >= 0.95 + 0.15


def test_granting_a_vote_resets_the_election_timer():
    raft = member()
    before = raft.deadline
    reply(raft, 0.1, "n2", VoteRequest(1, 0, 0))
    assert raft.deadline >= 0.1 + 0.15
    assert raft.deadline != before
    given = raft.deadline
    reply(raft, 0.2, "n3", VoteRequest(1, 0, 0))
    assert raft.deadline == given


# ---- the follower's log


def terms(raft):
    return [entry.term for entry in raft.log.slice(1)]


def test_matching_entries_are_persisted_before_the_reply():
    raft = member([1])
    raft.receive(0, "n2", Append(1, 1, 1, 0, 1, (Entry(1, "a"), Entry(1, "b"))))
    effects = raft.take_effects()
    assert (effects.persist.first, effects.persist.entries) == (2, (Entry(1, "a"), Entry(1, "b")))
    assert effects.persist.summary == tuple((1, raft.log.chain_hash(index)) for index in (2, 3))
    assert effects.messages == [("n2", AppendReply(1, True, 3, 1))]


def test_an_old_append_that_comes_late_truncates_nothing():
    raft = member([1, 1, 1])
    answer = reply(raft, 0, "n2", Append(1, 0, 0, 0, 1, (Entry(1, "1.1"),)))
    assert answer == AppendReply(1, True, 1, 1)
    assert raft.log.last == 3
    assert reply(raft, 0, "n2", Append(1, 1, 1, 0, 1)).accepted
    assert raft.log.last == 3


def test_a_conflict_truncates_from_there():
    raft = member([1, 1, 2, 2])
    raft.receive(0, "n2", Append(3, 1, 1, 0, 1, (Entry(1, "1.2"), Entry(3, "x"))))
    effects = raft.take_effects()
    assert terms(raft) == [1, 1, 3]
    assert (effects.persist.first, effects.persist.entries) == (3, (Entry(3, "x"),))


@pytest.mark.parametrize(
    ("ours", "previous", "previous_term", "hint", "hint_term"),
    [([1, 1], 5, 1, 2, 1), ([1, 1, 2, 2, 2], 5, 4, 5, 2), ([1, 3, 3, 3], 4, 2, 1, 1), ([], 3, 1, 0, 0)],
)
def test_a_rejection_hints_where_the_logs_may_agree(ours, previous, previous_term, hint, hint_term):
    raft = member(ours, term=9)
    answer = reply(raft, 0, "n2", Append(9, previous, previous_term, 0, 7, (Entry(9, "x"),)))
    assert answer == AppendReply(9, False, previous, 7, hint, hint_term)
    assert terms(raft) == list(ours)


def test_a_follower_commits_no_further_than_the_message_shows_it_to_agree():
    raft = member([1, 1, 1, 1])
    reply(raft, 0, "n2", Append(2, 1, 1, 4, 1))
    assert raft.commit == 1
    reply(raft, 0, "n2", Append(2, 1, 1, 4, 1, (Entry(1, "1.2"),)))
    assert raft.commit == 2
    reply(raft, 0, "n2", Append(2, 1, 1, 4, 1))
    assert raft.commit == 2


def test_a_deposed_leaders_append_is_refused_with_the_new_term():
    raft = member(term=5)
    assert reply(raft, 0, "n2", Append(4, 0, 0, 0, 1)) == AppendReply(5, False, 0, 0)
    assert raft.leader is None


def test_non_members_are_ignored():
    raft = member()
    raft.receive(0, "n9", VoteRequest(8, 9, 9))
    assert raft.take_effects() is None
    assert raft.term == 0


# ---- parameters


@pytest.mark.parametrize(
    "wrong",
    [{"heartbeat": 0}, {"heartbeat": 0.2}, {"election_timeout": (0.3, 0.2)}, {"append_batch": 0}],
)
def test_invalid_parameters_are_refused(wrong):
    with pytest.raises(ValueError, match=r"must be positive|at least 1"):
        Config(**wrong)
