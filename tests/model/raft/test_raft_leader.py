"""The leader's rules for appending, committing and reading, one at a time."""

import pytest
from test_raft_core import elect, member, replies

from killpoint.model.raft import (
    Append,
    AppendReply,
    Config,
    Entry,
    InstallSnapshot,
    Read,
    VoteReply,
)


def test_a_new_leader_appends_and_broadcasts_a_no_op():
    raft = member([1, 1])
    raft.tick(raft.deadline)
    raft.receive(0.3, "n2", VoteReply(2, True, True))
    raft.take_effects()
    raft.receive(0.3, "n2", VoteReply(2, True))
    effects = raft.take_effects()
    assert effects.persist.entries == (Entry(2, None),)
    assert effects.messages == [(peer, Append(2, 2, 1, 0, 1, (Entry(2),))) for peer in ("n2", "n3")]


def test_figure_8_an_old_entry_commits_only_through_one_of_the_current_term():
    raft = elect(member([1, 2]))
    raft.receive(1.0, "n2", AppendReply(3, True, 2, 1))
    assert raft.commit == 0
    raft.receive(1.0, "n2", AppendReply(3, True, 3, 1))
    assert raft.commit == 3
    assert [(c.index, c.entry.term) for c in raft.take_effects().committed] == [(1, 1), (2, 2), (3, 3)]


def test_a_majority_commits_and_followers_hear_of_it_at_once():
    raft = elect(member(peers=("n2", "n3", "n4", "n5")))
    raft.receive(1.0, "n2", AppendReply(1, True, 1, 1))
    assert raft.commit == 0
    raft.receive(1.0, "n2", AppendReply(1, True, 1, 1))
    assert raft.commit == 0
    raft.receive(1.0, "n3", AppendReply(1, True, 1, 1))
    assert raft.commit == 1
    assert [(to, message.commit) for to, message in raft.take_effects().messages] == [("n2", 1), ("n3", 1)]


def test_batches_are_limited_and_each_reply_triggers_the_next():
    raft = elect(member(config=Config(append_batch=2)))
    raft.receive(1.0, "n2", AppendReply(1, True, 1, 1))
    raft.take_effects()
    for number in range(5):
        raft.propose(1.0, number)
    sizes = []
    while (effects := raft.take_effects()) is not None:
        ((to, message),) = effects.messages
        sizes.append((to, len(message.entries)))
        if message.entries:
            raft.receive(1.0, "n2", AppendReply(1, True, message.previous + len(message.entries), 1))
    assert sizes == [("n2", 2), ("n2", 2), ("n2", 1), ("n2", 0)]  # the last message only carries the commit index
    assert raft.commit == 6


def test_a_rejection_moves_the_leader_back_by_terms_not_by_single_entries():
    raft = elect(member([1] * 50 + [2] * 50))
    raft.receive(1.0, "n2", AppendReply(3, False, 100, 1, 80, 1))
    ((to, message),) = raft.take_effects().messages
    assert (to, message.previous, message.previous_term) == ("n2", 50, 1)
    assert len(message.entries) == 51


def test_stale_replies_do_not_move_the_leader_back():
    raft = elect(member([1, 1, 1]))
    raft.receive(1.0, "n2", AppendReply(2, True, 4, 1))
    raft.take_effects()
    raft.receive(1.0, "n2", AppendReply(2, False, 3, 1, 0, 0))
    raft.receive(1.0, "n2", AppendReply(2, True, 1, 1))
    raft.propose(1.0, "x")
    message = next(message for to, message in raft.take_effects().messages if to == "n2")
    assert (message.previous, len(message.entries)) == (4, 1)


def test_a_lost_append_is_detected_by_the_next_heartbeat():
    raft = elect(member())
    raft.receive(1.0, "n2", AppendReply(1, True, 1, 1))
    raft.take_effects()
    raft.propose(1.0, "lost")
    raft.take_effects()
    raft.tick(raft.deadline)
    beat = next(message for to, message in raft.take_effects().messages if to == "n2")
    assert (beat.previous, beat.entries) == (2, ())
    raft.receive(1.1, "n2", AppendReply(1, False, 2, beat.round, 1, 1))
    again = next(message for to, message in raft.take_effects().messages if to == "n2")
    assert (again.previous, again.entries) == (1, (Entry(1, "lost"),))


def test_a_follower_that_lost_what_it_acknowledged_makes_no_storm_of_messages():
    raft = elect(member([1, 1]))
    raft.receive(1.0, "n2", AppendReply(2, True, 3, 1))
    raft.take_effects()
    raft.propose(1.0, "x")
    raft.take_effects()
    raft.receive(1.0, "n2", AppendReply(2, False, 4, 1, 1, 1))
    assert [message.previous for message in replies(raft)] == [3]
    raft.receive(1.0, "n2", AppendReply(2, False, 3, 1, 1, 1))
    assert replies(raft) == []


def test_steps_between_two_takes_are_one_batch():
    raft = elect(member())
    raft.receive(1.0, "n2", AppendReply(1, True, 1, 1))
    raft.take_effects()
    assert [raft.propose(1.0, command) for command in "abc"] == [(2, 1), (3, 1), (4, 1)]
    effects = raft.take_effects()
    assert len(effects.persist.entries) == 3
    assert [len(message.entries) for to, message in effects.messages] == [3]
    assert raft.take_effects() is None


def test_a_host_that_does_not_lead_takes_neither_proposals_nor_reads():
    raft = member()
    assert raft.propose(0, "x") is None
    assert raft.read(0, 1) is False
    assert raft.take_effects() is None


def test_a_command_that_cannot_be_encoded_is_refused_and_leaves_no_trace():
    raft = elect(member())
    with pytest.raises(TypeError):
        raft.propose(1.0, object())
    assert raft.log.last == 1
    assert raft.take_effects() is None


def test_a_cluster_of_one_commits_alone():
    raft = member(peers=())
    raft.tick(raft.deadline)
    raft.propose(1.0, "x")
    raft.read(1.0, 7)
    effects = raft.take_effects()
    assert [c.entry.command for c in effects.committed] == [None, "x"]
    assert effects.reads == [Read(7, 2)]


# ---- reads


def leading():
    raft = elect(member())
    raft.receive(1.0, "n2", AppendReply(1, True, 1, 1))
    raft.take_effects()
    return raft


def test_a_read_waits_for_a_round_that_began_after_it():
    raft = leading()
    assert raft.read(1.01, 7)
    effects = raft.take_effects()
    assert effects.reads == []
    assert {message.round for _, message in effects.messages} == {2}
    raft.receive(1.02, "n2", AppendReply(1, True, 1, 1))
    assert raft.take_effects() is None
    raft.receive(1.02, "n3", AppendReply(1, False, 1, 2, 0, 0))  # any reply in the current term confirms leadership, even a rejection
    assert raft.take_effects().reads == [Read(7, 1)]


@pytest.mark.parametrize("late", [Append(1, 1, 1, 1, 50), InstallSnapshot(1, 1, 1, 50, 0, 0, b"")])
def test_the_rejection_of_a_message_from_before_a_restart_confirms_no_read_and_accuses_no_follower(late):
    raft = elect(member([1]))  # it has restarted since term 1, so its rounds count from 1 again
    raft.receive(1.0, "n2", AppendReply(2, True, 2, 1))
    raft.take_effects()
    follower = member([1, 2])
    follower.receive(1.0, "n2", late)
    (rejection,) = replies(follower)
    raft.receive(1.01, "n2", rejection)
    assert replies(raft) == []
    raft.read(1.02, 7)
    raft.take_effects()
    raft.receive(1.03, "n3", AppendReply(2, True, 2, 1))
    assert raft.confirmed_round() == 1


def test_a_read_waits_for_a_commit_in_the_current_term():
    raft = elect(member([1, 1]))
    raft.read(1.0, 7)
    raft.receive(1.0, "n2", AppendReply(2, True, 2, 1))
    assert {message.round for _, message in raft.take_effects().messages} == {1}
    raft.receive(1.0, "n2", AppendReply(2, True, 3, 1))
    assert {message.round for _, message in raft.take_effects().messages} == {2}
    raft.receive(1.0, "n2", AppendReply(2, True, 3, 2))
    assert raft.take_effects().reads == [Read(7, 3)]


def test_a_late_reply_to_an_earlier_round_undoes_nothing():
    raft = elect(member(peers=("n2", "n3", "n4", "n5")))
    for peer in ("n2", "n3"):
        raft.receive(1.0, peer, AppendReply(1, True, 1, 1))
    raft.read(1.01, 7)
    raft.take_effects()
    for peer, round_ in (("n2", 2), ("n2", 1), ("n3", 2)):
        raft.receive(1.02, peer, AppendReply(1, True, 1, round_))
    assert raft.take_effects().reads == [Read(7, 1)]


@pytest.mark.parametrize("committed", [True, False])
def test_reads_are_dropped_with_leadership(committed):
    raft = leading() if committed else elect(member())
    raft.read(1.01, 7)
    raft.take_effects()
    raft.receive(1.02, "n2", AppendReply(5, False, 0, 2))
    raft.take_effects()
    elect(raft, now=2.0)
    confirmed = []
    for _ in range(4):
        raft.tick(raft.deadline)
        while (effects := raft.take_effects()) is not None:
            confirmed += effects.reads
            for to, message in effects.messages:
                raft.receive(2.3, to, AppendReply(6, True, message.previous + len(message.entries), message.round))
    assert raft.commit == 2
    assert confirmed == []
